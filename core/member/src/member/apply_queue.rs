//! Committed entries that are not applied yet, and the work that waits for them.

use super::ApplyRule;
use crate::consensus::{ReadRound, Turn};
use proto::raftpb;
use std::collections::VecDeque;
use units::Index;

/// Maximum number of linearizable reads that one turn releases. Serving them takes about half a millisecond.
const READS_PER_TURN: usize = 256;

/// Progress in loading the rows that the next entry needs.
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
    pub rows: Rows,
    /// The entry for which `rows` were asked.
    pub rows_index: Index,
    /// Ticks for which the current rows have been loading.
    pub loading_ticks: u64,
    /// The applied index at each of the last ticks, newest first; see `backlog.rs`.
    pub recently_applied: VecDeque<Index>,
    pub long_entry_next: bool,
    /// Raft output that was produced while a long entry was being applied.
    pub deferred: Turn,
    /// Confirmed linearizable reads whose index is not applied yet.
    pub rounds: VecDeque<ReadRound>,
    pub campaigns_once_applied: bool,
    pub apply_rule: ApplyRule,
}

impl ApplyQueue {
    pub fn new(applied_index: Index) -> Self {
        ApplyQueue { applied_index, ..ApplyQueue::default() }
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
        // The snapshot may cover the start of a peer with another release.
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
