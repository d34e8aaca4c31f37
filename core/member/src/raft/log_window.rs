//! The in-memory part of the raft log, which the raft crate reads through its storage trait.
//!
//! This *window* never reads from disk. Invariant: `entries[i].index == first + i`. Earlier entries are compacted, and
//! only the index and term of the last compacted entry are kept.

use super::convert;
use proto::raftpb;
use raft::{
    GetEntriesContext, RaftState, Storage, StorageError,
    eraftpb::{ConfState, Entry, HardState, Snapshot},
    util::limit_size,
};
use std::collections::VecDeque;
use units::{Index, Term};

/// Upper bound on the bytes that encoding adds to an entry's data and context.
const ENTRY_OVERHEAD_MAX: u64 = 64;

#[derive(Debug)]
pub struct LogWindow {
    entries: VecDeque<Entry>,
    /// The end offset of each entry: cumulative log bytes since the process started.
    ends: VecDeque<u64>,
    /// The end offset of entry `first - 1`.
    compacted_end: u64,
    /// Index of `entries[0]` (or of the entry that will come first).
    first: Index,
    /// Term of entry `first - 1`.
    compacted_term: Term,
    /// The commit index at the last append. No later append may replace an entry up to this index.
    committed: Index,
    hard_state: HardState,
    conf_state: ConfState,
    /// The snapshot that raft puts into a `MsgSnap` for a peer that needs compacted entries. That message is never
    /// sent: it only signals that the peer is behind.
    snapshot: Snapshot,
}

impl LogWindow {
    /// Creates the in-memory log. `index` and `term` are those of the last compacted entry, and `entries` follow it without
    /// a gap.
    pub fn new(
        index: Index,
        term: Term,
        hard_state: &raftpb::HardState,
        conf_state: &raftpb::ConfState,
        entries: Vec<Entry>,
    ) -> Self {
        let conf_state = convert::conf_state_in(conf_state);
        let mut snapshot = Snapshot::default();
        snapshot.mut_metadata().index = index.0;
        snapshot.mut_metadata().term = term.0;
        snapshot.mut_metadata().set_conf_state(conf_state.clone());

        assert!(entries.first().is_none_or(|e| Index(e.index) == index + 1), "log window starts with a gap");
        let mut window = LogWindow {
            entries: VecDeque::new(),
            ends: VecDeque::new(),
            compacted_end: 0,
            first: index + 1,
            compacted_term: term,
            committed: index,
            hard_state: convert::hard_state_in(hard_state),
            conf_state,
            snapshot,
        };
        window.append(entries, hard_state.commit_index());
        window
    }

    /// Appends entries. If the first new index is already in the window, the old entries from there on are dropped.
    /// `committed` is the commit index after this append.
    pub fn append(&mut self, entries: Vec<Entry>, committed: Index) {
        let committed_before = std::mem::replace(&mut self.committed, committed);
        let Some(head) = entries.first().map(|entry| Index(entry.index)) else { return };
        assert!(head >= self.first, "append below the window");
        let keep = (head - self.first) as usize;
        assert!(keep <= self.entries.len(), "append leaves a gap");
        assert!(
            keep == self.entries.len() || head > committed_before,
            "a truncation removes no committed entry"
        );
        assert!(entries.is_sorted_by(|a, b| a.index + 1 == b.index), "appended indexes are consecutive");

        self.entries.truncate(keep);
        self.ends.truncate(keep);

        let mut end = self.ends.back().copied().unwrap_or(self.compacted_end);
        self.ends.extend(entries.iter().map(|entry| {
            end += bytes(entry);
            end
        }));
        self.entries.extend(entries);
    }

    /// Forgets entries up to and including `index`, which must be in the window.
    pub fn compact(&mut self, index: Index) {
        if index < self.first {
            return;
        }

        let term = self.term_of(index).expect("compaction point lies in the window");
        self.compacted_end = self.end_of(index);
        self.entries.drain(..=(index - self.first) as usize);
        self.ends.drain(..=(index - self.first) as usize);
        self.first = index + 1;
        self.compacted_term = term;
    }

    /// Sets the snapshot for peers that need entries from before the window.
    pub fn set_snapshot(&mut self, snapshot: &raftpb::Snapshot) {
        self.snapshot = convert::snapshot_in(snapshot);
    }

    /// Replaces the whole window after a snapshot from the leader.
    pub fn restore(&mut self, snapshot: &Snapshot) {
        let metadata = snapshot.get_metadata();
        self.compacted_end = self.end_of(self.last());
        self.entries.clear();
        self.ends.clear();
        self.first = Index(metadata.index) + 1;
        self.compacted_term = Term(metadata.term);
        self.conf_state = metadata.get_conf_state().clone();
        self.snapshot = snapshot.clone();
    }

    /// The index of the last entry that was compacted out of memory. A snapshot covers it and all entries before it.
    pub fn compacted(&self) -> Index {
        self.first - 1
    }

    pub fn entry(&self, index: Index) -> Option<&Entry> {
        self.entries.get(self.place_of(index)?)
    }

    /// The position that `index` has or will have in `entries`; `None` if it is compacted.
    fn place_of(&self, index: Index) -> Option<usize> {
        index.checked_since(self.first).map(|place| place as usize)
    }

    pub fn last(&self) -> Index {
        self.first + self.entries.len() as u64 - 1
    }

    pub fn term_of(&self, index: Index) -> Option<Term> {
        if index + 1 == self.first {
            return Some(self.compacted_term);
        }
        self.entry(index).map(|e| Term(e.term))
    }

    /// Returns the cumulative log bytes through entry `index`. An index outside the window is clamped to its bounds.
    pub fn end_of(&self, index: Index) -> u64 {
        let place = self.place_of(index.min(self.last()));
        place.map_or(self.compacted_end, |place| self.ends[place])
    }

    /// Returns the lowest index `i` for which the entries `i + 1..=last` total at most `bytes`.
    pub fn within(&self, bytes: u64, last: Index) -> Index {
        let start = self.end_of(last).saturating_sub(bytes);
        if self.compacted_end >= start {
            return self.compacted();
        }
        self.first + self.ends.partition_point(|end| *end < start) as u64
    }
}

/// The payload size of an entry.
fn bytes(entry: &Entry) -> u64 {
    (entry.data.len() + entry.context.len()) as u64
}

impl Storage for LogWindow {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState { hard_state: self.hard_state.clone(), conf_state: self.conf_state.clone() })
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _context: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        let low = Index(low);
        let high = Index(high);
        if low < self.first {
            return Err(StorageError::Compacted.into());
        }
        if high > self.last() + 1 {
            return Err(StorageError::Unavailable.into());
        }

        let range = self.entries.range((low - self.first) as usize..(high - self.first) as usize);
        let Some(max) = max_size.into() else { return Ok(range.map(convert::clone_entry).collect()) };

        // Estimate sizes, because computing an entry's encoded size costs more than cloning it.
        let mut size = 0;
        let mut count = 0;
        for entry in range.clone() {
            if size > max {
                break;
            }
            size += bytes(entry);
            count += 1;
        }

        let mut entries: Vec<_> = range.take(count).map(convert::clone_entry).collect();
        if size + count as u64 * ENTRY_OVERHEAD_MAX > max {
            // Near the limit, let the raft crate truncate by exact sizes.
            limit_size(&mut entries, Some(max));
        }
        Ok(entries)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        let index = Index(index);
        self.term_of(index).map(|term| term.0).ok_or_else(|| {
            if index < self.first { StorageError::Compacted.into() } else { StorageError::Unavailable.into() }
        })
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.first.0)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.last().0)
    }

    fn snapshot(&self, request_index: u64, _to: u64) -> raft::Result<Snapshot> {
        if self.snapshot.get_metadata().index < request_index {
            return Err(StorageError::SnapshotTemporarilyUnavailable.into());
        }
        Ok(self.snapshot.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use units::MemberId;

    fn entry(index: u64, term: u64) -> Entry {
        Entry { index, term, data: vec![0u8; 10].into(), ..Default::default() }
    }

    fn window() -> LogWindow {
        let entries = (6..=10).map(|i| entry(i, 2)).collect();
        LogWindow::new(Index(5), Term(1), &Default::default(), &Default::default(), entries)
    }

    fn get(w: &LogWindow, low: u64, high: u64, max: Option<u64>) -> raft::Result<Vec<u64>> {
        let entries = w.entries(low, high, max, GetEntriesContext::empty(false))?;
        Ok(entries.iter().map(|e| e.index).collect())
    }

    #[test]
    fn reads_inside_and_outside() {
        let w = window();
        assert_eq!(get(&w, 6, 11, None).unwrap(), [6, 7, 8, 9, 10]);
        assert_eq!(get(&w, 6, 11, Some(0)).unwrap(), [6]);
        assert!(get(&w, 5, 7, None).is_err());
        assert!(get(&w, 6, 12, None).is_err());
        assert_eq!((w.term(5).unwrap(), w.term(6).unwrap()), (1, 2));
        let error = |result: raft::Result<u64>| match result {
            Err(raft::Error::Store(error)) => error,
            other => panic!("{other:?}"),
        };
        assert_eq!(
            [4, 11].map(|index| error(w.term(index))),
            [StorageError::Compacted, StorageError::Unavailable]
        );
    }

    /// Despite estimated sizes, the result must match the raft crate's `limit_size`.
    #[test]
    fn as_many_entries_as_fit_are_read() {
        let w = window();
        let one = u64::from(protobuf::Message::compute_size(&entry(6, 2)));
        for max in 0..6 * one + ENTRY_OVERHEAD_MAX {
            let mut expected: Vec<_> = w.entries.iter().cloned().collect();
            limit_size(&mut expected, Some(max));
            assert_eq!(get(&w, 6, 11, Some(max)).unwrap().len(), expected.len(), "{max}");
        }
    }

    #[test]
    fn a_snapshot_takes_the_windows_place() {
        let mut w = window();
        assert_eq!(w.entry(Index(7)).map(|entry| entry.index), Some(7));
        assert_eq!((w.entry(Index(5)), w.entry(Index(11))), (None, None));
        assert_eq!(w.snapshot(5, 2).unwrap().get_metadata().index, 5);
        assert!(w.snapshot(6, 2).is_err());
        let conf_state = raftpb::ConfState::simple(vec![MemberId(7)], vec![]);
        let metadata =
            raftpb::SnapshotMetadata { conf_state: Some(conf_state), index: Some(30), term: Some(4) };
        let snapshot = raftpb::Snapshot { data: None, metadata: Some(metadata) };
        w.set_snapshot(&snapshot);
        assert_eq!((w.snapshot(30, 2).unwrap().get_metadata().index, w.last()), (30, Index(10)));
        w.restore(&convert::snapshot_in(&snapshot));
        assert_eq!(
            (w.compacted(), w.last(), w.term_of(Index(30)), w.entry(Index(30))),
            (Index(30), Index(30), Some(Term(4)), None)
        );
        assert_eq!(w.initial_state().unwrap().conf_state.get_voters(), [7]);
    }

    #[test]
    fn append_overwrites_a_tail_and_compact_forgets_a_head() {
        let mut w = window();
        w.append(vec![entry(9, 3), entry(10, 3), entry(11, 3)], Index::ZERO);
        assert_eq!(
            (w.last(), w.term_of(Index(9)), w.term_of(Index(8))),
            (Index(11), Some(Term(3)), Some(Term(2)))
        );
        w.compact(Index(8));
        assert_eq!(
            (w.first_index().unwrap(), w.term_of(Index(8)), w.term_of(Index(7))),
            (9, Some(Term(2)), None)
        );
        w.compact(Index(3));
        assert_eq!(w.first_index().unwrap(), 9);
    }

    #[test]
    fn the_bytes_of_entries_are_known_whatever_is_cut() {
        let mut w = window();
        assert_eq!([4, 5, 6, 10, 11].map(|index| w.end_of(Index(index))), [0, 0, 10, 50, 50]);
        // Each entry has 10 bytes, so four entries fit into 40 bytes, and only three into 39.
        assert_eq!(
            [50, 49, 40, 39, 0].map(|bytes| w.within(bytes, Index(10))),
            [Index(5), Index(6), Index(6), Index(7), Index(10)]
        );
        w.append(vec![entry(9, 3)], Index::ZERO);
        w.compact(Index(7));
        assert_eq!([7, 8, 9, 10].map(|index| w.end_of(Index(index))), [20, 30, 40, 40]);
        assert_eq!([100, 20, 10].map(|bytes| w.within(bytes, Index(9))), [Index(7), Index(7), Index(8)]);
        w.restore(&Snapshot::default());
        assert_eq!((w.end_of(Index::ZERO), w.end_of(Index(9))), (40, 40));
    }
}
