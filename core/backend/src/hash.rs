//! The hash of a whole database, as `Maintenance.Hash` and `snapshot status` report it.
//!
//! CRC-32C with seed 0 over every bucket in order: its name, then each key and value. Hashes from different etcd releases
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

/// Hashes the committed contents in one call.
pub fn hash(read_tx: &ReadTx, scope: HashScope) -> Result<u32> {
    let mut work = FileHash::new(read_tx.clone(), scope);
    loop {
        if let Some(hash) = work.read_slice(usize::MAX)? {
            return Ok(hash);
        }
    }
}

/// Computes the hash of the whole database incrementally, a limited number of bytes per call.
#[derive(Debug)]
pub struct FileHash {
    read_tx: ReadTx,
    scope: HashScope,
    hash: u32,
    buckets_done: usize,
    /// The position in the bucket that is being hashed; `None` between buckets.
    cursor: Option<bolt::Cursor>,
}

impl FileHash {
    pub fn new(read_tx: ReadTx, scope: HashScope) -> FileHash {
        read_tx.begin_pass();
        FileHash { read_tx, scope, hash: 0, buckets_done: 0, cursor: None }
    }

    /// Hashes about `bytes` more bytes of rows. Returns the hash once the whole database is covered, and `None` before that.
    pub fn read_slice(&mut self, bytes: usize) -> Result<Option<u32>> {
        self.visit_slice(bytes, |_, _| Ok(()))
    }

    /// Like [`FileHash::read_slice`], and also passes the key and the value of each row of the `key` bucket to `row`.
    pub fn visit_slice(
        &mut self,
        mut bytes: usize,
        mut row: impl FnMut(&[u8], &[u8]) -> Result<()>,
    ) -> Result<Option<u32>> {
        for bucket in self.read_tx.buckets()?.into_iter().skip(self.buckets_done) {
            let skips = self.scope == HashScope::Comparable && bucket == Bucket::Meta.name();
            let has_rows = bucket == Bucket::Key.name();
            let cursor = match &mut self.cursor {
                Some(cursor) => cursor,
                none => {
                    self.hash = crc32c_append(self.hash, &bucket);
                    none.insert(self.read_tx.cursor(&bucket)?.in_runs())
                }
            };

            while let Some((key, value)) = cursor.next_borrowed()? {
                if skips && [meta::CONSISTENT_INDEX, meta::TERM, meta::STORAGE_VERSION].contains(&key) {
                    continue;
                }

                if has_rows {
                    row(key, value)?;
                }
                self.hash = crc32c_append(crc32c_append(self.hash, key), value);
                bytes = bytes.saturating_sub(key.len() + value.len());
                if bytes == 0 {
                    return Ok(None);
                }
            }

            self.cursor = None;
            self.buckets_done += 1;
        }

        Ok(Some(self.hash))
    }
}
