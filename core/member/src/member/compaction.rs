//! Schedules physical compaction and holds the responses that wait for it.
//!
//! A compaction takes effect logically when its entry is applied. Its rows are then removed in steps, with etcd's
//! pauses between them. The state chooses each step, and reader threads scan the rows.

use super::Member;
use crate::{
    auto_compaction::AutoCompaction,
    outputs::{Notice, Outputs},
    reader::ReadJob,
};
use mvcc::{CompactionRead, CompactionStep};
use state::{Reject, Reply};

#[derive(Debug)]
pub(super) struct Compaction {
    pub auto: Option<AutoCompaction>,
    /// False once the state reports that no work is left.
    active: bool,
    begun_ms: u64,
    wake_ms: u64,
    /// If set, the next step waits until the number of committed batches reaches this value.
    needs_batch: Option<u64>,
    /// True while a reader thread scans rows.
    reading: bool,
    /// Responses that wait until all queued compactions have finished.
    waiters: Vec<(u64, Result<Reply, Reject>)>,
}

impl Compaction {
    /// Starts active, because the last shutdown may have interrupted a compaction.
    pub fn new(auto: Option<AutoCompaction>) -> Compaction {
        Compaction {
            auto,
            active: true,
            begun_ms: 0,
            wake_ms: 0,
            needs_batch: None,
            reading: false,
            waiters: Vec::new(),
        }
    }

    pub fn begin(&mut self, now_ms: u64) {
        if !self.active {
            self.begun_ms = now_ms;
        }
        (self.active, self.wake_ms) = (true, now_ms);
    }

    pub fn wait(&mut self, request_id: u64, result: Result<Reply, Reject>) {
        self.waiters.push((request_id, result));
    }

    pub fn is_active(&self) -> bool {
        self.active
    }

    /// The time of the next step, unless it waits for a read or a commit.
    pub fn wake_ms(&self) -> Option<u64> {
        (self.active && !self.reading && self.needs_batch.is_none()).then_some(self.wake_ms)
    }
}

impl Member {
    /// Runs one step if it is due.
    pub(super) fn compact(&mut self, out: &mut Outputs) {
        let Compaction { active, wake_ms, needs_batch, reading, .. } = self.compaction;
        let uncommitted = needs_batch.is_some_and(|batch| batch > self.batches.committed());
        if !active || reading || uncommitted || self.now_ms < wake_ms || self.snapshots.installing() {
            return;
        }
        self.compaction.needs_batch = None;
        let step = self.state.compaction_step();
        self.stats.times.compacted();
        self.compaction_stepped(&step, out);
    }

    /// Handles the rows that a reader thread has scanned.
    pub(super) fn compaction_walked(&mut self, read: CompactionRead, out: &mut Outputs) {
        self.compaction.reading = false;
        let step = self.state.compaction_walked(read);
        self.compaction_stepped(&step, out);
    }

    /// After a snapshot replaced the state, releases the waiting responses and resumes the new state's compaction.
    pub(super) fn restart_compaction(&mut self, out: &mut Outputs) {
        out.replies.append(&mut self.compaction.waiters);
        self.compaction = Compaction::new(self.compaction.auto.take());
    }

    fn compaction_stepped(&mut self, step: &CompactionStep, out: &mut Outputs) {
        match *step {
            CompactionStep::Again => self.compaction.wake_ms = self.now_ms,
            CompactionStep::Pause => {
                self.compaction.wake_ms = self.now_ms + self.settings.compaction_pause_ms;
            }
            CompactionStep::NeedsCommit => self.compaction.needs_batch = Some(self.force_commit(out)),
            CompactionStep::Read => {
                self.compaction.reading = true;
                out.reads.extend(self.state.compaction_read().map(ReadJob::Compaction));
            }
            CompactionStep::Finished { revision, removed, hash } => {
                let took_ms = self.now_ms.saturating_sub(self.compaction.begun_ms);
                self.compaction.begun_ms = self.now_ms;
                out.notices.push(Notice::CompactionFinished { revision, removed, hash, took_ms });
            }
            CompactionStep::Idle => {
                self.compaction.active = false;
                if !self.compaction.waiters.is_empty() {
                    self.force_commit(out);
                    out.replies.append(&mut self.compaction.waiters);
                }
            }
        }
    }
}
