//! JSON strings as Go's `encoding/json` writes them.

use std::fmt::{self, Write};

/// Selects the characters to escape.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Escape {
    /// Escape only what JSON requires: quotes, backslashes and control characters.
    Needed,
    /// Also escape `<`, `>`, `&`, U+2028 and U+2029, as Go does by default.
    Html,
}

/// Displays a text as a JSON string, with its quotes.
#[derive(Clone, Copy, Debug)]
pub struct Quoted<'a>(pub &'a str, pub Escape);

impl fmt::Display for Quoted<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Quoted(text, escape) = *self;
        let json = serde_json::to_string(text).expect("a string is valid JSON");
        f.write_str(&if escape == Escape::Html { escape_html(&json) } else { json })
    }
}

/// Appends a text as a JSON string, with its quotes.
pub fn put_text(text: &str, escape: Escape, out: &mut Vec<u8>) {
    match escape {
        Escape::Needed => serde_json::to_writer(out, text).expect("a vector grows"),
        Escape::Html => out.extend_from_slice(Quoted(text, escape).to_string().as_bytes()),
    }
}

/// Escapes `<`, `>`, `&`, U+2028 and U+2029 in serialized JSON, as Go does. That needs no parsing, because those characters
/// can occur only inside strings.
pub fn escape_html(json: &str) -> String {
    let mut out = String::with_capacity(json.len());
    for c in json.chars() {
        match is_html(c) {
            true => write!(out, "\\u{:04x}", u32::from(c)).expect("a string grows"),
            false => out.push(c),
        }
    }
    out
}

fn is_html(c: char) -> bool {
    matches!(c, '<' | '>' | '&' | '\u{2028}' | '\u{2029}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn html_is_escaped_on_request() {
        let text = "\"\\\n\r\t\x08\x0c\x1f\x7fé<>&\u{2028}\u{2029}";
        let always = "\"\\\"\\\\\\n\\r\\t\\b\\f\\u001f\x7fé";
        let [needed, html] = [Escape::Needed, Escape::Html].map(|escape| Quoted(text, escape).to_string());
        assert_eq!(needed, format!("{always}<>&\u{2028}\u{2029}\""));
        assert_eq!(html, format!("{always}\\u003c\\u003e\\u0026\\u2028\\u2029\""));
        assert_eq!(escape_html(&needed), html);
    }
}
