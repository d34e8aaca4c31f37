//! JSON compatible with Go's `encoding/json`: HTML characters are escaped, keys match case-insensitively, `null` counts
//! as absent, and unknown keys are ignored.

use crate::JsonError;
use notation::json::{Escape, Quoted};
use serde_json::{Map, Value};
use std::fmt::Write;

/// Appends a quoted string.
pub(super) fn push_str(out: &mut String, text: &str) {
    write!(out, "{}", Quoted(text, Escape::Html)).expect("writing to a string cannot fail");
}

/// Appends a list of strings. An empty one becomes `null`, as Go writes a nil slice.
pub(super) fn push_strs(out: &mut String, texts: &[String]) {
    if texts.is_empty() {
        out.push_str("null");
        return;
    }

    for (i, text) in texts.iter().enumerate() {
        out.push(if i == 0 { '[' } else { ',' });
        push_str(out, text);
    }
    out.push(']');
}

/// An object's fields by name.
pub(super) struct Object(Map<String, Value>);

impl Object {
    pub(super) fn parse(bytes: &[u8]) -> Result<Object, JsonError> {
        match serde_json::from_slice(bytes)? {
            Value::Object(fields) => Ok(Object(fields)),
            Value::Null => Ok(Object(Map::new())),
            other => Err(JsonError::NoObject(Box::new(other))),
        }
    }

    /// Returns the field, or `None` if it is missing or null. An exact name match wins over a case-insensitive match.
    fn field(&self, name: &str) -> Option<&Value> {
        self.0
            .get(name)
            .or_else(|| self.0.iter().find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value))
            .filter(|value| !value.is_null())
    }

    pub(super) fn u64(&self, name: &'static str) -> Result<u64, JsonError> {
        self.get(name, Value::as_u64).map(Option::unwrap_or_default)
    }

    pub(super) fn bool(&self, name: &'static str) -> Result<bool, JsonError> {
        self.get(name, Value::as_bool).map(Option::unwrap_or_default)
    }

    pub(super) fn string(&self, name: &'static str) -> Result<String, JsonError> {
        self.get(name, |value| value.as_str().map(str::to_owned)).map(Option::unwrap_or_default)
    }

    pub(super) fn strings(&self, name: &'static str) -> Result<Vec<String>, JsonError> {
        let list = |value: &Value| {
            let items = value.as_array()?;
            items.iter().map(|item| item.as_str().map(str::to_owned)).collect()
        };
        self.get(name, list).map(Option::unwrap_or_default)
    }

    /// Reads the field `name` and converts it with `read`. Returns `None` if the field is absent, and an error if it
    /// has the wrong type.
    fn get<T>(&self, name: &'static str, read: impl Fn(&Value) -> Option<T>) -> Result<Option<T>, JsonError> {
        let Some(value) = self.field(name) else { return Ok(None) };
        match read(value) {
            Some(typed) => Ok(Some(typed)),
            None => Err(JsonError::FieldType { name, value: Box::new(value.clone()) }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strings_are_escaped_as_go_does() {
        let mut out = String::new();
        push_str(&mut out, "a\"\\\n\u{1}<&>\u{2028}é\u{7f}\u{8}");
        assert_eq!(out, "\"a\\\"\\\\\\n\\u0001\\u003c\\u0026\\u003e\\u2028é\u{7f}\\b\"");
    }

    #[test]
    fn fields_are_found_whatever_their_case() {
        let object =
            Object::parse(br#"{"ID":18446744073709551615,"peerurls":["a"],"x":null,"n":1}"#).unwrap();
        assert_eq!(object.u64("id"), Ok(u64::MAX));
        assert_eq!(object.strings("peerURLs"), Ok(vec!["a".to_owned()]));
        assert_eq!(object.string("x"), Ok(String::new()));
        assert_eq!(object.bool("missing"), Ok(false));
        assert!(object.string("n").is_err());
        assert!(Object::parse(b"[]").is_err());
    }
}
