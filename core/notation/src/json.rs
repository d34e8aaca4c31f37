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
        f.write_char('"')?;
        for c in text.chars() {
            match c {
                '"' => f.write_str("\\\""),
                '\\' => f.write_str("\\\\"),
                '\n' => f.write_str("\\n"),
                '\r' => f.write_str("\\r"),
                '\t' => f.write_str("\\t"),
                '\x08' => f.write_str("\\b"),
                '\x0c' => f.write_str("\\f"),
                c if c < ' ' || escape == Escape::Html && is_html(c) => write_code(c, f),
                c => f.write_char(c),
            }?;
        }
        f.write_char('"')
    }
}

/// Appends a text as a JSON string, with its quotes.
pub fn put_text(text: &str, escape: Escape, out: &mut Vec<u8>) {
    std::io::Write::write_fmt(out, format_args!("{}", Quoted(text, escape))).expect("a vector grows");
}

/// Adds the escapes of [`Escape::Html`] to finished JSON. That is safe, because those characters occur only in strings.
pub fn escape_html(json: &str) -> String {
    let mut out = String::with_capacity(json.len());
    for c in json.chars() {
        match is_html(c) {
            true => write_code(c, &mut out).expect("a string grows"),
            false => out.push(c),
        }
    }
    out
}

fn is_html(c: char) -> bool {
    matches!(c, '<' | '>' | '&' | '\u{2028}' | '\u{2029}')
}

fn write_code(c: char, out: &mut impl Write) -> fmt::Result {
    write!(out, "\\u{:04x}", u32::from(c))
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
