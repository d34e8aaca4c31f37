//! Schedules physical compaction and holds the responses that wait for it.
//!
//! A compaction takes effect logically when its entry is applied. Its rows are then removed in steps, with etcd's
//! pauses between them. The state chooses each step, and reader threads scan the rows.
//!
//! etcd's pauses count removed rows, but the work is in the bytes that are read. So while clients
//! write, each read is followed by a *rest* in proportion to its duration. A busier processor or disk makes the rests
//! longer. Without rests, a compaction would take more CPU time than a busy member has left.
//!
//! Rests and etcd's default pauses end while a compaction does not outrun the writes, or the database would grow without end.
//! They also end while no client uses the member.

use super::Member;
use crate::{
    Demand,
    auto_compaction::AutoCompaction,
    outputs::{Notice, Outputs},
    reader::ReadJob,
};
use backend::Urgency;
use mvcc::{CompactionRead, CompactionStep};
use state::{Reject, Reply, space::PinnedSpace};
use std::collections::VecDeque;
use units::{Index, Time};

/// A rest is this many times as long as the read before it, but no longer than [`REST_MS_MAX`].
const REST_FACTOR: u64 = 3;
const REST_MS_MAX: u64 = 200;
/// The pause after each step while views crowd the quota.
const YIELD_MS: u64 = 100;
/// Maximum number of reads whose deletes are not committed. More would fill the batches that the clients' writes need,
/// and their pages would leave the cache before the committer uses them.
const READS_AHEAD_MAX: usize = 4;

/// A compaction should remove this percentage of the rows that are written meanwhile. It then takes two thirds of the time
/// until the next one. A higher pace would take more from the clients at once.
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

/// The moment at which a scan of rows was handed to a reader thread.
#[derive(Debug)]
struct ReadStart {
    at: Time,
    applied_index: Index,
}

#[derive(Debug)]
pub(super) struct Compaction {
    pub auto: Option<AutoCompaction>,
    /// False once the state reports that no work is left.
    active: bool,
    /// The revision of the last compaction that is known to have finished.
    finished: i64,
    begun_at: Time,
    /// The rows that were written, and those that were removed, since the queue of compactions was last empty.
    written_rows: u64,
    removed_rows: u64,
    demand: Demand,
    wake_at: Time,
    /// If set, the next step waits until the number of committed batches reaches this value.
    needs_batch: Option<u64>,
    /// For each of the latest reads, the number of committed batches that includes its deletes.
    deleting: VecDeque<u64>,
    /// Set while a reader thread scans rows.
    reading: Option<ReadStart>,
    /// In ascending order of revision.
    waiters: Vec<Waiter>,
}

impl Compaction {
    /// Starts active, because the last shutdown may have interrupted a compaction.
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

    /// The time of the next step, unless it waits for a read or a commit.
    pub fn wake_at(&self) -> Option<Time> {
        (self.active && self.reading.is_none() && self.needs_batch.is_none()).then_some(self.wake_at)
    }
}

impl Member {
    /// Runs one step if it is due.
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

    /// Handles the rows that a reader thread has scanned.
    pub(super) fn compaction_walked(&mut self, read: CompactionRead, out: &mut Outputs) {
        let reading = self.compaction.reading.take();
        self.compaction.removed_rows += read.removed_rows() as u64;
        let step = self.state.compaction_walked(read);

        // Deleting a row makes the open batch urgent. That batch is not counted as sealed yet.
        let has_deleted = self.state.buffer().urgency() == Urgency::Immediate;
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

        // A compaction rests only if entries were applied during the read. It does not rest while a client or the next
        // compaction waits for it, so rests let at most one more compaction queue up.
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

    /// A compaction that has another queued behind it waits only for the last of the room, whose views are about to end.
    fn yields_to_views(&self) -> bool {
        match self.space.views.pinned_space(self.state.read_tx()) {
            PinnedSpace::Low => false,
            PinnedSpace::High => self.state.mvcc().compactions_queued() <= 1,
            PinnedSpace::Critical => true,
        }
    }

    /// After a snapshot replaced the state, releases the waiting responses and resumes the new state's compaction.
    pub(super) fn restart_compaction(&mut self, out: &mut Outputs) {
        out.replies.extend(self.compaction.waiters.drain(..).map(Waiter::into_reply));
        self.compaction = Compaction::new(self.compaction.auto.take());
    }

    /// Holds a response until the compactions that are queued now have finished. Later ones may never end.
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
                // Only a commit shows that views have released their pages, so a compaction that yields still removes a row.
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
