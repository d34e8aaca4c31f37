//! Hashes of the key space that healthy members agree on.
//!
//! The hash is CRC-32C with seed 0. It covers the bucket's name, "key", and then the raw key and value of each row up
//! to the hashed revision. Rows that the last compaction may have removed are skipped. The hash therefore depends on
//! both the hashed revision (`revision`) and the compacted revision (`compacted`), and the result reports both:
//!
//! ```text
//! skip a row if   main > revision
//!            or   main <= compacted, something is kept, and the row is not kept
//!            or   main == compacted and it is a tombstone     (releases before 3.5.16 deleted those)
//! ```
//!
//! A row is "kept" if a compaction at the hashed revision would keep it and it is not a tombstone.
//!
//! A reader thread has no access to the key index, so it reads the rows in two passes. The first finds the newest row
//! of each key. It starts at the lowest revision at which a key can have a second row, usually that of the last
//! finished compaction. An older row is kept unless the first pass has seen its key, so memory use depends only on the
//! keys that have changed since then. The index supplies the starting revision. The compaction revision in the `meta`
//! bucket cannot, because a defect of Go etcd may have left superseded rows below it.
//!
//! No row after the last compaction is skipped, so the first pass also hashes those rows. The second pass hashes the
//! rows before them, and the two CRCs are combined.

mod changed;

use self::changed::{Changed, Newest};
use crate::{Error, Mvcc, Reject};
use backend::{
    Bucket, Buffer, RowCursor, View,
    row_key::{RowKey, TOMBSTONE_BYTES},
};
use crc32c::{crc32c, crc32c_append, crc32c_combine};

/// Number of recent compaction hashes that are kept.
pub const COMPACTION_HASHES_MAX: usize = 10;

/// The result of a HashKV request, or the work that computes it.
#[derive(Debug)]
pub enum HashJob {
    Done(HashKv),
    /// The hash must still be computed: run [`HashWork::run`] on a reader thread.
    Work(Box<HashWork>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HashKv {
    pub hash: u32,
    pub hash_revision: i64,
    pub compact_revision: i64,
    /// The store's revision at the time of the request.
    pub current_revision: i64,
    /// True if no key exists at `hash_revision`, and the store has been compacted. The hash then covers the rows that the
    /// last compaction has yet to delete, so healthy members may differ until all have finished it. A peer's response
    /// does not carry this flag.
    pub depends_on_compaction: bool,
}

/// The hash of the key space that is computed during a compaction, over the rows that the compaction has visited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompactionHash {
    pub hash: u32,
    pub revision: i64,
    /// The revision of the previous compaction.
    pub compact_revision: i64,
}

/// The last [`COMPACTION_HASHES_MAX`] compaction hashes, oldest first.
#[derive(Debug, Default)]
pub(crate) struct CompactionHashes {
    hashes: Vec<CompactionHash>,
}

impl CompactionHashes {
    pub fn store(&mut self, hash: CompactionHash) {
        if self.hashes.len() == COMPACTION_HASHES_MAX {
            self.hashes.remove(0);
        }
        self.hashes.push(hash);
    }
}

impl Mvcc {
    /// Starts a HashKV at `revision` (0 for the current one). If one of the last ten local compactions hashed that
    /// revision, its hash is returned at once.
    pub fn hash_kv(&mut self, buffer: &mut Buffer, revision: i64) -> Result<HashJob, Reject> {
        let current_revision = self.current;
        if let Some(known) = self.hashes.hashes.iter().find(|h| h.revision == revision) {
            return Ok(HashJob::Done(HashKv {
                hash: known.hash,
                hash_revision: known.revision,
                compact_revision: known.compact_revision,
                current_revision,
                depends_on_compaction: false,
            }));
        }

        if revision > 0 && revision < self.compacted {
            return Err(Reject::Compacted);
        }
        if revision > current_revision {
            return Err(Reject::FutureRevision);
        }

        let hash_revision = if revision == 0 { current_revision } else { revision };
        let hasher = |nothing_kept| RowHasher::new(self.compacted, hash_revision, nothing_kept);
        // In a store that was never compacted, the hash skips no superseded rows. The first of the two passes over the rows,
        // which only serves to find superseded rows, is then not needed.
        let was_compacted = self.compacted >= 0;
        Ok(HashJob::Work(Box::new(HashWork {
            view: buffer.view(),
            current_revision,
            distinct_below: self.distinct_below,
            is_first_pass: was_compacted,
            position: 0,
            rows: None,
            tail: None,
            changed: Changed::default(),
            hasher: hasher(false),
            if_nothing_kept: was_compacted.then(|| hasher(true)),
        })))
    }

    /// The hashes computed by the last compactions, oldest first. The leader compares them with its followers' hashes to
    /// detect corruption.
    pub fn compaction_hashes(&self) -> &[CompactionHash] {
        &self.hashes.hashes
    }
}

/// A HashKV computation in progress. It reads an immutable snapshot of the database, so it can run on any thread.
#[derive(Debug)]
pub struct HashWork {
    view: View,
    current_revision: i64,
    /// Below this revision, each key has at most one row. The first of the hash's two passes over the rows, which finds each
    /// key's newest row, therefore starts here.
    distinct_below: i64,
    is_first_pass: bool,
    /// The cursor of the current pass over the rows; `None` before a pass begins.
    rows: Option<RowCursor>,
    /// The number of rows with a revision of at least `distinct_below` that the current pass over the rows has read. Both
    /// passes read these rows in the same order, so the number identifies a row.
    position: u64,
    /// The newest row of each key that was seen in the first of the two passes over the rows.
    changed: Changed,
    tail: Option<Tail>,
    hasher: RowHasher,
    /// A second hasher, for the case that a compaction at the hashed revision would keep no row. etcd then skips no
    /// superseded rows. Set to `None` as soon as a kept row is found.
    if_nothing_kept: Option<RowHasher>,
}

/// The CRC of the rows after the compacted revision. They are hashed first, and combined with the CRC of the earlier
/// rows at the end.
#[derive(Debug)]
struct Tail {
    first: RowKey,
    hash: u32,
    bytes: usize,
}

impl HashWork {
    pub fn run(mut self) -> Result<HashKv, Error> {
        loop {
            if let Some(hash) = self.read_slice(usize::MAX)? {
                return Ok(hash);
            }
        }
    }

    /// Advances the computation by about `bytes` bytes of rows. Returns the hash when it is complete, and `None` until then.
    pub fn read_slice(&mut self, mut bytes: usize) -> Result<Option<HashKv>, Error> {
        let RowHasher { compacted: compact_revision, revision: hash_revision, .. } = self.hasher;
        let mut rows = match self.rows.take() {
            Some(rows) => rows,
            None => {
                self.view.read_tx.begin_pass();
                self.position = 0;
                self.view.rows(if self.is_first_pass { self.distinct_below } else { 0 }, 0)?.in_runs()
            }
        };

        let end = if self.is_first_pass { None } else { self.tail.as_ref().map(|tail| tail.first) };
        let is_wanted = |row: &RowKey| row.main <= hash_revision && end.is_none_or(|end| *row < end);
        while let Some((row, value)) = rows.next_borrowed()?.filter(|(row, _)| is_wanted(row)) {
            match self.is_first_pass {
                true => self.collect(row, value)?,
                false => self.hash(row, value)?,
            }
            self.position += u64::from(row.main >= self.distinct_below);

            bytes = bytes.saturating_sub(TOMBSTONE_BYTES + value.len());
            if bytes == 0 {
                self.rows = Some(rows);
                return Ok(None);
            }
        }

        // The first pass has found the newest row of each key. The next call starts the second pass, which hashes the rows.
        if std::mem::take(&mut self.is_first_pass) {
            if self.changed.has_put() {
                self.if_nothing_kept = None;
            }
            return Ok(None);
        }

        let hash = self.if_nothing_kept.as_ref().unwrap_or(&self.hasher).finish();
        let hash = self.tail.as_ref().map_or(hash, |tail| crc32c_combine(hash, tail.hash, tail.bytes));
        Ok(Some(HashKv {
            hash,
            hash_revision,
            compact_revision,
            current_revision: self.current_revision,
            depends_on_compaction: self.if_nothing_kept.is_some() && compact_revision > 0,
        }))
    }

    /// The number of keys that this computation holds in memory: those that have changed since the last compaction.
    pub fn keys_held(&self) -> usize {
        self.changed.len()
    }

    fn collect(&mut self, row: RowKey, value: &[u8]) -> Result<(), Error> {
        if row.main > self.hasher.compacted {
            let tail = self.tail.get_or_insert(Tail { first: row, hash: 0, bytes: 0 });
            for bytes in [row.encode(&mut [0; TOMBSTONE_BYTES]), value] {
                tail.hash = crc32c_append(tail.hash, bytes);
                tail.bytes += bytes.len();
            }
        }

        let newest = match row.tombstone {
            true if row.main == self.hasher.revision => Newest::FINAL_TOMBSTONE,
            true => Newest::TOMBSTONE,
            false => Newest::put(self.position),
        };
        self.changed.insert(value, newest)
    }

    fn hash(&mut self, row: RowKey, value: &[u8]) -> Result<(), Error> {
        let matters = row.main <= self.hasher.compacted || self.if_nothing_kept.is_some();
        let is_kept = matters
            && match self.changed.get(value)? {
                None => !row.tombstone,
                Some(newest) => row.main >= self.distinct_below && newest == Newest::put(self.position),
            };

        if is_kept {
            self.if_nothing_kept = None;
        }
        if let Some(hasher) = &mut self.if_nothing_kept {
            hasher.row(row, is_kept, value);
        }
        self.hasher.row(row, is_kept, value);
        Ok(())
    }
}

/// Hashes rows in ascending order. Skips rows by the rule at the top of this file.
#[derive(Debug)]
pub(crate) struct RowHasher {
    hash: u32,
    compacted: i64,
    revision: i64,
    nothing_kept: bool,
}

impl RowHasher {
    pub fn new(compacted: i64, revision: i64, nothing_kept: bool) -> RowHasher {
        RowHasher { hash: crc32c(Bucket::Key.name()), compacted, revision, nothing_kept }
    }

    /// Adds a row to the hash, unless it is newer than the hashed revision or the last compaction may have removed it.
    /// `kept` is true if the row is its key's newest put at the hashed revision; it matters only for rows up to the
    /// compacted revision.
    pub fn row(&mut self, row: RowKey, kept: bool, value: &[u8]) {
        let compacted = row.main <= self.compacted && !kept && !self.nothing_kept;
        let compacted_tombstone = row.main == self.compacted && row.tombstone;
        if row.main > self.revision || compacted || compacted_tombstone {
            return;
        }
        let mut buf = [0; TOMBSTONE_BYTES];
        self.hash = crc32c_append(crc32c_append(self.hash, row.encode(&mut buf)), value);
    }

    pub fn finish(&self) -> u32 {
        self.hash
    }
}
