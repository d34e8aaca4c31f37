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
use units::{Index, MemberId, Term};
use zeroing::{PAGE_BYTES, Zeroing};

/// The file names that Go etcd gives a new segment until its first records are durable. Quorate creates only `0.tmp`, but
/// removes leftovers of both.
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
    /// The offset in the last segment at which the buffered records will be written.
    offset: u64,
    /// The value of `offset` at the last fdatasync.
    synced_offset: u64,
    zeroing: Zeroing,
    /// The durable length of the last segment's file, while it has yet to be stored in a WAL record; `None` afterwards.
    /// [`Wal::append_sync_point`] stores it, so that a replay can detect that the file was truncated.
    unnoted_bytes: Option<u64>,
    /// True if the file for the next segment has yet to be preallocated. [`Wal::reserve_spare`] tries that once per segment.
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

    /// Like [`Wal::open_sized`], but first passes the replayed log to `accept`, and changes no segment if `accept` fails. A
    /// caller that knows that the log is missing entries can thus keep its corrupt end from being erased as a torn write.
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

        // Remove the files that an earlier process preallocated for its next segment. They may occupy the last free space
        // on the disk.
        remove_spares(&*disk, dir)?;

        let mut replayer = Replayer::new(snapshot);
        let crc = replayer.read(&segments)?;
        replayer.check()?;
        accept(&replayer.replay)?;

        let last = segments.last().expect("selection is never empty");
        let offset = replayer.replay.end.offset;
        // A torn write can also leave intact records after a gap. Handle them like any torn write: `tail::repair` saves a
        // copy of the segment, and then erases them.
        replayer.replay.repaired |= replayer.replay.remains == Remains::Records;
        if replayer.replay.repaired {
            tail::repair(&*disk, dir, last, offset, segment_bytes)?;
        } else if replayer.replay.remains != Remains::Nothing || last.file.len()? < segment_bytes {
            tail::zero(&*last.file, offset, segment_bytes)?;
        }

        // An earlier process may have left unsynced file names, and records that are unsynced or whose sync has failed.
        // Make them durable before relying on them.
        disk::rewrite(&*last.file, replayer.synced_offset..offset)?;
        // If this sync fails, evict the file from the page cache. Otherwise the next start would read from the cache the
        // zeroes that erased a torn write, although they never reached the disk.
        last.file.sync_data().inspect_err(|_| _ = last.file.uncache())?;
        disk.sync_dir(dir)?;
        disk::ancestors::sync(&*disk, dir, 1)?;

        let zeroing = Zeroing::new(&*last.file, offset)?;
        let unnoted_bytes = Some(last.file.len()?);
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
            unnoted_bytes,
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

    /// Appends a sync point: a record that marks everything before it as durable, so that a replay can tell corruption
    /// from a torn write. Does nothing if some records are not synced yet.
    pub fn append_sync_point(&mut self) {
        if !self.is_synced() {
            return;
        }

        self.encoder.sync_point(self.offset);
        // Store the file's length in the log, so that a replay can detect truncation. Cap it at the segment size: when a
        // segment is full, we truncate it ourselves to the end of its records, but never below that size.
        if let Some(bytes) = self.unnoted_bytes.take() {
            self.encoder.length_note(bytes.min(self.segment_bytes));
        }
    }

    /// Appends an entry to the in-memory buffer. It is durable after the next [`Wal::sync`].
    pub fn append_entry(&mut self, entry: &raftpb::Entry) {
        // The first entry may have any index, because the WAL that a snapshot restore creates need not start at 1.
        let is_first = self.last_index == Index::ZERO;
        assert!(is_first || entry.raft_index() <= self.last_index + 1, "an entry leaves no gap in the log");
        self.encoder.message(Kind::Entry, entry);
        self.last_index = entry.raft_index();
        self.spill();
    }

    /// Appends a hard state to the in-memory buffer, unless the state is empty. Each new segment repeats the latest state.
    pub fn append_state(&mut self, state: &raftpb::HardState) {
        if state.is_empty() {
            return;
        }

        let before = self.state;
        assert!(state.raft_term() >= before.raft_term(), "the term never falls");
        let has_voted = state.raft_term() == before.raft_term() && before.voted_for() != MemberId::NONE;
        assert!(
            !has_voted || state.voted_for() == before.voted_for(),
            "a vote never changes within its term"
        );
        assert!(state.commit_index() <= self.last_index, "the commit index does not pass the last entry");

        self.state = *state;
        self.encoder.message(Kind::State, state);
        self.spill();
    }

    /// Appends a snapshot record to the in-memory buffer. Its `.snap` file must be durable already.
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

    /// Writes the buffered records and makes them durable with one fdatasync. Starts a new segment if the
    /// current one is full.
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

    /// Preallocates a spare file for the next segment; only the first call per segment has an effect. A restarting member
    /// deletes that file, which gives it free space even if the disk has filled up. A failure is only logged, because the
    /// log works without the spare file.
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

    /// Makes [`Wal::reserve_spare`] skip the next segment's preallocation. Use it for a log that will never fill its segment.
    pub fn forgo_spare(&mut self) {
        self.wants_spare = false;
    }

    /// Checks that the open segment is still in the log's directory.
    pub fn check_file(&self) -> Result<(), Lost> {
        let Segment { name, file } = self.tail();
        disk::lost::check(&*self.disk, &self.dir.join(name.to_string()), &**file)
    }

    /// Call this after [`Wal::check_file`] has found that the open segment was deleted, moved or replaced. Returns true if
    /// the WAL directory may still hold other segments of this log, or a copy of it, which a restart could mistake for the
    /// whole log.
    ///
    /// Returns false if the directory holds a new log that a snapshot restore has written. Such a log can be recognized
    /// even while it is incomplete: it has other member or cluster IDs, or no record from after the first election.
    pub fn may_remain(&self) -> bool {
        let disk = &*self.disk;
        let is_empty = segment_names(disk, &self.dir).is_ok_and(|names| names.is_empty());
        let own_ids = etcdserverpb::Metadata::decode(&self.metadata[..]).ok();
        let has_other_ids = find_metadata(disk, &self.dir).zip(own_ids).is_some_and(|(ids, own)| ids != own);

        !(is_empty || has_other_ids || precedes_elections(disk, &self.dir))
    }

    /// Syncs the log, and removes the file that was preallocated for the next segment.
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
            Some(Failure { kind, message: format!("an earlier write of the WAL failed: {error}") });
    }

    /// Writes the buffered records to the file, without a sync, if the buffer is full. If the write fails, the next
    /// [`Wal::sync`] returns the error.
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
        // If the write reaches a new 4 KiB page of the file, pad it with zeroes to the end of that page. To write only a
        // part of a page, the kernel would first read the page from the disk.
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
        // Check that nobody has deleted or replaced the segment that is being closed. This is the last chance, because
        // `check_file` looks only at the newest segment.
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
        // If the temporary file exists, `reserve_spare` has preallocated it for this new segment, and it holds only zeroes.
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
        self.unnoted_bytes = Some(new.file.len()?);
        self.encoder.clear();

        // Rename the segment only after its first records are durable, because a replay treats a segment without them as corrupt.
        let path = self.dir.join(name.to_string());
        self.disk.rename(&temporary, &path)?;
        self.disk.sync_dir(&self.dir)?;
        self.segments.push(new);
        self.wants_spare = true;
        log::info!(path:% = path.display(); "created a new WAL segment");
        Ok(())
    }
}

/// True if the log in `dir` is readable and has no term above 1. A snapshot restore writes term 1, and the first election
/// has term 2. Reading stops at the first higher term, because the member waits for the result before it exits.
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
