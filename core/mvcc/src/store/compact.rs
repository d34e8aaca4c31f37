//! Compaction: removes the versions that no read at or above a revision can see.
//!
//! The logical compaction happens at apply: reads below the revision fail from then on. The physical work is queued, and
//! compactions run one at a time, in steps between turns of the main loop. The first phase compacts the index, 500 keys per step,
//! and collects the rows that it drops. In the second phase, a reader thread loads the pages of those rows ([`CompactionRead`]),
//! so that the backend commit need not wait for the disk. The rows are then deleted, with a pause after each batch as in etcd.
//!
//! etcd's compaction also hashes all rows up to its revision. That reads the whole database, so here it is done only up to a
//! certain database size ([`HASHED_BYTES_MAX`]), or if the corruption check that compares these hashes is enabled. Without
//! hashing, a compaction reads only the pages of the dropped rows, or large pieces of the file around them if the rows are
//! many. The index also lists the stored rows that belong to no key, so even the first compaction need not walk all rows.
//!
//! In a large database, one pass does the work of all queued compactions. It rewrites each page once, however many rows
//! it removes. So the cost per row falls when compactions queue up, and their delay is bounded.
//!
//! Invariants:
//! - The index drops a revision only when no open scan needs it.
//! - A row is deleted only after it is committed and the index has dropped its revision.
//! - The "finished" mark commits with the last deletes or after them, so a restart resumes an interrupted compaction.

use super::hash::{CompactionHash, RowHasher};
use crate::{Error, Mvcc, Reject, Revision, key::Key, versions::Dropped};
use backend::{
    Bucket, Buffer, ReadTx, Ticket, meta,
    row_key::{RowKey, TOMBSTONE_BYTES},
};
use bytes::Bytes;
use std::{collections::VecDeque, sync::Arc};

/// Number of index keys compacted in one step.
const STEP_KEYS: usize = 500;
/// The index drops old versions key by key, but their rows are deleted in revision order. One compaction step regroups
/// at most this many dropped versions by revision; see [`Dropped::file`].
const STEP_ROWS: usize = 10_000;
/// By default, a compaction hashes the key space only if at most this many bytes of the database are in use. Hashing
/// reads every row, which is quick only in a small database.
pub const HASHED_BYTES_MAX: u64 = 64 << 20;
/// Maximum number of rows that one [`CompactionRead`] selects for deletion.
const WALK_REMOVED_MAX: usize = 1000;
/// Approximate maximum bytes of rows that one [`CompactionRead`] reads.
const WALK_BYTES_MAX: usize = 2 << 20;
/// A compaction reads the file in large sequential pieces if it removes at least one row per this many bytes of the
/// file. If the rows are sparser, it reads single pages, because most of each piece would be useless.
const DENSE_BYTES_PER_ROW: u64 = 64 << 10;
/// Default number of rows deleted between two pauses. `--compaction-batch-limit` overrides it.
const BATCH_ROWS: usize = 1000;

/// Tells the caller how to continue after a compaction step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CompactionStep {
    /// No compaction is queued or running.
    Idle,
    /// More work is ready: call [`Mvcc::compaction_step`] again without delay.
    Again,
    /// Run the next compaction step after the pause between batches of deletes (10 ms by default, timed by the caller).
    /// Also returned while an open scan pins an older revision.
    Pause,
    /// The compaction waits for a backend commit. Hand out the write buffer's pending changes for commit
    /// ([`Buffer::seal`]), and run the next compaction step after [`Buffer::committed`] has reported that commit.
    NeedsCommit,
    /// The compaction must read the rows to delete next. Run the job from [`Mvcc::compaction_read`] on a reader thread,
    /// or wait for the job in flight.
    Read,
    /// The compaction at `revision` is finished and committed. `removed` is the number of rows deleted since the
    /// previous `Finished`, and `hash` the hash of the key space, if it was computed.
    Finished { revision: i64, removed: u64, hash: Option<u32> },
}

/// The queue and the progress of physical compactions.
#[derive(Debug)]
pub(crate) struct Compactor {
    /// Revision of the last scheduled compaction, as in the `meta` bucket.
    scheduled: Option<i64>,
    /// Revision of the last finished compaction, as in the `meta` bucket.
    finished: Option<i64>,
    batch_rows: usize,
    hashed_bytes_max: u64,
    queue: VecDeque<Job>,
    running: Option<(Job, Phase)>,
}

#[derive(Clone, Copy, Debug)]
struct Job {
    revision: i64,
    /// The revision of the previous compaction; -1 if there was none.
    previous: i64,
    /// Whether the previous compaction had finished when this one was scheduled. Only then is this compaction's hash
    /// stored, because an unfinished compaction may have removed rows that the hash should cover.
    hash_complete: bool,
}

#[derive(Debug)]
enum Phase {
    Index(IndexWalk),
    Rows(RowWalk),
    /// A reader thread is selecting the next rows to delete. The `Arc` identifies that job (a [`CompactionRead`]) by
    /// its address.
    Reading(Arc<()>),
    /// The compaction's last deletes, and the `meta` row that marks it as finished, are in the write buffer and wait to
    /// be committed.
    Committing {
        marked: Ticket,
        removed: u64,
        hash: Option<u32>,
    },
}

#[derive(Debug, Default)]
struct IndexWalk {
    resume: Option<Key>,
    has_ended: bool,
    dropped: Dropped,
}

#[derive(Debug)]
struct RowWalk {
    /// The rows that the compaction has dropped from the index and has yet to delete from the database.
    dropped: Dropped,
    /// Set if the compaction computes a hash. It then reads all rows up to its revision, not only the rows to delete.
    hasher: Option<RowHasher>,
    /// The revision of the next row to hash. Used only if `hasher` is set.
    next: Revision,
    removed: u64,
    removed_since_pause: usize,
}

impl Compactor {
    /// `scheduled` and `finished` are the compaction revisions that the `meta` bucket records.
    pub fn new(scheduled: Option<i64>, finished: Option<i64>) -> Compactor {
        Compactor {
            scheduled,
            finished,
            batch_rows: BATCH_ROWS,
            hashed_bytes_max: HASHED_BYTES_MAX,
            queue: VecDeque::new(),
            running: None,
        }
    }

    /// Takes the next compaction to run. In a large database that is usually the newest one, which also does the work
    /// of the older ones. The skipped compactions stay in the queue until it has finished.
    fn next_job(&mut self, used_bytes: u64) -> Option<Job> {
        // Go etcd logs a hash for every compaction. To match that, a small database runs each queued compaction separately.
        let is_small = used_bytes <= self.hashed_bytes_max.min(HASHED_BYTES_MAX);
        if is_small || self.queue.front()?.hash_complete {
            self.queue.pop_front()
        } else {
            self.queue.pop_back()
        }
    }
}

impl Mvcc {
    /// Compacts logically at `revision` and queues the physical work.
    pub fn compact(&mut self, buffer: &mut Buffer, revision: i64) -> Result<(), Reject> {
        if revision <= self.compacted {
            return Err(Reject::Compacted);
        }
        if revision > self.current {
            return Err(Reject::FutureRevision);
        }

        let compactor = &mut self.compactor;
        let hash_complete = compactor.scheduled == compactor.finished;
        compactor.queue.push_back(Job { revision, previous: self.compacted, hash_complete });
        compactor.scheduled = Some(revision);
        self.compacted = revision;
        meta::put_compaction_mark(buffer, meta::SCHEDULED_COMPACT, revision);
        Ok(())
    }

    /// Number of compactions whose physical work is unfinished.
    pub fn compactions_queued(&self) -> usize {
        self.compactor.queue.len() + usize::from(self.compactor.running.is_some())
    }

    /// Sets the number of rows to delete between two pauses; 0 means the default, 1000.
    pub fn set_compaction_batch(&mut self, rows: usize) {
        self.compactor.batch_rows = if rows == 0 { BATCH_ROWS } else { rows };
    }

    /// Sets the database size up to which compactions hash the key space. The default is [`HASHED_BYTES_MAX`].
    pub fn set_hashed_bytes_max(&mut self, bytes: u64) {
        self.compactor.hashed_bytes_max = bytes;
    }

    /// Does one step of the queued physical work, about a millisecond at most.
    pub fn compaction_step(&mut self, buffer: &Buffer) -> CompactionStep {
        let running = self.compactor.running.take().or_else(|| {
            let job = self.compactor.next_job(buffer.read_tx().size_in_use())?;
            Some((job, Phase::Index(IndexWalk::default())))
        });
        let Some((job, phase)) = running else {
            return CompactionStep::Idle;
        };

        let (phase, step) = match phase {
            Phase::Index(walk) => self.compact_index(job, walk, buffer),
            // The reader thread sees only committed rows, so all rows up to the compaction's revision must be committed first.
            Phase::Rows(_) if buffer.first_uncommitted().is_some_and(|main| main <= job.revision) => {
                (phase, CompactionStep::NeedsCommit)
            }
            Phase::Rows(_) | Phase::Reading(_) => (phase, CompactionStep::Read),
            Phase::Committing { marked, removed, hash } if buffer.is_committed(marked) => {
                // The finished compaction has also done the work of the older ones that are still queued. Report those
                // as finished first, one per step.
                let overtaken = self.compactor.queue.front().filter(|first| first.revision < job.revision);
                let Some(&Job { revision, .. }) = overtaken else { return self.finish(job, removed, hash) };

                self.compactor.queue.pop_front();
                (
                    Phase::Committing { marked, removed: 0, hash },
                    CompactionStep::Finished { revision, removed, hash: None },
                )
            }
            phase @ Phase::Committing { .. } => (phase, CompactionStep::NeedsCommit),
        };

        self.compactor.running = Some((job, phase));
        step
    }

    fn compact_index(&mut self, job: Job, mut walk: IndexWalk, buffer: &Buffer) -> (Phase, CompactionStep) {
        // Wait while a scan is open below the compaction's revision. No new scan can start there, because such reads
        // already fail.
        if self.pins.first_key_value().is_some_and(|(pinned, _)| *pinned < job.revision) {
            return (Phase::Index(walk), CompactionStep::Pause);
        }

        // Before dropping more versions from the index, regroup those already dropped by revision. That may take
        // several steps, because one key can have millions of versions.
        if !walk.dropped.file(STEP_ROWS) {
            return (Phase::Index(walk), CompactionStep::Again);
        }
        if !walk.has_ended {
            walk.resume =
                self.index.compact(walk.resume.as_ref(), STEP_KEYS, job.revision, &mut walk.dropped);
            walk.has_ended = walk.resume.is_none();
        }
        if !walk.has_ended || !walk.dropped.file(STEP_ROWS) {
            return (Phase::Index(walk), CompactionStep::Again);
        }

        let is_hashed = buffer.read_tx().size_in_use() <= self.compactor.hashed_bytes_max;
        let hasher =
            is_hashed.then(|| RowHasher::new(job.previous, job.revision, !walk.dropped.has_survivor));
        buffer.read_tx().begin_pass();
        let walk = RowWalk {
            dropped: walk.dropped,
            hasher,
            next: Revision::default(),
            removed: 0,
            removed_since_pause: 0,
        };
        (Phase::Rows(walk), CompactionStep::Again)
    }

    /// Returns the reader-thread job that selects the running compaction's next rows to delete; `None` if such a job is
    /// in flight or no rows need reading.
    pub fn compaction_read(&mut self, buffer: &Buffer) -> Option<CompactionRead> {
        let (job, phase) = self.compactor.running.as_mut()?;
        if !matches!(phase, Phase::Rows(_)) {
            return None;
        }

        let token = Arc::new(());
        let Phase::Rows(walk) = std::mem::replace(phase, Phase::Reading(token.clone())) else { return None };
        let removed_max = self.compactor.batch_rows - walk.removed_since_pause;
        Some(CompactionRead {
            token,
            read_tx: buffer.read_tx().clone(),
            revision: job.revision,
            walk,
            removed_max: removed_max.min(WALK_REMOVED_MAX),
            removed: Vec::new(),
            values: Vec::new(),
            ended: false,
        })
    }

    /// Completes a [`CompactionRead`]: deletes the rows that it selected. Returns the next step, and the deleted rows' values.
    pub fn compaction_walked(
        &mut self,
        buffer: &mut Buffer,
        read: CompactionRead,
    ) -> (CompactionStep, Vec<Bytes>) {
        let CompactionRead { token, mut walk, removed, values, ended, .. } = read;
        let is_awaited =
            |phase: &Phase| matches!(phase, Phase::Reading(awaited) if Arc::ptr_eq(awaited, &token));
        let Some((job, phase)) = self.compactor.running.as_mut().filter(|(_, phase)| is_awaited(phase))
        else {
            // The result is stale: it was read for a store that has since been replaced, as by a snapshot.
            return (CompactionStep::Again, Vec::new());
        };

        walk.removed += removed.len() as u64;
        walk.removed_since_pause += removed.len();
        for key in removed {
            let is_old = RowKey::read(&key).is_ok_and(|row| row.main <= job.revision);
            assert!(is_old, "a compaction at revision {} removes no later row: {key:?}", job.revision);
            buffer.delete(Bucket::Key, key);
        }

        if ended {
            meta::put_compaction_mark(buffer, meta::FINISHED_COMPACT, job.revision);
            self.compactor.finished = Some(job.revision);
            let hash = walk.hasher.as_ref().map(RowHasher::finish);
            *phase = Phase::Committing { marked: buffer.ticket(), removed: walk.removed, hash };
            return (CompactionStep::NeedsCommit, values);
        }

        let pause = walk.removed_since_pause >= self.compactor.batch_rows;
        if pause {
            walk.removed_since_pause = 0;
        }
        *phase = Phase::Rows(walk);
        (if pause { CompactionStep::Pause } else { CompactionStep::Again }, values)
    }

    fn finish(&mut self, job: Job, removed: u64, hash: Option<u32>) -> CompactionStep {
        let Job { revision, previous, hash_complete } = job;
        self.distinct_below = self.distinct_below.max(revision);
        if hash_complete && let Some(hash) = hash {
            self.hashes.store(CompactionHash { hash, revision, compact_revision: previous });
        }
        CompactionStep::Finished { revision, removed, hash }
    }
}

/// A job that reads committed rows and selects those that a compaction deletes next. It can run on any thread. Pass the
/// result to [`Mvcc::compaction_walked`].
#[derive(Debug)]
pub struct CompactionRead {
    token: Arc<()>,
    /// A read transaction of the committed rows.
    read_tx: ReadTx,
    /// The revision being compacted.
    revision: i64,
    walk: RowWalk,
    removed_max: usize,
    /// The backend keys of the rows that this job has selected for deletion.
    removed: Vec<Bytes>,
    /// The values of the rows in `removed`.
    values: Vec<Bytes>,
    /// True once no row up to `revision` is left for the compaction to read.
    ended: bool,
}

impl CompactionRead {
    pub fn limit_rows(mut self, rows: u64) -> CompactionRead {
        self.removed_max = rows.min(self.removed_max as u64) as usize;
        self
    }

    /// Selects the next rows to delete.
    pub fn run(mut self) -> Result<CompactionRead, Error> {
        let mut hasher = self.walk.hasher.take();
        self.ended = match &mut hasher {
            Some(hasher) => self.walk_all(hasher)?,
            None => self.load_dropped()?,
        };
        self.walk.hasher = hasher;
        Ok(self)
    }

    /// The number of rows that [`CompactionRead::run`] has selected.
    pub fn removed_rows(&self) -> usize {
        self.removed.len()
    }

    fn has_room(&self, bytes: usize) -> bool {
        bytes < WALK_BYTES_MAX && self.removed.len() < self.removed_max
    }

    /// Selects for deletion the next rows that the compaction has dropped from the index. Reads them, so that their
    /// pages are cached when the deletes are committed. Returns true if no such row is left.
    fn load_dropped(&mut self) -> Result<bool, Error> {
        let is_dense = self.walk.dropped.count * DENSE_BYTES_PER_ROW >= self.read_tx.size();
        let get = if is_dense { ReadTx::get_in_pass } else { ReadTx::get };

        let mut bytes = 0;
        while self.has_room(bytes) {
            let Some(row) = self.walk.dropped.pop_if(|_| true) else { return Ok(true) };
            let key = Bytes::copy_from_slice(row.encode(&mut [0; TOMBSTONE_BYTES]));
            if let Some(value) = get(&self.read_tx, Bucket::Key.name(), &key)? {
                bytes += key.len() + value.len();
                self.removed.push(key);
                self.values.push(value);
            }
        }
        Ok(false)
    }

    /// Hashes the next stored rows, and selects those that the index has dropped for deletion. Returns true once it has
    /// passed the last row up to the compaction's revision.
    fn walk_all(&mut self, hasher: &mut RowHasher) -> Result<bool, Error> {
        let mut cursor = self.read_tx.cursor_at(Bucket::Key.name(), &self.walk.next.row_key())?;
        let mut bytes = 0;
        while self.has_room(bytes) {
            let Some((key, value)) = cursor.next()? else { return Ok(true) };
            let row = RowKey::read(&key)?;
            if row.main > self.revision {
                return Ok(true);
            }

            // The rows in the database, and the list of rows that the index has dropped, are both in ascending order.
            // Pop that list up to and including `row`. If the last one popped is `row` itself, it must be deleted.
            let passed = std::iter::from_fn(|| self.walk.dropped.pop_if(|dropped| dropped <= row));
            let is_kept = passed.last() != Some(row);
            hasher.row(row, is_kept, &value);
            if !is_kept {
                // Copy the key, because the cursor's slice would keep its whole page in memory.
                self.removed.push(Bytes::copy_from_slice(&key));
                self.values.push(value.clone());
            }

            self.walk.next = Revision { main: row.main, sub: row.sub + 1 };
            bytes += key.len() + value.len();
        }
        Ok(false)
    }
}
