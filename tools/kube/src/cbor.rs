//! Decodes the CBOR in which an API server with the feature `CBORServingAndStorage` stores custom resources.
//!
//! Kubernetes writes strings as byte strings. CBOR that has no form in JSON is refused.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use ciborium::Value as Cbor;
use serde_json::{Map, Number, Value};

/// The tag of self-described CBOR, with which each value begins.
const MAGIC: &[u8] = b"\xd9\xd9\xf7";
/// This tag marks bytes that JSON shows as base64.
const TAG_BASE64: u64 = 22;
/// Levels of nesting, which bound the stack. `serde_json` allows as many.
const DEPTH_MAX: usize = 128;

pub(crate) fn decode(value: &[u8]) -> Option<Value> {
    let mut rest = value.strip_prefix(MAGIC)?;
    let item = ciborium::de::from_reader_with_recursion_limit(&mut rest, DEPTH_MAX).ok()?;
    if rest.is_empty() { to_json(item) } else { None }
}

fn to_json(item: Cbor) -> Option<Value> {
    let entry = |(key, value)| Some((to_json(key)?.as_str()?.to_owned(), to_json(value)?));
    Some(match item {
        Cbor::Null => Value::Null,
        Cbor::Bool(value) => value.into(),
        Cbor::Integer(number) => Number::from_i128(number.into())?.into(),
        Cbor::Float(number) => Number::from_f64(number)?.into(),
        Cbor::Text(text) => text.into(),
        Cbor::Bytes(bytes) => String::from_utf8_lossy(&bytes).into(),
        Cbor::Tag(TAG_BASE64, bytes) => BASE64_STANDARD.encode(bytes.as_bytes()?).into(),
        Cbor::Array(items) => items.into_iter().map(to_json).collect::<Option<Vec<_>>>()?.into(),
        Cbor::Map(entries) => entries.into_iter().map(entry).collect::<Option<Map<_, _>>>()?.into(),
        _ => return None,
    })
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
