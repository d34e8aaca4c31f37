//! Turns arbitrary bytes into printable text of one line.

use std::fmt::Write as _;

use notation::{is_print, quote, si_size};

/// A name is cut after this many bytes, which is more than Kubernetes' keys usually have.
const NAME_BYTES_MAX: usize = 256;

/// Shows a key or a user's name. One that could be misread is quoted as in Go, and a long one is cut.
#[must_use]
pub fn name(bytes: impl AsRef<[u8]>) -> String {
    let bytes = bytes.as_ref();
    if bytes.len() > NAME_BYTES_MAX {
        // Cut between characters. In UTF-8, a character has up to three continuation bytes, `10xxxxxx`.
        let is_boundary = |end: &usize| bytes[*end] & 0xc0 != 0x80;
        let end = (NAME_BYTES_MAX - 3..=NAME_BYTES_MAX).rfind(is_boundary).unwrap_or(NAME_BYTES_MAX);
        return format!("{}… ({})", quote(&bytes[..end]), si_size(bytes.len() as u64));
    }

    match str::from_utf8(bytes) {
        Ok(text) if !text.is_empty() && text.chars().all(|c| is_print(c) && !" \"\\".contains(c)) => {
            text.into()
        }
        _ => quote(bytes),
    }
}

/// Shows a line of a value, or a message, whole. Only what is not printable is escaped.
#[must_use]
pub fn line(bytes: impl AsRef<[u8]>) -> String {
    let mut text = String::new();
    for chunk in bytes.as_ref().utf8_chunks() {
        for c in chunk.valid().chars() {
            if is_print(c) {
                text.push(c);
            } else {
                text.push_str(quote(c.to_string()).trim_matches('"'));
            }
        }
        text.push_str(quote(chunk.invalid()).trim_matches('"'));
    }
    text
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
    fn a_long_name_is_cut_between_characters() {
        assert_eq!(name(format!("a{}", "ö".repeat(500_000))), format!("\"a{}\"… (1.0 MB)", "ö".repeat(127)));
    }
}
