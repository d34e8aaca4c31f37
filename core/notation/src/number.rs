//! Parses integers and booleans, and formats floats, as Go's `strconv` does.

use crate::quote;
use std::{fmt, ops::Range};

/// Go's `g` format uses scientific notation for the numbers outside this range, except for 0.
const PLAIN_FLOATS: Range<f64> = 1e-4..1e6;

/// A parse error that displays like Go's: `strconv.ParseInt: parsing "x": invalid syntax`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NumberError {
    /// The name of the Go function, such as `ParseInt`.
    parser: &'static str,
    text: String,
    reason: Reason,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reason {
    Syntax,
    Range,
}

impl NumberError {
    /// The shorter message that Go's `flag` package prints.
    pub fn flag_text(&self) -> &'static str {
        match self.reason {
            Reason::Syntax => "parse error",
            Reason::Range => "value out of range",
        }
    }
}

impl fmt::Display for NumberError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let reason = match self.reason {
            Reason::Syntax => "invalid syntax",
            Reason::Range => "value out of range",
        };
        write!(f, "strconv.{}: parsing {}: {reason}", self.parser, quote(&self.text))
    }
}

impl std::error::Error for NumberError {}

/// Parses a boolean in any spelling that Go's `strconv.ParseBool` accepts.
pub fn parse_bool(text: &str) -> Result<bool, NumberError> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Ok(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Ok(false),
        _ => Err(NumberError { parser: "ParseBool", text: text.to_owned(), reason: Reason::Syntax }),
    }
}

/// Parses an unsigned integer up to `max`. `base` is 2 to 36, or 0 to take it from a prefix (`0x`, `0o`, `0`, `0b`) and
/// allow underscores between digits.
pub fn parse_uint(text: &str, base: u32, max: u64) -> Result<u64, NumberError> {
    magnitude(text, base, max).map_err(|reason| NumberError {
        parser: "ParseUint",
        text: text.to_owned(),
        reason,
    })
}

/// Parses a signed integer. `base` is as for [`parse_uint`].
pub fn parse_int(text: &str, base: u32) -> Result<i64, NumberError> {
    let (negative, digits) = match text.as_bytes().first() {
        Some(b'-') => (true, &text[1..]),
        Some(b'+') => (false, &text[1..]),
        _ => (false, text),
    };

    let value = magnitude(digits, base, u64::MAX).and_then(|value| {
        let signed = if negative { 0i64.checked_sub_unsigned(value) } else { i64::try_from(value).ok() };
        signed.ok_or(Reason::Range)
    });
    value.map_err(|reason| NumberError { parser: "ParseInt", text: text.to_owned(), reason })
}

fn magnitude(text: &str, base: u32, max: u64) -> Result<u64, Reason> {
    let from_prefix = base == 0;
    let (base, digits) = match text.as_bytes() {
        _ if !from_prefix => (base, text),
        [b'0', b'x' | b'X', _, ..] => (16, &text[2..]),
        [b'0', b'o' | b'O', _, ..] => (8, &text[2..]),
        [b'0', b'b' | b'B', _, ..] => (2, &text[2..]),
        [b'0', _, ..] => (8, &text[1..]),
        _ => (10, text),
    };
    if digits.is_empty() {
        return Err(Reason::Syntax);
    }

    let mut value: u64 = 0;
    for c in digits.chars().filter(|c| !(*c == '_' && from_prefix)) {
        let digit = u64::from(c.to_digit(base).ok_or(Reason::Syntax)?);
        let next = value.checked_mul(u64::from(base)).and_then(|v| v.checked_add(digit));
        // As in Go, an overflow is reported even if an invalid digit follows.
        value = next.filter(|next| *next <= max).ok_or(Reason::Range)?;
    }

    // An underscore must separate two digits, or the prefix and a digit.
    let prefixed = digits.len() < text.len();
    let misplaced = digits.ends_with('_') || digits.contains("__") || (!prefixed && digits.starts_with('_'));
    if misplaced { Err(Reason::Syntax) } else { Ok(value) }
}

/// The shortest text that reads back as `value`, in Go's `g` form: `0.001`, `524288`, `1.048576e+06`, `6.715e-05`,
/// `+Inf`, `NaN`.
pub fn float_text(value: f64) -> String {
    if value.is_nan() {
        return "NaN".to_string();
    }
    if value.is_infinite() {
        return if value > 0.0 { "+Inf" } else { "-Inf" }.to_string();
    }

    if value == 0.0 || PLAIN_FLOATS.contains(&value.abs()) {
        return value.to_string();
    }

    let scientific = format!("{value:e}");
    let (mantissa, exponent) = scientific.split_once('e').expect("the e form has an exponent");
    let exponent: i32 = exponent.parse().expect("an exponent is an integer");
    format!("{mantissa}e{}{:02}", if exponent < 0 { '-' } else { '+' }, exponent.abs())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text<T: fmt::Display>(result: Result<T, NumberError>) -> String {
        result.map_or_else(|error| error.to_string(), |value| value.to_string())
    }

    #[test]
    fn unsigned() {
        for (digits, base, expected) in [
            ("0", 0, "0"),
            ("100", 0, "100"),
            ("0x1F", 0, "31"),
            ("0o17", 0, "15"),
            ("017", 0, "15"),
            ("0b101", 0, "5"),
            ("1_000", 0, "1000"),
            ("0x_1f", 0, "31"),
            ("ffffffffffffffff", 16, "18446744073709551615"),
            ("", 0, "strconv.ParseUint: parsing \"\": invalid syntax"),
            ("-1", 0, "strconv.ParseUint: parsing \"-1\": invalid syntax"),
            ("-1", 16, "strconv.ParseUint: parsing \"-1\": invalid syntax"),
            ("08", 0, "strconv.ParseUint: parsing \"08\": invalid syntax"),
            ("0x", 0, "strconv.ParseUint: parsing \"0x\": invalid syntax"),
            ("_1", 0, "strconv.ParseUint: parsing \"_1\": invalid syntax"),
            ("1_", 0, "strconv.ParseUint: parsing \"1_\": invalid syntax"),
            ("1__0", 0, "strconv.ParseUint: parsing \"1__0\": invalid syntax"),
            ("1_0", 10, "strconv.ParseUint: parsing \"1_0\": invalid syntax"),
            ("1 ", 0, "strconv.ParseUint: parsing \"1 \": invalid syntax"),
            (
                "18446744073709551616",
                0,
                "strconv.ParseUint: parsing \"18446744073709551616\": value out of range",
            ),
            (
                "99999999999999999999x",
                10,
                "strconv.ParseUint: parsing \"99999999999999999999x\": value out of range",
            ),
        ] {
            assert_eq!(text(parse_uint(digits, base, u64::MAX)), expected);
        }
        let error = parse_uint("4294967296", 0, u64::from(u32::MAX)).unwrap_err();
        assert_eq!(error.flag_text(), "value out of range");
        assert_eq!(parse_uint("x", 0, u64::MAX).unwrap_err().flag_text(), "parse error");
    }

    #[test]
    fn signed() {
        for (digits, base, expected) in [
            ("-0x10", 0, "-16"),
            ("+7", 0, "7"),
            ("010", 0, "8"),
            ("010", 10, "10"),
            ("0x1_F", 0, "31"),
            ("-9223372036854775808", 10, "-9223372036854775808"),
            ("7FFFFFFFFFFFFFFF", 16, "9223372036854775807"),
            ("", 10, "strconv.ParseInt: parsing \"\": invalid syntax"),
            ("-", 0, "strconv.ParseInt: parsing \"-\": invalid syntax"),
            ("zz", 16, "strconv.ParseInt: parsing \"zz\": invalid syntax"),
            ("1_0", 10, "strconv.ParseInt: parsing \"1_0\": invalid syntax"),
            ("8000000000000000", 16, "strconv.ParseInt: parsing \"8000000000000000\": value out of range"),
            (
                "-9223372036854775809",
                0,
                "strconv.ParseInt: parsing \"-9223372036854775809\": value out of range",
            ),
        ] {
            assert_eq!(text(parse_int(digits, base)), expected);
        }
    }

    /// The expected values come from etcd 3.7.1's metrics or from Go's formatter.
    #[test]
    fn floats_print_as_go_prints_them() {
        for (value, text) in [
            (0.0, "0"),
            (1.0, "1"),
            (-1.0, "-1"),
            (0.001, "0.001"),
            (8.192, "8.192"),
            (0.0001, "0.0001"),
            (6.715e-05, "6.715e-05"),
            (524288.0, "524288"),
            (999999.0, "999999"),
            (1048576.0, "1.048576e+06"),
            (2147483648.0, "2.147483648e+09"),
            (1.8446744073709552e19, "1.8446744073709552e+19"),
            (1e100, "1e+100"),
            (0.1 + 0.2, "0.30000000000000004"),
            (f64::INFINITY, "+Inf"),
            (f64::NEG_INFINITY, "-Inf"),
            (f64::NAN, "NaN"),
        ] {
            assert_eq!(float_text(value), text);
        }
    }

    #[test]
    fn booleans_are_go_booleans() {
        assert_eq!(parse_bool("T"), Ok(true));
        assert_eq!(parse_bool("False"), Ok(false));
        assert_eq!(text(parse_bool("yes")), "strconv.ParseBool: parsing \"yes\": invalid syntax");
        assert!(parse_bool("").is_err());
    }
}
