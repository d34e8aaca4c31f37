//! Schedules physical compaction and holds the responses that wait for it.
//!
//! A compaction takes effect logically when its entry is applied. Its rows are then removed in steps, with etcd's
//! pauses between them. The state machine chooses each step, and reader threads scan the rows.
//!
//! etcd pauses after a fixed number of removed rows, but the cost of a compaction lies in the bytes that it reads. So while
//! clients write, each read is followed by an extra pause (a *rest*) in proportion to its duration. A busier processor or disk
//! makes the rests longer. Without rests, a compaction would take more CPU time than a busy member has left.
//!
//! Rests and etcd's default pauses are skipped while a compaction does not outpace the writes, or the database would
//! grow without end. They are also skipped while no client uses the member.

use super::Member;
use crate::{
    Demand,
    auto_compaction::{AutoCompaction, Policy},
    outputs::{Notice, Outputs},
    reader::ReadJob,
};
use mvcc::{CompactionRead, CompactionStep};
use state::{Reject, Reply, space::PinnedSpace};
use std::collections::VecDeque;
use units::{Index, Time};

/// After a compaction has read a batch of rows, it pauses for this many times as long as the read took, to leave CPU
/// time for clients. The pause lasts at most [`REST_MS_MAX`] milliseconds.
const REST_FACTOR: u64 = 3;
const REST_MS_MAX: u64 = 200;
/// The pause between compaction steps, in milliseconds, while long-running reads keep so many freed database pages from
/// being reused that the file could reach its quota.
const YIELD_MS: u64 = 100;
/// A compaction reads and deletes rows in groups. At most this many groups may have deletes that the backend has not
/// committed yet. More would fill the backend batches that clients' writes need, and the pages that were read would
/// leave the cache before the commit uses them.
const READS_AHEAD_MAX: usize = 4;

/// The target pace of a compaction: the rows that it removes, as a percentage of the rows that clients write meanwhile.
/// At this pace, a compaction finishes in two thirds of the interval between two compactions. A higher pace would slow
/// the clients more.
const PACE_PERCENT: u64 = 150;

/// The response to a physical compaction request, which waits until the rows up to `revision` are removed.
#[derive(Debug)]
struct Waiter {
    revision: i64,
    request_id: u64,
    result: Result<Reply, Reject>,
}

impl Waiter {
    fn into_reply(self) -> (u64, Result<Reply, Reject>) {
        (self.request_id, self.result)
    }
}

/// The time and the applied index at which a compaction asked a reader thread to read its next rows.
#[derive(Debug)]
struct ReadStart {
    at: Time,
    applied_index: Index,
}

#[derive(Debug)]
pub(super) struct Compaction {
    pub auto: Option<AutoCompaction>,
    /// True while a compaction may have rows left to remove.
    active: bool,
    /// The revision of the last compaction that is known to have finished.
    finished: i64,
    begun_at: Time,
    /// The number of rows that clients have written, and the number that compactions have removed, since the last time
    /// that no compaction was queued or running.
    written_rows: u64,
    removed_rows: u64,
    demand: Demand,
    wake_at: Time,
    /// If set, the next compaction step waits until the backend has committed this many batches in total.
    needs_batch: Option<u64>,
    /// For each group of rows that the compaction has recently deleted: the total number of backend batches that must
    /// be committed for those deletes to be durable.
    deleting: VecDeque<u64>,
    /// Set while a reader thread reads the rows that the compaction deletes next.
    reading: Option<ReadStart>,
    /// The responses that wait for a physical compaction, in ascending order of revision.
    waiters: Vec<Waiter>,
}

impl Compaction {
    /// Starts with `active` set, because the last shutdown may have interrupted a compaction that must be resumed.
    pub fn new(auto: Option<AutoCompaction>) -> Compaction {
        Compaction {
            auto,
            active: true,
            finished: 0,
            begun_at: Time::ZERO,
            written_rows: 0,
            removed_rows: 0,
            demand: Demand::default(),
            wake_at: Time::ZERO,
            needs_batch: None,
            deleting: VecDeque::new(),
            reading: None,
            waiters: Vec::new(),
        }
    }

    pub fn begin(&mut self, now: Time) {
        if !self.active {
            self.begun_at = now;
            self.written_rows = 0;
            self.removed_rows = 0;
            self.demand = Demand::default();
        }

        self.active = true;
        self.wake_at = now;
    }

    pub fn count_written(&mut self, rows: usize) {
        self.written_rows += rows as u64;
    }

    fn is_behind(&self) -> bool {
        self.removed_rows * 100 < self.written_rows * PACE_PERCENT
    }

    pub fn finished_revision(&self) -> i64 {
        self.finished
    }

    /// The time of the next compaction step; `None` if no compaction runs, or if it waits for a scan or a backend commit.
    pub fn wake_at(&self) -> Option<Time> {
        (self.active && self.reading.is_none() && self.needs_batch.is_none()).then_some(self.wake_at)
    }
}

impl Member {
    /// True if `--auto-compaction-retention` is set.
    pub fn compacts_automatically(&self) -> bool {
        self.compaction.auto.is_some()
    }

    /// True if the member keeps a number of revisions, so that a raised revision would cost all its history.
    pub fn compacts_by_revision(&self) -> bool {
        self.compaction.auto.as_ref().is_some_and(|auto| matches!(auto.policy(), Policy::Revision { .. }))
    }

    /// Runs one compaction step if it is due.
    pub(super) fn compact(&mut self, out: &mut Outputs) {
        self.compaction.needs_batch.take_if(|batch| *batch <= self.batches.committed());
        let is_due = self.compaction.wake_at().is_some_and(|wake_at| self.now >= wake_at);
        if !is_due || self.snapshots.installing() {
            return;
        }

        self.compaction.demand.observe(self.request_count(), self.now);
        let step = self.state.compaction_step();
        self.stats.times.compacted();
        self.compaction_stepped(&step, out);
    }

    /// Deletes the rows that a reader thread has selected for the running compaction, and schedules the next compaction step.
    pub(super) fn compaction_walked(&mut self, read: CompactionRead, out: &mut Outputs) {
        let reading = self.compaction.reading.take();
        self.compaction.removed_rows += read.removed_rows() as u64;
        let step = self.state.compaction_walked(read);

        // Record which backend batch makes these deletes durable. If any row was deleted, that is the batch that is still open,
        // which `sealed()` does not count yet. `is_urgent()` tells, because a delete marks the open batch as urgent.
        let has_deleted = self.state.buffer().is_urgent();
        self.compaction.deleting.push_back(self.batches.sealed() + u64::from(has_deleted));
        if self.compaction.deleting.len() == READS_AHEAD_MAX {
            self.compaction.needs_batch = self.compaction.deleting.pop_front();
        }

        self.compaction_stepped(&step, out);

        if self.yields_to_views() {
            self.compaction.wake_at = self.now + YIELD_MS;
            return;
        }
        if self.compaction.is_behind() || !self.is_busy_beside_compaction() {
            if !self.settings.is_compaction_pause_given {
                self.compaction.wake_at = self.now;
            }
            return;
        }

        // Pause the compaction to leave time for clients, but only if entries were applied while it read its last rows.
        // Do not pause while a client or another compaction waits for this one, so that at most one more compaction
        // queues up because of these pauses.
        let is_awaited = !self.compaction.waiters.is_empty() || self.state.mvcc().compactions_queued() > 1;
        if let Some(start) = reading
            && start.applied_index < self.queue.applied_index
            && !is_awaited
        {
            let rest_ms = (self.now.since(start.at) * REST_FACTOR).min(REST_MS_MAX);
            self.compaction.wake_at = self.compaction.wake_at.max(self.now + rest_ms);
        }
    }

    fn is_busy_beside_compaction(&mut self) -> bool {
        let request_count = self.request_count();
        self.compaction.demand.is_busy(request_count, self.now)
    }

    /// True if the compaction should slow down, because long-running reads keep the pages that it frees from being
    /// reused, so that the file grows towards the quota. If another compaction is queued, it slows down only at
    /// `PinnedSpace::Critical`, when those reads are about to be aborted.
    fn yields_to_views(&self) -> bool {
        match self.space.views.pinned_space(self.state.read_tx()) {
            PinnedSpace::Low => false,
            PinnedSpace::High => self.state.mvcc().compactions_queued() <= 1,
            PinnedSpace::Critical => true,
        }
    }

    /// Call this after a snapshot has replaced the state. Answers the requests that waited for a physical compaction,
    /// and resumes any compaction that is unfinished in the new database.
    pub(super) fn restart_compaction(&mut self, out: &mut Outputs) {
        out.replies.extend(self.compaction.waiters.drain(..).map(Waiter::into_reply));
        self.compaction = Compaction::new(self.compaction.auto.take());
    }

    /// Delays the response to a physical compaction request until the compactions that are queued now have finished. It
    /// does not wait for later ones, which may follow one another without end.
    pub(super) fn await_compaction(&mut self, request_id: u64, result: Result<Reply, Reject>) {
        let revision = self.state.mvcc().compact_revision();
        self.compaction.waiters.push(Waiter { revision, request_id, result });
    }

    fn release_waiters(&mut self, finished: i64, out: &mut Outputs) {
        let count = self.compaction.waiters.partition_point(|waiter| waiter.revision <= finished);
        if count > 0 {
            self.force_commit(out);
            out.replies.extend(self.compaction.waiters.drain(..count).map(Waiter::into_reply));
        }
    }

    fn compaction_stepped(&mut self, step: &CompactionStep, out: &mut Outputs) {
        match *step {
            CompactionStep::Again => self.compaction.wake_at = self.now,
            CompactionStep::Pause => {
                self.compaction.wake_at = self.now + self.settings.compaction_pause_ms;
            }
            CompactionStep::NeedsCommit => self.compaction.needs_batch = Some(self.force_commit(out)),
            CompactionStep::Read => {
                self.compaction.reading =
                    Some(ReadStart { at: self.now, applied_index: self.queue.applied_index });
                // If the compaction is slowed down because long-running reads keep freed pages from being reused, it
                // still removes one row per step. That causes a backend commit, and only a commit shows whether those
                // reads have released their pages.
                let rows = if self.yields_to_views() {
                    1
                } else {
                    self.space.views.compaction_rows_max(self.state.read_tx())
                };
                let read = self.state.compaction_read().map(|read| read.limit_rows(rows));
                out.reads.extend(read.map(ReadJob::Compaction));
            }
            CompactionStep::Finished { revision, removed, hash } => {
                let took_ms = self.now.since(self.compaction.begun_at);
                self.compaction.begun_at = self.now;
                self.compaction.finished = revision;

                out.notices.push(Notice::CompactionFinished { revision, removed, hash, took_ms });
                self.release_waiters(revision, out);
            }
            CompactionStep::Idle => {
                self.compaction.active = false;
                self.compaction.finished = self.state.mvcc().compact_revision();
                self.release_waiters(i64::MAX, out);
            }
        }
    }
}
