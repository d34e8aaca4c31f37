//! A batch of rows that is sorted by user key before it is added to the index at startup.
//!
//! The database yields rows in revision order. In that order, each row would touch a different part of an index that is
//! far larger than the CPU cache. The sort is stable: the rows of one key stay in revision order.

use crate::versions::KeyState;
use prefetch_index::prefetch_index;

/// Rows are sorted by eight bytes of their keys at a time, recursively. Keys that share a prefix of this many bytes are
/// compared whole instead, which bounds the recursion depth.
const PREFIX_BYTES_MAX: usize = 256;
/// Rows are sorted by eight bytes of their keys at a time. If at most this many rows are still tied, their whole keys
/// are compared instead, which costs less than another pass.
const COMPARED_ROWS_MAX: usize = 4;
/// While iterating over sorted rows, a row's key is prefetched this many rows ahead, and the `Row` itself twice as far ahead.
const PREFETCH_ROWS: usize = 4;

#[derive(Debug, Default)]
pub(super) struct Batch {
    /// The user keys of all rows, concatenated.
    keys: Vec<u8>,
    rows: Vec<Row>,
}

#[derive(Clone, Copy, Debug)]
struct Row {
    /// The place of the row's key in [`Batch::keys`].
    key_start: u32,
    key_len: u32,
    state: KeyState,
    lease: i64,
}

impl Batch {
    /// Appends a row. The batch must stay below 2 GiB, because it stores 32-bit offsets.
    pub fn push(&mut self, key: &[u8], state: KeyState, lease: i64) {
        self.rows.push(Row { key_start: self.keys.len() as u32, key_len: key.len() as u32, state, lease });
        self.keys.extend_from_slice(key);
    }

    pub fn bytes(&self) -> usize {
        self.keys.len() + self.rows.len() * size_of::<Row>()
    }

    pub fn sorted(self) -> Sorted {
        let mut order: Vec<_> = (0..self.rows.len() as u32).map(|row| (0, row)).collect();
        self.sort(&mut order, 0);
        Sorted { order: order.into_iter().map(|(_, row)| row).collect(), batch: self }
    }

    /// Sorts rows whose keys are equal in their first `offset` bytes. Each item is a scratch `u64` and a row index. The
    /// function fills the `u64` with the key's next eight bytes, because integers compare faster than whole keys.
    fn sort(&self, rows: &mut [(u64, u32)], offset: usize) {
        let mut has_more = false;
        for (word, row) in rows.iter_mut() {
            let rest = self.key(&self.rows[*row as usize]).get(offset..).unwrap_or_default();
            let short = || rest.iter().zip((0..8).rev()).map(|(byte, at)| u64::from(*byte) << (8 * at)).sum();
            *word = rest.first_chunk().map_or_else(short, |bytes| u64::from_be_bytes(*bytes));
            has_more |= rest.len() > 8;
        }
        rows.sort_unstable();

        for equal in rows.chunk_by_mut(|a, b| a.0 == b.0) {
            if has_more && offset < PREFIX_BYTES_MAX && equal.len() > COMPARED_ROWS_MAX {
                self.sort(equal, offset + 8);
            } else {
                equal.sort_unstable_by_key(|(_, row)| (self.key(&self.rows[*row as usize]), *row));
            }
        }
    }

    fn key(&self, row: &Row) -> &[u8] {
        &self.keys[row.key_start as usize..][..row.key_len as usize]
    }
}

#[derive(Debug)]
pub(super) struct Sorted {
    batch: Batch,
    order: Vec<u32>,
}

impl Sorted {
    /// Iterates over the rows in key order, yielding each row's user key, key state and lease ID.
    pub fn rows(&self) -> impl Iterator<Item = (&[u8], (KeyState, i64))> {
        let Batch { keys, rows } = &self.batch;
        let ahead = |at: usize| self.order.get(at).map_or(0, |row| *row as usize);
        self.order.iter().enumerate().map(move |(at, row)| {
            prefetch_index(rows, ahead(at + 2 * PREFETCH_ROWS));
            let Row { key_start, key_len, .. } = rows[ahead(at + PREFETCH_ROWS)];
            prefetch_index(keys, key_start as usize);
            prefetch_index(keys, (key_start + key_len) as usize);

            let row = &rows[*row as usize];
            (self.batch.key(row), (row.state, row.lease))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Revision;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn keys_ascend_and_the_rows_of_each_keep_their_order(
            keys in prop::collection::vec((prop::sample::select(&[0, 7, 8, 20, 300][..]), prop::collection::vec(0..2u8, 0..3)), 0..200),
        ) {
            let keys: Vec<Vec<u8>> = keys.into_iter().map(|(prefix, rest)| [vec![b'/'; prefix], rest].concat()).collect();
            let mut batch = Batch::default();
            for (n, key) in keys.iter().enumerate() {
                batch.push(key, KeyState::first(Revision { main: n as i64, sub: 0 }), n as i64);
            }

            let sorted = batch.sorted();
            let rows: Vec<(&[u8], i64)> = sorted.rows().map(|(key, (_, lease))| (key, lease)).collect();
            let mut expected: Vec<(&[u8], i64)> = keys.iter().map(Vec::as_slice).zip(0..).collect();
            expected.sort_unstable();
            prop_assert_eq!(rows, expected);
        }
    }
}
