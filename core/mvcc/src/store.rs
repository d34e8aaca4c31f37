//! The state of the key space. The submodules implement its operations.

pub mod compact;
mod counts;
pub mod hash;
pub mod puts;
pub mod restore;
pub mod scan;
pub mod write;

use self::{
    compact::Compactor,
    counts::Counts,
    hash::CompactionHashes,
    write::{Change, Operations},
};
use crate::{Reject, Revision, index::Index, row::RowWriter, row_cache::RowCache};
use bytes::Bytes;
use std::collections::BTreeMap;

/// The multi-version key-value store: the key index, the current revision, and the state of compaction.
#[derive(Debug)]
pub struct Mvcc {
    index: Index,
    /// Encodes new rows.
    rows: RowWriter,
    row_cache: RowCache,
    /// The changes of the last write.
    changes: Vec<Change>,
    /// The old rows that the last write's puts displaced from the row cache, kept as `prev_kv` for watchers. Each is
    /// paired with the revision of its put, in ascending order.
    replaced: Vec<(Revision, Bytes)>,
    /// Revision of the last write; 1 in a fresh store.
    current: i64,
    /// The last compacted revision, whether or not its rows are removed yet; -1 before the first compaction.
    compacted: i64,
    /// Among the committed rows below this revision, no user key occurs twice. So when HashKV looks for rows that
    /// supersede an older version of their key, it starts at this revision.
    distinct_below: i64,
    /// The number of open scans at each revision. A compaction removes nothing while a scan of a lower revision is
    /// open.
    pins: BTreeMap<i64, usize>,
    counts: Counts,
    compactor: Compactor,
    hashes: CompactionHashes,
    operations: Operations,
}

impl Mvcc {
    /// The current revision; 1 in a fresh store.
    pub fn revision(&self) -> i64 {
        self.current
    }

    /// The last compacted revision; -1 before the first compaction.
    pub fn compact_revision(&self) -> i64 {
        self.compacted
    }

    pub(crate) fn index(&self) -> &Index {
        &self.index
    }

    /// Number of keys in the index, including deleted ones that are not compacted yet.
    pub fn index_len(&self) -> usize {
        self.index.len()
    }

    /// Number of keys that exist at the current revision.
    pub fn keys_live(&self) -> usize {
        self.index.live()
    }

    /// The number of live keys that a client can read. It excludes the empty key: `snapshot restore --bump-revision`
    /// writes a row without a key, which the index counts as live, as Go etcd does.
    pub fn keys_of_clients(&self) -> usize {
        self.keys_live() - usize::from(self.index.find(b"", self.revision()).is_some())
    }

    /// Returns the revision at which to serve a read: `revision`, or the current one if `revision <= 0`. Rejects
    /// compacted and future revisions.
    pub fn readable(&self, revision: i64) -> Result<i64, Reject> {
        if revision > self.current {
            return Err(Reject::FutureRevision);
        }
        let revision = if revision <= 0 { self.current } else { revision };
        if revision < self.compacted {
            return Err(Reject::Compacted);
        }
        Ok(revision)
    }
}
