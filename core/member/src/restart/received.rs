//! Validates and installs databases received with a snapshot.
//!
//! Validating a database builds the member's whole in-memory state from it. The installation reuses that state, so the file
//! is scanned only once.
//!
//! The old database is deleted only if a comparison shows that the new one continues its history. Otherwise it is
//! [kept](data_dir::kept), and first gets the writes that only the old log has.

use super::{Error, PEEK_CACHE_BYTES, open_backend, recover};
use crate::{
    comparison::{Continuity, Indexed, Writes},
    raft,
};
use backend::{Bucket, Committer, meta};
use data_dir::{DataDir, Layout, consistent_index};
use disk::Disk;
use mvcc::Indexer;
use proto::raftpb;
use state::State;
use std::{path::Path, sync::Arc};
use units::{Index, Term};

/// A received database that has passed all checks, and its state.
#[derive(Debug)]
pub struct Checked {
    /// The index of the snapshot with which the database arrived.
    pub(crate) index: Index,
    file: bolt::Verified,
    state: State,
    /// False if the disk is short of space while it holds both this database and the old one.
    pub has_room_for_old: bool,
    /// Whether this database continues the history of the member's own; `None` until [`Checked::compare`] is called.
    pub continuity: Option<Continuity>,
    /// The member's entries after its applied index, if its old database will be kept. Clients may have been told that
    /// they succeeded.
    pub unapplied: Vec<raftpb::Entry>,
}

impl Checked {
    /// Compares this database with the data that it will replace, and sets `continuity`. This reads both databases.
    pub fn compare(&mut self, old: &Writes) {
        let writes = Writes::of(&mut self.state);
        self.continuity = Some(Indexed { writes: &writes, mvcc: self.state.mvcc() }.continuity(old));
    }
}

/// What is known about the old database when a received one replaces it. This decides whether the old file is kept.
#[derive(Clone, Copy, Debug)]
pub(super) enum Old {
    Damaged,
    Compared(Continuity),
    Uncompared,
}

/// A received snapshot whose WAL record is durable. [`install`] replaces the backend with its database.
#[derive(Debug)]
pub struct InstallJob {
    pub index: Index,
    pub options: state::Options,
    /// True if the old database is damaged, and is moved aside for inspection.
    pub replaces_damaged: bool,
    /// The state that was built when the database was validated. If it is `None`, the installation scans the file again.
    pub checked: Option<Box<Checked>>,
}

/// Checks that the database at `path` matches its snapshot message and can be opened. Call this before raft sees the
/// message, because afterwards the member cannot fall back to its old state.
pub fn check_received(
    disk: &Arc<dyn Disk>,
    path: &Path,
    bolt: bolt::Options,
    options: &state::Options,
    message: &raftpb::Message,
) -> Result<Box<Checked>, Error> {
    raft::check_snapshot(message)?;
    let wrong = |reason: String| Err(Error::Received(reason));
    let snapshot = message.snapshot.clone().unwrap_or_default();
    let expected = snapshot.metadata.as_ref().map_or(Index::ZERO, raftpb::SnapshotMetadata::raft_index);

    let mut rows = Indexer::new(options.spawn_thread);
    let add = &mut |key: &[u8], value: &[u8]| rows.add(key, value);
    let file = bolt::Verified::scan(&**disk, path, &bolt, Bucket::Key.name(), add)?;

    let read_tx = file.reader();
    let buckets = read_tx.buckets()?;
    if let Some(missing) = Bucket::ALL.iter().find(|bucket| !buckets.iter().any(|name| name == bucket.name()))
    {
        return wrong(format!("bucket {} is missing", missing.name().escape_ascii()));
    }

    let index = consistent_index(&read_tx)?;
    let term = Term(meta::number(&read_tx, meta::TERM)?);
    if expected == Index::ZERO || index < expected {
        return wrong(format!("its index is {index}, that of the snapshot {expected}"));
    }
    // The database's term may be lower than the sender's, because releases before 3.5 do not update the stored term.
    if term > message.raft_term() {
        return wrong(format!("its term is {term}, that of the sender {}", message.raft_term()));
    }

    let state = State::open_with(read_tx, rows, of_snapshot(options, &snapshot))?;
    let has_room_for_old = disk.space(path).is_none_or(|space| space.free_bytes >= space.margin_bytes());
    Ok(Box::new(Checked {
        index: expected,
        file,
        state,
        has_room_for_old,
        continuity: None,
        unapplied: Vec::new(),
    }))
}

/// Returns whether the database file `new` continues the history of the file `old`. Neither file may be in use.
fn compare_files(disk: &dyn Disk, old: &Path, new: &Path) -> Result<Continuity, recover::Error> {
    let recover::Remains { state, writes, .. } = recover::read_file(disk, old)?;

    // Drop the old key index first, so that two are never in memory together.
    drop(state);
    Ok(recover::read_file(disk, new)?.keys().continuity(&writes))
}

/// Returns the options for opening a snapshot's database.
pub(crate) fn of_snapshot(options: &state::Options, snapshot: &raftpb::Snapshot) -> state::Options {
    state::Options {
        replay_from: snapshot.metadata.as_ref().map_or(Index::ZERO, raftpb::SnapshotMetadata::raft_index),
        v2_store: Some(snapshot.data.clone().unwrap_or_default()),
        ..options.clone()
    }
}

/// Replaces the backend file with the database of a logged snapshot.
pub(super) fn take(dir: &DataDir, committer: Committer, index: Index, old: Old) -> Result<(), Error> {
    let DataDir { disk, layout } = dir;
    let received: &Path = &layout.received(index);
    if !disk.exists(received)? {
        return Err(Error::NoSnapshotDatabase);
    }
    committer.check_file().map_err(std::io::Error::from)?;
    // Ask before the file is closed: it cannot be opened again while a reader of this member holds its lock.
    let is_blank = data_dir::is_blank(&committer.reader()).unwrap_or(false);
    drop(committer);

    let applied = consistent_index(&bolt::Store::read(&**disk, received, PEEK_CACHE_BYTES)?)?;
    if applied < index {
        return Err(Error::BackendMismatch {
            path: received.display().to_string(),
            index: applied,
            snapshot: index,
        });
    }

    let continuity = match old {
        Old::Damaged => dir.set_aside(data_dir::Old::DamagedDatabase).map(|_| None)?,
        Old::Compared(_) | Old::Uncompared if is_blank => Some(Continuity::Contained),
        Old::Compared(continuity) => Some(continuity),
        Old::Uncompared => {
            Some(compare_files(&**disk, &layout.backend(), received).unwrap_or(Continuity::Unknown))
        }
    };
    if matches!(continuity, Some(Continuity::Unknown | Continuity::Differs)) {
        let path = dir.set_aside(data_dir::Old::Database)?;
        log::warn!(
            path:% = path.display(), see = "docs/data-directory.md#the-database-before-a-snapshot",
            action = "if the cluster may have been bootstrapped again or rolled back, copy that file; otherwise you can delete it";
            "kept the old database, because nothing shows that the leader's snapshot continues it"
        );
    }

    // The database may be ahead of the snapshot: a restarted sender's commit index can lag behind its backend.
    if applied > index {
        dir.write_applied_ahead(applied)?;
    }

    disk.rename(received, &layout.backend())?;
    disk.sync_dir(&layout.snap_dir)?;
    Ok(())
}

/// Replaces the backend with a received database and opens it as a new state. Remaining readers keep the old file. The
/// snapshot's WAL record must be durable, so that a restart completes an interrupted installation. The thread needs a
/// stack of [`state::STACK_BYTES`].
pub fn install(
    disk: &Arc<dyn Disk>,
    layout: &Layout,
    mut committer: Committer,
    bolt: bolt::Options,
    job: InstallJob,
) -> Result<(Committer, State), Error> {
    let dir = DataDir::new(disk, layout);
    // The old database must stay behind the snapshot, or a restart would take the installation for complete.
    let unapplied = job.checked.as_ref().map_or(&[][..], |checked| &checked.unapplied);
    let unapplied = &unapplied[..unapplied.partition_point(|entry| entry.raft_index() < job.index)];
    if unapplied.iter().any(|entry| !entry.data().is_empty()) {
        recover::apply_to_database(&dir, &mut committer, unapplied)?;
    }

    let old = match job.checked.as_ref().and_then(|checked| checked.continuity) {
        _ if job.replaces_damaged => Old::Damaged,
        Some(continuity) => Old::Compared(continuity),
        None => Old::Uncompared,
    };
    take(&dir, committer, job.index, old)?;

    // Reuse the validated state only if it belongs to this very file. Another transfer may have left a file of the same
    // name, with the same data in other pages.
    if let Some(checked) = job.checked.filter(|checked| checked.file.is_at(&**disk, &layout.backend())) {
        let Checked { file, mut state, .. } = *checked;
        let committer = Committer::from_store(file.open(disk.clone(), &layout.backend(), bolt)?)?;
        state.reopened(committer.reader());
        return Ok((committer, state));
    }

    let (committer, rows) = open_backend(disk, layout, bolt, job.options.spawn_thread)?;
    let state = State::open_with(committer.reader(), rows, job.options)?;
    Ok((committer, state))
}
