//! Parses the `grpc-timeout` header: at most eight digits and a unit (`H M S m u n`).

use notation::{quote, split_grpc_timeout};
use std::time::Duration;

/// Parses a value such as `20m` (20 milliseconds). Error messages match grpc-go's.
pub(super) fn parse(text: &[u8]) -> Result<Duration, String> {
    let quoted = || quote(text);
    if text.len() < 2 {
        return Err(format!("transport: timeout string is too short: {}", quoted()));
    }
    if text.len() > 9 {
        return Err(format!("transport: timeout string is too long: {}", quoted()));
    }

    let Some((digits, unit)) = split_grpc_timeout(text) else {
        return Err(format!("transport: timeout unit is not recognized: {}", quoted()));
    };
    if !digits.iter().all(u8::is_ascii_digit) {
        return Err(format!("strconv.ParseUint: parsing {}: invalid syntax", quote(digits)));
    }

    let count = digits.iter().fold(0, |count, digit| count * 10 + u64::from(digit - b'0'));
    let nanos = count.saturating_mul(unit.as_nanos() as u64);
    // A Go duration is a signed 64-bit count of nanoseconds.
    Ok(Duration::from_nanos(nanos.min(i64::MAX as u64)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_and_errors() {
        for (text, expected) in [
            ("1n", "1ns"),
            ("5000000u", "5s"),
            ("20m", "20ms"),
            ("3S", "3s"),
            ("2M", "120s"),
            ("99999999H", "9223372036.854775807s"),
            ("0S", "0ns"),
            ("", "transport: timeout string is too short: \"\""),
            ("S", "transport: timeout string is too short: \"S\""),
            ("123456789S", "transport: timeout string is too long: \"123456789S\""),
            ("1s", "transport: timeout unit is not recognized: \"1s\""),
            ("-1S", "strconv.ParseUint: parsing \"-1\": invalid syntax"),
        ] {
            let got = match parse(text.as_bytes()) {
                Ok(timeout) => format!("{timeout:?}"),
                Err(error) => error,
            };
            assert_eq!(got, expected, "{text:?}");
        }
    }
}
