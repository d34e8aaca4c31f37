//! Keeps a slow log from delaying this member's clients.
//!
//! An entry is committed once any majority has stored it, but the raft crate hands out only entries that the local log
//! has too. While that log is slow, the node itself hands out the committed entries that are not durable here yet.
//! These rules keep that safe:
//!
//! - Raft still counts and acknowledges the local copy only when it is durable.
//! - The database never gets ahead of the log: the member keeps a batch until [`Node::persisted_index`] covers it.
//! - A membership change waits for the log, and so do the entries after it.
//! - Raft learns of an applied entry, and the in-memory log drops it, only when it is durable.
//! - Entries that are not durable count towards the limits on uncommitted and unapplied bytes.
//!
//! `tests/models/elections.pml` and `tests/models/slow_log.pml` check these rules.

use super::{Node, convert};
use proto::raftpb;
use raft::{
    Progress, ProgressState, StateRole,
    eraftpb::{Entry, EntryType},
};
use units::Index;

impl Node {
    /// The index of the last entry that is durable in the local WAL.
    pub fn persisted_index(&self) -> Index {
        Index(self.raw.raft.raft_log.persisted)
    }

    /// How long the oldest write to the log has been waiting.
    pub fn log_wait_ticks(&self) -> u64 {
        self.pace.wait()
    }

    /// The whole ticks that a write to the log takes at present.
    pub fn sync_ticks(&self) -> u64 {
        self.pace.sync_ticks()
    }

    /// The number of ticks for which this member's WAL writes have lagged far behind the other members, which commit the
    /// same entries several times sooner.
    pub fn outrun_ticks(&self) -> u64 {
        self.pace.outrun_ticks()
    }

    /// True if this leader's slow disk may be keeping a voter from catching up: one voter waits for a snapshot, and another
    /// voter stores entries several times sooner than the leader does. A leader with a hung disk sends no snapshot. The
    /// others may then be unable to commit without it, so [`Node::outrun_ticks`], which measures their commits, would not
    /// show the problem.
    pub fn holds_back_a_voter(&self) -> bool {
        self.pace.is_outrun_by_one_voter()
            && self.led_voters().any(|peer| peer.state == ProgressState::Snapshot)
    }

    pub(super) fn tick_pace(&mut self) {
        let copied = self.led_voters().map(|peer| Index(peer.matched)).max().unwrap_or(Index::ZERO);
        self.pace.tick(self.commit(), copied);
    }

    fn led_voters(&self) -> impl Iterator<Item = &Progress> {
        let raft = &self.raw.raft;
        let is_led = move |id: u64| {
            raft.state == StateRole::Leader && id != raft.id && raft.prs().conf().voters().contains(id)
        };
        raft.prs().iter().filter(move |(id, _)| is_led(**id)).map(|(_, peer)| peer)
    }

    /// Records that all entries up to `index` are applied.
    pub fn applied(&mut self, index: Index) {
        self.applied = index;
        self.report_applied();
    }

    /// The last entry that is both applied and durable.
    pub fn applied_index(&self) -> Index {
        Index(self.raw.raft.raft_log.applied)
    }

    pub(super) fn report_applied(&mut self) {
        let index = self.applied.min(self.persisted_index());
        if index > self.applied_index() {
            self.raw.advance_apply_to(index.0);
        }
    }

    /// Permanently stops applying entries before they are durable in the local WAL, so that the WAL can catch up before
    /// a shutdown.
    pub fn stop_applying_early(&mut self) {
        self.applies_early = false;
    }

    /// Returns the next committed entry, if it may be applied before it is durable in the local WAL.
    pub(super) fn early_entry(&self) -> Option<&Entry> {
        let waits_for_log = (self.persisted_index()..self.commit()).contains(&self.handed);
        if !waits_for_log
            || !self.applies_early
            || self.sync_ticks() == 0
            || self.doubts.abstains
            || self.awaits_snapshot()
        {
            return None;
        }

        // A membership change is never applied before it is durable in the local WAL.
        self.raw.store().entry(self.handed + 1).filter(|entry| entry.entry_type == EntryType::EntryNormal)
    }

    /// Adds to `committed` the committed entries that may be applied before they are durable in the local WAL.
    pub(super) fn hand_out_early(&mut self, committed: &mut Vec<raftpb::Entry>) {
        while let Some(entry) = self.early_entry() {
            committed.push(convert::entry_out(convert::clone_entry(entry)));
            self.handed += 1;
        }
    }

    /// Converts the committed entries from the raft crate, and skips those that [`Node::hand_out_early`] has already returned.
    pub(super) fn hand_out(&mut self, entries: Vec<Entry>) -> Vec<raftpb::Entry> {
        let early = entries.partition_point(|entry| Index(entry.index) <= self.handed);
        self.handed = entries.last().map_or(Index::ZERO, |entry| Index(entry.index)).max(self.handed);
        entries.into_iter().skip(early).map(convert::entry_out).collect()
    }
}
