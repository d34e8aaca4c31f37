//! The open log: appending, syncing, and *cutting* (ending a full segment and starting the next).
//!
//! After a failed write or sync, every later [`Wal::sync`] fails.

mod create;
mod zeroing;

use crate::{
    Error, Result,
    decoder::Segment,
    directory::segment_names,
    encoder::{Encoder, Kind, PENDING_MAX_BYTES, Written},
    records::{Record, find_metadata, visit_records},
    remains::Remains,
    replay::{self, Replay, Replayer},
    segment::{self, SEGMENT_BYTES, SegmentName},
    tail,
};
use bytes::Bytes;
use disk::{Disk, LockKind, Lost, OpenMode};
use proto::{Message, etcdserverpb, raftpb, walpb};
use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};
use units::{Index, Term};
use zeroing::{PAGE_BYTES, Zeroing};

/// The names that Go etcd gives a segment until its first records are durable. Only the first is used here.
const TEMPORARY_NAMES: [&str; 2] = ["0.tmp", "1.tmp"];

/// An open log, positioned for appending.
#[derive(Debug)]
pub struct Wal {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    segment_bytes: u64,
    /// The encoded member and cluster IDs, which every segment repeats byte for byte.
    metadata: Bytes,
    /// The last hard state appended; repeated in every new segment.
    state: raftpb::HardState,
    /// Index of the last entry appended, or of a snapshot record if that is higher.
    last_index: Index,
    encoder: Encoder,
    /// The segments whose file locks are held, oldest first. Never empty; records are appended to the last.
    segments: Vec<Segment>,
    /// The offset in the last segment at which the pending bytes will be written.
    offset: u64,
    /// The value of `offset` at the last fdatasync.
    synced_offset: u64,
    zeroing: Zeroing,
    /// True until [`Wal::reserve_spare`] has been tried for the next segment.
    wants_spare: bool,
    /// The first failure, after which the state on disk is unknown.
    failure: Option<Failure>,
}

/// The parts of an `io::Error`, which cannot be cloned.
#[derive(Debug)]
struct Failure {
    kind: io::ErrorKind,
    message: String,
}

impl Wal {
    /// Opens the log for appending. Locks its segments, replays the entries after `snapshot`, and repairs a torn last
    /// write.
    ///
    /// # Errors
    /// Any [`Error`]. Only a torn last write is repaired; all other damage is an error.
    pub fn open(disk: Arc<dyn Disk>, dir: &Path, snapshot: &walpb::Snapshot) -> Result<(Wal, Replay)> {
        Wal::open_sized(disk, dir, snapshot, SEGMENT_BYTES)
    }

    /// [`Wal::open`] with another segment size.
    ///
    /// # Errors
    /// As [`Wal::open`].
    pub fn open_sized(
        disk: Arc<dyn Disk>,
        dir: &Path,
        snapshot: &walpb::Snapshot,
        segment_bytes: u64,
    ) -> Result<(Wal, Replay)> {
        Wal::open_if(disk, dir, snapshot, segment_bytes, |_| Ok(()))
    }

    /// Like [`Wal::open_sized`], but changes no segment unless `accept` agrees with the log as it was found. The caller
    /// may know that the log must be longer.
    ///
    /// # Errors
    /// As [`Wal::open`], or the error of `accept`.
    pub fn open_if<E: From<Error> + From<io::Error>>(
        disk: Arc<dyn Disk>,
        dir: &Path,
        snapshot: &walpb::Snapshot,
        segment_bytes: u64,
        accept: impl FnOnce(&Replay) -> Result<(), E>,
    ) -> Result<(Wal, Replay), E> {
        let names = segment::select(segment::list(&*disk, dir)?, snapshot.raft_index())?;
        let mut segments = Vec::with_capacity(names.len());
        for name in names {
            segments.push(lock(&*disk, &dir.join(name.to_string()), name)?);
        }

        // Remove an earlier process's spare segments, which may occupy the last free space on the disk.
        remove_spares(&*disk, dir)?;

        let mut replayer = Replayer::new(snapshot);
        let crc = replayer.read(&segments)?;
        replayer.check()?;
        accept(&replayer.replay)?;

        let last = segments.last().expect("selection is never empty");
        let offset = replayer.replay.end.offset;
        // Intact records behind the end are a torn write too, so a copy is kept before they are erased.
        replayer.replay.repaired |= replayer.replay.remains == Remains::Records;
        if replayer.replay.repaired {
            tail::repair(&*disk, dir, last, offset, segment_bytes)?;
        } else if replayer.replay.remains != Remains::Nothing || last.file.len()? < segment_bytes {
            tail::zero(&*last.file, offset, segment_bytes)?;
        }

        // An earlier process may have left unsynced file names, and records that are unsynced or whose sync has failed.
        // Make them durable before relying on them.
        disk::rewrite(&*last.file, replayer.synced_offset..offset)?;
        // If this sync fails, the next start must not trust the zeroes in the cache either.
        last.file.sync_data().inspect_err(|_| _ = last.file.uncache())?;
        disk.sync_dir(dir)?;
        disk::ancestors::sync(&*disk, dir, 1)?;

        let zeroing = Zeroing::new(&*last.file, offset)?;
        let wal = Wal {
            disk,
            dir: dir.to_path_buf(),
            segment_bytes,
            metadata: replayer.metadata.unwrap_or_default(),
            state: replayer.replay.hard_state,
            last_index: replayer.last_index,
            encoder: Encoder::new(crc),
            segments,
            offset,
            synced_offset: offset,
            zeroing,
            wants_spare: true,
            failure: None,
        };
        Ok((wal, replayer.replay))
    }

    /// Reads a log that another process may be writing: without locks and without repair.
    ///
    /// # Errors
    /// As [`Wal::open`]. A torn last write is not an error; it is left out of the result.
    pub fn read(disk: &dyn Disk, dir: &Path, snapshot: &walpb::Snapshot) -> Result<Replay> {
        replay::read(disk, dir, snapshot)
    }

    /// Returns the snapshot records whose index is at most the commit index of the last hard state, oldest first.
    /// Modifies no file.
    ///
    /// # Errors
    /// As [`Wal::read`].
    pub fn valid_snapshots(disk: &dyn Disk, dir: &Path) -> Result<Vec<walpb::Snapshot>> {
        replay::valid_snapshots(disk, dir)
    }

    /// The last of [`Wal::valid_snapshots`], if any. Reads segments from the newest back, only as far as needed.
    ///
    /// # Errors
    /// As [`Wal::read`].
    pub fn newest_snapshot(disk: &dyn Disk, dir: &Path) -> Result<Option<walpb::Snapshot>> {
        replay::newest_snapshot(disk, dir)
    }

    /// Counts of the records and bytes appended since the log was opened.
    pub fn written(&self) -> Written {
        self.encoder.written
    }

    /// Records that everything appended so far is durable. Does nothing if that is not so.
    pub fn append_sync_point(&mut self) {
        if self.is_synced() {
            self.encoder.sync_point(self.offset);
        }
    }

    /// Encodes an entry into the pending buffer.
    pub fn append_entry(&mut self, entry: &raftpb::Entry) {
        self.encoder.message(Kind::Entry, entry);
        self.last_index = entry.raft_index();
        self.spill();
    }

    /// Encodes a hard state into the pending buffer, unless the state is empty. Each new segment repeats the latest
    /// state.
    pub fn append_state(&mut self, state: &raftpb::HardState) {
        if state.is_empty() {
            return;
        }
        self.state = *state;
        self.encoder.message(Kind::State, state);
        self.spill();
    }

    /// Encodes a snapshot record into the pending buffer. Its `.snap` file must be durable already.
    pub fn append_snapshot(&mut self, snapshot: &walpb::Snapshot) {
        self.encoder.message(Kind::Snapshot, snapshot);
        self.last_index = self.last_index.max(snapshot.raft_index());
        self.spill();

        // A restart ignores snapshot records above the logged commit index. The snapshot covers only committed entries,
        // but raft may not have emitted a hard state with that commit index yet, so log such a state here.
        let state = self.state;
        if !state.is_empty() && state.commit_index() < snapshot.raft_index() {
            self.append_state(&raftpb::HardState::new(
                state.raft_term(),
                state.voted_for(),
                snapshot.raft_index(),
            ));
        }
    }

    /// Writes the pending buffer in one call and makes it durable with one fdatasync. Cuts the segment if it is full.
    ///
    /// # Errors
    /// Any I/O error. The log is unusable afterwards.
    pub fn sync(&mut self) -> Result<()> {
        if let Some(Failure { kind, message }) = &self.failure {
            return Err(Error::Io(io::Error::new(*kind, message.clone())));
        }

        let outcome = self.write_and_sync();
        if let Err(error) = &outcome {
            self.fail(error);
        }
        outcome
    }

    /// Unlocks old segments so that they can be purged. The last segment that begins below `index` stays locked, as do
    /// all newer ones.
    ///
    /// # Errors
    /// None at present; the signature allows for a disk on which unlocking can fail.
    pub fn release_to(&mut self, index: Index) -> Result<()> {
        let at_or_above = self.segments.iter().position(|segment| segment.name.index >= index);
        let keep = at_or_above.unwrap_or(self.segments.len()).saturating_sub(1);
        self.segments.drain(..keep);
        Ok(())
    }

    /// Allocates the space of the next segment, once for each. The next start frees it, and so has room on a disk that has
    /// filled up meanwhile. The log also works without it.
    pub fn reserve_spare(&mut self) {
        if !std::mem::take(&mut self.wants_spare) {
            return;
        }

        let path = self.dir.join(TEMPORARY_NAMES[0]);
        let spare = self.disk.open(&path, OpenMode::Truncate);
        if let Err(error) = spare.and_then(|file| file.allocate(self.segment_bytes)) {
            log::error!(size = self.segment_bytes, error:%; "failed to preallocate space when creating a new WAL");
            _ = self.disk.remove_file(&path);
        }
    }

    /// For a log that will never fill its segment.
    pub fn forgo_spare(&mut self) {
        self.wants_spare = false;
    }

    /// Checks that the open segment is still in the log's directory.
    pub fn check_file(&self) -> Result<(), Lost> {
        let Segment { name, file } = self.tail();
        disk::lost::check(&*self.disk, &self.dir.join(name.to_string()), &**file)
    }

    /// After the loss of the open segment: whether the directory may hold other segments of this log, or a copy of it.
    ///
    /// The log of a restore is neither. It has other IDs, or it has no vote and no leader's entry, even while it is still being written.
    pub fn may_remain(&self) -> bool {
        let disk = &*self.disk;
        let is_empty = segment_names(disk, &self.dir).is_ok_and(|names| names.is_empty());
        let own_ids = etcdserverpb::Metadata::decode(&self.metadata[..]).ok();
        let has_other_ids = find_metadata(disk, &self.dir).zip(own_ids).is_some_and(|(ids, own)| ids != own);

        !(is_empty || has_other_ids || precedes_elections(disk, &self.dir))
    }

    /// Syncs the log, and removes the spare segment.
    pub fn close(mut self) -> Result<()> {
        self.sync()?;
        Ok(remove_spares(&*self.disk, &self.dir)?)
    }

    fn is_synced(&self) -> bool {
        self.synced_offset == self.offset && self.encoder.pending().is_empty()
    }

    fn tail(&self) -> &Segment {
        self.segments.last().expect("a log always has a segment to write to")
    }

    fn fail(&mut self, error: &Error) {
        let kind = match error {
            Error::Io(error) => error.kind(),
            _ => io::ErrorKind::Other,
        };
        self.failure =
            Some(Failure { kind, message: format!("an earlier write of the log failed: {error}") });
    }

    /// Writes the pending buffer out when it is full. If the write fails, the next [`Wal::sync`] returns the error.
    fn spill(&mut self) {
        if self.encoder.pending().len() < PENDING_MAX_BYTES || self.failure.is_some() {
            return;
        }
        if let Err(error) = self.write() {
            self.fail(&error);
        }
    }

    fn write(&mut self) -> Result<()> {
        let pending = self.encoder.pending();
        if pending.is_empty() {
            return Ok(());
        }

        let end = self.offset + pending.len() as u64;
        // Write a new page whole. For a partial write, the kernel would first read the page's zeroes from the disk.
        if end > self.offset.next_multiple_of(PAGE_BYTES) {
            let page_end = end.next_multiple_of(PAGE_BYTES).min(self.segment_bytes);
            self.encoder.pad(page_end.saturating_sub(end) as usize);
        }

        self.tail().file.write_at(self.encoder.pending(), self.offset)?;
        self.offset = end;
        self.encoder.clear();
        Ok(())
    }

    fn write_and_sync(&mut self) -> Result<()> {
        self.write()?;

        if self.synced_offset < self.offset {
            let file = self.tail().file.clone();
            self.zeroing.before_sync(&*file, self.synced_offset..self.offset)?;
            file.sync_data()?;
            self.synced_offset = self.offset;
            self.zeroing.after_sync(&*file);
        }

        if self.offset >= self.segment_bytes { self.cut() } else { Ok(()) }
    }

    /// Truncates the current segment to its exact length and starts the next.
    fn cut(&mut self) -> Result<()> {
        assert!(self.is_synced(), "a segment is cut after a sync");
        // Later checks see only the new segment.
        self.check_file().map_err(io::Error::from)?;

        let old = self.tail();
        let is_longer = old.file.len()? != self.offset;
        // XFS allocates ahead when a file grows, and keeps that space until a truncation, even to the same length.
        old.file.set_len(self.offset)?;
        if is_longer {
            old.file.sync_data()?;
        }

        let name = SegmentName { seq: old.name.seq + 1, index: self.last_index + 1 };
        let temporary = self.dir.join(TEMPORARY_NAMES[0]);
        // A file of this name is the spare, which holds only zeroes.
        segment::reserve(&*self.disk.open(&temporary, OpenMode::Create)?, self.segment_bytes)?;
        let new = lock(&*self.disk, &temporary, name)?;

        self.encoder.crc_mark();
        self.encoder.bytes(Kind::Metadata, &self.metadata);
        if !self.state.is_empty() {
            self.encoder.message(Kind::State, &self.state);
        }
        new.file.write_at(self.encoder.pending(), 0)?;
        new.file.sync_data()?;

        self.offset = self.encoder.pending().len() as u64;
        self.synced_offset = self.offset;
        self.zeroing = Zeroing::new(&*new.file, self.offset)?;
        self.encoder.clear();

        // Rename only now: a replay takes a segment without its first records for damage.
        let path = self.dir.join(name.to_string());
        self.disk.rename(&temporary, &path)?;
        self.disk.sync_dir(&self.dir)?;
        self.segments.push(new);
        self.wants_spare = true;
        log::info!(path:% = path.display(); "created a new WAL segment");
        Ok(())
    }
}

/// A restore writes term 1, and the first election has term 2. Reading stops there, because the member's exit waits for it.
fn precedes_elections(disk: &dyn Disk, dir: &Path) -> bool {
    let read = visit_records::<Option<Error>>(disk, dir, |record| match record {
        Record::Entry(entry) if entry.raft_term() > Term(1) => Err(None),
        Record::State(state) if state.raft_term() > Term(1) => Err(None),
        _ => Ok(()),
    });
    read.is_ok()
}

fn remove_spares(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    for path in TEMPORARY_NAMES.map(|name| dir.join(name)) {
        if disk.exists(&path)? {
            disk.remove_file(&path)?;
        }
    }
    Ok(())
}

/// Opens and locks the segment `name`, whose file may still be at a temporary `path`.
fn lock(disk: &dyn Disk, path: &Path, name: SegmentName) -> Result<Segment> {
    let file = disk.open(path, OpenMode::ReadWrite)?;
    if !file.try_lock(LockKind::OpenFileDescription)? {
        return Err(Error::Locked(path.to_owned()));
    }
    Ok(Segment { name, file })
}
