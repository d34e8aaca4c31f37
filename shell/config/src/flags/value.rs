//! Flag types, their values and their parsing.

use super::gates::Gates;
use notation::{
    GoDuration, NumberError, Url, UrlParts, items, parse_bool, parse_duration, parse_duration_with_days,
    parse_int, parse_uint, parse_urls, quote,
};

/// The type of a flag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Bool,
    Int,
    /// Like `Int`, except for the type name in configuration file errors.
    Int64,
    Uint,
    /// Like `Uint`, except for the type name in configuration file errors.
    Uint64,
    /// A 32-bit `Uint`. Its errors have the full text of Go's `strconv.ParseUint`, not just `parse error`.
    Uint32,
    Duration,
    Text,
    /// Comma-separated URLs, sorted and deduplicated. An empty string keeps the current value.
    Urls,
    /// Comma-separated origins of web pages, sorted and deduplicated, or `*`.
    Origins,
    /// Comma-separated strings, sorted and deduplicated.
    TextSet,
    /// Comma-separated strings, in the given order.
    TextList,
    /// One of the listed strings.
    Choice(&'static [&'static str]),
    /// Comma-separated choices. Repeated flags accumulate.
    ChoiceList(&'static [&'static str]),
    Gates,
    /// Flags of etcd 0.4 and 2, which are accepted and ignored.
    Ignored,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    Bool(bool),
    Int(i64),
    Uint(u64),
    Duration(GoDuration),
    Text(String),
    Texts(Vec<String>),
    Urls(Vec<Url>),
    Gates(Gates),
    Ignored,
}

impl Kind {
    /// True if the flag needs no value: `--flag` alone means `--flag=true`.
    pub fn is_bool(self) -> bool {
        matches!(self, Kind::Bool | Kind::Ignored)
    }

    /// Returns the type's zero value, such as `false`, 0 or an empty list.
    pub fn empty(self) -> Value {
        match self {
            Kind::Bool => Value::Bool(false),
            Kind::Int | Kind::Int64 => Value::Int(0),
            Kind::Uint | Kind::Uint64 | Kind::Uint32 => Value::Uint(0),
            Kind::Duration => Value::Duration(GoDuration(0)),
            Kind::Text | Kind::Choice(_) => Value::Text(String::new()),
            Kind::Urls => Value::Urls(Vec::new()),
            Kind::Origins | Kind::TextSet | Kind::TextList | Kind::ChoiceList(_) => Value::Texts(Vec::new()),
            Kind::Gates => Value::Gates(Gates::default()),
            Kind::Ignored => Value::Ignored,
        }
    }

    /// Like [`Kind::set`], for a flag that Go lacks. It takes days, reads no leading zero as octal, and its errors say what is expected.
    pub fn set_own(self, value: &mut Value, text: &str) -> Result<(), String> {
        if self == Kind::Duration {
            let duration = parse_duration_with_days(text).map_err(|error| {
                format!(
                    "{}; expected a number with a unit, such as 30s, 5m or 24h",
                    error.to_string().trim_start_matches("time: ")
                )
            })?;
            *value = Value::Duration(duration);
            return Ok(());
        }

        let is_number = matches!(self, Kind::Int | Kind::Uint | Kind::Int64 | Kind::Uint64);
        let decimal = text.parse::<u64>().ok().filter(|_| is_number).map(|number| number.to_string());
        self.set(value, decimal.as_deref().unwrap_or(text)).map_err(|reason| match self {
            Kind::Bool => "expected true or false".to_owned(),
            Kind::Int | Kind::Int64 => format!("expected a whole number of at most {}", i64::MAX),
            Kind::Uint | Kind::Uint64 => format!("expected a whole number from 0 to {}", u64::MAX),
            _ => reason,
        })
    }

    /// Parses `text` and stores the result in `value`. The error is only the reason, in Go's wording (such as
    /// `parse error`); the caller adds the flag's name. On error `value` is unchanged, except that a `ChoiceList` keeps
    /// the choices that precede the invalid one.
    pub fn set(self, value: &mut Value, text: &str) -> Result<(), String> {
        let flag_error = |error: NumberError| error.flag_text().to_string();
        // For these types, the result depends on the current value.
        match (self, &mut *value) {
            (Kind::Urls, Value::Urls(urls)) => return set_urls(urls, text),
            (Kind::Origins, Value::Texts(texts)) => return set_origins(texts, text),
            (Kind::ChoiceList(words), Value::Texts(texts)) => return add_choices(words, texts, text),
            (Kind::Gates, Value::Gates(gates)) => return gates.set(text),
            _ => {}
        }

        *value = match self {
            Kind::Bool => Value::Bool(parse_bool(text).map_err(flag_error)?),
            Kind::Int | Kind::Int64 => Value::Int(parse_int(text, 0).map_err(flag_error)?),
            Kind::Uint | Kind::Uint64 => Value::Uint(parse_uint(text, 0, u64::MAX).map_err(flag_error)?),
            Kind::Uint32 => {
                Value::Uint(parse_uint(text, 0, u64::from(u32::MAX)).map_err(|error| error.to_string())?)
            }
            Kind::Duration => Value::Duration(parse_duration(text).map_err(|_| "parse error".to_string())?),
            Kind::Text => Value::Text(text.to_string()),
            Kind::Choice(words) if words.contains(&text) => Value::Text(text.to_string()),
            Kind::Choice(_) => return Err("invalid value".to_string()),
            Kind::TextSet => Value::Texts(sorted_set(items(text).map(str::to_owned).collect())),
            Kind::TextList => Value::Texts(items(text).map(str::to_owned).collect()),
            Kind::Ignored => Value::Ignored,
            Kind::Urls | Kind::Origins | Kind::ChoiceList(_) | Kind::Gates => {
                panic!("{self:?} does not hold {value:?}")
            }
        };
        Ok(())
    }
}

fn set_urls(urls: &mut Vec<Url>, text: &str) -> Result<(), String> {
    // As in etcd, setting the flag to one URL that is already in the list changes nothing. For example,
    // `--flag=a,b --flag=a` leaves the list `a,b`.
    if text.is_empty() || urls.iter().any(|url| url.as_str() == text) {
        return Ok(());
    }
    *urls = parse_urls(text).map_err(|error| error.to_string())?;
    urls.dedup();
    Ok(())
}

fn set_origins(texts: &mut Vec<String>, text: &str) -> Result<(), String> {
    if texts.iter().any(|known| known == text) {
        return Ok(());
    }
    if text == "*" {
        texts.push(text.to_string());
        texts.sort();
        return Ok(());
    }

    *texts = sorted_set(items(text).map(parse_origin).collect::<Result<_, _>>()?);
    Ok(())
}

/// Accepts an origin as a browser sends it, which may lack the port, and any other URL that etcd accepts.
fn parse_origin(text: &str) -> Result<String, String> {
    match UrlParts::parse(text) {
        Ok(url) if !url.scheme.is_empty() && !url.host.is_empty() && url.path.is_empty() => Ok(url.text),
        _ => Url::parse(text).map(|url| url.to_string()).map_err(|error| error.to_string()),
    }
}

fn add_choices(words: &[&str], texts: &mut Vec<String>, text: &str) -> Result<(), String> {
    for choice in items(text) {
        if !words.contains(&choice) {
            return Err(format!("invalid value {}", quote(choice)));
        }
        texts.push(choice.to_string());
    }
    texts.sort();
    Ok(())
}

fn sorted_set(mut texts: Vec<String>) -> Vec<String> {
    texts.sort();
    texts.dedup();
    texts
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(kind: Kind, texts: &[&str]) -> Result<Value, String> {
        let mut value = kind.empty();
        texts.iter().try_for_each(|text| kind.set(&mut value, text)).map(|()| value)
    }

    fn texts(list: &[&str]) -> Result<Value, String> {
        Ok(Value::Texts(list.iter().map(ToString::to_string).collect()))
    }

    #[test]
    fn lists_follow_etcds_rules() {
        assert_eq!(after(Kind::TextSet, &["b,a,b"]), texts(&["a", "b"]));
        assert_eq!(after(Kind::TextSet, &["a", ""]), texts(&[""]));
        assert_eq!(after(Kind::TextList, &["b,a,b"]), texts(&["b", "a", "b"]));
        assert_eq!(after(Kind::Origins, &["*", "http://a:1"]), texts(&["http://a:1"]));
        assert_eq!(after(Kind::Origins, &["http://a:1", "*"]), texts(&["*", "http://a:1"]));
        assert_eq!(after(Kind::Origins, &["https://b, app://a"]), texts(&["app://a", "https://b"]));
        assert!(after(Kind::Origins, &["https://a:1/page"]).is_err());
        let words = &["x", "y"];
        assert_eq!(after(Kind::ChoiceList(words), &["y", "x,y"]), texts(&["x", "y", "y"]));
        assert_eq!(after(Kind::ChoiceList(words), &["x,z"]), Err("invalid value \"z\"".to_string()));
    }

    #[test]
    fn url_lists_ignore_what_changes_nothing() {
        let urls = |list: &str| Ok(Value::Urls(parse_urls(list).expect("valid")));
        assert_eq!(after(Kind::Urls, &["http://b:1,http://a:1,http://b:1"]), urls("http://a:1,http://b:1"));
        assert_eq!(
            after(Kind::Urls, &["http://b:1,http://a:1", "http://a:1"]),
            urls("http://a:1,http://b:1")
        );
        assert_eq!(after(Kind::Urls, &["http://b:1", ""]), urls("http://b:1"));
        assert_eq!(after(Kind::Urls, &["http://b:1", "http://a:1"]), urls("http://a:1"));
    }

    #[test]
    fn a_bad_text_changes_nothing() {
        let mut value = Value::Uint(7);
        assert_eq!(Kind::Uint.set(&mut value, "-1"), Err("parse error".to_string()));
        assert_eq!(Kind::Uint.set(&mut value, "18446744073709551616"), Err("value out of range".to_string()));
        assert_eq!(
            Kind::Uint32.set(&mut value, "4294967296"),
            Err("strconv.ParseUint: parsing \"4294967296\": value out of range".to_string())
        );
        assert_eq!(value, Value::Uint(7));
    }

    #[test]
    fn a_leading_zero_is_octal_only_in_etcds_flags() {
        let mut own = Kind::Uint.empty();
        Kind::Uint.set_own(&mut own, "010").unwrap();
        assert_eq!((own, after(Kind::Uint, &["010"])), (Value::Uint(10), Ok(Value::Uint(8))));
    }
}
