//! Picks the committed entries out of a log's records.
//!
//! The log also holds entries that a later leader has overwritten, and stale ones from before a received snapshot. So an
//! entry counts as committed only once a hard state *after it in the file* commits it, or once the caller confirms its
//! index and term. The last entries of the log need that confirmation: neither Go etcd nor Quorate logs a commit index
//! until it has more entries to log.

use proto::{
    Message as _,
    raftpb::{ConfChange, Entry, EntryType},
};
use std::collections::VecDeque;
use units::{Index, Term};
use wal::Record;

/// Identifies an entry across members and restores. A restored cluster reuses indexes and terms, but not request IDs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    pub index: Index,
    pub term: Term,
    /// 0 if the entry has no request ID, or if it is unknown.
    pub request: u64,
}

impl Position {
    pub fn of(entry: &Entry) -> Position {
        let request = match entry.r#type() {
            EntryType::EntryNormal => state::command::request_id(entry.data()),
            _ => ConfChange::decode(entry.data()).ok().and_then(|change| change.id),
        };
        Position { index: entry.raft_index(), term: entry.raft_term(), request: request.unwrap_or(0) }
    }

    /// True unless the two positions are known to be different entries. An unknown request ID matches any other.
    pub fn agrees(self, other: Position) -> bool {
        (self.index, self.term) == (other.index, other.term)
            && (self.request == other.request || self.request == 0 || other.request == 0)
    }
}

/// Why the WAL cannot supply the entries that follow the committed entry at the given index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Gap {
    /// The entries after this index are missing from the WAL, as when a snapshot from the leader has replaced them.
    Skipped(Index),
    /// The WAL has a different entry at this index, or none.
    Diverged(Index),
}

/// Consumes WAL records in file order, and yields the committed entries after a start entry, in order and once each.
#[derive(Clone, Debug)]
pub struct CommittedEntries {
    start: Position,
    /// The last entry that is known to be committed.
    committed: Position,
    /// The search for the entry `start` in the WAL. It is `None` once that entry is found and known to be committed.
    search: Option<Search>,
    /// The entries after `committed`.
    uncommitted: VecDeque<Entry>,
    /// The committed entries that [`CommittedEntries::take`] has not returned yet.
    ready: VecDeque<Entry>,
    ready_bytes: usize,
    /// The highest index of an uncommitted entry that a later WAL record has overwritten, since the caller last took this value.
    overwritten: Option<Index>,
}

/// The search in the WAL for the start entry, after which reading begins. The first match does not end the search: until an
/// entry is committed, it may be overwritten and written again.
#[derive(Clone, Debug)]
struct Search {
    sought: Sought,
    /// True if the records read so far contain the start entry, and have not overwritten it.
    is_present: bool,
}

#[derive(Clone, Debug)]
enum Sought {
    /// Only the index of the start entry is known. The entry that the WAL wrote last at that index matches.
    Index,
    /// The index and term of the start entry are known. `seen` is the first entry that matched them, and later matches
    /// must equal it, because `--force-new-cluster` can write a different entry with the same index and term.
    Entry { seen: Option<Entry> },
}

impl CommittedEntries {
    /// Starts after the committed entry `start`.
    pub fn after(start: Position) -> CommittedEntries {
        CommittedEntries::new(start, Sought::Entry { seen: None })
    }

    /// Starts after whichever entry is committed at `index`.
    pub fn after_index(index: Index) -> CommittedEntries {
        CommittedEntries::new(Position { index, term: Term::ZERO, request: 0 }, Sought::Index)
    }

    fn new(start: Position, sought: Sought) -> CommittedEntries {
        CommittedEntries {
            start,
            committed: start,
            search: Some(Search { sought, is_present: false }),
            uncommitted: VecDeque::new(),
            ready: VecDeque::new(),
            ready_bytes: 0,
            overwritten: None,
        }
    }

    /// The position of the start entry, with its term and request ID as found in the WAL. Returns `None` until that
    /// entry is known to be committed.
    pub fn start(&self) -> Option<Position> {
        self.search.is_none().then_some(self.start)
    }

    /// The index of the last entry that is known to be committed.
    pub fn committed(&self) -> Index {
        self.committed.index
    }

    /// Bytes of the entries that wait for [`CommittedEntries::take`].
    pub fn ready_bytes(&self) -> usize {
        self.ready_bytes
    }

    /// Returns the highest index of an entry that a later WAL record has overwritten since the last call.
    pub fn take_overwritten(&mut self) -> Option<Index> {
        self.overwritten.take()
    }

    /// Takes the next committed entry, if it is ready and its index is at most `index_max`.
    pub fn take(&mut self, index_max: Index) -> Option<Entry> {
        if self.ready.front()?.raft_index() > index_max {
            return None;
        }

        let entry = self.ready.pop_front()?;
        self.ready_bytes -= weight(&entry);
        Some(entry)
    }

    /// Processes the next WAL record. After an error, the caller must not treat any further entry as committed.
    pub fn on_record(&mut self, record: Record) -> Result<(), Gap> {
        match record {
            Record::Entry(entry) => self.on_entry(entry),
            Record::State(state) => self.on_commit(state.commit_index()),
            Record::Snapshot(snapshot) => self.on_snapshot(snapshot.raft_index(), snapshot.raft_term()),
            Record::Metadata(_) | Record::Crc(_) => Ok(()),
        }
    }

    /// Marks an entry as committed because the caller knows that it is, provided that the WAL contains it. Call this only
    /// after reading to the end of the WAL, because a later record could overwrite the entry.
    pub fn confirm(&mut self, index: Index, term: Term) {
        if self.holds(index, term) {
            self.commit(index);
        }
    }

    fn on_entry(&mut self, entry: Entry) -> Result<(), Gap> {
        // The entry's place in `uncommitted`; `None` if it is at or before `committed`.
        let slot = entry.raft_index().checked_since(self.committed.index + 1);
        match (slot, &mut self.search) {
            // Only `--force-new-cluster` overwrites a committed entry.
            (None, None) => return Err(Gap::Diverged(self.committed.index)),
            (None, Some(search)) => {
                self.uncommitted.clear();
                search.on_entry(entry, &mut self.start);
                self.committed = self.start;
            }
            // The start entry has not been found yet, so skip this entry. A later record may still write the start entry.
            (Some(_), Some(Search { is_present: false, .. })) => {}
            (Some(slot), _) if slot > self.uncommitted.len() as u64 => {
                return Err(Gap::Skipped(self.committed.index));
            }
            (Some(slot), _) => {
                let last_dropped =
                    self.uncommitted.drain(slot as usize..).next_back().map(|entry| entry.raft_index());
                self.overwritten = self.overwritten.max(last_dropped);
                self.uncommitted.push_back(entry);
            }
        }
        Ok(())
    }

    fn on_commit(&mut self, index: Index) -> Result<(), Gap> {
        match index.checked_since(self.committed.index) {
            None => Ok(()),
            Some(_) if !self.holds(self.committed.index, self.committed.term) => {
                Err(Gap::Diverged(self.committed.index))
            }
            Some(count) if count > self.uncommitted.len() as u64 => Err(Gap::Skipped(self.committed.index)),
            Some(_) => {
                self.commit(index);
                Ok(())
            }
        }
    }

    /// Processes a snapshot record. A snapshot from a leader commits an index at which this WAL may have a stale entry, or none.
    fn on_snapshot(&mut self, index: Index, term: Term) -> Result<(), Gap> {
        if index < self.committed.index || self.holds(index, term) {
            return Ok(());
        }

        // The WAL lacks the snapshot's last entry. Reading can continue only if the caller has asked for the entries after
        // exactly that one.
        let snapshot = Position { index, term, request: 0 };
        let Some(search) = &mut self.search else { return Err(Gap::Skipped(self.committed.index)) };
        let is_start = match search.sought {
            Sought::Index => index == self.start.index,
            Sought::Entry { .. } => snapshot == self.start,
        };
        if !is_start {
            return Err(Gap::Skipped(self.committed.index));
        }

        search.is_present = true;
        self.start = snapshot;
        self.committed = snapshot;
        self.uncommitted.clear();
        Ok(())
    }

    /// True if the WAL contains the entry with this index and term, at or after the last entry known to be committed.
    fn holds(&self, index: Index, term: Term) -> bool {
        let found = match index.checked_since(self.committed.index) {
            None => None,
            Some(0) => Some(self.committed.term),
            Some(count) => self.uncommitted.get(count as usize - 1).map(Entry::raft_term),
        };
        self.search.as_ref().is_none_or(|search| search.is_present) && found == Some(term)
    }

    fn commit(&mut self, index: Index) {
        self.search = None;

        let count = (index - self.committed.index) as usize;
        if let Some(last) = count.checked_sub(1) {
            self.committed = Position::of(&self.uncommitted[last]);
        }
        for entry in self.uncommitted.drain(..count) {
            self.ready_bytes += weight(&entry);
            self.ready.push_back(entry);
        }
    }
}

impl Search {
    /// Processes an entry at or before the index of `start`. If it is the start entry, copies its term and request ID to `start`.
    fn on_entry(&mut self, entry: Entry, start: &mut Position) {
        self.is_present = false;
        if entry.raft_index() != start.index {
            return;
        }

        let found = Position::of(&entry);
        self.is_present = match &mut self.sought {
            Sought::Index => true,
            Sought::Entry { seen } => {
                let agrees = found == *start || Position { request: 0, ..found } == *start;
                agrees && *seen.get_or_insert_with(|| entry.clone()) == entry
            }
        };
        if self.is_present {
            *start = found;
        }
    }
}

/// The memory that an entry occupies, in bytes.
fn weight(entry: &Entry) -> usize {
    size_of::<Entry>() + entry.data().len()
}
