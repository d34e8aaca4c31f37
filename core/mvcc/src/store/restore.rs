//! Rebuilds the index from the rows at startup.
//!
//! The rows can come from the same pass over the file that finds its free pages. For a large file, a second thread
//! builds the index meanwhile.

mod batch;
mod sizes;

pub use sizes::ValueSizes;

use self::batch::{Batch, Sorted};
use super::{compact::Compactor, counts::Counts, hash::CompactionHashes};
use crate::{
    Error, Mvcc, Operations, Revision,
    error::corrupt,
    index::Index,
    key_map::KeyMap,
    row::{KeyValueRef, RowWriter},
    row_cache::RowCache,
    versions::KeyState,
};
use backend::{Bucket, ReadTx, meta, row_key::RowKey};
use bytes::Bytes;
use std::{
    collections::BTreeMap,
    ops::{Bound::Unbounded, ControlFlow},
    sync::mpsc::{self, Receiver, SyncSender},
};

/// Revision of a store without rows.
const FIRST_REVISION: i64 = 1;
/// Compacted revision of a store that was never compacted.
const NEVER_COMPACTED: i64 = -1;

/// The result of [`Mvcc::restore`].
#[derive(Debug)]
pub struct Restored {
    pub mvcc: Mvcc,
    /// The user key and lease ID (never 0) of each existing key that has a lease, in key order.
    pub leases: Vec<(Bytes, i64)>,
    /// The revision of a compaction that was scheduled but not finished. The caller must pass it to [`Mvcc::compact`].
    pub resume_compaction: Option<i64>,
    pub value_sizes: ValueSizes,
}

/// Runs a closure on a new thread. The caller supplies this function, because the `core` crates never start threads themselves.
pub type SpawnThread = fn(Box<dyn FnOnce() + Send>);

/// At startup, rows are added to the key index in batches. A batch's size limit is this many bytes times the number of
/// rows read so far. Batches thus grow with the index, but take only a fraction of its memory.
const BATCH_BYTES_PER_ROW: usize = 12;
const BATCH_BYTES_MIN: usize = 256 << 10;
const BATCH_BYTES_MAX: usize = 64 << 20;
/// After this many rows, index building moves to a second thread, if one can be spawned.
const SPAWN_THRESHOLD_ROWS: usize = 32 << 10;

/// Builds the index from the rows of the `key` bucket, which must be added in order.
#[derive(Debug)]
pub struct Indexer {
    work: Builder,
    spawn: Option<SpawnThread>,
    batch: Batch,
    value_sizes: ValueSizes,
    /// Number of rows so far.
    rows: usize,
    /// Revision of the last row.
    last: Option<Revision>,
    /// The error of the first malformed row.
    fault: Option<Error>,
}

/// Where the index is built at startup: on the calling thread, or on a second thread that receives batches of rows.
#[derive(Debug)]
enum Builder {
    Inline(Box<Built>),
    Thread { batches: SyncSender<Sorted>, built: Receiver<Built> },
}

/// The index and lease attachments built so far.
#[derive(Debug, Default)]
struct Built {
    index: Index,
    leases: Leases,
    /// The lowest main revision of a row whose key also has an older row; `None` while every key has only one row.
    first_repeat: Option<i64>,
}

impl Built {
    fn add(&mut self, batch: &Sorted) {
        self.index.restore(batch.rows(), |key, (state, lease), is_first| {
            if lease != 0 || !is_first {
                self.leases.attach(key, lease);
            }
            if !is_first {
                let main = state.row().main;
                self.first_repeat = Some(self.first_repeat.map_or(main, |first| first.min(main)));
            }
        });
    }
}

impl Default for Indexer {
    fn default() -> Self {
        Indexer::new(None)
    }
}

impl Indexer {
    /// Creates an indexer without rows. If `spawn` is given, a large index is built on a second thread.
    pub fn new(spawn: Option<SpawnThread>) -> Indexer {
        Indexer {
            work: Builder::Inline(Box::default()),
            spawn,
            batch: Batch::default(),
            value_sizes: ValueSizes::default(),
            rows: 0,
            last: None,
            fault: None,
        }
    }

    /// Adds all rows of a database.
    pub fn read(read_tx: &ReadTx) -> Result<Indexer, Error> {
        let mut rows = Indexer::default();
        read_tx.for_each(Bucket::Key.name(), |key, value| rows.add(key, value))?;
        Ok(rows)
    }

    /// Adds the next row of the `key` bucket. If the row is malformed, the error is kept, and [`Mvcc::restore`] returns it.
    pub fn add(&mut self, key: &[u8], value: &[u8]) {
        if self.fault.is_none() {
            self.fault = self.try_add(key, value).err();
        }
    }

    fn try_add(&mut self, key: &[u8], value: &[u8]) -> Result<(), Error> {
        let row = RowKey::read(key)?;
        // Revisions must ascend. Database pages may have no checksum, so a corrupt one can yield rows that are out of order.
        if self.last.replace(row.into()) >= Some(row.into()) {
            return Err(corrupt(format!("revision {}.{} does not ascend", row.main, row.sub)).into());
        }

        // A row of revision 0 is not a version of any key, so its value need not be a valid `KeyValue`.
        let kv = if row.main < FIRST_REVISION { KeyValueRef::default() } else { KeyValueRef::decode(value)? };
        let lease = if row.tombstone { 0 } else { kv.lease };
        let state = KeyState::read(row, kv.create_revision, kv.version)?;

        if kv.version > 0 {
            self.value_sizes.push(row.into(), kv.value.len());
        }
        self.batch.push(kv.key, state, lease);
        self.rows += 1;
        if self.batch.bytes() >= (self.rows * BATCH_BYTES_PER_ROW).clamp(BATCH_BYTES_MIN, BATCH_BYTES_MAX) {
            self.flush_batch();
        }
        Ok(())
    }

    fn flush_batch(&mut self) {
        let batch = std::mem::take(&mut self.batch).sorted();
        match &mut self.work {
            Builder::Inline(built) => {
                built.add(&batch);
                if self.rows >= SPAWN_THRESHOLD_ROWS
                    && let Some(spawn) = self.spawn
                {
                    self.work = Builder::begin(std::mem::take(built), spawn);
                }
            }
            // The send's result can be ignored, because the receiving thread runs until this sender is dropped.
            Builder::Thread { batches, .. } => _ = batches.send(batch),
        }
    }

    /// Returns the index and the revision of the last row.
    fn finish(mut self) -> Result<(Built, i64), Error> {
        self.flush_batch();
        if let Some(fault) = self.fault {
            return Err(fault);
        }

        let mut built = match self.work {
            Builder::Inline(built) => *built,
            Builder::Thread { batches, built } => {
                // The thread sends its result only after the channel is closed.
                drop(batches);
                built.recv().expect("the thread gives what it has built")
            }
        };
        built.index.finish_restoring();
        Ok((built, self.last.map_or(0, |last| last.main).max(FIRST_REVISION)))
    }
}

impl Builder {
    /// Moves the partly built index to a second thread.
    fn begin(mut built: Built, spawn: SpawnThread) -> Builder {
        // The channel has no buffer, so the sender fills one batch while the new thread indexes the previous one.
        let (batches, queue) = mpsc::sync_channel::<Sorted>(0);
        let (done, result) = mpsc::sync_channel(1);
        spawn(Box::new(move || {
            for batch in &queue {
                built.add(&batch);
            }
            // Ignore a failed send: the `Indexer` drops the receiver when it has found a malformed row.
            let _ = done.send(built);
        }));
        Builder::Thread { batches, built: result }
    }
}

impl Mvcc {
    /// Restores the key space from the database that `read_tx` reads. The indexer `rows` must have been given exactly
    /// the rows of that database's `key` bucket.
    pub fn restore(read_tx: &ReadTx, mut rows: Indexer) -> Result<Restored, Error> {
        let value_sizes = std::mem::take(&mut rows.value_sizes);
        let (Built { index, leases, first_repeat }, current) = rows.finish()?;
        let finished = meta::compaction_mark(read_tx, meta::FINISHED_COMPACT)?;
        let scheduled = meta::compaction_mark(read_tx, meta::SCHEDULED_COMPACT)?;
        let compacted = finished.unwrap_or(NEVER_COMPACTED);
        // The current revision is at least that of any finished or scheduled compaction. The last row can be older, if
        // the newest rows were tombstones that the compaction removed.
        let current = current.max(compacted).max(scheduled.unwrap_or(0));

        let mvcc = Mvcc {
            index,
            rows: RowWriter::default(),
            row_cache: RowCache::with_bytes(0),
            replaced: Vec::new(),
            changes: Vec::new(),
            current,
            compacted,
            distinct_below: first_repeat.unwrap_or(current),
            pins: BTreeMap::new(),
            counts: Counts::default(),
            compactor: Compactor::new(scheduled, finished),
            hashes: CompactionHashes::default(),
            operations: Operations::default(),
        };
        let resume_compaction = scheduled.filter(|scheduled| *scheduled > compacted);
        Ok(Restored { mvcc, leases: leases.sorted(), resume_compaction, value_sizes })
    }
}

/// The lease of every key, according to its last row.
#[derive(Debug, Default)]
struct Leases {
    attached: KeyMap<i64>,
}

impl Leases {
    /// Records that `key` is attached to `lease`. A `lease` of 0 detaches the key.
    fn attach(&mut self, key: &[u8], lease: i64) {
        if lease == 0 {
            self.attached.remove(key);
        } else {
            self.attached.update(key, |known| known.map(|known| *known = lease).is_none().then_some(lease));
        }
    }

    fn sorted(self) -> Vec<(Bytes, i64)> {
        let mut sorted = Vec::with_capacity(self.attached.len());
        self.attached.each((Unbounded, Unbounded), |key, lease| {
            sorted.push((Bytes::copy_from_slice(key.as_slice()), *lease));
            ControlFlow::Continue(())
        });
        sorted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every ninth row is a tombstone. With `fault`, a malformed row follows at the end.
    fn indexer(spawn: Option<SpawnThread>, rows: usize, fault: bool) -> Indexer {
        let mut indexer = Indexer::new(spawn);
        let mut writer = RowWriter::default();
        for n in 0..rows {
            let key = format!("{:06}", n * 7919 % 20_000);
            let main = n as i64 + 2;
            let row = KeyValueRef {
                key: key.as_bytes(),
                create_revision: main,
                mod_revision: main,
                version: 1,
                lease: n as i64 % 3,
                ..KeyValueRef::default()
            };
            let at = RowKey { tombstone: n % 9 == 0, ..Revision { main, sub: 0 }.into() };
            indexer.add(at.encode(&mut [0; 18]), &writer.put(&row));
        }
        if fault {
            indexer.add(b"?", b"?");
        }
        indexer
    }

    #[test]
    fn rows_that_do_not_ascend_are_an_error() {
        for (main, tombstone, is_valid) in
            [(3, false, false), (4, false, false), (4, true, false), (5, false, true)]
        {
            let mut indexer = indexer(None, 3, false);
            indexer.add(RowKey { main, sub: 0, tombstone }.encode(&mut [0; 18]), b"");
            assert_eq!(indexer.finish().is_ok(), is_valid, "{main}");
        }
    }

    #[test]
    fn a_detached_key_takes_no_memory() {
        let mut leases = Leases::default();
        for (key, lease) in [(b"a", 1), (b"b", 1), (b"a", 0), (b"b", 2), (b"c", 0)] {
            leases.attach(key, lease);
        }
        assert_eq!(leases.attached.len(), 1);
        assert_eq!(leases.sorted(), [(Bytes::from("b"), 2)]);
    }

    #[test]
    fn a_second_thread_builds_the_same() {
        fn spawn(work: Box<dyn FnOnce() + Send>) {
            #[expect(clippy::disallowed_methods, reason = "the test is the shell")]
            std::thread::spawn(work);
        }
        let rows = SPAWN_THRESHOLD_ROWS + 20_000;
        let [(inline, revision), (threaded, other)] =
            [None, Some(spawn as SpawnThread)].map(|spawn| indexer(spawn, rows, false).finish().unwrap());
        assert_eq!((revision, revision), (other, rows as i64 + 1));
        assert_eq!((inline.index.len(), inline.index.live()), (threaded.index.len(), threaded.index.live()));
        for key in (0..20_000).map(|n| format!("{n:06}")) {
            let [inline, threaded] =
                [&inline, &threaded].map(|built| built.index.find(key.as_bytes(), revision));
            assert_eq!(inline, threaded, "{key}");
        }
        assert_eq!(inline.leases.sorted(), threaded.leases.sorted());
        assert!(indexer(Some(spawn), rows, true).finish().is_err());
    }
}
