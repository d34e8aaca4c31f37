//! The committed entries of a running member's log.
//!
//! The log also holds entries that a later leader overwrites. An entry is returned only once a hard state *after it in
//! the file* commits it, or once the member reports it as applied with its term. Go etcd needs the second rule, and so
//! does Quorate: neither logs a commit index until it has more entries to log.
//!
//! The member's report is two equal `Status` responses around a linearizable read. That read also gives the entry a time.
//! It fails on a member that is cut off, so the backup's writer there goes stale.

use std::{collections::VecDeque, path::PathBuf, sync::Arc};

use disk::Disk;
use proto::{
    Message as _,
    etcdserverpb::Metadata,
    raftpb::{ConfChange, Entry, EntryType},
};
use wal::{Followed, Follower, Record};

use crate::{Error, Lost, Probe, held::Held};

/// Bytes of records in memory at a time.
const READ_BYTES: usize = 1 << 20;

/// Identifies an entry across members and restores. A restored cluster reuses indexes and terms, but not request IDs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    pub index: u64,
    pub term: u64,
    /// 0 if the entry has no request ID, or if it is unknown.
    pub request: u64,
}

impl Position {
    pub fn of(entry: &Entry) -> Position {
        let request = match entry.r#type() {
            EntryType::EntryNormal => state::command::request_id(entry.data()),
            _ => ConfChange::decode(entry.data()).ok().and_then(|change| change.id),
        };
        Position { index: entry.index(), term: entry.term(), request: request.unwrap_or(0) }
    }

    /// True unless the two are known to be different entries.
    pub fn agrees(self, other: Position) -> bool {
        (self.index, self.term) == (other.index, other.term)
            && (self.request == other.request || self.request == 0 || other.request == 0)
    }
}

/// A member's log directory.
#[derive(Clone, Debug)]
pub struct Log {
    pub disk: Arc<dyn Disk>,
    pub dir: PathBuf,
}

impl Log {
    /// Reads the IDs of the member and its cluster.
    pub fn metadata(&self) -> Result<Metadata, Error> {
        self.follower(u64::MAX)?;
        wal::find_metadata(&*self.disk, &self.dir).ok_or_else(|| self.failed(wal::Error::NoMetadata))
    }

    /// Reads to the end of the log.
    pub fn end(&self) -> Result<LogEnd, Error> {
        let follower = self.follower(u64::MAX)?.ok_or_else(|| self.failed(wal::Error::FileNotFound))?;
        let mut end = LogEnd { log: self.clone(), follower, metadata: Metadata::default(), commit: 0 };
        end.advance()?;
        Ok(end)
    }

    fn follower(&self, index: u64) -> Result<Option<Follower>, Error> {
        Follower::before(&*self.disk, &self.dir, index).map_err(|error| self.failed(error))
    }

    fn read(&self, follower: &mut Follower, records: &mut Vec<Record>) -> Result<Followed, Error> {
        follower.read(&*self.disk, &self.dir, READ_BYTES, records).map_err(|error| self.failed(error))
    }

    fn failed(&self, source: wal::Error) -> Error {
        Error::Log { dir: self.dir.clone(), source }
    }
}

/// The end of a log, as evidence that the log belongs to the running member and has not been replaced.
#[derive(Debug)]
pub struct LogEnd {
    log: Log,
    follower: Follower,
    metadata: Metadata,
    commit: u64,
}

impl LogEnd {
    /// Reads on to the present end.
    ///
    /// # Errors
    /// The log was replaced, or purged beyond the previous end.
    pub fn advance(&mut self) -> Result<(), Error> {
        let mut records = Vec::new();
        loop {
            let followed = self.log.read(&mut self.follower, &mut records)?;
            for record in records.drain(..) {
                match record {
                    Record::Metadata(metadata) => self.metadata = metadata,
                    Record::State(state) => self.commit = state.commit(),
                    _ => {}
                }
            }
            match followed {
                Followed::ToLimit => {}
                Followed::ToEnd => return Ok(()),
                Followed::Lost => return Err(Lost::Purged(self.commit).into()),
            }
        }
    }

    /// Checks that the member of a later probe writes this log. A directory that was moved aside before a restore has
    /// the same IDs, but is usually ahead.
    pub fn check(&self, probe: &Probe) -> Result<(), Error> {
        let ids = (self.metadata.cluster_id(), self.metadata.node_id());
        let is_same = ids == (probe.cluster_id, probe.member_id) && self.commit <= probe.commit;
        if is_same { Ok(()) } else { Err(Error::OtherLog(self.log.dir.clone())) }
    }
}

/// Yields the committed entries after a position, in order and once.
#[derive(Debug)]
pub struct Tail {
    log: Log,
    /// Set while `log` includes held segments: the log as it is now.
    present: Option<Log>,
    follower: Follower,
    /// The last entry that is known to be committed.
    committed: Position,
    /// Set until the log is known to hold the first `committed` for good.
    search: Option<Search>,
    /// The entries after `committed`.
    uncommitted: VecDeque<Entry>,
    /// The entries up to `committed` that have not been taken.
    ready: VecDeque<Entry>,
    ready_bytes: usize,
    /// See [`Tail::take_overwritten`].
    overwritten: Option<u64>,
}

/// Before its commit, an entry may have been written, overwritten and written again.
#[derive(Debug)]
struct Search {
    /// The entry that is sought, with its request ID once it was seen.
    start: Position,
    /// The first entry that agreed with `start`. A forced start writes another with the same index and term.
    seen: Option<Entry>,
    /// True if the log, as far as it was read, holds it.
    is_present: bool,
}

impl Tail {
    /// Finds the committed entry `start` in the log. Returns the tail after it, and `start` with its request ID.
    ///
    /// # Errors
    /// [`Error::Lost`] if the log does not hold the entry.
    pub fn after(log: &Log, mut start: Position) -> Result<(Tail, Position), Error> {
        let mut tail = Tail {
            log: log.clone(),
            present: None,
            follower: log.follower(start.index)?.ok_or(Lost::Purged(start.index))?,
            committed: start,
            search: Some(Search { start, seen: None, is_present: false }),
            uncommitted: VecDeque::new(),
            ready: VecDeque::new(),
            ready_bytes: 0,
            overwritten: None,
        };
        loop {
            let is_at_end =
                tail.read(|tail| start = tail.search.as_ref().map_or(start, |search| search.start))?;
            match &tail.search {
                Some(_) if !is_at_end => {}
                Some(Search { is_present: false, .. }) => return Err(Lost::Behind(start.index).into()),
                _ => return Ok((Tail { search: None, ..tail }, start)),
            }
        }
    }

    /// Like [`Tail::after`], and reads the held segments too, until it first reaches the end of the log.
    pub(crate) fn after_held(log: &Log, held: Held, start: Position) -> Result<(Tail, Position), Error> {
        let (tail, start) = Tail::after(&Log { disk: Arc::new(held), dir: log.dir.clone() }, start)?;
        Ok((Tail { present: Some(log.clone()), ..tail }, start))
    }

    /// The index of the last entry that is known to be committed.
    pub fn committed(&self) -> u64 {
        self.committed.index
    }

    /// Bytes of the entries that wait for [`Tail::take`].
    pub fn ready_bytes(&self) -> usize {
        self.ready_bytes
    }

    /// Reads until `bytes_max` of entries are ready, or to the end of the log. Returns true in the second case.
    /// `probe` must be complete before this call.
    ///
    /// # Errors
    /// After [`Error::Lost`] no further entry becomes ready. After other errors, a later call may succeed.
    pub fn advance(&mut self, probe: Option<&Probe>, bytes_max: usize) -> Result<bool, Error> {
        while self.ready_bytes < bytes_max {
            if self.read(|_| {})? {
                // The held files may be of a log that was replaced. Only the present one can confirm the probe.
                if let Some(present) = self.present.take() {
                    self.log = present;
                    continue;
                }
                if let Some((index, term)) = probe.and_then(|probe| probe.applied)
                    && self.holds(index, term)
                {
                    self.commit(index);
                }
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the highest index of the entries that the log has replaced since the last call.
    pub fn take_overwritten(&mut self) -> Option<u64> {
        self.overwritten.take()
    }

    /// Takes the next committed entry, if it is ready and its index is at most `index_max`.
    pub fn take(&mut self, index_max: u64) -> Option<Entry> {
        self.ready.front().filter(|entry| entry.index() <= index_max)?;
        self.ready.pop_front().inspect(|entry| self.ready_bytes -= weight(entry))
    }

    /// Reads some records, and calls `after_record` after each. Returns true at the end of the log.
    fn read(&mut self, mut after_record: impl FnMut(&Tail)) -> Result<bool, Error> {
        let mut records = Vec::new();
        let followed = self.log.read(&mut self.follower, &mut records);
        for record in records {
            match record {
                Record::Entry(entry) => self.on_entry(entry)?,
                Record::State(state) => self.on_commit(state.commit())?,
                Record::Snapshot(snapshot) => self.on_snapshot(snapshot.index(), snapshot.term())?,
                Record::Metadata(_) | Record::Crc(_) => {}
            }
            after_record(self);
        }
        match followed? {
            Followed::Lost => Err(Lost::Purged(self.committed.index).into()),
            followed => Ok(followed == Followed::ToEnd),
        }
    }

    fn on_entry(&mut self, entry: Entry) -> Result<(), Lost> {
        match (entry.index().checked_sub(self.committed.index + 1), &mut self.search) {
            // Only a forced start overwrites a committed entry.
            (None, None) => return Err(Lost::Diverged(self.committed.index)),
            (None, Some(search)) => {
                self.uncommitted.clear();
                search.on_entry(entry);
                self.committed = search.start;
            }
            (Some(_), Some(Search { is_present: false, .. })) => {}
            (Some(slot), _) if slot > self.uncommitted.len() as u64 => {
                return Err(Lost::Skipped(self.committed.index));
            }
            (Some(slot), _) => {
                let last_dropped =
                    self.uncommitted.drain(slot as usize..).next_back().map(|entry| entry.index());
                self.overwritten = self.overwritten.max(last_dropped);
                self.uncommitted.push_back(entry);
            }
        }
        Ok(())
    }

    fn on_commit(&mut self, index: u64) -> Result<(), Lost> {
        match index.checked_sub(self.committed.index) {
            None => Ok(()),
            Some(_) if !self.holds(self.committed.index, self.committed.term) => {
                Err(Lost::Diverged(self.committed.index))
            }
            Some(count) if count > self.uncommitted.len() as u64 => Err(Lost::Skipped(self.committed.index)),
            Some(_) => {
                self.search = None;
                self.commit(index);
                Ok(())
            }
        }
    }

    /// A snapshot from a leader commits an index whose entries in this log may be stale.
    fn on_snapshot(&mut self, index: u64, term: u64) -> Result<(), Lost> {
        if index < self.committed.index || self.holds(index, term) {
            return Ok(());
        }
        let is_start = |search: &&mut Search| search.start == Position { index, term, request: 0 };
        self.search.as_mut().filter(is_start).ok_or(Lost::Skipped(self.committed.index))?.is_present = true;
        self.uncommitted.clear();
        Ok(())
    }

    /// True if the log holds this entry, and it is `committed` or follows it.
    fn holds(&self, index: u64, term: u64) -> bool {
        let found = match index.checked_sub(self.committed.index) {
            None => None,
            Some(0) => Some(self.committed.term),
            Some(count) => self.uncommitted.get(count as usize - 1).map(Entry::term),
        };
        self.search.as_ref().is_none_or(|search| search.is_present) && found == Some(term)
    }

    fn commit(&mut self, index: u64) {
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
    /// Takes an entry at or before the one that is sought.
    fn on_entry(&mut self, entry: Entry) {
        let found = (entry.index() == self.start.index).then(|| Position::of(&entry));
        let found =
            found.filter(|found| *found == self.start || Position { request: 0, ..*found } == self.start);
        self.is_present = found.is_some() && *self.seen.get_or_insert_with(|| entry.clone()) == entry;
        self.start = found.filter(|_| self.is_present).unwrap_or(self.start);
    }
}

/// The memory that an entry occupies, in bytes.
fn weight(entry: &Entry) -> usize {
    size_of::<Entry>() + entry.data().len()
}
