//! The bytes of one simulated file: sparse blocks, shared between copies until one of them changes.
//!
//! Invariants: an absent block reads as zeroes; no stored block lies wholly at or beyond `len`; bytes of a stored block
//! beyond `len` are zero. The first `reserved` blocks take room whether they are stored or not.
use std::{collections::BTreeMap, ops::Range, sync::Arc};

/// Bytes of one block.
pub(super) const BLOCK_BYTES: usize = 4096;

type Block = Arc<[u8; BLOCK_BYTES]>;

#[derive(Clone, Debug, Default)]
pub(super) struct Content {
    blocks: BTreeMap<u64, Block>,
    len: u64,
    /// Number of preallocated blocks at the start of the file.
    reserved: u64,
}

/// One change of a file.
#[derive(Clone, Debug)]
pub(super) enum Change {
    Write {
        offset: u64,
        data: Arc<[u8]>,
    },
    Zeroes {
        offset: u64,
        len: u64,
    },
    SetLen(u64),
    /// Preallocates the file up to this length in bytes. Never shortens the file.
    Reserve(u64),
}

impl Change {
    /// Builds the change for a write. All-zero data is not stored, so that zero-filled files take no memory.
    pub(super) fn write(data: &[u8], offset: u64) -> Change {
        if data.iter().all(|byte| *byte == 0) {
            Change::Zeroes { offset, len: data.len() as u64 }
        } else {
            Change::Write { offset, data: data.into() }
        }
    }
}

impl Content {
    pub(super) fn len(&self) -> u64 {
        self.len
    }

    /// The disk space that the file takes, in bytes: the blocks that hold data or are preallocated.
    pub(super) fn bytes(&self) -> u64 {
        (self.reserved + self.blocks.range(self.reserved..).count() as u64) * BLOCK_BYTES as u64
    }

    /// The most disk space, in bytes, that applying `change` can add to the file.
    pub(super) fn growth(&self, change: &Change) -> u64 {
        let (first, end) = match change {
            Change::Write { offset, data } => (block_of(*offset), blocks(*offset + data.len() as u64)),
            Change::Reserve(len) => (0, blocks(*len)),
            Change::Zeroes { .. } | Change::SetLen(_) => return 0,
        };

        let first = first.max(self.reserved);
        let present = self.blocks.range(first..end.max(first)).count() as u64;
        (end.saturating_sub(first) - present) * BLOCK_BYTES as u64
    }

    pub(super) fn apply(&mut self, change: &Change) {
        match change {
            Change::Write { offset, data } => self.write_at(data, *offset),
            Change::Zeroes { offset, len } => self.zero(*offset, *len),
            Change::SetLen(len) => self.set_len(*len),
            Change::Reserve(len) => {
                self.len = self.len.max(*len);
                self.reserved = self.reserved.max(blocks(*len));
            }
        }
    }

    pub(super) fn read_at(&self, buf: &mut [u8], offset: u64) -> usize {
        let wanted = (buf.len() as u64).min(self.len.saturating_sub(offset)) as usize;
        for BlockSpan { block, within, range } in block_spans(offset, wanted) {
            let size = range.len();
            match self.blocks.get(&block) {
                Some(data) => buf[range].copy_from_slice(&data[within..within + size]),
                None => buf[range].fill(0),
            }
        }
        wanted
    }

    fn write_at(&mut self, data: &[u8], offset: u64) {
        for BlockSpan { block, within, range } in block_spans(offset, data.len()) {
            let target = self.blocks.entry(block).or_insert_with(|| Arc::new([0; BLOCK_BYTES]));
            Arc::make_mut(target)[within..within + range.len()].copy_from_slice(&data[range]);
        }
        if !data.is_empty() {
            self.len = self.len.max(offset + data.len() as u64);
        }
    }

    fn zero(&mut self, offset: u64, len: u64) {
        if len == 0 {
            return;
        }
        let end = offset + len;
        self.len = self.len.max(end);
        self.clear(offset, end);
    }

    fn set_len(&mut self, len: u64) {
        if len < self.len {
            self.clear(len, self.len);
        }
        self.len = len;
        self.reserved = self.reserved.min(blocks(len));
    }

    /// Makes `offset..end` read as zeroes.
    fn clear(&mut self, offset: u64, end: u64) {
        let touched: Vec<u64> =
            self.blocks.range(block_of(offset)..=block_of(end - 1)).map(|(b, _)| *b).collect();
        for block in touched {
            let start = block * BLOCK_BYTES as u64;
            let from = offset.saturating_sub(start) as usize;
            let to = (end - start).min(BLOCK_BYTES as u64) as usize;
            if from == 0 && to == BLOCK_BYTES {
                self.blocks.remove(&block);
            } else if let Some(data) = self.blocks.get_mut(&block) {
                Arc::make_mut(data)[from..to].fill(0);
            }
        }

        // If the cleared range runs from a block boundary to the end of the file, drop the last, partial block too.
        if end >= self.len && offset.is_multiple_of(BLOCK_BYTES as u64) {
            self.blocks.split_off(&block_of(offset));
        }
    }
}

fn block_of(offset: u64) -> u64 {
    offset / BLOCK_BYTES as u64
}

/// Number of blocks needed for `len` bytes.
fn blocks(len: u64) -> u64 {
    len.div_ceil(BLOCK_BYTES as u64)
}

/// The part of a read or write that lies in one block.
struct BlockSpan {
    block: u64,
    /// The offset in the block.
    within: usize,
    /// The range in the caller's buffer.
    range: Range<usize>,
}

/// Splits `len` bytes at `offset` at block boundaries.
fn block_spans(offset: u64, len: usize) -> impl Iterator<Item = BlockSpan> {
    let mut done = 0;
    std::iter::from_fn(move || {
        if done == len {
            return None;
        }

        let at = offset + done as u64;
        let within = (at % BLOCK_BYTES as u64) as usize;
        let size = (BLOCK_BYTES - within).min(len - done);
        let span = BlockSpan { block: block_of(at), within, range: done..done + size };
        done += size;
        Some(span)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Compares `Content` with a `Vec` over a seeded sequence of changes.
    #[test]
    fn follows_a_plain_vector() {
        let mut rng = seeded::Rng::new(7);
        let mut content = Content::default();
        let mut plain = Vec::<u8>::new();
        for _ in 0..2000 {
            let offset = rng.below(20_000);
            let len = rng.below(9_000);
            let change = match rng.below(5) {
                0 => Change::SetLen(offset),
                4 => Change::Reserve(offset),
                1 => Change::Zeroes { offset, len },
                _ => Change::write(&vec![rng.number() as u8; len as usize], offset),
            };
            let end = (offset + len) as usize;
            match &change {
                Change::SetLen(len) => plain.resize(*len as usize, 0),
                Change::Reserve(len) => plain.resize(plain.len().max(*len as usize), 0),
                Change::Zeroes { len: 0, .. } => {}
                Change::Zeroes { .. } => {
                    plain.resize(plain.len().max(end), 0);
                    plain[offset as usize..end].fill(0);
                }
                Change::Write { data, .. } => {
                    plain.resize(plain.len().max(end), 0);
                    plain[offset as usize..end].copy_from_slice(data);
                }
            }
            let expected = content.bytes() + content.growth(&change);
            content.apply(&change);
            assert!(content.bytes() <= expected, "{change:?}");
            let mut read = vec![1; 32_000];
            let got = content.read_at(&mut read, 0);
            assert_eq!((&read[..got], content.len()), (&plain[..], plain.len() as u64));
        }
    }
}
