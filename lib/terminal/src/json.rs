//! JSON that is safe to print, and a form for arbitrary bytes in it.

use std::fmt::Write as _;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use notation::is_print;
use serde::{Serialize, Serializer, ser::SerializeStruct as _};

/// A key or a prefix. In JSON it is an object with the `text` that [`crate::name`] shows, and the exact `base64`.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Raw(pub Vec<u8>);

impl AsRef<[u8]> for Raw {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Serialize for Raw {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut object = serializer.serialize_struct("Raw", 2)?;
        object.serialize_field("text", &crate::name(self))?;
        object.serialize_field("base64", &BASE64_STANDARD.encode(self))?;
        object.end()
    }
}

/// Serializes to one line, in which every character that is not printable is escaped.
///
/// # Panics
/// The value has a map whose keys are not strings.
#[must_use]
pub fn json(value: &impl Serialize) -> String {
    let mut text = String::new();
    for c in serde_json::to_string(value).expect("the keys of maps are strings").chars() {
        if is_print(c) {
            text.push(c);
        } else {
            for unit in c.encode_utf16(&mut [0; 2]) {
                write!(text, "\\u{unit:04x}").expect("a string grows");
            }
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_printable_and_reads_back() {
        let text = "ö\x1b\x7f\u{9b}\u{e0001}";
        assert_eq!(json(&text), r#""ö\u001b\u007f\u009b\udb40\udc01""#);
        assert_eq!(serde_json::from_str::<String>(&json(&text)).unwrap(), text);
        assert_eq!(json(&Raw(b"a\xff".into())), r#"{"text":"\"a\\xff\"","base64":"Yf8="}"#);
    }
}
