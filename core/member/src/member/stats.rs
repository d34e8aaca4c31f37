//! What is told of a member's work to whoever counts and logs. It never changes anything but what is counted.

use super::Member;
use crate::{
    outputs::Totals,
    timeline::{Steps, Timeline},
    times::Times,
};
use proto::raftpb;

/// Entries looked at for the one of a request.
const ENTRIES_SEARCHED_MAX: u64 = 2000;

/// An entry by what it did: rows changed, and bytes of its request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct EntryCost {
    pub(super) rows: usize,
    pub(super) bytes: usize,
    pub(super) index: u64,
}

#[derive(Debug, Default)]
pub(super) struct Stats {
    pub totals: Totals,
    pub times: Times,
    pub timeline: Timeline,
    /// The costliest entry of the last turn that applied any.
    pub heaviest: EntryCost,
}

impl Member {
    /// What was asked of the key space since the start, before the state was replaced too.
    pub fn operations(&self) -> mvcc::Operations {
        self.stats.totals.operations + self.state.mvcc().operations()
    }
    pub fn times(&self) -> &Times {
        &self.stats.times
    }
    pub fn times_mut(&mut self) -> &mut Times {
        &mut self.stats.times
    }
    /// The entry that most of the last turn's applying was for.
    pub fn heaviest_entry(&self) -> Option<raftpb::Entry> {
        self.consensus.node().entry(self.stats.heaviest.index)
    }
    /// The entry of a request that was applied a moment ago, and the steps it took since it was asked for.
    pub fn way_of(&self, request_id: u64, since_ms: u64) -> Option<(raftpb::Entry, Option<Steps>)> {
        let newest = (0..ENTRIES_SEARCHED_MAX).map_while(|back| self.queue.applied_index.checked_sub(back));
        let mut entries = newest.map_while(|index| self.consensus.node().entry(index));
        let entry = entries.find(|entry| state::command::request_id(entry.data()) == Some(request_id))?;
        let steps = self.stats.timeline.steps(entry.index(), since_ms, self.now_ms);
        Some((entry, steps))
    }
}
