//! Computes the length that rows and the fields around them have in the gateway's JSON.
//!
//! An HTTP chunk and a WebSocket frame begin with their length. The gateway cannot measure a large message without holding it
//! whole for each slow client, so the walk that measures its protobuf measures its JSON too. The result must equal what
//! `net/gateway` prints; the tests of the program `etcd` compare the two.
//!
//! Each field and each element of a list counts with the comma, brace or bracket that follows it. Zero values are omitted.

use crate::row::KeyValueRef;

/// A stored `KeyValue`, as an [`object`].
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

/// The outermost object, which nothing follows.
pub fn message(fields: usize) -> usize {
    "{".len() + fields.max("}".len())
}

pub fn object(fields: usize) -> usize {
    message(fields) + ",".len()
}

/// A `value` of 0 stands for an absent field.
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
