//! Measures which share of the stored rows is current data, and which share is history that a compaction could remove.
//! It also finds the largest prefixes.
//!
//! The index does not know the sizes of rows, so a census reads them all. It reads in slices, each from the newest
//! commit, because a commit that is held for long keeps freed pages from being reused. The result is an estimate if the
//! rows change meanwhile.

use crate::{Error, Tally, row};
use backend::{Bucket, ReadTx, row_key::RowKey};
use messages::usage::Sums;
use rustc_hash::FxBuildHasher;
use std::{collections::BTreeMap, hash::BuildHasher};

/// About this many keys are tracked at most, which takes a few MB. A larger key space is sampled.
const KEYS_MAX: usize = 200_000;
/// The levels of a prefix, as in `/registry/pods/`.
const PREFIX_DEPTH: usize = 2;
/// Enough for some thousand prefixes.
const TALLY_BYTES: usize = 1 << 20;

#[derive(Debug, Default)]
pub struct Census {
    /// One key in this many is tracked.
    stride: u64,
    /// The bytes of each tracked key's newest row, by the hash of the key. Clients can choose these hashes, so a hash
    /// table would let them cause collisions.
    newest: BTreeMap<u64, usize>,
    /// The bytes of all rows that were read.
    all_bytes: u64,
    /// Counts every row as history, since only the sizes are compared.
    prefixes: Tally,
    /// The key of the row at which the next slice starts.
    next: Vec<u8>,
    is_complete: bool,
}

impl Census {
    /// `keys` is the number of keys in the index.
    pub fn new(keys: usize) -> Census {
        let prefixes = Tally::new(b"", PREFIX_DEPTH, TALLY_BYTES);
        Census { stride: (keys / KEYS_MAX + 1) as u64, prefixes, ..Census::default() }
    }

    /// Reads about `bytes` of further rows.
    pub fn read_slice(&mut self, read_tx: &ReadTx, bytes: u64) -> Result<(), Error> {
        if self.next.is_empty() {
            read_tx.begin_pass();
        }
        let mut cursor = read_tx.cursor(Bucket::Key.name())?;
        cursor.seek(&self.next)?;

        let end = self.all_bytes + bytes;
        while let Some((key, value)) = cursor.next()? {
            if self.all_bytes >= end {
                self.next = key.to_vec();
                return Ok(());
            }

            let row_bytes = key.len() + value.len();
            self.all_bytes += row_bytes as u64;
            let user_key = row::user_key(&value);
            self.prefixes.add(user_key, Sums::of(row_bytes, false));

            // Rows come in revision order, so each replaces the earlier one of its key.
            let hash = FxBuildHasher.hash_one(user_key);
            if RowKey::decode(&key).is_none_or(|row| row.tombstone) {
                self.newest.remove(&hash);
            } else if hash.is_multiple_of(self.stride) {
                self.newest.insert(hash, row_bytes);
            }
        }

        self.is_complete = true;
        Ok(())
    }

    /// Returns the `count` prefixes with the most bytes of data and history, largest first.
    pub fn into_largest(self, count: usize) -> Vec<(Vec<u8>, u64)> {
        self.prefixes.finish(count).groups.into_iter().map(|(prefix, sums)| (prefix, sums.bytes())).collect()
    }

    /// The share of current data, from 0 to 1. Returns `None` until the last slice is read.
    pub fn data_share(&self) -> Option<f64> {
        let data_bytes = self.newest.values().sum::<usize>() as u64 * self.stride;
        self.is_complete.then(|| (data_bytes as f64 / self.all_bytes.max(1) as f64).min(1.0))
    }
}
