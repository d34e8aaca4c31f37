//! Decides when to seal a backend batch, that is, to close it and hand it to the committer. A sealed batch is *in
//! flight* until the committer has finished it.
//!
//! Reads should not wait for a slow disk, so backpressure has three steps. First batches grow, then proposals wait, and
//! only then does applying pause, which also delays linearizable reads.
//!
//! If the WAL is slow, entries may be applied before they are durable in it. Their batch goes to the committer only once
//! they are durable, because a restart cannot use a database that is ahead of its WAL.
//!
//! `tests/models/slow_log.pml` checks that no batch gets ahead of the log.

use super::Member;
use crate::outputs::Outputs;
use backend::{Batch, ReadTx};
use std::collections::VecDeque;
use units::{Index, Time};

/// Maximum number of backend batches that are closed but not yet committed. Applying pauses when it is reached.
const IN_FLIGHT_MAX: u64 = 10;

/// New proposals wait once this many backend batches are closed but not yet committed. The remaining batches, up to
/// [`IN_FLIGHT_MAX`], are reserved for applying entries that are already proposed.
const IN_FLIGHT_PROPOSING: u64 = 8;

/// With this many backend batches waiting to be committed, the timer does not close a partly filled batch. Batches then
/// grow, and the committer needs fewer commits.
const IN_FLIGHT_PARTIAL: u64 = 2;

/// A backend commit counts as slow if it takes as long as this many WAL syncs plus an election timeout.
const SYNCS_PER_SLOW_BATCH: u64 = 4;

/// Batch counters since the process started.
#[derive(Debug, Default)]
pub(super) struct Batches {
    sealed: u64,
    committed: u64,
    last_seal_at: Time,
    /// Total size of the entries in the open batch.
    open_bytes: usize,
    /// Closed batches whose entries are not yet durable in the WAL, each with the index of its last entry.
    unlogged: VecDeque<(Index, Batch)>,
    /// Ticks for which the backend's committer has been working without finishing a batch.
    wait_ticks: u64,
    /// Total ticks spent on the latest run of slow backend commits, during which proposals were paused.
    stalled_ticks: u64,
}

impl Batches {
    /// True if few enough batches wait for their backend commit that more entries may be applied.
    pub fn have_room(&self) -> bool {
        self.in_flight() < IN_FLIGHT_MAX
    }

    /// True if so many batches wait for their backend commit that new proposals should wait.
    pub fn is_backlogged(&self) -> bool {
        self.in_flight() >= IN_FLIGHT_PROPOSING
    }

    fn in_flight(&self) -> u64 {
        self.sealed - self.committed
    }

    pub fn sealed(&self) -> u64 {
        self.sealed
    }

    pub fn committed(&self) -> u64 {
        self.committed
    }

    pub fn tick(&mut self) {
        // Count this tick as waiting for the backend only if the committer has a batch. The batches in `unlogged` still
        // wait for the WAL, so the committer does not have them.
        if self.in_flight() > self.unlogged.len() as u64 {
            self.wait_ticks += 1;
        }
    }
}

impl Member {
    /// Records that the committer has finished the oldest batch. `read_tx` is a read transaction that sees the result.
    pub fn committed(&mut self, read_tx: ReadTx, out: &mut Outputs) {
        let node = self.consensus.node();
        let batches = &mut self.batches;

        // A backend commit does not count as slow if it only shares a slow disk with the WAL, so allow for the WAL's sync time.
        let was_slow =
            batches.wait_ticks >= node.election_ticks() as u64 + SYNCS_PER_SLOW_BATCH * node.sync_ticks();
        let ticks = batches.stalled_ticks + std::mem::take(&mut batches.wait_ticks);
        batches.stalled_ticks = if was_slow && batches.is_backlogged() { ticks } else { 0 };

        batches.committed += 1;
        self.state.committed(read_tx);

        // A disk snapshot, or a snapshot for a peer, may have waited for this batch.
        self.write_marker(out);
        self.send_snapshots(out);
    }

    /// Closes the open backend batch, so that it is committed. Its changes are durable once
    /// [`Member::batches_committed`] reaches the returned count.
    pub fn force_commit(&mut self, out: &mut Outputs) -> u64 {
        self.seal(out);
        self.batches.sealed
    }

    /// Batches committed so far.
    pub fn batches_committed(&self) -> u64 {
        self.batches.committed
    }

    pub(super) fn seal(&mut self, out: &mut Outputs) {
        self.batches.last_seal_at = self.now;
        self.batches.open_bytes = 0;
        if self.snapshots.installing() {
            return;
        }

        if let Some(batch) = self.state.seal() {
            // The batch is committed as soon as the applied index is durable in the WAL. So it must hold no entry beyond
            // that index that the WAL lacks.
            let logged = self.queue.applied_index.max(self.consensus.node().persisted_index());
            assert!(self.state.consistent_index() <= logged, "the database is never ahead of the log");
            self.batches.sealed += 1;
            self.batches.unlogged.push_back((self.queue.applied_index, batch));
            self.release_batches(out);
        }
    }

    /// Hands the committer the closed batches whose entries are durable in the WAL.
    pub(super) fn release_batches(&mut self, out: &mut Outputs) {
        let persisted = self.consensus.node().persisted_index();
        while let Some((_, batch)) = self.batches.unlogged.pop_front_if(|(index, _)| *index <= persisted) {
            out.commit.push(batch);
        }
    }

    /// True if all applied entries are durable in the WAL.
    pub fn is_logged(&self) -> bool {
        self.queue.applied_index <= self.consensus.node().persisted_index()
    }

    /// The ticks for which the member has been waiting for its database file: to commit a batch, or to read rows for an
    /// entry. Consecutive slow commits that keep proposals paused count as one wait.
    pub fn database_wait_ticks(&self) -> u64 {
        (self.batches.stalled_ticks + self.batches.wait_ticks).max(self.queue.loading_ticks)
    }

    /// Counts the size of an applied entry, and closes the open backend batch if it is full.
    pub(super) fn seal_if_full(&mut self, bytes: usize, out: &mut Outputs) {
        self.batches.open_bytes += bytes;

        // Database rows are normally a little larger than their entries. But a tiny put with `ignore_value` can write a
        // large row, so the rows' size counts too.
        let row_bytes = self.state.buffer().open_bytes() as usize;
        let changes = self.state.buffer_pending();
        if changes >= self.settings.batch_changes_max
            || self.batches.open_bytes.max(row_bytes / 2) >= self.settings.batch_bytes_max
        {
            self.seal(out);
        }
    }

    /// The time at which to close and commit a partly filled backend batch; `None` if it is empty or the committer is behind.
    pub(super) fn seal_due_at(&self) -> Option<Time> {
        let may_seal = self.state.buffer_pending() > 0 && self.batches.in_flight() < IN_FLIGHT_PARTIAL;
        may_seal.then(|| self.batches.last_seal_at + self.settings.batch_interval_ms)
    }

    /// Closes the open backend batch if its interval has passed, or if it has an urgent change and the committer is idle.
    pub(super) fn backend_duties(&mut self, out: &mut Outputs) {
        if self.snapshots.installing() {
            return;
        }

        let Some(due_at) = self.seal_due_at() else { return };
        let idle = self.batches.in_flight() == 0;
        if self.now >= due_at || (idle && self.state.buffer().is_urgent()) {
            self.seal(out);
        }
    }
}
