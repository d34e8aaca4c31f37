//! Writes the initial state of a restored or recovered member: the membership and consistent index in the database,
//! and a WAL whose entries are identical on all members of the new cluster.

use std::path::Path;
use std::sync::Arc;

use super::{add_change, change_entry};
use backend::{Bucket, Buffer, Committer, ReadTx, meta, row_key::RowKey};
use bytes::Bytes;
use disk::Disk;
use messages::log::EntryId;
use notation::hex;
use proto::{etcdserverpb, raftpb, walpb};
use state::member::{Member, Membership, cluster_id};
use units::{Index, MemberId};
use wal::{Wal, snap};

/// The advice at the end of the error message about a corrupted database.
pub const SALVAGE_HINT: &str = "If this is the only one, `quorate salvage FILE --output NEW` saves what is left; see \
     docs/restore.md#the-only-copy-is-torn-or-damaged";

/// Why a database cannot become that of a new cluster.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("DAMAGED: {0}. Use another copy. {SALVAGE_HINT}")]
    Damaged(backend::Error),
    #[error(transparent)]
    Database(backend::Error),
    #[error(transparent)]
    Members(#[from] state::Error),
    #[error("the revision is too large")]
    RevisionTooLarge,
}

impl Error {
    /// Wraps a backend error. Corruption gets its own variant, because its message tells the operator what to do.
    pub fn of_database(error: backend::Error) -> Error {
        match error {
            backend::Error::Corrupt { .. } | backend::Error::Invalid(_) => Error::Damaged(error),
            error => Error::Database(error),
        }
    }
}

/// Returns the index of the last entry of a new log that begins with `first`, and has one entry to add each of `members`.
fn last_index(first: EntryId, members: &[Member]) -> Index {
    first.index + members.len() as u64 - 1
}

/// Opens the database at `path`, and calls [`write_rows`].
pub fn write_database(
    disk: &Arc<dyn Disk>,
    path: &Path,
    members: &[Member],
    first: EntryId,
    bump: i64,
) -> Result<(), Error> {
    let mut backend =
        Committer::open(disk.clone(), path, bolt::Options::default()).map_err(Error::of_database)?;
    write_rows(&mut backend, members, first, bump)
}

/// Replaces the membership, resets the consistent index and term, and bumps the revision, in one transaction.
/// `first` is the first entry of the new log.
pub(super) fn write_rows(
    backend: &mut Committer,
    members: &[Member],
    first: EntryId,
    bump: i64,
) -> Result<(), Error> {
    let read_tx = backend.reader();
    let mut buffer = Buffer::new(read_tx.clone());

    if bump > 0 {
        bump_revision(&read_tx, &mut buffer, bump)?;
    }

    Membership::initial(members.iter().cloned()).overwrite_rows(&read_tx, &mut buffer)?;
    let cluster = cluster_id(&ids(members));
    for member in members {
        log::info!(
            "cluster-id":% = hex(cluster), "local-member-id" = "0", "added-peer-id":% = hex(member.id),
            "added-peer-peer-urls":serde = member.peer_urls, "added-peer-is-learner" = false;
            "added member"
        );
    }

    put_position(&mut buffer, EntryId { term: first.term, index: last_index(first, members) });
    let Some(batch) = buffer.seal() else { unreachable!("it holds changes") };
    backend.commit_unlogged(&batch).map_err(Error::of_database)
}

/// Sets the consistent index and its term.
pub(super) fn put_position(buffer: &mut Buffer, applied: EntryId) {
    for (key, number) in [(meta::CONSISTENT_INDEX, applied.index.0), (meta::TERM, applied.term.0)] {
        let value = Bytes::copy_from_slice(&number.to_be_bytes());
        buffer.put(Bucket::Meta, Bytes::from_static(key), value);
    }
}

/// Raises the latest revision by `by`, so that it does not decrease for clients that saw revisions newer than the
/// snapshot. Also marks the new revision as compacted, so that their watches fail and they reload their state.
fn bump_revision(read_tx: &ReadTx, buffer: &mut Buffer, by: i64) -> Result<(), Error> {
    let latest = latest_revision(read_tx).map_err(Error::Database)?;
    let bumped = latest.checked_add(by).ok_or(Error::RevisionTooLarge)?;

    log::info!(
        "latest-revision" = latest, "bump-amount" = by, "new-latest-revision" = bumped;
        "bumping latest revision"
    );
    buffer.put_row(RowKey { main: bumped, sub: 0, tombstone: false }, Bytes::new());

    log::info!(revision = bumped; "marking revision compacted");
    meta::put_compaction_mark(buffer, meta::SCHEDULED_COMPACT, bumped);
    Ok(())
}

/// Returns the revision of the last row in the key bucket, or 0 if the bucket is empty.
pub(super) fn latest_revision(read_tx: &ReadTx) -> backend::Result<i64> {
    let mut rows = read_tx.cursor(Bucket::Key.name())?;
    rows.seek_last()?;
    Ok(match rows.next()? {
        Some((key, _)) => RowKey::read(&key)?.main,
        None => 0,
    })
}

/// The directories, segment size and first entry for a new WAL and its raft snapshot.
#[derive(Debug)]
pub struct Log<'a> {
    pub dir: &'a Path,
    pub snap_dir: &'a Path,
    pub segment_bytes: u64,
    pub first: EntryId,
}

impl Log<'_> {
    /// Writes the WAL of member `id`. It has one committed `ConfChangeAddNode` entry for each of `members`, followed by
    /// a raft snapshot at the last entry.
    pub fn write(&self, disk: &Arc<dyn Disk>, members: &[Member], id: MemberId) -> wal::Result<()> {
        let ids = ids(members);
        let term = self.first.term;
        let last = last_index(self.first, members);
        let metadata = etcdserverpb::Metadata { node_id: Some(id.0), cluster_id: Some(cluster_id(&ids)) };
        let mut log = Wal::create_sized(disk.clone(), self.dir, &metadata, self.segment_bytes)?;

        for (index, member) in self.first.index.through(last).zip(members) {
            log.append_entry(&change_entry(term, index, &add_change(member)));
        }
        log.append_state(&raftpb::HardState::new(term, ids[0], last));
        log.sync()?;

        let voters = ids.iter().map(|id| id.0).collect();
        let conf_state = raftpb::ConfState { voters, ..raftpb::ConfState::default() };
        let v2_store = Membership::initial(members.iter().cloned()).to_v2();
        log_snapshot(&**disk, self.snap_dir, &mut log, conf_state, v2_store, EntryId { term, index: last })?;
        log.close()
    }
}

/// Saves the `.snap` file of a snapshot with these members, and appends its snapshot record to the WAL.
pub(super) fn log_snapshot(
    disk: &dyn Disk,
    snap_dir: &Path,
    log: &mut Wal,
    conf_state: raftpb::ConfState,
    v2_store: Bytes,
    at: EntryId,
) -> wal::Result<()> {
    let index = Some(at.index.0);
    let term = Some(at.term.0);
    let conf_state = Some(conf_state);

    let metadata = raftpb::SnapshotMetadata { conf_state: conf_state.clone(), index, term };
    snap::save(disk, snap_dir, &raftpb::Snapshot { data: Some(v2_store), metadata: Some(metadata) })?;
    log.append_snapshot(&walpb::Snapshot { index, term, conf_state });
    Ok(())
}

fn ids(members: &[Member]) -> Vec<MemberId> {
    members.iter().map(|member| member.id).collect()
}
