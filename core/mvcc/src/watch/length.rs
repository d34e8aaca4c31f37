//! The length of events in both encodings that clients get.
//!
//! A gRPC message, an HTTP chunk and a WebSocket frame all begin with their length. The gateway cannot measure a large message
//! without holding it whole for each slow client, so the length of its JSON is computed here, from the rows. It must equal what
//! `net/gateway` prints; the tests of the program `etcd` compare the two.

use crate::row::KeyValueRef;
use std::ops::Add;

/// A number of bytes in each encoding.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Length {
    pub protobuf: usize,
    /// An object counts with the comma or bracket that follows it.
    pub json: usize,
}

impl Length {
    pub(super) fn of_row(row: &[u8]) -> Length {
        Length { protobuf: row.len(), json: row_json_len(row) }
    }
}

impl Add for Length {
    type Output = Length;

    fn add(self, other: Length) -> Length {
        Length { protobuf: self.protobuf + other.protobuf, json: self.json + other.json }
    }
}

/// `deleted_at` is the revision of a tombstone, whose row lacks it.
pub(super) fn event_json_len(row: &[u8], deleted_at: Option<i64>, previous: Option<Length>) -> usize {
    let deletion =
        deleted_at.map_or(0, |at| quoted_len("type", "DELETE".len()) + number_len("mod_revision", at));
    let previous = previous.map_or(0, |row| name_len("prev_kv") + row.json);
    object_len(deletion + name_len("kv") + row_json_len(row) + previous)
}

fn row_json_len(row: &[u8]) -> usize {
    let kv = KeyValueRef::decode(row).unwrap_or_default();
    object_len(
        base64_len("key", kv.key)
            + number_len("create_revision", kv.create_revision)
            + number_len("mod_revision", kv.mod_revision)
            + number_len("version", kv.version)
            + base64_len("value", kv.value)
            + number_len("lease", kv.lease),
    )
}

/// Each field counts with the comma or brace that follows it.
fn object_len(fields_len: usize) -> usize {
    "{".len() + fields_len.max("}".len()) + ",".len()
}

fn base64_len(name: &str, bytes: &[u8]) -> usize {
    if bytes.is_empty() { 0 } else { quoted_len(name, bytes.len().div_ceil(3) * 4) }
}

/// A zero is omitted.
fn number_len(name: &str, number: i64) -> usize {
    let Some(exponent) = number.unsigned_abs().checked_ilog10() else { return 0 };
    quoted_len(name, usize::from(number < 0) + exponent as usize + 1)
}

fn quoted_len(name: &str, text_len: usize) -> usize {
    name_len(name) + text_len + r#""","#.len()
}

fn name_len(name: &str) -> usize {
    name.len() + r#""":"#.len()
}
