//! The parameters of URLs and forms, in both directions.
//!
//! A browser keeps only valid, printable text intact. So a key that is anything else, or that begins with a quote, travels
//! as a Go string literal. A user can type that form too.

use std::fmt::Display;

use notation::{quote, unquote};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// A longer key, in bytes, gets no link. As an escaped literal it takes up to six times as much, and a URL may have 64 kB.
pub const KEY_BYTES_MAX: usize = 4096;

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'_').remove(b'.').remove(b':');

pub fn key_text(key: &[u8]) -> String {
    match str::from_utf8(key) {
        Ok(text) if !text.starts_with('"') && terminal::line(text) == text => text.into(),
        _ => quote(key),
    }
}

/// A query, or the body of a form.
#[derive(Clone, Debug, Default)]
pub struct Params(Vec<(String, String)>);

impl Params {
    /// More pairs than this are ignored. No form has half as many.
    const PAIRS_MAX: usize = 32;

    pub fn parse(encoded: &[u8]) -> Params {
        Params(form_urlencoded::parse(encoded).into_owned().take(Params::PAIRS_MAX).collect())
    }

    /// Empty if the parameter is missing.
    pub fn text(&self, name: &str) -> &str {
        self.0.iter().find(|(key, _)| key == name).map_or("", |(_, value)| value)
    }

    pub fn has(&self, name: &str) -> bool {
        !self.text(name).is_empty()
    }

    pub fn key(&self, name: &str) -> Vec<u8> {
        let text = self.text(name).as_bytes();
        if text.starts_with(b"\"")
            && let Some(key) = unquote(text)
        {
            return key;
        }
        text.to_vec()
    }

    /// `None` if the parameter is missing, or no number from 0 up. The pages print numbers with commas, so they are allowed.
    pub fn number(&self, name: &str) -> Option<i64> {
        self.text(name).trim().replace(',', "").parse().ok().filter(|number| *number >= 0)
    }

    pub fn without(mut self, name: &str) -> Params {
        self.0.retain(|(key, _)| key != name);
        self
    }
}

/// A URL relative to the secret. All pages and parts are on that one level.
#[derive(Clone, Debug)]
pub struct Link {
    path: &'static str,
    pairs: Vec<(&'static str, String)>,
}

impl Link {
    pub fn to(path: &'static str) -> Link {
        Link { path, pairs: Vec::new() }
    }

    /// Sets a parameter. An empty value removes it.
    pub fn with(mut self, name: &'static str, value: impl Display) -> Link {
        self.pairs.retain(|(key, _)| *key != name);
        let value = value.to_string();
        if !value.is_empty() {
            self.pairs.push((name, value));
        }
        self
    }

    pub fn key(self, name: &'static str, key: &[u8]) -> Link {
        self.with(name, key_text(key))
    }

    /// The revision 0 stands for the current one, and is left out.
    pub fn revision(self, name: &'static str, revision: i64) -> Link {
        if revision == 0 { self.with(name, "") } else { self.with(name, revision) }
    }

    /// Copies the named parameters.
    pub fn keeping(self, params: &Params, names: &[&'static str]) -> Link {
        names.iter().fold(self, |link, name| link.with(name, params.text(name)))
    }

    pub fn pairs(&self) -> &[(&'static str, String)] {
        &self.pairs
    }
}

impl Display for Link {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(self.path)?;
        for (index, (name, value)) in self.pairs.iter().enumerate() {
            write!(
                out,
                "{}{name}={}",
                if index == 0 { '?' } else { '&' },
                utf8_percent_encode(value, ESCAPED)
            )?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_survives_a_link() {
        let all: Vec<u8> = (0..=255).collect();
        for key in
            [&b"/a/b"[..], b"a b+c&d=e#f%41", b"\"a\"", b"\"", b"\r\n", "größe\u{202e}".as_bytes(), &all]
        {
            let link = Link::to("keys").key("key", key).revision("rev", 0).to_string();
            assert!(link.bytes().all(|byte| byte.is_ascii_graphic() && !b"\"'<>#".contains(&byte)), "{link}");
            assert_eq!(Params::parse(&link.as_bytes()["keys?".len()..]).key("key"), key);
        }
    }

    #[test]
    fn a_key_that_is_shown_as_text_is_typed_as_text() {
        let persian = "/می\u{200c}روم/";
        assert_eq!(key_text(persian.as_bytes()), persian);
        assert_eq!(key_text("/ad\u{200c}min/".as_bytes()), r#""/ad\u200cmin/""#);
    }

    #[test]
    fn forms_are_read_as_people_fill_them_in() {
        let params = Params::parse(b"a=1%2C234+&b=-1&c=x&&search=%22/un+finished");
        assert_eq!(["a", "b", "c", "d"].map(|name| params.number(name)), [Some(1234), None, None, None]);
        assert_eq!(params.key("search"), b"\"/un finished");
    }
}
