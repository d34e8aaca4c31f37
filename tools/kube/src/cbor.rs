//! Decodes the CBOR in which an API server with the feature `CBORServingAndStorage` stores custom resources.
//!
//! Kubernetes writes strings as byte strings, and only definite lengths. Other CBOR is refused.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::{Map, Value};

/// The tag of self-described CBOR, with which each value begins.
const MAGIC: &[u8] = b"\xd9\xd9\xf7";
/// This tag marks bytes that JSON shows as base64.
const TAG_BASE64: u64 = 22;
/// Levels of nesting, which bound the stack. `serde_json` allows as many.
const DEPTH_MAX: usize = 128;

pub(crate) fn decode(value: &[u8]) -> Option<Value> {
    let mut rest = value.strip_prefix(MAGIC)?;
    let value = item(&mut rest, 0)?;
    rest.is_empty().then_some(value)
}

fn item(rest: &mut &[u8], depth: usize) -> Option<Value> {
    if depth > DEPTH_MAX {
        return None;
    }

    let Head { major, minor, argument } = head(rest)?;
    // The major types are: 0 and 1 integers, 2 and 3 strings, 4 arrays, 5 maps, 6 tags, 7 constants and floats.
    Some(match (major, minor) {
        (0, _) => argument.into(),
        (1, _) => (-1 - i64::try_from(argument).ok()?).into(),
        (2 | 3, _) => String::from_utf8_lossy(take(rest, argument)?).into(),
        (4, _) => (0..argument).map(|_| item(rest, depth + 1)).collect::<Option<Vec<_>>>()?.into(),
        (5, _) => (0..argument).map(|_| entry(rest, depth + 1)).collect::<Option<Map<_, _>>>()?.into(),
        (6, _) if argument == TAG_BASE64 => {
            let Head { major: 2, argument: length, .. } = head(rest)? else { return None };
            BASE64_STANDARD.encode(take(rest, length)?).into()
        }
        (7, 20 | 21) => (minor == 21).into(),
        (7, 22) => Value::Null,
        (7, 25) => half_float(argument as u16)?.into(),
        (7, 26) => f64::from(f32::from_bits(argument as u32)).into(),
        (7, 27) => f64::from_bits(argument).into(),
        _ => return None,
    })
}

fn entry(rest: &mut &[u8], depth: usize) -> Option<(String, Value)> {
    let Value::String(key) = item(rest, depth)? else { return None };
    Some((key, item(rest, depth)?))
}

/// The start of an item.
struct Head {
    major: u8,
    /// The other five bits of the first byte.
    minor: u8,
    argument: u64,
}

fn head(rest: &mut &[u8]) -> Option<Head> {
    let first = rest.split_off_first()?;
    let major = first >> 5;
    let minor = first & 0x1f;
    let argument = match minor {
        ..24 => minor.into(),
        24..28 => {
            take(rest, 1 << (minor - 24))?.iter().fold(0, |value, &byte| (value << 8) | u64::from(byte))
        }
        _ => return None,
    };
    Some(Head { major, minor, argument })
}

fn take<'a>(rest: &mut &'a [u8], length: u64) -> Option<&'a [u8]> {
    rest.split_off(..usize::try_from(length).ok()?)
}

/// Returns `None` for the infinities and NaN, which JSON lacks.
fn half_float(bits: u16) -> Option<f64> {
    let exponent = (bits >> 10) & 0x1f;
    let fraction = f64::from(bits & 0x3ff);
    let scaled = match exponent {
        0 => fraction,
        31 => return None,
        _ => (1024.0 + fraction) * f64::from(1_u32 << (exponent - 1)),
    };
    Some(if bits >> 15 == 0 { scaled } else { -scaled } / f64::from(1_u32 << 24))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn decoded(item: &[u8]) -> Option<Value> {
        decode(&[MAGIC, item].concat())
    }

    #[test]
    fn every_type_of_json_is_read() {
        let map = b"\xa2\x41a\x85\x19\x03\xe8\x38\x63\xf4\xf5\xf6\x61b\xd6\x42\xff\x00";
        assert_eq!(decoded(map), Some(json!({"a": [1000, -100, false, true, null], "b": "/wA="})));
        let floats = b"\x84\xf9\xbe\x00\xf9\x02\x00\xfa\x47\xc3\x50\x00\xfb\x3f\xf1\x99\x99\x99\x99\x99\x9a";
        assert_eq!(decoded(floats), Some(json!([-1.5, 1.0 / 32768.0, 100_000.0, 1.1])));
    }

    #[test]
    fn damaged_items_are_refused() {
        let huge = |first: u8| [&[first][..], &[0xff; 8]].concat();
        for item in
            [vec![], vec![0, 0], vec![0xa1, 0, 0], huge(0x5b), huge(0x9b), huge(0xbb), vec![0x81; 1 << 20]]
        {
            assert_eq!(decoded(&item), None);
        }
    }
}
