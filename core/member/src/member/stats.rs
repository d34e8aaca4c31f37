//! Statistics for metrics and slow-request logs.

use super::Member;
use crate::{
    outputs::Totals,
    timeline::{Steps, Timeline},
    times::Times,
};
use proto::raftpb;
use units::{Index, Time};

/// Maximum number of recent entries searched for a request ID.
const ENTRIES_SEARCHED_MAX: usize = 2000;

/// The cost of applying one entry. Costs compare by rows changed, and then by request size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct EntryCost {
    pub(super) rows: usize,
    pub(super) bytes: usize,
    pub(super) index: Index,
}

#[derive(Debug, Default)]
pub(super) struct Stats {
    pub totals: Totals,
    pub times: Times,
    pub timeline: Timeline,
    /// The entry that changed the most rows, in the last turn of the main loop that applied any entries.
    pub heaviest: EntryCost,
}

impl Member {
    /// The counts of key-value operations since the process started, including those from before a received snapshot
    /// replaced the store.
    pub fn operations(&self) -> mvcc::Operations {
        self.stats.totals.operations + self.state.mvcc().operations()
    }

    /// A number that changes with each entry that is applied, and with each read of keys.
    pub fn request_count(&self) -> u64 {
        self.queue.applied_index.0 + self.state.mvcc().operations().ranges
    }

    pub fn times(&self) -> &Times {
        &self.stats.times
    }

    pub fn times_mut(&mut self) -> &mut Times {
        &mut self.stats.times
    }

    /// Returns the entry that changed the most rows, in the last turn of the main loop that applied any entries.
    pub fn heaviest_entry(&self) -> Option<raftpb::Entry> {
        self.consensus.node().entry(self.stats.heaviest.index)
    }

    /// Returns the entry of a recently applied request, and a breakdown of its latency since `since`.
    pub fn trace_request(&self, request_id: u64, since: Time) -> Option<(raftpb::Entry, Option<Steps>)> {
        let newest = Index::ZERO.through(self.queue.applied_index).rev().take(ENTRIES_SEARCHED_MAX);
        let mut entries = newest.map_while(|index| self.consensus.node().entry(index));
        let entry = entries.find(|entry| state::command::request_id(entry.data()) == Some(request_id))?;

        let steps = self.stats.timeline.steps(entry.raft_index(), since, self.now);
        Some((entry, steps))
    }
}
