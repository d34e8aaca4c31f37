//! Quotes strings as Go's `%q` does, and unquotes them.

use unicode_properties::{GeneralCategoryGroup, UnicodeGeneralCategory as _};

/// Formats a Go string literal. Printable characters are kept, and invalid UTF-8 becomes `\x..`.
pub fn quote(text: impl AsRef<[u8]>) -> String {
    let text = text.as_ref();
    let mut out = String::with_capacity(text.len() + 2);
    out.push('"');
    for chunk in text.utf8_chunks() {
        let mut rest = chunk.valid();
        while let Some(at) =
            rest.bytes().position(|byte| !matches!(byte, b' '..=b'~') || matches!(byte, b'"' | b'\\'))
        {
            out.push_str(&rest[..at]);
            let mut chars = rest[at..].chars();
            push_char(&mut out, chars.next().expect("a character begins here"));
            rest = chars.as_str();
        }
        out.push_str(rest);
        out.extend(chunk.invalid().iter().flat_map(|byte| hex_escape(*byte).map(char::from)));
    }
    out.push('"');
    out
}

/// A byte as `\x..`.
#[inline]
pub fn hex_escape(byte: u8) -> [u8; 4] {
    let digit = |half: u8| b"0123456789abcdef"[usize::from(half)];
    [b'\\', b'x', digit(byte >> 4), digit(byte & 0xf)]
}

/// A list as `%q` prints it: `["a" "b"]`.
pub fn quote_list<S: AsRef<[u8]>>(items: &[S]) -> String {
    let quoted: Vec<String> = items.iter().map(quote).collect();
    format!("[{}]", quoted.join(" "))
}

fn push_char(out: &mut String, c: char) {
    match c {
        '"' => out.push_str("\\\""),
        '\\' => out.push_str("\\\\"),
        '\x07' => out.push_str("\\a"),
        '\x08' => out.push_str("\\b"),
        '\x0c' => out.push_str("\\f"),
        '\n' => out.push_str("\\n"),
        '\r' => out.push_str("\\r"),
        '\t' => out.push_str("\\t"),
        '\x0b' => out.push_str("\\v"),
        c if is_print(c) => out.push(c),
        c if c.is_ascii() => out.extend(hex_escape(c as u8).map(char::from)),
        c if (c as u32) < 0x1_0000 => out.push_str(&format!("\\u{:04x}", c as u32)),
        c => out.push_str(&format!("\\U{:08x}", c as u32)),
    }
}

/// Whether Go considers `c` printable: a letter, mark, number, punctuation, symbol or the ASCII space.
pub fn is_print(c: char) -> bool {
    match c {
        ' '..='~' => true,
        c if c.is_ascii() => false,
        c => !matches!(
            c.general_category_group(),
            GeneralCategoryGroup::Separator | GeneralCategoryGroup::Other
        ),
    }
}

/// Decodes a Go string literal: `"…"` with escapes, or `` `…` `` without. Returns `None` if the literal is invalid.
pub fn unquote(literal: &[u8]) -> Option<Vec<u8>> {
    let (first, rest) = literal.split_first()?;
    let (last, inner) = rest.split_last()?;
    if first != last {
        return None;
    }

    match first {
        b'`' if !inner.contains(&b'`') => Some(inner.iter().copied().filter(|b| *b != b'\r').collect()),
        b'"' => unescape(inner),
        _ => None,
    }
}

fn unescape(mut text: &[u8]) -> Option<Vec<u8>> {
    let mut out = Vec::with_capacity(text.len());
    while let Some((first, rest)) = text.split_first() {
        text = rest;
        match first {
            b'"' | b'\n' => return None,
            b'\\' => text = escape(text, &mut out)?,
            other => out.push(*other),
        }
    }
    Some(out)
}

/// Decodes the escape sequence after a backslash and returns the remaining text.
fn escape<'a>(text: &'a [u8], out: &mut Vec<u8>) -> Option<&'a [u8]> {
    let (kind, rest) = text.split_first()?;
    let simple = match kind {
        b'a' => 7,
        b'b' => 8,
        b'f' => 12,
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'v' => 11,
        b'\\' => b'\\',
        b'"' => b'"',
        b'x' => return number(rest, 2, 16, out),
        b'u' => return number(rest, 4, 16, out),
        b'U' => return number(rest, 8, 16, out),
        b'0'..=b'7' => return number(text, 3, 8, out),
        _ => return None,
    };
    out.push(simple);
    Some(rest)
}

fn number<'a>(text: &'a [u8], digits: usize, base: u32, out: &mut Vec<u8>) -> Option<&'a [u8]> {
    let (number, rest) = text.split_at_checked(digits)?;
    if !number.iter().all(|b| char::from(*b).is_digit(base)) {
        return None;
    }
    let value = u32::from_str_radix(std::str::from_utf8(number).ok()?, base).ok()?;

    // `\x` and octal escapes denote a byte; `\u` and `\U` denote a code point.
    if digits < 4 {
        out.push(u8::try_from(value).ok()?);
    } else {
        let c = char::from_u32(value)?;
        out.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
    }
    Some(rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted() {
        for (bytes, text) in [
            (&b""[..], r#""""#),
            (b"plain text", r#""plain text""#),
            (b"a\"b\\c\n\0\x7f", r#""a\"b\\c\n\x00\x7f""#),
            (b"\n\t\r\x07\x08\x0b\x0c\x1b", r#""\n\t\r\a\b\v\f\x1b""#),
            (b"\xff\xc3", r#""\xff\xc3""#),
            ("\u{e9}\u{4e16}\u{301}\u{1f600}".as_bytes(), "\"\u{e9}\u{4e16}\u{301}\u{1f600}\""),
            ("\u{a0}\u{200b}\u{2028}\u{feff}".as_bytes(), r#""\u00a0\u200b\u2028\ufeff""#),
            ("\u{e0001}\u{85}".as_bytes(), r#""\U000e0001\u0085""#),
            ("\u{fffd}'".as_bytes(), "\"\u{fffd}'\""),
        ] {
            assert_eq!(quote(bytes), text);
            assert_eq!(unquote(text.as_bytes()).as_deref(), Some(bytes));
        }
        assert_eq!(quote_list(&["a", "b c"]), r#"["a" "b c"]"#);
        assert_eq!(quote_list::<&str>(&[]), "[]");
    }

    /// Go's `strconv.IsPrint` gave these answers.
    #[test]
    fn each_category_is_printable_as_in_go() {
        assert!("\u{939}\u{941}\u{93e}\u{20dd}\u{fe0f}\u{3164}\u{bd}\u{bf}\u{20ac}".chars().all(is_print));
        assert!(!"\u{9f}\u{ad}\u{202e}\u{3000}\u{2029}\u{e000}\u{378}\u{ffff}".chars().any(is_print));
    }

    #[test]
    fn unquoted() {
        assert_eq!(unquote(br#""\101\x41\u0041\U00000041""#).as_deref(), Some(&b"AAAA"[..]));
        assert_eq!(unquote(b"`a\\n`").as_deref(), Some(&b"a\\n"[..]));
        for bad in
            [&br#""\q""#[..], br#""\400""#, br#""\'""#, br#""a"b""#, br#"""#, b"", b"'a'", br#""\ud800""#]
        {
            assert_eq!(unquote(bad), None, "{}", String::from_utf8_lossy(bad));
        }
    }
}
