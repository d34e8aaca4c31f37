//! Batches of changes on their way into the backend: when one is sealed, how many the committer has not finished.
//!
//! It never writes to the backend: that is the committer's, which takes one batch after the other. When its disk is slow,
//! batches grow first, then proposals wait, and only then applying, and with it every read.

use super::Member;
use crate::outputs::Outputs;
use backend::ReadTx;

/// Sealed batches the committer may have queued; applying pauses at this many.
const IN_FLIGHT_MAX: u64 = 10;

/// From this many on nothing more is proposed: the batches up to [`IN_FLIGHT_MAX`] are for what is on its way already.
const IN_FLIGHT_PROPOSING: u64 = 8;

/// From this many on only full batches are sealed: the committer does as much in fewer.
const IN_FLIGHT_PARTIAL: u64 = 2;

/// Entries of so many bytes make a batch full, however few changes they are.
const BATCH_BYTES_MAX: usize = 16 << 20;

/// Counted from the start.
#[derive(Debug, Default)]
pub(super) struct Batches {
    sealed: u64,
    committed: u64,
    last_seal_ms: u64,
    /// Of the entries that the open batch is made of.
    open_bytes: usize,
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

    pub fn committed(&self) -> u64 {
        self.committed
    }
}

impl Member {
    /// The committer has finished the oldest batch.
    pub fn committed(&mut self, root: ReadTx, out: &mut Outputs) {
        self.batches.committed += 1;
        self.state.committed(root);
        self.write_marker(out);
        self.send_snapshots(out);
        let (root, compacting) = (self.state.root(), self.compaction.is_active());
        out.return_space |=
            self.space.begin_defragmentation(root.size(), root.size_in_use(), compacting, self.now_ms);
    }

    /// The committer has rewritten the file; its content is the same.
    pub fn defragmented(&mut self, root: ReadTx) {
        self.state.rewritten(root);
    }

    /// Asks for the open batch to be committed now; the number of batches that must be committed for that.
    pub fn force_commit(&mut self, out: &mut Outputs) -> u64 {
        self.seal(out);
        self.batches.sealed
    }

    /// Batches committed so far.
    pub fn batches_committed(&self) -> u64 {
        self.batches.committed
    }

    pub(super) fn seal(&mut self, out: &mut Outputs) {
        (self.batches.last_seal_ms, self.batches.open_bytes) = (self.now_ms, 0);
        if self.snapshots.installing() {
            return;
        }
        if let Some(batch) = self.state.seal() {
            self.batches.sealed += 1;
            out.commit.push(batch);
        }
    }

    /// An entry of so many bytes is applied: seals the open batch if that is full.
    pub(super) fn seal_if_full(&mut self, bytes: usize, out: &mut Outputs) {
        self.batches.open_bytes += bytes;
        let changes = self.state.buffer_pending();
        if changes >= self.settings.batch_changes_max || self.batches.open_bytes >= BATCH_BYTES_MAX {
            self.seal(out);
        }
    }

    /// When the open batch is to be sealed although it is not full, if it holds anything.
    pub(super) fn seal_due_ms(&self) -> Option<u64> {
        let due_ms = self.batches.last_seal_ms + self.settings.batch_interval_ms;
        let may_be = self.state.buffer_pending() > 0 && self.batches.in_flight() < IN_FLIGHT_PARTIAL;
        may_be.then_some(due_ms)
    }

    /// Seals the open batch if it is time to, or if it deletes and the committer has nothing else to do.
    pub(super) fn backend_duties(&mut self, out: &mut Outputs) {
        if self.snapshots.installing() {
            return;
        }
        let Some(due_ms) = self.seal_due_ms() else { return };
        let idle = self.batches.in_flight() == 0;
        if self.now_ms >= due_ms || (idle && self.state.buffer_has_delete()) {
            self.seal(out);
        }
    }
}
