//! The length of each stored value, which the pass that rebuilds the index records on its way.
//!
//! The index has no sizes, and the caller learns only after the pass which keys it must sum up. The lengths take about
//! four bytes for each row, and are dropped once the store is restored.

use crate::Revision;
use prost::encoding::decode_varint;
use proto::put_varint;

/// The number of rows in a block. A lookup decodes half of them on average, which lie in one or two cache lines.
const BLOCK_ROWS: usize = 16;

/// The lengths of the values of all puts, in the order of their revisions.
#[derive(Debug, Default)]
pub struct ValueSizes {
    /// The revision of each block's first row, and the position of that row in `encoded`.
    blocks: Vec<(Revision, usize)>,
    /// Three varints for each row: its main revision less that of its block, its sub-revision, and its value's length.
    encoded: Vec<u8>,
    block_main: i64,
    rows: usize,
}

impl ValueSizes {
    /// Records a put. The revisions must ascend.
    #[inline]
    pub(super) fn push(&mut self, at: Revision, value_bytes: usize) {
        if self.rows.is_multiple_of(BLOCK_ROWS) {
            self.blocks.push((at, self.encoded.len()));
            self.block_main = at.main;
        }
        self.rows += 1;
        for number in [(at.main - self.block_main) as u64, at.sub as u64, value_bytes as u64] {
            push_varint(number, &mut self.encoded);
        }
    }

    /// Returns the length of the value that was put at `at`, or `None` if no such row is stored.
    pub fn get(&self, at: Revision) -> Option<usize> {
        let (first, start) =
            self.blocks[self.blocks.partition_point(|(first, _)| *first <= at).checked_sub(1)?];
        let mut rest = &self.encoded[start..];
        let mut next = || decode_varint(&mut rest).ok();
        for _ in 0..BLOCK_ROWS {
            let (row, value_bytes) =
                (Revision { main: first.main + next()? as i64, sub: next()? as i64 }, next()?);
            if row == at {
                return Some(value_bytes as usize);
            }
        }
        None
    }
}

#[inline]
fn push_varint(number: u64, encoded: &mut Vec<u8>) {
    if number < 0x80 { encoded.push(number as u8) } else { put_varint(number, encoded) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn each_recorded_length_is_found_and_no_other(
            rows in prop::collection::btree_map((prop_oneof![1..40i64, 1..i64::MAX / 2], 0..300i64), 0..3_000_000usize, 0..100),
        ) {
            let mut sizes = ValueSizes::default();
            for (&(main, sub), &value_bytes) in &rows {
                sizes.push(Revision { main, sub }, value_bytes);
            }
            for (main, sub) in rows.keys().flat_map(|&(main, sub)| [(main, sub), (main - 1, sub), (main, sub + 1)]) {
                prop_assert_eq!(sizes.get(Revision { main, sub }), rows.get(&(main, sub)).copied());
            }
        }
    }
}
