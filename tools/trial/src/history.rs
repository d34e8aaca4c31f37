//! The entry that made each revision, back to the last compaction.

use std::collections::VecDeque;

use follow::Kind;
use units::Index;

/// Limits the memory to about 50 MB on a cluster that never compacts.
const REVISIONS_MAX: usize = 2_000_000;

pub struct History {
    first_revision: i64,
    /// The entry that made each revision from `first_revision` on.
    makers: VecDeque<Maker>,
}

/// A snapshot's revision has the snapshot's index, and no kind.
#[derive(Clone, Copy)]
struct Maker {
    index: Index,
    kind: Option<Kind>,
}

impl History {
    pub fn new(revision: i64, index: Index) -> History {
        History { first_revision: revision, makers: [Maker { index, kind: None }].into() }
    }

    pub fn first_revision(&self) -> i64 {
        self.first_revision
    }

    /// Notes an applied entry, and the revision after it.
    pub fn record(&mut self, index: Index, kind: Kind, revision: i64) {
        if revision == self.first_revision + self.makers.len() as i64 {
            self.makers.push_back(Maker { index, kind: Some(kind) });
            self.forget_before(revision - REVISIONS_MAX as i64);
        }
    }

    pub fn forget_before(&mut self, revision: i64) {
        let count = usize::try_from(revision - self.first_revision).unwrap_or(0).min(self.makers.len() - 1);
        self.makers.drain(..count);
        self.first_revision += count as i64;
    }

    /// Returns the entry that made `revision`.
    pub fn maker(&self, revision: i64) -> Option<(Index, Kind)> {
        self.at(revision).and_then(|maker| Some((maker.index, maker.kind?)))
    }

    /// Returns the index of the first entry after the one that made `revision`.
    pub fn entry_after(&self, revision: i64) -> Option<Index> {
        self.at(revision).map(|maker| maker.index + 1)
    }

    fn at(&self, revision: i64) -> Option<Maker> {
        self.makers.get(usize::try_from(revision - self.first_revision).ok()?).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_revision_leads_to_its_entry_until_it_is_compacted() {
        let mut history = History::new(10, Index(50));
        for (index, kind, revision) in
            [(51, "LeaseGrant", 10), (52, "Put", 11), (53, "Txn", 11), (54, "Txn", 12)]
        {
            history.record(Index(index), kind, revision);
        }
        assert_eq!(
            [10, 11, 12, 13].map(|at| history.maker(at)),
            [None, Some((Index(52), "Put")), Some((Index(54), "Txn")), None]
        );
        assert_eq!([9, 10, 11].map(|at| history.entry_after(at)), [None, Some(Index(51)), Some(Index(53))]);
        history.forget_before(12);
        assert_eq!(
            (history.first_revision(), history.maker(11), history.maker(12)),
            (12, None, Some((Index(54), "Txn")))
        );
    }
}
