//! The `grpc-timeout` header: a count and a unit (`H M S m u n`), such as `20m` for 20 milliseconds.

use std::time::Duration;

/// Splits the value of a `grpc-timeout` header into its count, still as text, and the duration of its unit. Returns `None`
/// if the value does not end with a unit.
///
/// The caller parses the count, because the server, the JSON gateway and the proxy accept different signs and lengths.
#[inline]
pub fn split_grpc_timeout(text: &[u8]) -> Option<(&[u8], Duration)> {
    let (unit, count) = text.split_last()?;
    let unit = match unit {
        b'H' => Duration::from_secs(3600),
        b'M' => Duration::from_secs(60),
        b'S' => Duration::from_secs(1),
        b'm' => Duration::from_millis(1),
        b'u' => Duration::from_micros(1),
        b'n' => Duration::from_nanos(1),
        _ => return None,
    };
    Some((count, unit))
}
