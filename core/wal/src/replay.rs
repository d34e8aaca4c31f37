//! Replays a log's records into metadata, hard state and entries, without modifying any file.
//!
//! The replay starts from a snapshot, and keeps only the entries after it. An entry with index N discards all entries
//! read so far whose index is N or higher, even if the snapshot covers N. If the snapshot came from a leader, its
//! record discards all entries read so far.

use crate::{
    Error, Result,
    decoder::{Decoder, Record, Segment, Stop},
    encoder::Kind,
    segment::{self, SegmentName},
};
use bytes::Bytes;
use disk::{Disk, OpenMode};
use prost::Message;
use proto::{etcdserverpb, raftpb, walpb};
use std::path::Path;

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
}

/// Builds a [`Replay`], and collects the state that the writer needs to continue the log.
#[derive(Debug)]
pub(crate) struct Replayer<'a> {
    start: &'a walpb::Snapshot,
    pub(crate) replay: Replay,
    /// The encoded metadata, which later segments must repeat byte for byte.
    pub(crate) metadata: Option<Bytes>,
    /// Index of the last entry, or of a snapshot record if that is higher. The next segment's name has this index + 1.
    pub(crate) last_index: u64,
    /// Whether the snapshot record for `start` was found.
    matched: bool,
    /// Term of the entry last written at the index of `start`.
    start_term: Option<u64>,
}

impl<'a> Replayer<'a> {
    pub(crate) fn new(start: &'a walpb::Snapshot) -> Self {
        Replayer {
            start,
            replay: Replay::default(),
            metadata: None,
            last_index: 0,
            matched: false,
            start_term: None,
        }
    }

    /// Reads to the end of the log. After `Stop::Torn`, all complete records have been replayed.
    pub(crate) fn read(&mut self, decoder: &mut Decoder<'_>) -> Result<(), Stop> {
        while let Some(record) = decoder.next()? {
            self.record(record).map_err(Stop::Fault)?;
        }
        Ok(())
    }

    /// Checks that the log has metadata and contains the starting snapshot. The snapshot record may be absent only at
    /// index 0, because a log created by another tool need not record the empty snapshot.
    pub(crate) fn check(&self) -> Result<()> {
        if self.replay.metadata.node_id() == 0 {
            return Err(Error::NoMetadata);
        }
        if self.matched || self.start.index() == 0 { Ok(()) } else { Err(Error::SnapshotNotFound) }
    }

    fn record(&mut self, record: Record) -> Result<()> {
        let Some(kind) = Kind::from_wire(record.kind) else {
            return Err(Error::Corrupt(format!("unexpected block type {}", record.kind)));
        };
        match kind {
            Kind::Metadata => self.metadata(record.data),
            Kind::Entry => self.entry(parse(kind, record.data)?),
            Kind::State => {
                self.replay.hard_state = parse(kind, record.data)?;
                Ok(())
            }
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

    fn entry(&mut self, entry: raftpb::Entry) -> Result<()> {
        let index = entry.index();
        self.last_index = index;
        if index <= self.start.index() {
            // This entry overwrites all entries from its index on.
            self.replay.entries.clear();
            self.start_term = (index == self.start.index()).then(|| entry.term());
            return Ok(());
        }
        let slot = index - self.start.index() - 1;
        if slot > self.replay.entries.len() as u64 {
            return Err(Error::SliceOutOfRange);
        }
        self.replay.entries.truncate(slot as usize);
        self.replay.entries.push(entry);
        Ok(())
    }

    fn snapshot(&mut self, snapshot: &walpb::Snapshot) -> Result<()> {
        self.last_index = self.last_index.max(snapshot.index());
        if snapshot.index() == self.start.index() {
            if snapshot.term() != self.start.term() {
                return Err(Error::SnapshotMismatch);
            }
            self.matched = true;
            // If the log has no entry with the snapshot's index and term, the snapshot came from a leader, and replaced
            // the entries read so far.
            if self.start_term != Some(self.start.term()) {
                self.replay.entries.clear();
            }
        }
        Ok(())
    }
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
    let names = segment::select(segment::list(disk, dir)?, snapshot.index())?;
    let segments = open_for_reading(disk, dir, names)?;
    let mut replayer = Replayer::new(snapshot);
    match replayer.read(&mut Decoder::new(&segments)?) {
        Ok(()) | Err(Stop::Torn(_)) => {}
        Err(Stop::Fault(error)) => return Err(error),
    }
    if !replayer.matched {
        return Err(Error::SnapshotNotFound);
    }
    Ok(replayer.replay)
}

/// Returns the snapshot records whose index is at most the commit index of the last hard state, oldest first.
pub(crate) fn valid_snapshots(disk: &dyn Disk, dir: &Path) -> Result<Vec<walpb::Snapshot>> {
    let (mut snapshots, state) = markers(&all_segments(disk, dir)?)?;
    let commit = state.unwrap_or_default().commit();
    snapshots.retain(|snapshot| snapshot.index() <= commit);
    Ok(snapshots)
}

/// The last of [`valid_snapshots`], if there is one. Reads from the log's end only as far back as it must.
pub(crate) fn newest_snapshot(disk: &dyn Disk, dir: &Path) -> Result<Option<walpb::Snapshot>> {
    let mut later = Vec::new();
    let mut commit = None;
    for segment in all_segments(disk, dir)?.into_iter().rev() {
        let (snapshots, state) = markers(&[segment])?;
        commit = commit.or(state.map(|state| state.commit()));
        later.splice(0..0, snapshots);
        if let Some(at) = later.iter().rposition(|snapshot| Some(snapshot.index()) <= commit) {
            return Ok(Some(later.swap_remove(at)));
        }
    }
    // A log without a hard state has commit index 0.
    let commit = commit.unwrap_or(0);
    Ok(later.into_iter().rfind(|snapshot| snapshot.index() <= commit))
}

fn all_segments(disk: &dyn Disk, dir: &Path) -> Result<Vec<Segment>> {
    let names = segment::list(disk, dir)?;
    segment::check_sequence(&names)?;
    open_for_reading(disk, dir, names)
}

/// The snapshot records of some segments, and the last hard state.
fn markers(segments: &[Segment]) -> Result<(Vec<walpb::Snapshot>, Option<raftpb::HardState>)> {
    let mut decoder = Decoder::new(segments)?;
    let (mut snapshots, mut state) = (Vec::new(), None);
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
