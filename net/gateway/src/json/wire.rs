//! The protobuf wire format: a field reader that needs no schema, and a single-pass writer for nested messages.

use bytes::BufMut;
use prost::encoding::{WireType, decode_key, decode_varint, encode_key, encode_varint, encoded_len_varint};

/// The beginning of a field's value.
#[derive(Clone, Copy, Debug)]
pub(super) enum Value {
    Varint(u64),
    /// A string, bytes or a message, whose content of this length follows.
    Bytes(usize),
}

/// Reads the next field's number and value. Returns `None` if the input is incomplete or has a wire type that etcd's
/// API does not use.
pub(super) fn next(message: &mut &[u8]) -> Option<(u32, Value)> {
    let (number, wire_type) = decode_key(message).ok()?;
    let value = decode_varint(message).ok()?;
    match wire_type {
        WireType::Varint => Some((number, Value::Varint(value))),
        WireType::LengthDelimited => Some((number, Value::Bytes(usize::try_from(value).ok()?))),
        _ => None,
    }
}

/// Encodes a message. The length of a nested message is unknown at its start, so `finish` inserts all length prefixes
/// afterwards.
#[derive(Debug, Default)]
pub(super) struct Writer {
    bytes: Vec<u8>,
    /// The start offset and length of each nested message, in order.
    lengths: Vec<(usize, usize)>,
    /// Total encoded size of the length prefixes known so far.
    added: usize,
}

/// A nested message that [`Writer::begin`] has started and [`Writer::end`] has not ended yet.
pub(super) struct OpenMessage {
    /// The index of this message's entry in the writer's `lengths`.
    length: usize,
    /// The value of the writer's `added` when this message began.
    added: usize,
}

impl Writer {
    pub(super) fn varint(&mut self, number: u32, value: u64) {
        encode_key(number, WireType::Varint, &mut self.bytes);
        encode_varint(value, &mut self.bytes);
    }

    pub(super) fn put(&mut self, number: u32, bytes: &[u8]) {
        encode_key(number, WireType::LengthDelimited, &mut self.bytes);
        encode_varint(bytes.len() as u64, &mut self.bytes);
        self.bytes.put_slice(bytes);
    }

    pub(super) fn begin(&mut self, number: u32) -> OpenMessage {
        encode_key(number, WireType::LengthDelimited, &mut self.bytes);
        self.lengths.push((self.bytes.len(), 0));
        OpenMessage { length: self.lengths.len() - 1, added: self.added }
    }

    pub(super) fn end(&mut self, begun: &OpenMessage) {
        let (start, length) = &mut self.lengths[begun.length];
        *length = self.bytes.len() - *start + (self.added - begun.added);
        self.added += encoded_len_varint(*length as u64);
    }

    pub(super) fn finish(self) -> Vec<u8> {
        if self.lengths.is_empty() {
            return self.bytes;
        }

        let mut whole = Vec::with_capacity(self.bytes.len() + self.added);
        let mut at = 0;
        for (start, length) in self.lengths {
            whole.extend_from_slice(&self.bytes[at..start]);
            encode_varint(length as u64, &mut whole);
            at = start;
        }
        whole.extend_from_slice(&self.bytes[at..]);
        whole
    }
}
