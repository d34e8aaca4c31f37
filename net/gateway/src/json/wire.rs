//! Writes nested protobuf messages in a single pass.

use bytes::BufMut;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint};

/// Encodes a message. The length of a nested message is unknown at its start, so its prefix is inserted
/// afterwards: by `end` if it takes one byte, and otherwise by `finish`. So a list of tiny messages needs no records.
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
        if *length < 0x80 {
            // The messages inside it are shorter still, so its entry is the last.
            self.bytes.insert(*start, *length as u8);
            self.lengths.pop();
        } else {
            self.added += encoded_len_varint(*length as u64);
        }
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
