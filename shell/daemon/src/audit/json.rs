//! Appends JSON to a buffer without allocating. The output is printable ASCII, so a line cannot steer a terminal.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use std::io::Write as _;

/// Names must need no escaping. The short functions are inlined, so that a constant name is copied without a call.
#[derive(Default)]
pub struct Json {
    pub bytes: Vec<u8>,
    /// A longer text is cut, and gets a field with its length.
    pub text_bytes_max: usize,
}

impl Json {
    #[inline(always)]
    pub fn raw(&mut self, text: &str) -> &mut Json {
        self.bytes.extend_from_slice(text.as_bytes());
        self
    }

    /// Begins a field that follows another.
    #[inline(always)]
    pub fn name(&mut self, name: &str) -> &mut Json {
        self.raw(",\"").raw(name).raw("\":")
    }

    /// A field whose text needs no escaping.
    #[inline(always)]
    pub fn word(&mut self, name: &str, word: &str) -> &mut Json {
        self.name(name).raw("\"").raw(word).raw("\"")
    }

    pub fn number(&mut self, name: &str, number: i64) -> &mut Json {
        serde_json::to_writer(&mut self.name(name).bytes, &number).expect("a vector grows");
        self
    }

    pub fn flag(&mut self, name: &str, value: bool) -> &mut Json {
        self.name(name).raw(if value { "true" } else { "false" })
    }

    /// An ID in hex, as etcdctl shows it.
    pub fn id(&mut self, name: &str, id: u64) -> &mut Json {
        write!(self.name(name).bytes, "\"{id:x}\"").expect("a vector grows");
        self
    }

    /// A field with a client's bytes. If they are not UTF-8, it is `NAME_base64` instead.
    pub fn text(&mut self, name: &str, whole: impl AsRef<[u8]>) -> &mut Json {
        let whole = whole.as_ref();
        let bytes = &whole[..whole.len().min(self.text_bytes_max)];

        if bytes.iter().fold(true, |all, byte| all & is_plain(*byte)) {
            self.name(name).raw("\"").bytes.extend_from_slice(bytes);
            self.raw("\"");
        } else if let Ok(text) = str::from_utf8(bytes) {
            self.name(name).raw("\"");
            // JSON's `\u` escapes are UTF-16 code units.
            for unit in text.encode_utf16() {
                match u8::try_from(unit) {
                    Ok(byte) if is_plain(byte) => self.bytes.push(byte),
                    _ => write!(self.bytes, "\\u{unit:04x}").expect("a vector grows"),
                }
            }
            self.raw("\"");
        } else {
            self.word(&format!("{name}_base64"), &BASE64_STANDARD.encode(bytes));
        }

        if bytes.len() < whole.len() {
            self.number(&format!("{name}_bytes"), whole.len() as i64)
        } else {
            self
        }
    }
}

fn is_plain(byte: u8) -> bool {
    (b' '..=b'~').contains(&byte) & (byte != b'"') & (byte != b'\\')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_bytes_make_printable_json() {
        let mut json = Json { bytes: Vec::new(), text_bytes_max: 99 };
        let odd = "\"\\\n\x1b\u{9b}ö😀";
        json.raw("{\"a\":0").text("odd", odd).text("raw", b"\xff").text("long", [b'k'; 9999]).raw("}");
        assert!(json.bytes.iter().all(|byte| (b' '..=b'~').contains(byte)));
        let long = "k".repeat(99);
        let expected =
            serde_json::json!({"a": 0, "odd": odd, "raw_base64": "/w==", "long": long, "long_bytes": 9999});
        assert_eq!(serde_json::from_slice::<serde_json::Value>(&json.bytes).unwrap(), expected);
    }
}
