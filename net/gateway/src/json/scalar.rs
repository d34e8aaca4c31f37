//! Converts single JSON tokens to numbers, strings and bytes, as leniently as Go does.

use crate::schema::Kind;
use base64::{
    Engine,
    alphabet::{STANDARD, URL_SAFE},
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig},
};
use memchr::{memchr, memchr2};
use notation::quote;
use std::borrow::Cow;

/// Decimal digits of `u64::MAX`.
const DIGITS_MAX: usize = 20;

/// Returns a base64 configuration that, like Go, ignores the unused bits of the last symbol.
const fn lenient(padding: DecodePaddingMode) -> GeneralPurposeConfig {
    GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true).with_decode_padding_mode(padding)
}

const PADDED: GeneralPurposeConfig = lenient(DecodePaddingMode::RequireCanonical);
const BARE: GeneralPurposeConfig = lenient(DecodePaddingMode::RequireNone);

pub(super) enum Token<'a> {
    /// The unescaped contents of a string.
    Text(Cow<'a, str>),
    /// Any unquoted token.
    Bare(&'a str),
}

pub(super) enum Scalar {
    Bytes(Vec<u8>),
    /// The value to encode as a varint.
    Number(u64),
    /// An unknown enum name, which is ignored.
    Nothing,
}

/// Converts the token for a field of this kind. Returns `None` if it is invalid there.
pub(super) fn read(kind: &Kind, token: Token) -> Option<Scalar> {
    let number = || match &token {
        Token::Text(text) => quoted_integer(text),
        Token::Bare(word) => integer(word),
    };

    Some(match (kind, &token) {
        (Kind::Bytes, Token::Text(text)) => Scalar::Bytes(bytes(text)?),
        (Kind::Bool, Token::Bare("true")) => Scalar::Number(1),
        (Kind::Bool, Token::Bare("false")) => Scalar::Number(0),
        (Kind::Enum(known), Token::Text(name)) => match known.number_of(name) {
            Some(number) => Scalar::Number(number as u64),
            None => Scalar::Nothing,
        },
        (Kind::Enum(_) | Kind::Int32, _) => Scalar::Number(i32::try_from(number()?).ok()? as u64),
        (Kind::Int64, _) => Scalar::Number(i64::try_from(number()?).ok()? as u64),
        (Kind::Uint32, _) => Scalar::Number(u32::try_from(number()?).ok()?.into()),
        (Kind::Uint64, _) => Scalar::Number(u64::try_from(number()?).ok()?),
        (Kind::String, _) => match token {
            Token::Text(text) => Scalar::Bytes(text.into_owned().into_bytes()),
            Token::Bare(_) => return None,
        },
        _ => return None,
    })
}

/// Decodes standard or URL-safe base64, padded or not, ignoring line breaks.
pub(super) fn bytes(text: &str) -> Option<Vec<u8>> {
    let alphabet = if memchr2(b'-', b'_', text.as_bytes()).is_some() { &URL_SAFE } else { &STANDARD };
    let config = if text.len().is_multiple_of(4) { PADDED } else { BARE };
    let engine = GeneralPurpose::new(alphabet, config);
    if memchr2(b'\r', b'\n', text.as_bytes()).is_some() {
        return engine.decode(text.replace(['\r', '\n'], "")).ok();
    }
    engine.decode(text).ok()
}

/// Parses the integer at the start of a string. As in Go, text after a delimiter is ignored.
pub(super) fn quoted_integer(text: &str) -> Option<i128> {
    if text.trim() != text {
        return None;
    }
    let belongs = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '+' | '.' | '_');
    let end = text.find(|c| !belongs(c)).unwrap_or(text.len());
    integer(&text[..end])
}

/// Parses any JSON number whose value is an integer, such as `1.5e1`.
pub(super) fn integer(text: &str) -> Option<i128> {
    let (negative, text) = text.strip_prefix('-').map_or((false, text), |rest| (true, rest));
    let (mantissa, exponent) = match text.split_once(['e', 'E']) {
        Some((mantissa, exponent)) => (mantissa, Some(exponent)),
        None => (text, None),
    };

    let (whole, fraction) = match mantissa.split_once('.') {
        Some((whole, fraction)) if is_digits(fraction) => (whole, fraction.trim_end_matches('0')),
        Some(_) => return None,
        None => (mantissa, ""),
    };
    let has_leading_zero = whole.len() > 1 && whole.starts_with('0');
    if !is_digits(whole) || has_leading_zero {
        return None;
    }

    let exponent = match exponent {
        Some(text) if is_digits(text.trim_start_matches(['+', '-'])) => text.parse::<i32>().ok(),
        Some(_) => return None,
        None => Some(0),
    };

    // Zero is valid even with an exponent that overflows.
    if whole == "0" && fraction.is_empty() {
        return Some(0);
    }
    let digits = shift(if whole == "0" { "" } else { whole }, fraction, exponent?)?;
    let value: i128 = digits.parse().ok()?;
    Some(if negative { -value } else { value })
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Applies the exponent to the digits. Returns `None` if a fraction remains or the result is too long.
fn shift(whole: &str, fraction: &str, exponent: i32) -> Option<String> {
    let places = exponent.unsigned_abs() as usize;
    if exponent >= 0 {
        if fraction.len() > places || whole.len() + places > DIGITS_MAX {
            return None;
        }
        return Some(format!("{whole}{fraction}{}", "0".repeat(places - fraction.len())));
    }

    let (kept, dropped) = whole.split_at(whole.len().checked_sub(places)?);
    (fraction.is_empty() && dropped.bytes().all(|byte| byte == b'0')).then(|| kept.to_owned())
}

/// Unescapes the contents of a string. `rest` is the input that follows, which Go's error messages may quote.
pub(super) fn unescape<'a>(inner: &'a [u8], rest: &[u8]) -> Result<Cow<'a, str>, String> {
    let text = std::str::from_utf8(inner).map_err(|_| "invalid UTF-8 in string".to_owned());
    if memchr(b'\\', inner).is_none() {
        return text.map(Cow::Borrowed);
    }

    let mut out = String::with_capacity(inner.len());
    let mut at = 0;
    while at < inner.len() {
        let length = memchr(b'\\', &inner[at..]).unwrap_or(inner.len() - at);
        let plain = std::str::from_utf8(&inner[at..at + length]);
        out.push_str(plain.map_err(|_| "invalid UTF-8 in string".to_owned())?);
        at += length;

        let Some(&escape) = inner.get(at + 1) else { break };
        at += 2;
        out.push(match escape {
            b'b' => '\x08',
            b'f' => '\x0c',
            b'n' => '\n',
            b'r' => '\r',
            b't' => '\t',
            b'u' => {
                let (c, taken) = unicode(&inner[at - 2..], rest)?;
                at += taken - 2;
                c
            }
            other => char::from(other),
        });
    }
    Ok(out.into())
}

/// Decodes a `\uXXXX` escape or a surrogate pair. Returns the character and the bytes consumed.
fn unicode(escape: &[u8], rest: &[u8]) -> Result<(char, usize), String> {
    let unit = |at: usize| {
        let digits = escape.get(at..at + 6)?.strip_prefix(b"\\u")?;
        u32::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()
    };

    let first = unit(0).unwrap_or_default();
    if let Some(c) = char::from_u32(first) {
        return Ok((c, 6));
    }

    // `first` is a surrogate. It must be a high one, and a low one must follow.
    let pair = unit(6).filter(|second| first < 0xdc00 && (0xdc00..0xe000).contains(second));
    let c = pair.and_then(|second| char::from_u32(0x1_0000 + ((first - 0xd800) << 10) + (second - 0xdc00)));
    c.map(|c| (c, 12)).ok_or_else(|| {
        let following: Vec<u8> = escape[6..].iter().chain(rest).copied().take(6).collect();
        match following.len() {
            6 => format!("invalid escape code {} in string", quote(following)),
            _ => "unexpected EOF".to_owned(),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers() {
        for (text, value) in [
            ("0", Some(0)),
            ("-0", Some(0)),
            ("12", Some(12)),
            ("-12", Some(-12)),
            ("1.0", Some(1)),
            ("1.5", None),
            ("1.5e1", Some(15)),
            ("1e3", Some(1000)),
            ("1200e-2", Some(12)),
            ("1250e-2", None),
            ("0e99999999999", Some(0)),
            ("1e99", None),
            ("18446744073709551615", Some(u64::MAX.into())),
            ("", None),
            ("+1", None),
            ("01", None),
            ("0x1", None),
            ("1.", None),
            ("1e", None),
            ("1e+-1", None),
        ] {
            assert_eq!(integer(text), value, "{text:?}");
        }
        assert_eq!(quoted_integer("7,5"), Some(7), "as Go has it");
        assert_eq!(quoted_integer(" 7"), None);
        assert_eq!(quoted_integer("7x"), None);
    }

    #[test]
    fn bytes_are_base64_of_any_kind() {
        for (text, value) in [
            ("", Some(&b""[..])),
            ("Zm8=", Some(b"fo")),
            ("Zm8", Some(b"fo")),
            ("Zg", Some(b"f")),
            ("Zh==", Some(b"f")),
            ("_-8=", Some(b"\xff\xef")),
            ("/+8", Some(b"\xff\xef")),
            ("Zm9v\r\n", Some(b"foo")),
            ("Zm9v\nZm9v\r\n\n", Some(b"foofoo")),
            ("/-8=", None),
            ("Z", None),
            ("Zg=", None),
            ("Zg== ", None),
            ("%%%%", None),
        ] {
            assert_eq!(bytes(text).as_deref(), value, "{text:?}");
        }
    }

    #[test]
    fn escapes() {
        assert_eq!(unescape(br#"a\n\u00e4\ud83d\ude00\/"#, b"").unwrap(), "a\n\u{e4}\u{1f600}/");
        assert_eq!(unescape(b"\\ud83dabcdef", b"").unwrap_err(), "invalid escape code \"abcdef\" in string");
        assert_eq!(unescape(b"\\ude00", b"\"}").unwrap_err(), "unexpected EOF");
        assert_eq!(unescape(b"a\xff", b"").unwrap_err(), "invalid UTF-8 in string");
    }
}
