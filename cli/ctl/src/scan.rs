//! Parses interactive input: splits a line into words, or scans it like Go's `fmt.Sscanf`.

use notation::unquote;

/// A cursor in the line being scanned.
#[derive(Debug, Clone, Copy)]
pub struct Scanner<'a> {
    rest: &'a [u8],
}

impl<'a> Scanner<'a> {
    #[must_use]
    pub fn new(text: &'a [u8]) -> Self {
        Scanner { rest: text }
    }

    /// Skips spaces, then reads a Go string literal, like `%q` in a format string.
    pub fn quoted(&mut self) -> Option<Vec<u8>> {
        self.skip_space();
        let quote = *self.rest.first()?;
        if quote != b'"' && quote != b'`' {
            return None;
        }

        let mut at = 1;
        loop {
            let byte = *self.rest.get(at)?;
            at += 1;
            if byte == b'\\' && quote == b'"' {
                at += 1;
            } else if byte == quote {
                break;
            }
        }

        let (literal, rest) = self.rest.split_at_checked(at)?;
        self.rest = rest;
        unquote(literal)
    }

    /// Skips spaces, then reads up to the next space, like `%s` in a format string.
    pub fn word(&mut self) -> Option<&'a [u8]> {
        self.skip_space();
        let end = self.rest.iter().position(|b| is_space(*b)).unwrap_or(self.rest.len());
        let (word, rest) = self.rest.split_at(end);
        self.rest = rest;
        (!word.is_empty()).then_some(word)
    }

    /// Consumes `byte`, like a literal character in a format string.
    pub fn literal(&mut self, byte: u8) -> Option<()> {
        let (first, rest) = self.rest.split_first()?;
        if *first != byte {
            return None;
        }
        self.rest = rest;
        Some(())
    }

    /// Consumes one or more spaces, like a space in a format string. Also matches at the end of the line.
    pub fn space(&mut self) -> Option<()> {
        let before = self.rest.len();
        self.skip_space();
        (before != self.rest.len() || before == 0).then_some(())
    }

    fn skip_space(&mut self) {
        let end = self.rest.iter().position(|b| !is_space(*b)).unwrap_or(self.rest.len());
        self.rest = &self.rest[end..];
    }
}

fn is_space(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\r' | 0x0b | 0x0c)
}

/// Splits a line into words. Text in single quotes is taken verbatim, and text in double quotes may have Go's escapes.
///
/// # Errors
/// A quoted word has an invalid escape, is not closed, or is not followed by a space.
pub fn words(line: &[u8]) -> Result<Vec<Vec<u8>>, &'static str> {
    let mut words = Vec::new();
    let mut rest = line.trim_ascii();
    while let Some(first) = rest.first() {
        let length = match first {
            b'"' => double_quoted(rest),
            b'\'' => rest[1..].iter().position(|b| *b == b'\'').map(|end| end + 2),
            _ => Some(rest.iter().position(u8::is_ascii_whitespace).unwrap_or(rest.len())),
        };
        let (word, after) = rest.split_at(length.ok_or("a quotation mark is not closed")?);
        if after.first().is_some_and(|b| !b.is_ascii_whitespace()) {
            return Err("a space must follow a closing quotation mark");
        }

        words.push(match first {
            b'"' => unquote(word).ok_or("invalid syntax")?,
            b'\'' => word[1..word.len() - 1].to_vec(),
            _ => word.to_vec(),
        });
        rest = after.trim_ascii_start();
    }
    Ok(words)
}

/// Returns the length of the double-quoted word at the start of `text`, with its quotation marks. Returns `None` if the
/// closing mark is missing.
fn double_quoted(text: &[u8]) -> Option<usize> {
    let mut at = 1;
    loop {
        match text.get(at)? {
            b'\\' if text.get(at + 1).is_some_and(|b| *b != b'\n') => at += 2,
            b'\\' => return None,
            b'"' => return Some(at + 1),
            _ => at += 1,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(line: &str, expected: &[&str]) {
        let words = words(line.as_bytes()).unwrap();
        let words: Vec<_> = words.iter().map(|w| String::from_utf8_lossy(w).into_owned()).collect();
        assert_eq!(words, expected, "{line}");
    }

    #[test]
    fn words_of_a_line() {
        check("put a b", &["put", "a", "b"]);
        check("put 'a b' \"c\\nd\"", &["put", "a b", "c\nd"]);
        check("a\"b c", &["a\"b", "c"]);
        for open in ["'open", "put a \"two words", "\"a\\\""] {
            assert_eq!(words(open.as_bytes()), Err("a quotation mark is not closed"), "{open}");
        }
        assert_eq!(words(b"put 'it''s'"), Err("a space must follow a closing quotation mark"));
        check("  ", &[]);
        check("\"\" ''", &["", ""]);
        assert_eq!(words(b"\"\\q\""), Err("invalid syntax"));
    }

    #[test]
    fn scanning_stops_where_the_format_does_not_match() {
        let mut scanner = Scanner::new(b"\"a\") > `b` c");
        assert_eq!(scanner.quoted().as_deref(), Some(&b"a"[..]));
        assert_eq!(scanner.literal(b')'), Some(()));
        assert_eq!(scanner.space(), Some(()));
        assert_eq!(scanner.word(), Some(&b">"[..]));
        assert_eq!(scanner.space(), Some(()));
        assert_eq!(scanner.quoted().as_deref(), Some(&b"b"[..]));
        let mut scanner = Scanner::new(b"\"a\" )");
        assert!(scanner.quoted().is_some());
        assert_eq!(scanner.literal(b')'), None);
        assert_eq!(Scanner::new(b"x").space(), None);
    }
}
