//! The row cache: copies of recently read rows by user key, so that a repeated read skips the index and the file.
//!
//! Rows are copied into a fixed ring buffer, where new rows overwrite the oldest, and are found through a
//! set-associative hash table. Invariant: only the current version of a key is cached. A put replaces a small row,
//! so that a key which is both read and written stays cached; every other write evicts its key.
//!
//! When a put replaces a cached row, the old row serves as that put's `prev_kv`. Large rows are rarely cached, and are read
//! from the database instead. Caching their file offsets would save only the walk through the B+tree's cached branch pages,
//! which is a fifth of the cost of such a read.

use crate::{CACHE_LINE_BYTES, row::user_key};
use prefetch_index::prefetch_index;
use rustc_hash::FxHasher;
use std::{hash::Hasher, ops::Range};

/// The hash table has one set of [`WAYS`] slots per this many bytes of the ring buffer. That is enough slots for a ring
/// full of 512-byte rows.
const RING_BYTES_PER_SET: usize = 2 << 10;
/// Number of slots in each set (bucket) of the row cache's set-associative hash table.
const WAYS: usize = 4;
/// Bytes of a row to prefetch; the hardware prefetcher handles the rest.
const PREFETCH_BYTES: usize = 320;
/// Maximum number of rows that are prefetched in one batch. The whole batch must fit in the CPU cache.
const EXPECTED_MAX: usize = 512;
/// A row of more bytes than this is not cached, because it would evict too many others.
const ROW_BYTES_MAX: usize = 64 << 10;
/// A row above this many bytes counts as large, and is cached on only one in [`LARGE_ROW_ODDS`] attempts. A large row that
/// is read often still enters soon, but reads of many different large rows do not evict the small ones.
const LARGE_ROW_BYTES: usize = 4 << 10;
const LARGE_ROW_ODDS: u64 = 16;

/// An entry of the hash table: a row's position and the hash of its key. It is an array, not a struct, so that `vec!` gets
/// zeroed memory from the allocator instead of writing to the whole table.
type Slot = [u64; 2];
/// The index in a [`Slot`] of the row's position: the total bytes that had been written to the ring buffer before the row.
const POSITION: usize = 0;
/// The field of a [`Slot`] with the hash of the user key, or 0 in an empty slot.
const HASH: usize = 1;
const EMPTY_SLOT: Slot = [0; 2];

#[derive(Debug)]
pub(crate) struct RowCache {
    sets: Vec<[Slot; WAYS]>,
    /// The ring buffer of length-prefixed rows. No row wraps around the end. Its memory pages become resident only as
    /// they are written.
    ring: Vec<u8>,
    /// Total bytes ever written to the ring, including the unused ends that were skipped when it wrapped.
    written: u64,
    /// The offset in `ring` at which the next row is written, unless that row does not fit before the end of the ring.
    end: usize,
    /// The number of large rows passed to [`RowCache::put`], which caches only one in [`LARGE_ROW_ODDS`] of them.
    large_rows: u64,
    /// The hashes of keys that are about to be read, and whose rows [`RowCache::prefetch_expected`] will prefetch.
    expected: Vec<u64>,
}

/// Bytes of a row's length prefix.
const LENGTH_BYTES: usize = 4;

impl RowCache {
    pub fn with_bytes(ring_bytes: usize) -> RowCache {
        RowCache::new((ring_bytes / RING_BYTES_PER_SET).next_power_of_two(), ring_bytes)
    }

    /// Creates an empty cache. `sets` must be a power of two.
    fn new(sets: usize, ring_bytes: usize) -> RowCache {
        RowCache {
            sets: vec![[EMPTY_SLOT; WAYS]; sets],
            ring: vec![0; ring_bytes],
            written: 0,
            end: 0,
            large_rows: 0,
            expected: Vec::new(),
        }
    }

    /// Notes that `key` is about to be read, so that the next [`RowCache::prefetch_expected`] prefetches its row.
    pub fn expect(&mut self, key: &[u8]) {
        if self.expected.len() < EXPECTED_MAX {
            self.expected.push(hash(key));
        }
    }

    /// Prefetches the rows of the keys passed to [`RowCache::expect`] into the CPU cache, in a batch, so that their cache
    /// misses overlap.
    pub fn prefetch_expected(&mut self) {
        if self.expected.is_empty() {
            return;
        }

        for hash in &self.expected {
            prefetch_index(&self.sets, self.set(*hash));
        }

        let rows: Vec<_> =
            self.expected.iter().filter_map(|hash| self.offset(self.slot(*hash)?[POSITION])).collect();
        for row in rows {
            (0..=PREFETCH_BYTES / CACHE_LINE_BYTES)
                .for_each(|line| prefetch_index(&self.ring, row + line * CACHE_LINE_BYTES));
        }
        self.expected.clear();
    }

    fn slot(&self, hash: u64) -> Option<&Slot> {
        self.sets[self.set(hash)].iter().find(|slot| slot[HASH] == hash)
    }

    pub fn get(&self, key: &[u8]) -> Option<&[u8]> {
        self.find(key).map(|row| &self.ring[row])
    }

    /// The byte range of the key's row in the ring buffer; `None` if the key is not cached.
    #[inline]
    fn find(&self, key: &[u8]) -> Option<Range<usize>> {
        let at = self.offset(self.slot(hash(key))?[POSITION])?;
        let start = at + LENGTH_BYTES;
        let row = start..start + u32::from_le_bytes(*self.ring[at..].first_chunk()?) as usize;
        // Another key may have the same hash.
        (user_key(&self.ring[row.clone()]) == key).then_some(row)
    }

    /// Updates the cache after a put has written `row` for `key`. If the key is cached and both its old and its new row
    /// are small, replaces the old row and returns `keep(old_row)`. Otherwise the key is not cached afterwards, and the
    /// result is `None`.
    #[inline]
    pub fn replace<T>(&mut self, key: &[u8], row: &[u8], keep: impl FnOnce(&[u8]) -> T) -> Option<T> {
        // If nothing was ever cached, as in a write-only workload, skip hashing the key.
        if self.written == 0 {
            return None;
        }

        let old = self.find(key)?;
        if old.len().max(row.len()) > LARGE_ROW_BYTES {
            self.evict(key);
            return None;
        }

        let kept = keep(&self.ring[old.clone()]);
        if old.len() == row.len() {
            self.ring[old].copy_from_slice(row);
        } else {
            self.evict(key);
            self.put(row);
        }
        Some(kept)
    }

    pub fn put(&mut self, row: &[u8]) {
        let bytes = LENGTH_BYTES + row.len();
        if row.len() > ROW_BYTES_MAX || bytes > self.ring.len() {
            return;
        }
        if row.len() > LARGE_ROW_BYTES {
            self.large_rows += 1;
            if self.large_rows % LARGE_ROW_ODDS != 1 {
                return;
            }
        }

        // A row is read as one slice, so it must not wrap around the end of the ring.
        let left = self.ring.len() - self.end;
        if left < bytes {
            self.written += left as u64;
            self.end = 0;
        }

        let hash = hash(user_key(row));
        let set = self.set(hash);
        // Reuse the key's slot in this hash set if it has one. Otherwise take the slot with the oldest row.
        let slot = self.sets[set].iter_mut().min_by_key(|slot| (slot[HASH] != hash, slot[POSITION]));
        *slot.expect("a set has slots") = [self.written, hash];

        let at = self.end;
        self.ring[at..at + LENGTH_BYTES].copy_from_slice(&(row.len() as u32).to_le_bytes());
        self.ring[at + LENGTH_BYTES..at + bytes].copy_from_slice(row);
        self.written += bytes as u64;
        self.end += bytes;
    }

    pub fn evict(&mut self, key: &[u8]) {
        if self.written == 0 {
            return;
        }

        let hash = hash(key);
        let set = self.set(hash);
        if let Some(slot) = self.sets[set].iter_mut().find(|slot| slot[HASH] == hash) {
            *slot = EMPTY_SLOT;
        }
    }

    /// Converts a row's position, `begin`, to its offset in the ring buffer. The position is the total bytes written to the
    /// ring before the row. Returns `None` if the row has since been overwritten.
    fn offset(&self, begin: u64) -> Option<usize> {
        let back = usize::try_from(self.written - begin).ok().filter(|back| *back <= self.ring.len())?;
        Some(if back <= self.end { self.end - back } else { self.end + self.ring.len() - back })
    }

    fn set(&self, hash: u64) -> usize {
        hash as usize & (self.sets.len() - 1)
    }
}

/// Hashes a user key. Never returns 0, which marks an empty slot.
fn hash(key: &[u8]) -> u64 {
    let mut hasher = FxHasher::default();
    hasher.write(key);
    hasher.finish() | 1 << 63
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::row::{KeyValueRef, RowWriter};
    use proptest::prelude::*;
    use std::collections::HashMap;

    fn row(key: &[u8], value: &[u8]) -> Vec<u8> {
        RowWriter::default().put(&KeyValueRef { key, value, ..KeyValueRef::default() }).to_vec()
    }

    proptest! {
        /// Even with few slots and a small ring, a hit is always the key's latest row.
        #[test]
        fn a_hit_is_the_latest_row(ops in prop::collection::vec((0..12u8, 0..40usize, 0..3), 1..200)) {
            let mut row_cache = RowCache::new(2, 150);
            let mut rows = HashMap::new();
            for (n, (key, value_len, op)) in ops.into_iter().enumerate() {
                let key = [key];
                if op == 0 {
                    row_cache.evict(&key);
                    rows.remove(&key);
                    prop_assert_eq!(row_cache.get(&key), None);
                } else if op == 1 {
                    let cached = row_cache.get(&key).map(<[u8]>::to_vec);
                    let new = row(&key, &vec![n as u8; value_len % 3]);
                    prop_assert_eq!(&row_cache.replace(&key, &new, <[u8]>::to_vec), &cached);
                    prop_assert_eq!(row_cache.get(&key), cached.map(|_| &new[..]));
                    rows.insert(key, new);
                } else {
                    let row = rows.entry(key).or_insert_with(|| row(&key, &vec![n as u8; value_len]));
                    if row_cache.get(&key).is_none() {
                        row_cache.put(row);
                    }
                    prop_assert_eq!(row_cache.get(&key), Some(&row[..]));
                }
                for key in (0..12u8).map(|key| [key]) {
                    let found = row_cache.get(&key);
                    prop_assert!(found.is_none() || found == rows.get(&key).map(|row| &row[..]));
                }
            }
        }
    }

    #[test]
    fn holds_as_much_as_the_ring_and_nothing_larger() {
        let mut row_cache = RowCache::new(1 << 10, 1000);
        let rows: Vec<_> = (0..100u8).map(|key| row(&[key], &[key; 20])).collect();
        rows.iter().for_each(|row| row_cache.put(row));
        let held = (0..100u8).filter(|key| row_cache.get(&[*key]).is_some()).count();
        assert!((1000 / (rows[0].len() + LENGTH_BYTES) - 2..).contains(&held), "{held}");
        row_cache.put(&row(b"long", &[0; 1000]));
        assert_eq!(row_cache.get(b"long"), None);
        assert!(row_cache.get(&[99]).is_some());
    }
}
