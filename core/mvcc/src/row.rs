//! Encodes and decodes rows of the `key` bucket directly, without building an `mvccpb.KeyValue`.
//!
//! Fields are in ascending order and zero values are omitted, as every proto3 encoder writes them; a tombstone holds
//! only the key. Members compare hashes of these bytes, so the encoding must match exactly.
//!
//! ```text
//! 1 key LEN | 2 create_revision | 3 mod_revision | 4 version | 5 value LEN | 6 lease      (2, 3, 4, 6 varint)
//! ```

use crate::error::corrupt;
use bytes::{BufMut, Bytes, BytesMut};
use prost::encoding::{WireType, decode_key, decode_varint, encoded_len_varint};
use proto::{SharedWriter, put_varint};

const KEY_TAG: u8 = 0x0a;
const CREATE_REVISION_TAG: u8 = 0x10;
const MOD_REVISION_TAG: u8 = 0x18;
const VERSION_TAG: u8 = 0x20;
const VALUE_TAG: u8 = 0x2a;
const LEASE_TAG: u8 = 0x30;

/// The fields of a stored `mvccpb.KeyValue`. `key` and `value` borrow from the encoded row.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyValueRef<'a> {
    pub key: &'a [u8],
    pub create_revision: i64,
    pub mod_revision: i64,
    pub version: i64,
    pub value: &'a [u8],
    pub lease: i64,
}

impl<'a> KeyValueRef<'a> {
    /// Decodes a row's value. Empty input gives the default for every field. An error means that the file is corrupt.
    pub fn decode(row: &'a [u8]) -> Result<KeyValueRef<'a>, backend::Error> {
        let mut state = KeyValueRef::default();
        let mut rest = row;
        while !rest.is_empty() {
            let (field, wire_type) = decode_key(&mut rest).map_err(malformed)?;
            match (field, wire_type) {
                (1, WireType::LengthDelimited) => state.key = take_bytes(&mut rest)?,
                (2, WireType::Varint) => state.create_revision = take_number(&mut rest)?,
                (3, WireType::Varint) => state.mod_revision = take_number(&mut rest)?,
                (4, WireType::Varint) => state.version = take_number(&mut rest)?,
                (5, WireType::LengthDelimited) => state.value = take_bytes(&mut rest)?,
                (6, WireType::Varint) => state.lease = take_number(&mut rest)?,
                (1..=6, _) => return Err(corrupt(format!("field {field} has wire type {wire_type:?}"))),
                _ => skip(field, wire_type, &mut rest)?,
            }
        }
        Ok(state)
    }
}

#[derive(Debug, Default)]
pub(crate) struct RowWriter(SharedWriter);

impl RowWriter {
    pub fn put(&mut self, state: &KeyValueRef<'_>) -> Bytes {
        let len = bytes_len(state.key)
            + number_len(state.create_revision)
            + number_len(state.mod_revision)
            + number_len(state.version)
            + bytes_len(state.value)
            + number_len(state.lease);

        self.0.write(len, |buffer| {
            put_bytes(buffer, KEY_TAG, state.key);
            put_number(buffer, CREATE_REVISION_TAG, state.create_revision);
            put_number(buffer, MOD_REVISION_TAG, state.mod_revision);
            put_number(buffer, VERSION_TAG, state.version);
            put_bytes(buffer, VALUE_TAG, state.value);
            put_number(buffer, LEASE_TAG, state.lease);
        })
    }

    pub fn copy(&mut self, row: &[u8]) -> Bytes {
        self.0.write(row.len(), |buffer| buffer.put_slice(row))
    }

    /// Encodes the row that records the deletion of `key`: a `KeyValue` with only the key set.
    pub fn tombstone(&mut self, key: &[u8]) -> Bytes {
        self.0.write(bytes_len(key), |buffer| put_bytes(buffer, KEY_TAG, key))
    }
}

/// Extracts the user's key from a row, which must be one that [`KeyValueRef::decode`] accepts.
pub(crate) fn user_key(row: &[u8]) -> &[u8] {
    // Fast path: the key is the first field of every row that etcd or this server has written.
    if let Some((&KEY_TAG, mut rest)) = row.split_first()
        && let Ok(key) = take_bytes(&mut rest)
    {
        return key;
    }
    KeyValueRef::decode(row).map_or(&[], |state| state.key)
}

fn bytes_len(bytes: &[u8]) -> usize {
    if bytes.is_empty() { 0 } else { 1 + encoded_len_varint(bytes.len() as u64) + bytes.len() }
}

fn number_len(number: i64) -> usize {
    if number == 0 { 0 } else { 1 + encoded_len_varint(number as u64) }
}

fn put_bytes(buffer: &mut BytesMut, tag: u8, bytes: &[u8]) {
    if !bytes.is_empty() {
        buffer.put_u8(tag);
        put_varint(bytes.len() as u64, buffer);
        buffer.put_slice(bytes);
    }
}

fn put_number(buffer: &mut BytesMut, tag: u8, number: i64) {
    if number != 0 {
        buffer.put_u8(tag);
        put_varint(number as u64, buffer);
    }
}

fn take_number(rest: &mut &[u8]) -> Result<i64, backend::Error> {
    Ok(decode_varint(rest).map_err(malformed)? as i64)
}

fn take_bytes<'a>(rest: &mut &'a [u8]) -> Result<&'a [u8], backend::Error> {
    let len = decode_varint(rest).map_err(malformed)?;
    let (bytes, after) =
        usize::try_from(len).ok().and_then(|len| rest.split_at_checked(len)).ok_or_else(|| {
            corrupt(format!("value is {} bytes short of a field of {len}", len - rest.len() as u64))
        })?;
    *rest = after;
    Ok(bytes)
}

fn skip(field: u32, wire_type: WireType, rest: &mut &[u8]) -> Result<(), backend::Error> {
    let context = prost::encoding::DecodeContext::default();
    prost::encoding::skip_field(wire_type, field, rest, context).map_err(malformed)
}

fn malformed(error: prost::DecodeError) -> backend::Error {
    corrupt(error)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use prost::Message;
    use proto::mvccpb::KeyValue;

    proptest! {
        /// Encoding and decoding agree with prost.
        #[test]
        fn rows_are_protobuf(
            key in prop::collection::vec(any::<u8>(), 0..300),
            value in prop_oneof![
                prop::collection::vec(any::<u8>(), 0..40),
                prop::collection::vec(any::<u8>(), 7_800..8_300),
            ],
            numbers in prop::array::uniform4(prop_oneof![Just(0), any::<i64>(), 0..300i64]),
        ) {
            let [create_revision, mod_revision, version, lease] = numbers;
            let state = KeyValueRef { key: &key, create_revision, mod_revision, version, value: &value, lease };
            let message = KeyValue {
                key: Bytes::copy_from_slice(&key), create_revision, mod_revision, version,
                value: Bytes::copy_from_slice(&value), lease,
            };
            let mut writer = RowWriter::default();
            for _ in 0..3 {
                let row = writer.put(&state);
                prop_assert_eq!(&row, &message.encode_to_vec());
                prop_assert_eq!(user_key(&row), &key[..]);
                prop_assert_eq!(KeyValueRef::decode(&row).unwrap(), state);
            }
        }

        #[test]
        fn reading_never_panics(bytes in prop::collection::vec(any::<u8>(), 0..64)) {
            let ours = KeyValueRef::decode(&bytes).map(|s| (s.key.to_vec(), s.lease)).ok();
            let theirs = KeyValue::decode(&bytes[..]).map(|s| (s.key.to_vec(), s.lease)).ok();
            prop_assert_eq!(ours, theirs);
        }
    }

    #[test]
    fn a_tombstone_holds_only_the_key() {
        assert_eq!(&RowWriter::default().tombstone(b"foo")[..], b"\x0a\x03foo");
    }
}
