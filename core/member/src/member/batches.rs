//! Decides when to seal a backend batch, that is, to close it and hand it to the committer. A sealed batch is *in
//! flight* until the committer has finished it.
//!
//! Reads should not wait for a slow disk, so backpressure has three steps. First batches grow, then proposals wait, and
//! only then does applying pause, which also delays linearizable reads.
//!
//! Entries may be applied before a slow log has them. Their batch goes to the committer only after that, because a
//! restart cannot use a database that is ahead of its log.
//!
//! A light batch waits a second for its commit, because the cost of a commit hardly depends on its size. Code that needs
//! the file to be current must commit first.
//!
//! `--force-new-cluster` and a restore need the commit index sooner. The next entries carry it into the log for free. If
//! none follow within etcd's interval, it is logged alone. That takes one write and one sync, far less than a commit.
//!
//! `tests/models/slow_log.pml` checks that no batch gets ahead of the log.

use super::Member;
use crate::{log_writer::LogJob, outputs::Outputs};
use backend::{Batch, ReadTx, Urgency};
use std::collections::VecDeque;
use units::{Index, Time};

/// The default time between two commits. The value is etcd's.
const INTERVAL_MS: u64 = 100;

/// The time between two commits of *light* batches. Every commit writes several branches and syncs twice, however
/// little has changed.
const LIGHT_INTERVAL_MS: u64 = 1000;

/// A batch is light below this size of its entries, and this number of changes. A larger one would keep a small volume
/// busy for so long that the log's syncs wait.
const LIGHT_BYTES: usize = 128 << 10;
const LIGHT_CHANGES: usize = 256;

/// Maximum number of batches in flight. Applying pauses when it is reached.
const IN_FLIGHT_MAX: u64 = 10;

/// Proposals pause at this many batches in flight. The remaining batches, up to [`IN_FLIGHT_MAX`], are reserved for
/// applying entries that are already proposed.
const IN_FLIGHT_PROPOSING: u64 = 8;

/// With this many batches in flight, a partly filled batch is no longer sealed by the timer. Batches then grow, and the
/// committer needs fewer commits.
const IN_FLIGHT_PARTIAL: u64 = 2;

/// A batch is slow if it takes an election timeout longer than this many syncs of the log.
const SYNCS_PER_SLOW_BATCH: u64 = 4;

/// Batch counters since the process started.
#[derive(Debug, Default)]
pub(super) struct Batches {
    sealed: u64,
    committed: u64,
    last_seal_at: Time,
    /// The time at which to log the commit index of the open batch, unless entries carry it first.
    pub log_commit_at: Option<Time>,
    /// Total size of the entries in the open batch.
    open_bytes: usize,
    /// Sealed batches that wait for the log, each with the index of its last entry.
    unlogged: VecDeque<(Index, Batch)>,
    /// Ticks for which the committer has had work without finishing a batch.
    wait_ticks: u64,
    /// Ticks spent on the latest batches, if each of them was slow and held proposals back.
    stalled_ticks: u64,
}

impl Batches {
    /// Whether the committer keeps up, so that applying may go on.
    pub fn have_room(&self) -> bool {
        self.in_flight() < IN_FLIGHT_MAX
    }

    /// Whether the committer is so far behind that no more should be proposed.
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
        // The committer has not received the batches that wait for the log.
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

        // A batch that is slow only because it shares a slow disk with the log does not count.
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

    /// Seals the open batch. Its changes are durable once [`Member::batches_committed`] reaches the returned count.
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
            self.batches.sealed += 1;
            self.batches.unlogged.push_back((self.queue.applied_index, batch));
            self.release_batches(out);
        }
    }

    /// Hands the committer the sealed batches whose entries the log has.
    pub(super) fn release_batches(&mut self, out: &mut Outputs) {
        let persisted = self.consensus.node().persisted_index();
        while self.batches.unlogged.front().is_some_and(|(index, _)| *index <= persisted) {
            out.commit.extend(self.batches.unlogged.pop_front().map(|(_, batch)| batch));
        }
    }

    /// True if the log has all applied entries.
    pub fn is_logged(&self) -> bool {
        self.queue.applied_index <= self.consensus.node().persisted_index()
    }

    /// How long the member has been waiting for its database file: to commit a batch, or to read rows for an entry.
    /// Slow batches that hold proposals back one after another count as one wait.
    pub fn database_wait_ticks(&self) -> u64 {
        (self.batches.stalled_ticks + self.batches.wait_ticks).max(self.queue.loading_ticks)
    }

    /// Counts the size of an applied entry, and seals the open batch if it is full.
    pub(super) fn seal_if_full(&mut self, bytes: usize, out: &mut Outputs) {
        self.batches.open_bytes += bytes;

        let changes = self.state.buffer_pending();
        if changes >= self.settings.batch_changes_max
            || self.batches.open_bytes >= self.settings.batch_bytes_max
        {
            self.seal(out);
        }
    }

    /// The time at which to seal a partly filled batch.
    pub(super) fn seal_due_at(&self) -> Option<Time> {
        let may_seal = self.state.buffer_pending() > 0 && self.batches.in_flight() < IN_FLIGHT_PARTIAL;
        may_seal.then(|| self.batches.last_seal_at + self.batch_interval_ms())
    }

    fn batch_interval_ms(&self) -> u64 {
        let is_light = self.batches.open_bytes < LIGHT_BYTES
            && self.state.buffer_pending() < LIGHT_CHANGES
            && self.state.buffer().urgency() == Urgency::Routine;

        self.settings.batch_interval_ms.unwrap_or(if is_light { LIGHT_INTERVAL_MS } else { INTERVAL_MS })
    }

    /// Logs the commit index once changes have waited [`INTERVAL_MS`] for a batch or an entry that would record it.
    pub(super) fn log_commit_index(&mut self, out: &mut Outputs) {
        let node = self.consensus.node_mut();
        if !node.has_unlogged_commit() || self.state.buffer_pending() == 0 {
            self.batches.log_commit_at = None;
            return;
        }

        let due_at = *self.batches.log_commit_at.get_or_insert(self.now + INTERVAL_MS);
        if self.now >= due_at {
            self.batches.log_commit_at = None;
            out.log.extend(node.take_unlogged_commit().map(LogJob::Commit));
        }
    }

    /// Seals the open batch if it is due, or if it should not wait and the committer is idle.
    pub(super) fn backend_duties(&mut self, out: &mut Outputs) {
        if self.snapshots.installing() {
            return;
        }

        let Some(due_at) = self.seal_due_at() else { return };
        let idle = self.batches.in_flight() == 0;
        if self.now >= due_at || (idle && self.state.buffer().urgency() == Urgency::Immediate) {
            self.seal(out);
        }
    }
}
