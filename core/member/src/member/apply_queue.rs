//! Committed entries that are not applied yet, and the work that waits for them.

use super::ApplyRule;
use crate::consensus::{ReadRound, Turn};
use proto::raftpb;
use std::collections::VecDeque;
use units::{Index, Term};

/// Maximum number of linearizable reads that one turn of the main loop lets proceed. Serving that many takes about half a
/// millisecond.
const READS_PER_TURN: usize = 256;

/// Progress in prefetching the database rows that the next entry needs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Rows {
    #[default]
    NotRequested,
    /// A reader thread is loading the rows. Nothing is applied meanwhile.
    Loading,
    /// The rows were loaded. If they have been evicted since, the apply reads them from the file.
    Ready,
}

#[derive(Debug, Default)]
pub(super) struct ApplyQueue {
    pub entries: VecDeque<raftpb::Entry>,
    pub applied_index: Index,
    /// The term of the last entry that this process has applied.
    applied_term: Term,
    pub rows: Rows,
    /// The index of the entry whose database rows are being prefetched.
    pub rows_index: Index,
    /// Ticks for which the current prefetch of database rows has been running.
    pub loading_ticks: u64,
    /// The applied index at each recent tick, newest first. `backlog.rs` uses it to measure how fast entries are applied.
    pub recently_applied: VecDeque<Index>,
    pub long_entry_next: bool,
    /// Raft output that was produced while another thread applied a slow entry. It is handled once that entry is applied.
    pub deferred: Turn,
    /// Linearizable reads that have their read index, and wait until that index is applied.
    pub rounds: VecDeque<ReadRound>,
    pub campaigns_once_applied: bool,
    pub apply_rule: ApplyRule,
}

impl ApplyQueue {
    pub fn new(applied_index: Index) -> Self {
        ApplyQueue { applied_index, ..ApplyQueue::default() }
    }

    /// Records that `entry` is applied.
    pub fn advance(&mut self, entry: &raftpb::Entry) {
        assert!(entry.raft_index() == self.applied_index + 1, "each applied entry has the next index");
        assert!(entry.raft_term() >= self.applied_term, "the terms of applied entries never fall");
        self.applied_index = entry.raft_index();
        self.applied_term = entry.raft_term();
    }

    pub fn tick(&mut self) {
        if self.rows == Rows::Loading {
            self.loading_ticks += 1;
        }
    }

    pub fn rows_loaded(&mut self) {
        self.rows = Rows::Ready;
        self.loading_ticks = 0;
    }

    pub fn has_ready_entry(&self) -> bool {
        self.rows != Rows::Loading
            && !self.long_entry_next
            && !self.apply_rule.holds_entry
            && !self.entries.is_empty()
    }

    /// Drops the queued entries, which a received snapshot covers.
    pub fn discard_entries(&mut self) {
        self.entries.clear();
        self.long_entry_next = false;
        self.apply_rule.holds_entry = false;
        // A peer may have restarted with another etcd release, and the snapshot may hide the entry that announced the
        // restart. So the peers must be asked for their versions again.
        self.apply_rule.changes += 1;
    }

    pub fn may_read(&self) -> bool {
        self.rounds.front().is_some_and(|round| round.index <= self.applied_index)
    }

    pub fn release_reads(&mut self, readable: &mut Vec<u64>) {
        while readable.len() < READS_PER_TURN
            && let Some(round) = self.rounds.front_mut()
            && round.index <= self.applied_index
        {
            let room = READS_PER_TURN - readable.len();
            readable.extend(round.tokens.drain(..room.min(round.tokens.len())));
            if round.tokens.is_empty() {
                self.rounds.pop_front();
            }
        }
    }

    pub fn forget_reads(&mut self, gone: impl Fn(u64) -> bool) {
        for round in &mut self.rounds {
            round.tokens.retain(|token| !gone(*token));
        }
    }
}
