//! Compaction: forgetting what no read at or above a revision can see.
//!
//! Logically a compaction is done at once: reads below are refused from then on. The physical work is queued and done
//! in slices, first over the index, which tells the revisions to keep, then over the committed rows, which reader
//! threads walk ([`CompactionRead`]). One at a time, in order.
//!
//! Invariants: the index drops a revision only when no open scan needs it; a row is deleted only after the index has
//! dropped its revision and only once it is committed; the mark of a finished compaction commits with its last
//! deletes or after them, so that after a crash the compaction is done again.

use super::hash::{CompactionHash, RowHasher};
use crate::{Error, Mvcc, Reject, Revision, key::Key};
use backend::{Bucket, Buffer, ReadTx, Ticket, meta, row_key::RowKey};
use bytes::Bytes;
use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
};

/// Index keys walked in one slice.
const STEP_KEYS: usize = 500;
/// Rows removed after one walk of a reader thread.
const WALK_REMOVED_MAX: usize = 1000;
/// Bytes of rows walked at once.
const WALK_BYTES_MAX: usize = 8 << 20;
/// Rows deleted between two pauses, unless configured (`--compaction-batch-limit`).
const BATCH_ROWS: usize = 1000;

/// What a slice of compaction achieved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CompactionStep {
    /// Nothing queued.
    Idle,
    /// More to do now.
    Again,
    /// More to do after the pause between batches (10 ms by default; the caller keeps the time). Also while an open
    /// scan still needs what is to be removed.
    Pause,
    /// Waits for the open batch and those before it to be committed: seal it, and call again when
    /// [`Buffer::committed`] has been told.
    NeedsCommit,
    /// Rows are to be read: take the job with [`Mvcc::compaction_read`], or wait for the one taken before.
    Read,
    /// The compaction at `revision` is finished and committed; `removed` rows were deleted.
    Finished { revision: i64, removed: u64, hash: u32 },
}

/// The physical side: what is queued and how far it is.
#[derive(Debug)]
pub(crate) struct Compactor {
    /// Revision of the last compaction begun and of the last one finished, as the file's marks have them.
    scheduled: Option<i64>,
    finished: Option<i64>,
    batch_rows: usize,
    queue: VecDeque<Job>,
    running: Option<(Job, Phase)>,
}

#[derive(Clone, Copy, Debug)]
struct Job {
    revision: i64,
    /// The compacted revision before this one.
    previous: i64,
    /// Whether every row since `previous` is still there to be hashed.
    hash_complete: bool,
}

#[derive(Debug)]
enum Phase {
    Index {
        resume: Option<Key>,
        keep: BTreeSet<Revision>,
    },
    Rows(RowWalk),
    /// A reader thread walks rows; the job that has this claim is the one.
    Reading(Arc<()>),
    /// All is put into the buffer; waits for it to be committed.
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
    hasher: RowHasher,
    /// Where the next slice begins.
    next: Revision,
    removed: u64,
    removed_since_pause: usize,
}

impl Compactor {
    /// From the marks in the file.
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

    /// Compactions whose physical work is not finished.
    pub fn compactions_queued(&self) -> usize {
        self.compactor.queue.len() + usize::from(self.compactor.running.is_some())
    }

    /// Rows to delete between two pauses; 0 means the default, 1000.
    pub fn set_compaction_batch(&mut self, rows: usize) {
        self.compactor.batch_rows = if rows == 0 { BATCH_ROWS } else { rows };
    }

    /// Does a slice of the queued physical work (about a millisecond at most), and says what it needs next.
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
        // Reads below were refused from the moment the compaction was queued, so this waits for old ones only.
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

    /// The rows to be walked next; `None` if a reader thread is at them already.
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
            root: buffer.root().clone(),
            revision: job.revision,
            walk,
            removed_max: removed_max.min(WALK_REMOVED_MAX),
            removed: Vec::new(),
            ended: false,
        })
    }

    /// Rows were walked: removes what is not kept, and says what is needed next.
    pub fn compaction_walked(&mut self, buffer: &mut Buffer, read: CompactionRead) -> CompactionStep {
        let CompactionRead { token, mut walk, removed, ended, .. } = read;
        let Some((job, phase)) = &mut self.compactor.running else { return CompactionStep::Again };
        if !matches!(phase, Phase::Reading(awaited) if Arc::ptr_eq(awaited, &token)) {
            // Of a store that was replaced since.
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

/// Committed rows to be walked on any thread. Give it back with [`Mvcc::compaction_walked`].
#[derive(Debug)]
pub struct CompactionRead {
    token: Arc<()>,
    root: ReadTx,
    /// The compaction's.
    revision: i64,
    walk: RowWalk,
    removed_max: usize,
    /// Keys of rows that are not kept.
    removed: Vec<Bytes>,
    /// No row up to the revision is left to be walked.
    ended: bool,
}

impl CompactionRead {
    /// Hashes rows, and notes which are not kept.
    pub fn run(mut self) -> Result<CompactionRead, Error> {
        let mut cursor = self.root.cursor(Bucket::Key.name())?;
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
                // The cursor's slice would keep the page it points into in memory.
                self.removed.push(Bytes::copy_from_slice(&key));
            }
            self.walk.next = Revision { main: at.main, sub: at.sub + 1 };
            bytes += key.len() + value.len();
        }
        Ok(self)
    }
}

impl RowWalk {
    /// Both sides ascend, so what the walk has passed can go.
    fn keeps(&mut self, at: Revision) -> bool {
        while self.keep.first().is_some_and(|first| *first < at) {
            self.keep.pop_first();
        }
        self.keep.first() == Some(&at)
    }
}
