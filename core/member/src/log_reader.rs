//! Reads committed entries back from the WAL, for a follower that needs entries older than the in-memory log. It runs
//! on reader threads.
//!
//! A *dry run* comes first: it reads from the follower's position to the present, and sends nothing. So no entry is
//! sent unless the WAL after it is intact, has no gap, and is short enough. If reading fails, the follower gets a
//! snapshot. Such a failure does not harm this member, which needs no old segments to restart.

use crate::committed::{CommittedEntries, Gap};
use disk::Disk;
use messages::log::EntryId;
use proto::{Message as _, raftpb::Entry};
use std::{path::PathBuf, sync::Arc};
use units::{Index, Term};
use wal::{Followed, Follower};

/// The most WAL chunks that one read job scans without finding an entry to send. The job then ends, so that other reads can
/// use the thread.
const CHUNKS_PER_JOB: usize = 8;

/// A member's WAL directory.
#[derive(Clone, Debug)]
pub struct LogFiles {
    pub disk: Arc<dyn Disk>,
    pub dir: PathBuf,
}

/// Why a follower gets a snapshot instead of entries from the WAL.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotCause {
    #[error("it is further behind than --snapshot-catchup-entries")]
    Limited,
    #[error("it has no data of this cluster yet")]
    Empty,
    #[error("it is Go etcd, which installs a snapshot sooner than it replays entries")]
    GoFollower,
    #[error("it cannot compare its last entries with this member's")]
    Incomparable,
    #[error("it keeps rejecting an entry that it should have")]
    Contradicted,
    #[error("the entries that it lacks may have met other permission checks")]
    OtherChecks,
    #[error("the entries that it lacks are larger than the database, or could fill its quota")]
    Larger,
    #[error("the WAL no longer has the entries that it lacks")]
    Purged,
    #[error("the WAL has a gap among the entries that it lacks")]
    Gap,
    #[error("an old WAL segment cannot be read: {0}")]
    Unreadable(#[from] wal::Error),
}

impl From<Gap> for SnapshotCause {
    fn from(_: Gap) -> SnapshotCause {
        SnapshotCause::Gap
    }
}

/// A place in the WAL, with the entries that were read up to it and not yet taken.
#[derive(Clone, Debug)]
struct Cursor {
    follower: Follower,
    entries: CommittedEntries,
}

#[derive(Debug)]
struct DryRun {
    bytes_left: u64,
    /// A copy of the cursor from when it found the first entry to send. Once the dry run has checked the rest of the WAL,
    /// the reader rewinds to this cursor and begins to send.
    beginning: Option<Cursor>,
}

/// Yields the committed entries after an index.
#[derive(Debug)]
pub struct LogReader {
    files: LogFiles,
    start: Index,
    chunk_bytes: usize,
    cursor: Option<Cursor>,
    dry_run: Option<DryRun>,
}

/// A job that reads the next part of the WAL, but not far beyond the entry `through`. That entry must be committed, and
/// durable in the local WAL.
#[derive(Debug)]
pub struct LogRead {
    /// Identifies the job in its result.
    pub number: u64,
    pub reader: LogReader,
    pub through: EntryId,
}

#[derive(Debug)]
pub struct LogChunk {
    pub number: u64,
    pub reader: LogReader,
    /// The next entries to send. The list is empty while the reader still searches the WAL for the follower's position, or
    /// checks the WAL in a first pass that sends nothing.
    pub entries: Result<Vec<Entry>, SnapshotCause>,
}

impl LogRead {
    pub fn run(mut self) -> LogChunk {
        let entries = self.reader.advance(self.through);
        LogChunk { number: self.number, reader: self.reader, entries }
    }
}

impl LogReader {
    /// Creates a reader for the entries after `start`. It first checks them in a dry run, which fails if they exceed
    /// `dry_run_bytes_max`. `None` skips the dry run, for a follower whose data at `start` came from this member.
    pub fn new(
        files: LogFiles,
        start: Index,
        chunk_bytes: usize,
        dry_run_bytes_max: Option<u64>,
    ) -> LogReader {
        let dry_run = dry_run_bytes_max.map(|bytes_left| DryRun { bytes_left, beginning: None });
        LogReader { files, start, chunk_bytes, cursor: None, dry_run }
    }

    /// The term of the entry at the start index; `None` until the reader has found that entry.
    pub fn start_term(&self) -> Option<Term> {
        Some(self.cursor.as_ref()?.entries.start()?.term)
    }

    fn advance(&mut self, through: EntryId) -> Result<Vec<Entry>, SnapshotCause> {
        let cursor = match &mut self.cursor {
            Some(cursor) => cursor,
            none => none.insert(Cursor::before(&self.files, self.start)?),
        };

        for _ in 0..CHUNKS_PER_JOB {
            if !cursor.has_reached(through) {
                cursor.read(&self.files, self.chunk_bytes, through)?;
            }

            let Some(start) = cursor.entries.start() else { continue };
            let Some(dry_run) = &mut self.dry_run else { return Ok(cursor.take_entries().collect()) };

            // Each member writes the entries of term 1 itself, at a bootstrap (without keys) or a restore (with keys). So a
            // follower that matches only such an entry may lack the restored keys, and needs a snapshot.
            if start.term <= EntryId::FIRST.term {
                return Err(SnapshotCause::Empty);
            }

            let beginning = dry_run.beginning.get_or_insert_with(|| cursor.clone());
            let bytes: usize = cursor.take_entries().map(|entry| entry.encoded_len()).sum();
            dry_run.bytes_left = dry_run.bytes_left.checked_sub(bytes as u64).ok_or(SnapshotCause::Larger)?;
            if cursor.has_reached(through) {
                // The first pass, which only checks the WAL, has succeeded. Rewind, and read the entries again to send them.
                std::mem::swap(cursor, beginning);
                self.dry_run = None;
            }
        }
        Ok(Vec::new())
    }
}

impl Cursor {
    fn before(files: &LogFiles, start: Index) -> Result<Cursor, SnapshotCause> {
        let follower = Follower::before(&*files.disk, &files.dir, start)?.ok_or(SnapshotCause::Purged)?;
        Ok(Cursor { follower, entries: CommittedEntries::after_index(start) })
    }

    fn has_reached(&self, entry: EntryId) -> bool {
        self.entries.start().is_some() && self.entries.committed() >= entry.index
    }

    fn take_entries(&mut self) -> impl Iterator<Item = Entry> {
        std::iter::from_fn(|| self.entries.take(Index::MAX))
    }

    fn read(&mut self, files: &LogFiles, bytes: usize, through: EntryId) -> Result<(), SnapshotCause> {
        let mut records = Vec::new();
        let followed = self.follower.read(&*files.disk, &files.dir, bytes, &mut records);
        for record in records {
            self.entries.on_record(record)?;
        }

        let cause = match followed {
            Ok(Followed::ToLimit) => return Ok(()),
            Ok(Followed::ToEnd) => SnapshotCause::Gap,
            Ok(Followed::Lost) => SnapshotCause::Purged,
            Err(error) => error.into(),
        };

        // A WAL write in progress can look like corruption to this reader. Such a write comes after the durable entry
        // `through`, so an error counts only if the reader has not reached that entry.
        self.entries.confirm(through.index, through.term);
        if self.has_reached(through) { Ok(()) } else { Err(cause) }
    }
}

#[cfg(test)]
mod tests;
