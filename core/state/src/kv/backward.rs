//! Encodes protobuf back to front, so that each length prefix is known when it is written.
//!
//! Written bytes are never moved: they are stored in chunks whose size grows with the message.

use bytes::{Buf, Bytes};
use proto::put_varint;

/// Minimum bytes of a chunk.
const CHUNK_BYTES_MIN: usize = 512;
/// Maximum bytes of a chunk; a longer write is split over several chunks. Chunks are zeroed when allocated, so the limit
/// bounds the work wasted on the unused part of the last chunk.
const CHUNK_BYTES_MAX: usize = 64 << 10;
/// Bytes of the longest varint.
const VARINT_BYTES_MAX: usize = 10;

/// The one-byte tag of a field whose number is below 16.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tag(u8);

impl Tag {
    pub const fn varint(field: u8) -> Tag {
        Tag(field << 3)
    }

    pub const fn bytes(field: u8) -> Tag {
        Tag(field << 3 | 2)
    }

    pub const fn byte(self) -> u8 {
        self.0
    }
}

#[derive(Debug, Default)]
pub(super) struct Backward {
    /// The completed chunks in the order of writing, so the end of the message comes first.
    full: Vec<Bytes>,
    chunk: Vec<u8>,
    /// Bytes at the front of `chunk` that are not written yet.
    free: usize,
    len: usize,
    /// Bytes counted by [`Backward::skip`] but not stored.
    skipped: usize,
}

impl Backward {
    /// Length of the message so far, including skipped bytes.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Number of bytes actually stored.
    pub fn stored_len(&self) -> usize {
        self.len - self.skipped
    }

    /// Counts `bytes` at the front of the message without storing them. The caller inserts them later.
    pub fn skip(&mut self, bytes: usize) {
        self.len += bytes;
        self.skipped += bytes;
    }

    /// Prepends bytes.
    pub fn put(&mut self, mut bytes: &[u8]) {
        self.len += bytes.len();
        while !bytes.is_empty() {
            if self.free == 0 {
                self.begin_chunk(bytes.len());
            }

            // The chunk fills from its end, so it takes the end of `bytes` first.
            let (before, fitting) = bytes.split_at(bytes.len().saturating_sub(self.free));
            self.chunk[self.free - fitting.len()..self.free].copy_from_slice(fitting);
            self.free -= fitting.len();
            bytes = before;
        }
    }

    /// Prepends a varint field, unless it is zero.
    pub fn number(&mut self, tag: Tag, number: u64) {
        if number != 0 {
            self.tagged_varint(tag, number);
        }
    }

    pub fn bytes(&mut self, tag: Tag, bytes: &[u8]) {
        let end = self.len;
        self.put(bytes);
        self.wrap(tag, end);
    }

    /// Prepends a tag and a length, which turns the latest writes into one length-delimited field. `end` is the value
    /// that [`Backward::len`] had before those writes.
    pub fn wrap(&mut self, tag: Tag, end: usize) {
        self.tagged_varint(tag, (self.len - end) as u64);
    }

    /// Returns the stored bytes as chunks, in message order.
    pub fn finish(mut self) -> Vec<Bytes> {
        self.end_chunk();
        self.full.reverse();
        self.full
    }

    fn tagged_varint(&mut self, tag: Tag, number: u64) {
        let mut bytes = [tag.0; 1 + VARINT_BYTES_MAX];
        let mut rest = &mut bytes[1..];
        put_varint(number, &mut rest);
        let len = 1 + VARINT_BYTES_MAX - rest.len();
        self.put(&bytes[..len]);
    }

    fn begin_chunk(&mut self, needed: usize) {
        self.end_chunk();

        // Leave room for a tag and a length too, so that a message with a single row fits in one chunk.
        let room =
            (needed + 2 * VARINT_BYTES_MAX).max(self.stored_len()).clamp(CHUNK_BYTES_MIN, CHUNK_BYTES_MAX);
        self.chunk = vec![0; room];
        self.free = room;
    }

    fn end_chunk(&mut self) {
        if self.free < self.chunk.len() {
            let mut chunk = Bytes::from(std::mem::take(&mut self.chunk));
            chunk.advance(self.free);
            self.full.push(chunk);
        }
        self.free = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_of_any_size_keep_their_order() {
        let chunk = |n: usize| vec![n as u8; n * n % 3000];
        let mut out = Backward::default();
        (0..100).rev().for_each(|n| out.put(&chunk(n)));
        let expected: Vec<u8> = (0..100).flat_map(chunk).collect();
        assert_eq!(out.len(), expected.len());
        assert_eq!(out.finish().concat(), expected);
        assert!(Backward::default().finish().is_empty());
    }

    #[test]
    fn long_messages_are_in_few_chunks() {
        let mut out = Backward::default();
        (0..100_000).for_each(|_| out.put(&[7; 100]));
        let chunks = out.finish();
        // Allow ten extra chunks, because the first chunks of a message are smaller than the maximum.
        assert!(chunks.len() < 10_000_000 / CHUNK_BYTES_MAX + 10, "{} chunks", chunks.len());
        assert!(chunks.iter().all(|chunk| chunk.len() <= CHUNK_BYTES_MAX));
    }
}
