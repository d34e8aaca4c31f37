//! Re-forms a cluster from one survivor's data, after the majority is lost. [`inspect`] describes a stopped member, and
//! [`prepare`] followed by [`Prepared::commit`] makes it the only member of a new cluster.
//!
//! The whole log is applied, including entries that the survivor never saw committed: the lost leader may have
//! acknowledged them. The new log continues the old terms and indexes, so the old database never fits it.
//!
//! The caller decides whether recovery is safe. This module only refuses data that is in use or damaged.

mod survivor;
mod switch;
#[cfg(test)]
mod tests;

pub use survivor::describe_running;
pub use switch::{RECOVERED_AT, RECOVERED_FROM, finish, is_unfinished};

use super::restored::{self, Log};
use super::{Layout, choose_snapshot, consistent_index, implied_commit};
use backend::{Committer, ReadTx};
use disk::{Disk, File, LockKind, OpenMode};
use messages::log::{EntryId, Peer, Survivor};
use proto::raftpb;
use state::{
    State,
    member::{Attributes, Member},
};
use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};
use switch::Paths;
use wal::Wal;

/// The text with which a host without data answers on its peer port. It proves that the member at that address is lost.
pub const EMPTY_HOST: &str = "this host is not a member of a cluster yet";

/// Bytes of the old database's pages that are cached. Most pages are read once.
const CACHE_BYTES: usize = 16 << 20;

/// A failure to read or recover a survivor's data.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("the data is in use by another process")]
    InUse,
    #[error("there is no log in {0}")]
    NoLog(PathBuf),
    #[error("an interrupted recovery has not been finished")]
    Unfinished,
    #[error("the member was removed from its cluster, or never finished joining it")]
    NotMember,
    #[error(transparent)]
    Database(restored::Error),
    #[error(transparent)]
    Data(super::Error),
}

impl<E: Into<super::Error>> From<E> for Error {
    fn from(error: E) -> Error {
        Error::Data(error.into())
    }
}

/// A stopped member's data, with its whole log applied in memory.
struct Loaded {
    survivor: Survivor,
    state: State,
    /// The highest term that the member has seen.
    term: u64,
    /// The file on which `state` is based: the backend, or a received database that was not yet installed.
    database: PathBuf,
    /// Holds the backend's file lock, which keeps the member from starting.
    backend: ReadTx,
}

/// Describes a stopped member. Like [`prepare`], it applies entries, and needs a stack of [`state::STACK_BYTES`].
pub fn inspect(disk: &Arc<dyn Disk>, layout: &Layout) -> Result<Survivor, Error> {
    load(disk, layout).map(|loaded| loaded.survivor)
}

fn read_database(disk: &dyn Disk, path: &Path) -> Result<ReadTx, Error> {
    bolt::Store::read(disk, path, CACHE_BYTES).map_err(|error| match error {
        bolt::Error::Locked(_) => Error::InUse,
        error => Error::Database(restored::Error::Database(error)),
    })
}

fn check_log(disk: &dyn Disk, layout: &Layout) -> Result<(), Error> {
    if super::damaged::is_running_on_stand_in(disk, layout) {
        return Err(Error::InUse);
    }
    if is_unfinished(disk, layout)? {
        return Err(Error::Unfinished);
    }
    if Wal::exists(disk, &layout.wal_dir)? { Ok(()) } else { Err(Error::NoLog(layout.wal_dir.clone())) }
}

fn load(disk: &Arc<dyn Disk>, layout: &Layout) -> Result<Loaded, Error> {
    check_log(&**disk, layout)?;
    let backend = read_database(&**disk, &layout.backend())?;
    let (snapshot, v2_store) = choose_snapshot(disk, layout, &backend)?;
    let mut database = layout.backend();
    let mut read_tx = backend.clone();
    if consistent_index(&read_tx)? < snapshot.index() {
        database = layout.received(snapshot.index());
        read_tx = read_database(&**disk, &database)?;
    }
    let wal::Replay { metadata, hard_state, mut entries, end, .. } =
        Wal::read(&**disk, &layout.wal_dir, &snapshot)?;
    let options = state::Options {
        replay_from: snapshot.index(),
        v2_store,
        learners_max: usize::MAX,
        ..Default::default()
    };
    let mut state = State::open(read_tx, options)?;

    // Go etcd may apply an entry before logging it. The log may then end early, or with entries that were overruled.
    let applied = EntryId { term: state.consistent_term(), index: state.consistent_index() };
    if entries.iter().any(|entry| entry.index() == applied.index && entry.term() < applied.term) {
        entries.retain(|entry| entry.index() < applied.index);
    }
    let (term, index) = entries.last().map_or((snapshot.term(), snapshot.index()), |e| (e.term(), e.index()));
    let last = EntryId { term: term.max(applied.term), index: index.max(applied.index) };
    if hard_state.commit() > last.index {
        let needed = hard_state.commit();
        return Err(super::Error::LogEndsEarly { last: last.index, needed, what: "committed", end }.into());
    }

    let commit = hard_state.commit().max(applied.index).max(implied_commit(&entries));
    let (committed, rest) = entries.split_at(entries.partition_point(|entry| entry.index() <= commit));
    let apply_checks = super::checks_note::read(&**disk, layout).unwrap_or_default().checks;
    let context = state::Context { apply_checks, ..Default::default() };
    apply(&mut state, committed, &context)?;
    let survivor = Survivor {
        cluster_id: metadata.cluster_id(),
        member_id: metadata.node_id(),
        last,
        commit,
        ..survivor::from_state(&state, rest.iter().cloned())
    };
    apply(&mut state, rest, &context)?;
    Ok(Loaded { survivor, state, term: hard_state.term().max(last.term), database, backend })
}

fn apply(state: &mut State, entries: &[raftpb::Entry], context: &state::Context) -> Result<(), Error> {
    for entry in entries {
        if let Ok(state::Reply::Deferred(ranges)) = state.apply(entry, context)?.result {
            state.discard_deferred(&ranges);
        }
    }
    Ok(())
}

/// The identity and revision of a recovered cluster.
#[derive(Clone, Debug)]
pub struct Recovered {
    pub cluster_id: u64,
    pub member_id: u64,
    /// The revision after the last entry of the old log.
    pub old_revision: i64,
    pub revision: i64,
    /// The directory that keeps the old data. It is a complete data directory, with the log in `member/wal`.
    pub aside: PathBuf,
}

/// The place in the old cluster's history from which a recovery has continued. It is stored in [`RECOVERED_AT`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct RecoveryPoint {
    /// The IDs of the old cluster, and of the survivor in it.
    pub cluster_id: u64,
    pub member_id: u64,
    /// The survivor's last entry.
    pub last: EntryId,
    /// The revision after that entry, and the revision at which the new cluster began.
    pub old_revision: i64,
    pub revision: i64,
}

/// New data that is durable beside the old data, but not yet in effect. The member cannot start while this exists.
#[derive(Debug)]
#[must_use = "the old data stays in effect until `commit`"]
pub struct Prepared {
    paths: Paths,
    recovered: Recovered,
    _locks: (ReadTx, Arc<dyn File>),
}

impl Prepared {
    /// The directories that hold all new files, for a caller that must change their owner.
    pub fn directories(&self) -> [&Path; 3] {
        [&self.paths.staging, &self.paths.wal_staging, &self.paths.aside]
    }

    /// Puts the new data into effect. After an error or a crash, the member starts with either the old or the new data.
    pub fn commit(self, disk: &dyn Disk) -> io::Result<Recovered> {
        self.paths.commit(disk)?;
        Ok(self.recovered)
    }
}

/// Writes the data of a new cluster whose only member is this survivor. The new member and cluster IDs are derived from
/// `random`. The revision is raised by `bump`, which must be positive, and is marked as compacted.
pub fn prepare(disk: &Arc<dyn Disk>, layout: &Layout, random: u64, bump: i64) -> Result<Prepared, Error> {
    assert!(bump > 0, "watchers must notice the recovery");
    let log_lock = lock_log(&**disk, layout)?;
    let mut loaded = load(disk, layout)?;
    let paths = Paths::new(layout);
    let recovered = write(disk, &paths, &mut loaded, random, bump).inspect_err(|_| {
        // Free the space, but report the first error.
        _ = paths.remove_staging(&**disk);
    })?;
    Ok(Prepared { paths, recovered, _locks: (loaded.backend, log_lock) })
}

/// Locks the last segment. Unlike the shared lock on the backend, this excludes a second recovery.
fn lock_log(disk: &dyn Disk, layout: &Layout) -> Result<Arc<dyn File>, Error> {
    check_log(disk, layout)?;
    let last = switch::segments(disk, &layout.wal_dir)?.pop().ok_or(Error::InUse)?;
    let file = disk.open(&layout.wal_dir.join(last), OpenMode::ReadWrite)?;
    if file.try_lock(LockKind::OpenFileDescription)? { Ok(file) } else { Err(Error::InUse) }
}

fn write(
    disk: &Arc<dyn Disk>,
    paths: &Paths,
    old: &mut Loaded,
    random: u64,
    bump: i64,
) -> Result<Recovered, Error> {
    let Peer { name, peer_urls, .. } =
        old.survivor.peer(old.survivor.member_id).ok_or(Error::NotMember)?.clone();
    let member_id =
        state::member::member_id(&peer_urls, &format!("{:x} {random:x}", old.survivor.cluster_id), None);
    let cluster_id = state::member::cluster_id(&[member_id]);
    let attributes = Attributes { name, ..Attributes::default() };
    let members = [Member { id: member_id, peer_urls, is_learner: false, attributes }];
    let old_revision = old.state.revision();
    let revision =
        old_revision.checked_add(bump).ok_or(Error::Database(restored::Error::RevisionTooLarge))?;

    let new = paths.begin(&**disk)?;
    switch::copy(&**disk, &old.database, &new.backend())?;
    let mut committer = Committer::open(disk.clone(), &new.backend(), bolt::Options::default())?;
    if let Some(batch) = old.state.seal() {
        committer.commit(&batch)?;
    }
    // The last row is older than the revision if a compaction has removed the newest rows.
    let bump = revision - restored::latest_revision(&committer.reader())?;
    drop(committer);
    let first = EntryId { term: old.term + 1, index: old.survivor.last.index + 1 };
    restored::write_database(disk, &new.backend(), &members, first, bump).map_err(Error::Database)?;
    let log = Log { dir: &new.wal_dir, snap_dir: &new.snap_dir, segment_bytes: new.segment_bytes, first };
    log.write(disk, &members, member_id)?;
    let Survivor { cluster_id: old_cluster, member_id: old_member, last, .. } = old.survivor;
    let point =
        RecoveryPoint { cluster_id: old_cluster, member_id: old_member, last, old_revision, revision };
    let aside = paths.seal(&**disk, &point, cluster_id)?;
    Ok(Recovered { cluster_id, member_id, old_revision, revision, aside })
}
