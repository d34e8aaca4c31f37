//! Parses `--log-rotation-config-json`. Error texts match Go's.

use jiff::SignedDuration;
use notation::quote;
use serde_json::{error::Category, value::RawValue};
use std::collections::BTreeMap;

const MEGABYTE: u64 = 1 << 20;
const MEGABYTES_DEFAULT: u64 = 100;
const DAY: SignedDuration = SignedDuration::from_hours(24);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rotation {
    /// Maximum size of a log file.
    pub bytes_max: u64,
    /// Rotated log files older than this are removed; `None` for no age limit.
    pub age_max: Option<SignedDuration>,
    /// The number of backups (rotated log files) to keep; `None` keeps all.
    pub files_max: Option<usize>,
    /// Backup names use local time instead of UTC.
    pub local_time: bool,
    pub compress: bool,
}

/// The fields of the JSON object, with unparsed values.
type Fields<'a> = BTreeMap<String, &'a RawValue>;

impl Rotation {
    /// Reads the flag's value.
    pub fn parse(text: &str) -> Result<Rotation, String> {
        let fields: Option<Fields<'_>> =
            serde_json::from_str(text).map_err(|error| match error.classify() {
                Category::Data | Category::Io => {
                    let found = kind(text.trim_start());
                    mistyped(&format!("{found} into Go value of type embed.logRotationConfig"))
                }
                Category::Syntax | Category::Eof => {
                    format!("improperly formatted log rotation config: {}", go_syntax_error(text, &error))
                }
            })?;

        // Go's `encoding/json` ignores the case of keys.
        let fields: Fields<'_> =
            fields.unwrap_or_default().into_iter().map(|(key, value)| (key.to_lowercase(), value)).collect();
        let megabytes = number(&fields, "maxsize")?;
        let days = number(&fields, "maxage")?;
        let files = number(&fields, "maxbackups")?;
        let local_time = bool_field(&fields, "localtime")?;
        let compress = bool_field(&fields, "compress")?;

        let positive =
            |number: i64| Some(number.clamp(0, i32::MAX.into()) as i32).filter(|number| *number > 0);
        Ok(Rotation {
            // A negative size becomes 0, so that every write fails.
            bytes_max: match u64::try_from(megabytes) {
                Ok(0) => MEGABYTES_DEFAULT * MEGABYTE,
                given => given.unwrap_or(0).saturating_mul(MEGABYTE),
            },
            age_max: positive(days).map(|days| DAY * days),
            files_max: positive(files).map(|files| files as usize),
            local_time,
            compress,
        })
    }
}

fn number(fields: &Fields<'_>, key: &str) -> Result<i64, String> {
    let Some(text) = fields.get(key).map(|value| value.get()).filter(|text| *text != "null") else {
        return Ok(0);
    };
    text.parse().map_err(|_| match kind(text) {
        "number" => wrong_field(&format!("number {text}"), key, "int"),
        other => wrong_field(other, key, "int"),
    })
}

/// Reads a boolean field. A missing or null field is false.
fn bool_field(fields: &Fields<'_>, key: &str) -> Result<bool, String> {
    match fields.get(key).map(|value| value.get()) {
        None | Some("null" | "false") => Ok(false),
        Some("true") => Ok(true),
        Some(other) => Err(wrong_field(kind(other), key, "bool")),
    }
}

fn wrong_field(found: &str, key: &str, wanted: &str) -> String {
    mistyped(&format!("{found} into Go struct field logRotationConfig.Logger.{key} of type {wanted}"))
}

fn mistyped(what: &str) -> String {
    format!("invalid log rotation config: json: cannot unmarshal {what}")
}

/// Go's name for the type of a JSON value, judged by its first character.
fn kind(text: &str) -> &'static str {
    match text.chars().next() {
        Some('{') => "object",
        Some('[') => "array",
        Some('"') => "string",
        Some('t' | 'f') => "bool",
        _ => "number",
    }
}

/// Translates a JSON syntax error into the wording of Go's `encoding/json`.
fn go_syntax_error(text: &str, error: &serde_json::Error) -> String {
    if error.is_eof() {
        return "unexpected end of JSON input".to_string();
    }

    let reason = error.to_string();
    let place = [
        ("expected value", "looking for beginning of value"),
        ("key must be a string", "looking for beginning of object key string"),
        ("trailing comma", "looking for beginning of object key string"),
        ("expected `:`", "after object key"),
        ("expected `,` or `}`", "after object key:value pair"),
        ("expected `,` or `]`", "after array element"),
        ("trailing characters", "after top-level value"),
        ("invalid number", "in numeric literal"),
        ("invalid escape", "in string escape code"),
    ]
    .into_iter()
    .find(|(serde_text, _)| reason.starts_with(serde_text));

    let line = text.split('\n').nth(error.line() - 1).unwrap_or_default();
    match (place, line.as_bytes().get(error.column().wrapping_sub(1))) {
        (Some((_, place)), Some(byte)) => {
            let quoted = quote(char::from(*byte).to_string());
            // Go quotes the character as a rune, which escapes `'` but not `"`.
            let shown = match byte {
                b'"' => "\"",
                b'\'' => "\\'",
                _ => quoted.trim_matches('"'),
            };
            format!("invalid character '{shown}' {place}")
        }
        _ => reason,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_not_given_has_etcds_default() {
        let default = Rotation {
            bytes_max: 100 << 20,
            age_max: None,
            files_max: None,
            local_time: false,
            compress: false,
        };
        for text in ["{}", "null", r#"{"maxsize": 100, "maxage": 0, "other": [1]}"#, r#"{"maxsize": null}"#] {
            assert_eq!(Rotation::parse(text), Ok(default.clone()), "{text}");
        }
        let text = r#"{"MaxSize": 1, "maxage": 2, "maxbackups": 3, "localtime": true, "compress": true}"#;
        let given = Rotation {
            bytes_max: 1 << 20,
            age_max: Some(2 * DAY),
            files_max: Some(3),
            local_time: true,
            compress: true,
        };
        assert_eq!(Rotation::parse(text), Ok(given));
    }

    /// The errors are those of Go's `encoding/json` for the same text.
    #[test]
    fn errors_match_go() {
        for (text, error) in [
            ("", "unexpected end of JSON input"),
            ("x", "invalid character 'x' looking for beginning of value"),
            ("{\n'a'", "invalid character '\\'' looking for beginning of object key string"),
            (r#"{"a":1,}"#, "invalid character '}' looking for beginning of object key string"),
            (r#"{"maxsize" true}"#, "invalid character 't' after object key"),
            (r#"{"a":1 "b"}"#, "invalid character '\"' after object key:value pair"),
            ("{} x", "invalid character 'x' after top-level value"),
        ] {
            let error = format!("improperly formatted log rotation config: {error}");
            assert_eq!(Rotation::parse(text), Err(error), "{text}");
        }
        for (text, error) in [
            ("[]", "array into Go value of type embed.logRotationConfig"),
            (
                r#"{"maxsize": true}"#,
                "bool into Go struct field logRotationConfig.Logger.maxsize of type int",
            ),
            (
                r#"{"maxage": 1.5}"#,
                "number 1.5 into Go struct field logRotationConfig.Logger.maxage of type int",
            ),
            (
                r#"{"compress": 1}"#,
                "number into Go struct field logRotationConfig.Logger.compress of type bool",
            ),
        ] {
            let error = format!("invalid log rotation config: json: cannot unmarshal {error}");
            assert_eq!(Rotation::parse(text), Err(error), "{text}");
        }
    }
}
