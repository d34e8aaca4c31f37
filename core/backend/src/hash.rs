//! The hash of a whole database, as `Maintenance.Hash` and `snapshot status` report it.
//!
//! CRC-32C with seed 0 over every bucket in order: its name, then each key and value. Hashes from different releases
//! are not comparable, because they cover the JSON encoding of the conf state.

use crate::{Bucket, ReadTx, Result, meta};
use crc32c::crc32c_append;

/// Selects the keys that the hash covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HashScope {
    /// `Maintenance.Hash`: the `meta` keys that differ between healthy members are skipped.
    Comparable,
    /// `snapshot status`: nothing is skipped.
    Everything,
}

/// Hashes the committed contents only. Reads the whole file, so call it on a reader thread.
pub fn hash(read_tx: &ReadTx, scope: HashScope) -> Result<u32> {
    let mut hash = 0;
    for bucket in read_tx.buckets()? {
        hash = crc32c_append(hash, &bucket);
        let skips = scope == HashScope::Comparable && bucket == Bucket::Meta.name();
        let mut cursor = read_tx.cursor(&bucket)?;
        while let Some((key, value)) = cursor.next()? {
            if skips && [meta::CONSISTENT_INDEX, meta::TERM, meta::STORAGE_VERSION].contains(&&key[..]) {
                continue;
            }
            hash = crc32c_append(crc32c_append(hash, &key), &value);
        }
    }
    Ok(hash)
}
