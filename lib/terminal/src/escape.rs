//! Turns arbitrary bytes into printable text of one line.

use std::{fmt::Write as _, ops::RangeInclusive};

use notation::{is_print, quote, si_size};

/// A name is cut after this many bytes, which is more than Kubernetes' keys usually have.
const NAME_BYTES_MAX: usize = 256;
const QUOTING: &str = "\"\\";

/// Shows a key or a user's name. One that could be misread is quoted as in Go, and a long one is cut.
#[must_use]
pub fn name(bytes: impl AsRef<[u8]>) -> String {
    let bytes = bytes.as_ref();
    if bytes.len() > NAME_BYTES_MAX {
        // Cut between characters. In UTF-8, a character has up to three continuation bytes, `10xxxxxx`.
        let is_boundary = |end: &usize| bytes[*end] & 0xc0 != 0x80;
        let end = (NAME_BYTES_MAX - 3..=NAME_BYTES_MAX).rfind(is_boundary).unwrap_or(NAME_BYTES_MAX);
        return format!("\"{}\"… ({})", escape(&bytes[..end], QUOTING), si_size(bytes.len() as u64));
    }

    let text = escape(bytes, QUOTING);
    let is_plain = !text.is_empty() && !text.contains(|c: char| c.is_whitespace() || c == '\\');
    if is_plain { text } else { format!("\"{text}\"") }
}

/// Shows a line of a value, or a message, whole. Only what is not printable is escaped.
#[must_use]
pub fn line(bytes: impl AsRef<[u8]>) -> String {
    escape(bytes.as_ref(), "")
}

/// Escapes as Go does, but only the characters of `also`, and those that are no part of ordinary text.
fn escape(bytes: &[u8], also: &str) -> String {
    let unquoted = |quoted: String| quoted[1..quoted.len() - 1].to_owned();
    let mut text = String::new();
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            if is_print(c) && !also.contains(c) || is_spelling(c, text.chars().next_back()) {
                text.push(c);
            } else {
                text.push_str(&unquoted(quote(c.to_string())));
            }
        }
        text.push_str(&unquoted(quote(chunk.invalid())));
    }
    text
}

/// True for a space or an invisible character that a script or an emoji needs. After ASCII, or in a run, it would
/// only hide a difference.
fn is_spelling(c: char, before: Option<char>) -> bool {
    const TAGS: RangeInclusive<char> = '\u{e0020}'..='\u{e007f}';
    match c {
        // The ideographic space.
        '\u{3000}' => true,
        // Spaces that do not break or have no width, joiners, the marks of direction, and Mongolian's vowel separator.
        '\u{a0}' | '\u{202f}' | '\u{200b}'..='\u{200f}' | '\u{61c}' | '\u{180e}' => {
            before.is_some_and(|before| !before.is_ascii() && is_print(before))
        }
        // They spell the region of a flag.
        _ => TAGS.contains(&c) && before.is_some_and(|before| before == '🏴' || TAGS.contains(&before)),
    }
}

/// Quotes one argument of a printed command. An unprintable one needs `$'…'`, which bash and zsh know.
#[must_use]
pub fn argument(bytes: impl AsRef<[u8]>) -> String {
    let bytes = bytes.as_ref();
    match str::from_utf8(bytes) {
        Ok(text) if text.chars().all(is_print) => {
            let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./:=,".contains(c);
            let is_word = !text.is_empty() && text.chars().all(is_plain);
            if is_word { text.into() } else { format!("'{}'", text.replace('\'', r"'\''")) }
        }
        _ => {
            let mut text = "$'".to_owned();
            for byte in bytes {
                match byte {
                    b' '..=b'~' if !b"'\\!".contains(byte) => text.push(char::from(*byte)),
                    _ => write!(text, "\\x{byte:02x}").expect("a string grows"),
                }
            }
            text + "'"
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_unprintable_passes() {
        for (bytes, as_name, as_line, as_argument) in [
            (&b"/a/b"[..], "/a/b", "/a/b", "/a/b"),
            (b"", r#""""#, "", "''"),
            (b"it's \"x\"", r#""it's \"x\"""#, "it's \"x\"", r#"'it'\''s "x"'"#),
            ("größe".as_bytes(), "größe", "größe", "'größe'"),
            (b"a\x1b[2J\n", r#""a\x1b[2J\n""#, r"a\x1b[2J\n", r"$'a\x1b[2J\x0a'"),
            (b"\xff'", r#""\xff'""#, r"\xff'", r"$'\xff\x27'"),
            ("\u{9b}\u{202e}".as_bytes(), r#""\u009b\u202e""#, r"\u009b\u202e", r"$'\xc2\x9b\xe2\x80\xae'"),
        ] {
            assert_eq!([name(bytes), line(bytes), argument(bytes)], [as_name, as_line, as_argument]);
        }
    }

    #[test]
    fn ordinary_text_of_any_script_stays_text() {
        let scotland = "🏴\u{e0067}\u{e0062}\u{e0073}\u{e0063}\u{e0074}\u{e007f}";
        for text in ["می\u{200c}خواهم", "👩\u{200d}💻", "❤\u{fe0f}\u{200d}🔥", "क्\u{200d}ष", scotland]
        {
            assert_eq!([name(text), line(text)], [text, text]);
        }
        assert_eq!([name("山田\u{3000}太郎"), line("\u{3000}本")], ["\"山田\u{3000}太郎\"", "\u{3000}本"]);
        assert_eq!(name("ad\u{200d}min"), r#""ad\u200dmin""#);
        assert_eq!(line("é\u{200b}\u{200b}\u{e0041}"), "é\u{200b}\\u200b\\U000e0041");
    }

    #[test]
    fn a_long_name_is_cut_between_characters() {
        assert_eq!(name(format!("a{}", "ö".repeat(500_000))), format!("\"a{}\"… (1.0 MB)", "ö".repeat(127)));
    }
}
