//! Compaction: removes the versions that no read at or above a revision can see.
//!
//! The logical compaction happens at apply: reads below the revision fail from then on. The physical work is queued,
//! and compactions run one at a time, in steps between turns. The first phase compacts the index, 500 keys per step,
//! and collects the revisions to keep. In the second phase, reader threads walk the committed rows up to the revision
//! ([`CompactionRead`]), and the rows that are not kept are deleted, with a pause after each batch as in etcd.
//!
//! Invariants:
//! - The index drops a revision only when no open scan needs it.
//! - A row is deleted only after it is committed and the index has dropped its revision.
//! - The "finished" mark commits with the last deletes or after them, so a restart resumes an interrupted compaction.

use super::hash::{CompactionHash, RowHasher};
use crate::{Error, Mvcc, Reject, Revision, key::Key};
use backend::{Bucket, Buffer, ReadTx, Ticket, meta, row_key::RowKey};
use bytes::Bytes;
use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
};

/// Number of index keys compacted in one step.
const STEP_KEYS: usize = 500;
/// Maximum number of rows that one [`CompactionRead`] selects for deletion.
const WALK_REMOVED_MAX: usize = 1000;
/// Approximate maximum bytes of rows that one [`CompactionRead`] reads.
const WALK_BYTES_MAX: usize = 4 << 20;
/// Default number of rows deleted between two pauses. `--compaction-batch-limit` overrides it.
const BATCH_ROWS: usize = 1000;

/// Tells the caller how to continue after a compaction step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CompactionStep {
    /// Nothing queued.
    Idle,
    /// Call again without delay.
    Again,
    /// Call again after the pause between batches (10 ms by default, timed by the caller). Also returned while an open
    /// scan pins an older revision.
    Pause,
    /// Seal the buffer's pending changes ([`Buffer::seal`]), and call again after [`Buffer::committed`] has reported
    /// their commit.
    NeedsCommit,
    /// Run the job from [`Mvcc::compaction_read`], or wait for the one in flight.
    Read,
    /// The compaction at `revision` is finished and committed; `removed` rows were deleted.
    Finished { revision: i64, removed: u64, hash: u32 },
}

/// The queue and the progress of physical compactions.
#[derive(Debug)]
pub(crate) struct Compactor {
    /// Revision of the last scheduled compaction, as in the `meta` bucket.
    scheduled: Option<i64>,
    /// Revision of the last finished compaction, as in the `meta` bucket.
    finished: Option<i64>,
    batch_rows: usize,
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
    Index {
        resume: Option<Key>,
        keep: BTreeSet<Revision>,
    },
    Rows(RowWalk),
    /// A reader thread is walking rows. The token identifies its [`CompactionRead`].
    Reading(Arc<()>),
    /// All deletes and the "finished" mark are in the buffer, waiting to be committed.
    Committing {
        marked: Ticket,
        removed: u64,
        hash: u32,
    },
}

#[derive(Debug)]
struct RowWalk {
    /// Revisions to keep that the walk has not passed yet.
    keep: BTreeSet<Revision>,
    /// Computes the compaction's hash from the rows walked.
    hasher: RowHasher,
    /// The revision at which the next read starts.
    next: Revision,
    removed: u64,
    removed_since_pause: usize,
}

impl Compactor {
    /// `scheduled` and `finished` are the compaction revisions that the `meta` bucket records.
    pub fn new(scheduled: Option<i64>, finished: Option<i64>) -> Compactor {
        Compactor { scheduled, finished, batch_rows: BATCH_ROWS, queue: VecDeque::new(), running: None }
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

    /// Does one step of the queued physical work, about a millisecond at most.
    pub fn compaction_step(&mut self, buffer: &Buffer) -> CompactionStep {
        let begin = || Phase::Index { resume: None, keep: BTreeSet::new() };
        let running = self.compactor.running.take();
        let Some((job, phase)) = running.or_else(|| Some((self.compactor.queue.pop_front()?, begin())))
        else {
            return CompactionStep::Idle;
        };
        let (phase, step) = match phase {
            Phase::Index { resume, keep } => self.compact_index(job, resume, keep),
            Phase::Rows(_) if buffer.first_uncommitted().is_some_and(|main| main <= job.revision) => {
                (phase, CompactionStep::NeedsCommit)
            }
            Phase::Rows(_) | Phase::Reading(_) => (phase, CompactionStep::Read),
            Phase::Committing { marked, removed, hash } if buffer.is_committed(marked) => {
                return self.finish(job, removed, hash);
            }
            phase @ Phase::Committing { .. } => (phase, CompactionStep::NeedsCommit),
        };
        self.compactor.running = Some((job, phase));
        step
    }

    fn compact_index(
        &mut self,
        job: Job,
        resume: Option<Key>,
        mut keep: BTreeSet<Revision>,
    ) -> (Phase, CompactionStep) {
        // Wait while a scan is open below the compaction's revision. No new scan can start there, because such reads
        // already fail.
        if self.pins.first_key_value().is_some_and(|(pinned, _)| *pinned < job.revision) {
            return (Phase::Index { resume, keep }, CompactionStep::Pause);
        }
        let resume = self.index.compact(resume.as_ref(), STEP_KEYS, job.revision, |at| _ = keep.insert(at));
        if resume.is_some() {
            return (Phase::Index { resume, keep }, CompactionStep::Again);
        }
        let hasher = RowHasher::new(job.previous, job.revision, keep.is_empty());
        let walk = RowWalk { keep, hasher, next: Revision::default(), removed: 0, removed_since_pause: 0 };
        (Phase::Rows(walk), CompactionStep::Again)
    }

    /// The next job for a reader thread; `None` if one is in flight or no rows need reading.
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
            ended: false,
        })
    }

    /// Completes a [`CompactionRead`]: deletes the rows that it selected, and returns the next step.
    pub fn compaction_walked(&mut self, buffer: &mut Buffer, read: CompactionRead) -> CompactionStep {
        let CompactionRead { token, mut walk, removed, ended, .. } = read;
        let Some((job, phase)) = &mut self.compactor.running else { return CompactionStep::Again };
        if !matches!(phase, Phase::Reading(awaited) if Arc::ptr_eq(awaited, &token)) {
            // The read belongs to a store that has since been replaced.
            return CompactionStep::Again;
        }
        walk.removed += removed.len() as u64;
        walk.removed_since_pause += removed.len();
        for key in removed {
            buffer.delete(Bucket::Key, key);
        }
        if ended {
            meta::put_compaction_mark(buffer, meta::FINISHED_COMPACT, job.revision);
            self.compactor.finished = Some(job.revision);
            let (removed, hash) = (walk.removed, walk.hasher.finish());
            *phase = Phase::Committing { marked: buffer.ticket(), removed, hash };
            return CompactionStep::NeedsCommit;
        }
        let pause = walk.removed_since_pause >= self.compactor.batch_rows;
        if pause {
            walk.removed_since_pause = 0;
        }
        *phase = Phase::Rows(walk);
        if pause { CompactionStep::Pause } else { CompactionStep::Again }
    }

    fn finish(&mut self, job: Job, removed: u64, hash: u32) -> CompactionStep {
        let Job { revision, previous, hash_complete } = job;
        if hash_complete {
            self.hashes.store(CompactionHash { hash, revision, compact_revision: previous });
        }
        CompactionStep::Finished { revision, removed, hash }
    }
}

/// A walk over committed rows that can run on any thread. Pass the result to [`Mvcc::compaction_walked`].
#[derive(Debug)]
pub struct CompactionRead {
    token: Arc<()>,
    /// A read transaction of the committed rows.
    read_tx: ReadTx,
    /// The revision being compacted.
    revision: i64,
    walk: RowWalk,
    removed_max: usize,
    /// Keys of rows that are not kept.
    removed: Vec<Bytes>,
    /// Whether the walk has passed all rows up to `revision`.
    ended: bool,
}

impl CompactionRead {
    /// Hashes rows and selects the ones to delete.
    pub fn run(mut self) -> Result<CompactionRead, Error> {
        let mut cursor = self.read_tx.cursor(Bucket::Key.name())?;
        cursor.seek(&self.walk.next.row_key())?;
        let mut bytes = 0;
        while bytes < WALK_BYTES_MAX && self.removed.len() < self.removed_max {
            let row = cursor.next()?;
            let Some((key, value)) = row else {
                self.ended = true;
                break;
            };
            let row = RowKey::read(&key)?;
            if row.main > self.revision {
                self.ended = true;
                break;
            }
            let at = Revision::from(row);
            let kept = self.walk.keeps(at);
            self.walk.hasher.row(row, kept, &value);
            if !kept {
                // Copy the key, because the cursor's slice would keep its whole page in memory.
                self.removed.push(Bytes::copy_from_slice(&key));
            }
            self.walk.next = Revision { main: at.main, sub: at.sub + 1 };
            bytes += key.len() + value.len();
        }
        Ok(self)
    }
}

impl RowWalk {
    /// Whether the row `at` is kept. Rows arrive in ascending order, so earlier entries of `keep` are dropped.
    fn keeps(&mut self, at: Revision) -> bool {
        while self.keep.first().is_some_and(|first| *first < at) {
            self.keep.pop_first();
        }
        self.keep.first() == Some(&at)
    }
}
