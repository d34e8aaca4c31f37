//! Replays a log's records into metadata, hard state and entries, without modifying any file.
//!
//! The replay starts from a snapshot, and keeps only the entries after it. An entry with index N discards all entries
//! read so far whose index is N or higher, even if the snapshot covers N. If the snapshot came from a leader, its
//! record discards all entries read so far.

use crate::{
    Error, Place, Result, Shrinkage,
    decoder::{Decoder, Record, Segment, Stop},
    encoder::Kind,
    remains::{self, Remains},
    segment::{self, SegmentName},
};
use bytes::Bytes;
use disk::{Disk, OpenMode};
use prost::Message;
use proto::{etcdserverpb, raftpb, walpb};
use std::path::Path;
use units::{Index, Term};

/// Maximum number of times that a log is read again when it seems corrupt. Another process may be appending to it, which
/// can look like corruption.
const READS_MAX: usize = 4;

/// The contents of a log after the snapshot at which it was opened.
#[derive(Debug, Default)]
pub struct Replay {
    pub metadata: etcdserverpb::Metadata,
    pub hard_state: raftpb::HardState,
    /// The entries from the snapshot index + 1 on, without gaps. Each entry's `data` is a separate allocation, so that
    /// it keeps no larger buffer alive.
    pub entries: Vec<raftpb::Entry>,
    /// True if a torn last write was erased. The damaged segment was first copied to `*.broken`, if the disk had space.
    pub repaired: bool,
    /// The position after the last valid record.
    pub end: Place,
    /// What the last segment held after its last valid record: only zeroes, fragments, or intact records.
    pub remains: Remains,
    /// Set if the last segment's file has been truncated: it is shorter than the length that the WAL stored for it. A crash
    /// never causes that, but a WAL repair by Go etcd does.
    pub shrinkage: Option<Shrinkage>,
}

/// Builds a [`Replay`], and collects the state that the writer needs to continue the log.
#[derive(Debug)]
pub(crate) struct Replayer<'a> {
    start: &'a walpb::Snapshot,
    pub(crate) replay: Replay,
    /// The encoded metadata, which later segments must repeat byte for byte.
    pub(crate) metadata: Option<Bytes>,
    /// Index of the last entry, or of a snapshot record if that is higher. The next segment's name has this index + 1.
    pub(crate) last_index: Index,
    /// The offset in the last segment before which all records are known to be durable. It is the offset of the last sync
    /// point (a record that is written after an fdatasync), or 0 if the segment has none.
    pub(crate) synced_offset: u64,
    /// Whether the WAL has a record of the snapshot from which the replay starts.
    matched: bool,
    /// The term of the entry that was last written at the index of the snapshot from which the replay starts, if there is one.
    start_term: Option<Term>,
}

impl<'a> Replayer<'a> {
    pub(crate) fn new(start: &'a walpb::Snapshot) -> Self {
        Replayer {
            start,
            replay: Replay::default(),
            metadata: None,
            last_index: Index::ZERO,
            synced_offset: 0,
            matched: false,
            start_term: None,
        }
    }

    /// Replays `segments` to the end of the log, and returns the running CRC there. A torn last write is left out. It
    /// is an error if the records stop anywhere else.
    pub(crate) fn read(&mut self, segments: &[Segment]) -> Result<u32> {
        let mut decoder = Decoder::new(segments)?;
        loop {
            match decoder.next() {
                Ok(Some(record)) => self.record(record).map_err(|error| error.at(decoder.record_place()))?,
                Ok(None) => break,
                Err(Stop::Torn(_)) if decoder.in_last_segment() => {
                    self.replay.repaired = true;
                    break;
                }
                Err(Stop::Torn(what)) => {
                    return Err(Error::Corrupt(format!("unexpected EOF: {what}")).at(decoder.place()));
                }
                Err(Stop::Fault(error)) => return Err(error),
            }
        }

        let last = segments.last().expect("selection is never empty");
        let end = Place { file: last.name.to_string(), offset: decoder.offset() };
        // A new segment is renamed into place only after its first records are durable, so a crash cannot leave it empty.
        if end.offset == 0 && last.name.seq > 0 {
            return Err(Error::Corrupt("the segment has lost its first records".into()).at(end));
        }

        self.replay.remains = remains::examine(&*last.file, &end)?;
        self.replay.end = end;
        self.replay.shrinkage = decoder.shrinkage();
        self.synced_offset = decoder.synced_offset();
        Ok(decoder.crc())
    }

    /// Checks that the log has metadata and contains the starting snapshot. The snapshot record may be absent only at
    /// index 0, because a log created by another tool need not record the empty snapshot.
    pub(crate) fn check(&self) -> Result<()> {
        if self.replay.metadata.node_id() == 0 {
            return Err(Error::NoMetadata);
        }
        if self.matched || self.start.raft_index() == Index::ZERO {
            Ok(())
        } else {
            Err(Error::SnapshotNotFound)
        }
    }

    fn record(&mut self, record: Record) -> Result<()> {
        let Some(kind) = Kind::from_wire(record.kind) else {
            return Err(Error::Corrupt(format!("unexpected block type {}", record.kind)));
        };

        match kind {
            Kind::Metadata => self.metadata(record.data),
            Kind::Entry => self.entry(parse(kind, record.data)?),
            Kind::State => self.hard_state(parse(kind, record.data)?),
            Kind::Crc => Ok(()),
            Kind::Snapshot => self.snapshot(&parse(kind, record.data)?),
        }
    }

    fn metadata(&mut self, data: Bytes) -> Result<()> {
        if self.metadata.as_ref().is_some_and(|first| *first != data) {
            return Err(Error::MetadataConflict);
        }
        self.replay.metadata = parse(Kind::Metadata, data.clone())?;
        self.metadata = Some(data);
        Ok(())
    }

    fn hard_state(&mut self, state: raftpb::HardState) -> Result<()> {
        check_state_type(&state, self.replay.hard_state.raft_term())?;
        self.replay.hard_state = state;
        Ok(())
    }

    fn entry(&mut self, entry: raftpb::Entry) -> Result<()> {
        check_entry_type(&entry)?;
        let index = entry.raft_index();
        self.last_index = index;

        if index <= self.start.raft_index() {
            // This entry overwrites all entries from its index on.
            self.replay.entries.clear();
            self.start_term = (index == self.start.raft_index()).then(|| entry.raft_term());
            return Ok(());
        }

        let slot = index - self.start.raft_index() - 1;
        if slot > self.replay.entries.len() as u64 {
            return Err(Error::SliceOutOfRange);
        }
        self.replay.entries.truncate(slot as usize);
        self.replay.entries.push(entry);
        Ok(())
    }

    fn snapshot(&mut self, snapshot: &walpb::Snapshot) -> Result<()> {
        self.last_index = self.last_index.max(snapshot.raft_index());

        if snapshot.raft_index() == self.start.raft_index() {
            if snapshot.raft_term() != self.start.raft_term() {
                return Err(Error::SnapshotMismatch);
            }
            self.matched = true;

            // If the log has no entry with the snapshot's index and term, the snapshot came from a leader, and replaced
            // the entries read so far.
            if self.start_term != Some(self.start.raft_term()) {
                self.replay.entries.clear();
            }
        }
        Ok(())
    }
}

/// Fails if a hard state record has a lower term than the one before it. That detects an entry record whose type a flipped
/// bit has changed to hard state; no CRC covers a record's type. The entry's own type, 0 or 1, is then decoded as the term.
pub(crate) fn check_state_type(state: &raftpb::HardState, term_before: Term) -> Result<()> {
    if state.raft_term() < term_before {
        return Err(Error::Corrupt(format!("the term falls from {term_before} to {}", state.raft_term())));
    }
    Ok(())
}

/// Fails if an entry looks like a configuration change without data. That detects a hard state record whose type a flipped
/// bit has changed to entry; no CRC covers a record's type. The term is then decoded as the entry's type.
pub(crate) fn check_entry_type(entry: &raftpb::Entry) -> Result<()> {
    if entry.r#type.unwrap_or(0) != raftpb::EntryType::EntryNormal as i32 && entry.data().is_empty() {
        return Err(Error::Corrupt("a configuration change without data".into()));
    }
    Ok(())
}

pub(crate) fn parse<M: Message + Default>(kind: Kind, data: Bytes) -> Result<M> {
    M::decode(data).map_err(|error| Error::Corrupt(format!("{kind:?} record: {error}")))
}

/// Opens segments without locks.
pub(crate) fn open_for_reading(disk: &dyn Disk, dir: &Path, names: Vec<SegmentName>) -> Result<Vec<Segment>> {
    names
        .into_iter()
        .map(|name| Ok(Segment { name, file: disk.open(&dir.join(name.to_string()), OpenMode::Read)? }))
        .collect()
}

/// Reads a log from `snapshot` without locking or repairing it; a torn tail is left out.
pub(crate) fn read(disk: &dyn Disk, dir: &Path, snapshot: &walpb::Snapshot) -> Result<Replay> {
    // Records that a member appends during the read can look like records after a hole. So read again: real corruption is
    // reported at the same position twice.
    let mut suspect = None;
    for _ in 0..READS_MAX {
        match read_once(disk, dir, snapshot) {
            Err(Error::At { place, .. }) if suspect.as_ref() != Some(&place) => suspect = Some(place),
            outcome => return outcome,
        }
    }
    read_once(disk, dir, snapshot)
}

fn read_once(disk: &dyn Disk, dir: &Path, snapshot: &walpb::Snapshot) -> Result<Replay> {
    let names = segment::select(segment::list(disk, dir)?, snapshot.raft_index())?;
    let mut replayer = Replayer::new(snapshot);
    replayer.read(&open_for_reading(disk, dir, names)?)?;

    // This read-only replay skips a torn last write but does not erase it, so it must not report a repair.
    replayer.replay.repaired = false;
    if !replayer.matched {
        return Err(Error::SnapshotNotFound);
    }
    Ok(replayer.replay)
}

/// Returns the snapshot records whose index is at most the commit index of the last hard state, oldest first.
pub(crate) fn valid_snapshots(disk: &dyn Disk, dir: &Path) -> Result<Vec<walpb::Snapshot>> {
    let (mut snapshots, state) = markers(&all_segments(disk, dir)?)?;
    let commit = state.unwrap_or_default().commit_index();
    snapshots.retain(|snapshot| snapshot.raft_index() <= commit);
    Ok(snapshots)
}

/// The last of [`valid_snapshots`], if there is one. Reads from the log's end only as far back as it must.
pub(crate) fn newest_snapshot(disk: &dyn Disk, dir: &Path) -> Result<Option<walpb::Snapshot>> {
    let mut later = Vec::new();
    let mut commit = None;
    for segment in all_segments(disk, dir)?.into_iter().rev() {
        let (snapshots, state) = markers(&[segment])?;
        // The segments come newest first, so the first hard state found is the log's last.
        commit = commit.or(state.map(|state| state.commit_index()));
        later.splice(0..0, snapshots);
        if let Some(at) = later.iter().rposition(|snapshot| Some(snapshot.raft_index()) <= commit) {
            return Ok(Some(later.swap_remove(at)));
        }
    }

    // A log without a hard state has commit index 0.
    let commit = commit.unwrap_or(Index::ZERO);
    Ok(later.into_iter().rfind(|snapshot| snapshot.raft_index() <= commit))
}

fn all_segments(disk: &dyn Disk, dir: &Path) -> Result<Vec<Segment>> {
    let names = segment::list(disk, dir)?;
    segment::check_sequence(&names)?;
    open_for_reading(disk, dir, names)
}

/// The snapshot records of some segments, and the last hard state.
fn markers(segments: &[Segment]) -> Result<(Vec<walpb::Snapshot>, Option<raftpb::HardState>)> {
    let mut decoder = Decoder::new(segments)?;
    let mut snapshots = Vec::new();
    let mut state = None;

    loop {
        let record = match decoder.next() {
            Ok(Some(record)) => record,
            Ok(None) | Err(Stop::Torn(_)) => return Ok((snapshots, state)),
            Err(Stop::Fault(error)) => return Err(error),
        };
        match Kind::from_wire(record.kind) {
            Some(Kind::Snapshot) => snapshots.push(parse(Kind::Snapshot, record.data)?),
            Some(Kind::State) => state = Some(parse(Kind::State, record.data)?),
            Some(Kind::Metadata | Kind::Entry | Kind::Crc) | None => {}
        }
    }
}
