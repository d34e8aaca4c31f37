//! Computes the length that a `KeyValue` or another response field has in the JSON of the HTTP gateway, without printing it.
//!
//! An HTTP chunk and a WebSocket frame begin with their length. If the gateway measured a large message by printing it, it
//! would have to hold the whole message in memory for each slow client. So the code that measures a message's protobuf
//! length measures its JSON length too. The result must equal what `net/gateway` prints; the tests of the `etcd` binary
//! compare the two.
//!
//! Each field and each element of a list counts with the comma, brace or bracket that follows it. Zero values are omitted.

use crate::row::KeyValueRef;

/// The JSON length of a stored `KeyValue`, including the comma, brace or bracket that follows it.
pub fn row(row: &[u8]) -> usize {
    let kv = KeyValueRef::decode(row).unwrap_or_default();
    object(
        base64("key", kv.key)
            + number("create_revision", kv.create_revision)
            + number("mod_revision", kv.mod_revision)
            + number("version", kv.version)
            + base64("value", kv.value)
            + number("lease", kv.lease),
    )
}

/// The JSON length of a top-level object whose fields take `fields` bytes. Unlike a nested object, it has no delimiter after it.
pub fn message(fields: usize) -> usize {
    "{".len() + fields.max("}".len())
}

pub fn object(fields: usize) -> usize {
    message(fields) + ",".len()
}

/// The JSON length of `"name":` followed by `value` bytes. If `value` is 0, the field is omitted and the length is 0.
pub fn field(name: &str, value: usize) -> usize {
    if value == 0 { 0 } else { name.len() + r#""":"#.len() + value }
}

pub fn list(name: &str, elements: usize) -> usize {
    if elements == 0 { 0 } else { field(name, elements + "[,".len()) }
}

pub fn flag(name: &str, is_set: bool) -> usize {
    if is_set { field(name, "true,".len()) } else { 0 }
}

pub fn number(name: &str, number: i64) -> usize {
    usize::from(number < 0) + unsigned(name, number.unsigned_abs())
}

pub fn unsigned(name: &str, number: u64) -> usize {
    number.checked_ilog10().map_or(0, |exponent| quoted(name, exponent as usize + 1))
}

pub(crate) fn quoted(name: &str, text: usize) -> usize {
    field(name, text + r#""","#.len())
}

fn base64(name: &str, bytes: &[u8]) -> usize {
    if bytes.is_empty() { 0 } else { quoted(name, bytes.len().div_ceil(3) * 4) }
}
