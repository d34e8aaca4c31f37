//! Validates and installs databases received with a snapshot.
//!
//! The validation has to build the whole state. The installation takes that state, so the file is scanned once.

use super::{Error, Layout, PEEK_CACHE_BYTES, ahead, consistent_index, damaged, open_backend};
use crate::raft;
use backend::{Bucket, Committer, ReadTx, meta, row_key::RowKey};
use disk::Disk;
use mvcc::Indexer;
use proto::raftpb;
use state::State;
use std::{path::Path, sync::Arc};
use units::{Index, Term};

/// A received database that has passed all checks, and its state.
#[derive(Debug)]
pub struct Checked {
    /// The index of its snapshot.
    pub(crate) index: Index,
    file: bolt::Verified,
    state: State,
}

/// A received snapshot whose marker is durable. [`install`] replaces the backend with its database.
#[derive(Debug)]
pub struct InstallJob {
    pub index: Index,
    pub options: state::Options,
    /// True if the old database is damaged, and is moved aside for inspection.
    pub keeps_old: bool,
    /// Without this, the file is scanned again.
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
    let file = bolt::Verified::scan(&**disk, path, bolt.cache_bytes, Bucket::Key.name(), add)?;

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
    Ok(Box::new(Checked { index: expected, file, state }))
}

/// True if the database of the snapshot at `index` cannot be a later state of `own`: it has another write in place of the
/// newest one in `own`, or none, although no compaction has reached it.
pub fn lacks_newest_write(
    disk: &dyn Disk,
    layout: &Layout,
    index: Index,
    own: &ReadTx,
) -> Result<bool, Error> {
    if index <= consistent_index(own)? {
        return Ok(false);
    }

    let mut rows = own.cursor(Bucket::Key.name())?;
    rows.seek_last()?;
    let Some((key, row)) = rows.next()? else { return Ok(false) };

    let received = bolt::Store::read(disk, &layout.received(index), PEEK_CACHE_BYTES)?;
    Ok(match received.get(Bucket::Key.name(), &key)? {
        Some(other) => other != row,
        None => meta::compaction_mark(&received, meta::SCHEDULED_COMPACT)? < Some(RowKey::read(&key)?.main),
    })
}

/// Returns the options for opening a snapshot's database.
pub(crate) fn of_snapshot(options: &state::Options, snapshot: &raftpb::Snapshot) -> state::Options {
    state::Options {
        replay_from: snapshot.metadata.as_ref().map_or(Index::ZERO, raftpb::SnapshotMetadata::raft_index),
        v2_store: Some(snapshot.data.clone().unwrap_or_default()),
        ..options.clone()
    }
}

/// Replaces the backend file with the database of a logged snapshot. With `keeps_old`, the old file is moved aside.
pub(super) fn take(
    disk: &Arc<dyn Disk>,
    layout: &Layout,
    old: Committer,
    index: Index,
    keeps_old: bool,
) -> Result<(), Error> {
    let received: &Path = &layout.received(index);
    if !disk.exists(received)? {
        return Err(Error::NoSnapshotDatabase);
    }
    drop(old);

    let applied = consistent_index(&bolt::Store::read(&**disk, received, PEEK_CACHE_BYTES)?)?;
    if applied < index {
        return Err(Error::BackendMismatch {
            path: received.display().to_string(),
            index: applied,
            snapshot: index,
        });
    }

    if keeps_old {
        damaged::set_database_aside(&**disk, layout)?;
    }
    // The database may be ahead of the snapshot: a restarted sender's commit index can lag behind its backend.
    if applied > index {
        ahead::allow(&**disk, layout, applied)?;
    }

    disk.rename(received, &layout.backend())?;
    disk.sync_dir(&layout.snap_dir)?;
    Ok(())
}

/// Replaces the backend with a received database and opens it as a new state. Remaining readers keep the old file. The
/// snapshot's marker must be durable, so that a restart completes an interrupted installation.
pub fn install(
    disk: &Arc<dyn Disk>,
    layout: &Layout,
    old: Committer,
    bolt: bolt::Options,
    job: InstallJob,
) -> Result<(Committer, State), Error> {
    take(disk, layout, old, job.index, job.keeps_old)?;

    // An earlier transfer may have left a file of the same name, with the same data in other pages.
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
