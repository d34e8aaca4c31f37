//! Encodes small messages into shared buffers, so that hundreds of them need one allocation and share one reference
//! count.

use bytes::{Bytes, BytesMut};
use prefetch_index::prefetch_index;

/// Size in bytes of each buffer into which many small messages are encoded. A buffer is freed when the last message in it
/// is dropped.
const CHUNK_BYTES: usize = 64 << 10;
/// A message of more bytes than this gets its own allocation, so that little of a shared buffer is wasted.
const SHARED_BYTES_MAX: usize = 8 << 10;
/// Maximum bytes of buffer space that are prefetched into the CPU cache for encoding the next message. The hardware
/// prefetcher handles the rest.
const PREFETCH_BYTES_MAX: usize = 1024;
const CACHE_LINE_BYTES: usize = 64;

#[derive(Debug, Default)]
pub struct SharedWriter {
    chunk: BytesMut,
}

impl SharedWriter {
    /// Calls `encode` with a buffer, and returns the bytes that it appended. `encode` must append at most `len` bytes.
    pub fn write(&mut self, len: usize, encode: impl FnOnce(&mut BytesMut)) -> Bytes {
        let mut own;
        let buffer = if len > SHARED_BYTES_MAX {
            own = BytesMut::with_capacity(len);
            &mut own
        } else {
            if self.chunk.capacity() < len {
                self.chunk = BytesMut::with_capacity(CHUNK_BYTES);
            }
            &mut self.chunk
        };

        encode(buffer);
        debug_assert!(buffer.len() <= len, "{} bytes instead of {len}", buffer.len());
        let message = buffer.split().freeze();

        // Prefetch the buffer space for the next message into the CPU cache. Cache misses while encoding are costly here,
        // because `split` updates an atomic reference count, which waits for all earlier writes to complete.
        for line in 0..=len.min(PREFETCH_BYTES_MAX) / CACHE_LINE_BYTES {
            prefetch_index(&self.chunk, (line + 1) * CACHE_LINE_BYTES);
        }
        message
    }
}
