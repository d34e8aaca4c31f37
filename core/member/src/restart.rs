//! Opens or creates a data directory and loads the parts of a member.
//!
//! Temporary files are removed first. Then the backend is opened, and the same pass reads its rows for the key index.
//! If the backend is older than the log's newest snapshot, it is replaced by the database received with that snapshot.
//! Finally the log and the state are loaded. Entries up to the consistent index are later replayed without changing
//! keys.
//!
//! `tests/models/reads.pml` checks the rule by which a restart infers the commit index from the log.

mod ahead;
pub mod checks_note;
pub mod damaged;
pub mod earlier_cluster;
mod force_new_cluster;
pub mod markers;
mod newer;
mod old_restore;
pub mod outvoted_note;
pub mod preview;
mod received;
pub mod recover;
pub mod restored;
mod strays;

pub use force_new_cluster::Forced;
pub use newer::check_release;
pub(crate) use received::of_snapshot;
pub use received::{Checked, InstallJob, check_received, install};

use crate::{log_reader::LogFiles, raft::NodeLog};
use backend::{Committer, ReadTx, meta};
use disk::{Disk, ancestors::parent};
use mvcc::{Indexer, SpawnThread};
use proto::{Message, etcdserverpb, raftpb, walpb};
use state::State;
use std::{
    path::{Path, PathBuf},
    sync::Arc,
};
use units::{Index, MemberId, Term};
use wal::Wal;

/// The paths in a data directory.
#[derive(Clone, Debug)]
pub struct Layout {
    pub wal_dir: PathBuf,
    pub snap_dir: PathBuf,
    /// Bytes of a segment of the log: [`wal::SEGMENT_BYTES`], less in a simulation.
    pub segment_bytes: u64,
}

impl Layout {
    pub fn backend(&self) -> PathBuf {
        self.snap_dir.join("db")
    }

    /// The directory that holds `member`.
    pub fn data_dir(&self) -> &Path {
        parent(parent(&self.snap_dir))
    }

    /// The directory to which old data is moved instead of being deleted, for example by a restore.
    pub fn aside(&self) -> PathBuf {
        self.data_dir().join("aside")
    }

    /// The path at which the old database is kept when a received snapshot replaces it, unless the snapshot is proven to
    /// contain all of the old database's writes.
    pub fn kept_database(&self) -> PathBuf {
        self.snap_dir.join("db.before-snapshot")
    }

    /// The database that has arrived with the snapshot of this index.
    fn received(&self, index: Index) -> PathBuf {
        self.snap_dir.join(Layout::received_name(index))
    }

    pub(crate) fn received_name(index: Index) -> String {
        format!("{index:016x}.snap.db")
    }

    /// The path of the marker file that exists while a repair of this member's corrupted data is unfinished. Go etcd ignores it.
    pub fn damage_marker(&self) -> PathBuf {
        self.snap_dir.with_file_name(markers::DAMAGED)
    }

    fn log_files(&self, disk: &Arc<dyn Disk>) -> Option<LogFiles> {
        Some(LogFiles { disk: disk.clone(), dir: self.wal_dir.clone() })
    }
}

/// A member of a new cluster, from the flags.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitialMember {
    pub name: String,
    /// The member's peer URLs, in sorted order.
    pub peer_urls: Vec<String>,
}

/// The way in which a member without a log bootstraps.
#[derive(Clone, Debug)]
pub enum Bootstrap {
    /// Starts a new cluster. All initial members write the same log.
    NewCluster(NewCluster),
    /// Like `NewCluster`, but marks all members as started with `--initial-cluster-state=auto`. An initial member that
    /// never starts can then be replaced.
    NewAutoCluster(NewCluster),
    /// Joins a cluster that has added this member. The configuration is empty until entries or a snapshot arrive.
    Join { member_id: MemberId, cluster_id: u64 },
}

/// A cluster that does not exist yet.
#[derive(Clone, Debug)]
pub struct NewCluster {
    pub token: String,
    /// The local member's name.
    pub name: String,
    pub members: Vec<InitialMember>,
}

impl NewCluster {
    /// The members with their IDs, ascending.
    pub fn members(&self) -> Vec<state::member::Member> {
        let member = |initial: &InitialMember| state::member::Member {
            id: state::member::member_id(&initial.peer_urls, &self.token, None),
            peer_urls: initial.peer_urls.clone(),
            is_learner: false,
            attributes: state::member::Attributes { name: initial.name.clone(), ..Default::default() },
        };

        let mut members: Vec<_> = self.members.iter().map(member).collect();
        members.sort_by_key(|member| member.id);
        members
    }

    /// The ID that the local member will have.
    pub fn local_id(&self) -> Result<MemberId, Error> {
        let local = self.members.iter().find(|member| member.name == self.name);
        let local = local.ok_or_else(|| Error::NoLocalName(self.name.clone()))?;
        Ok(state::member::member_id(&local.peer_urls, &self.token, None))
    }
}

/// A failure to open a data directory. The messages follow etcd's.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Wal(#[from] wal::Error),
    #[error(transparent)]
    Backend(#[from] backend::Error),
    #[error(transparent)]
    State(#[from] state::Error),
    #[error("{0}")]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Raft(#[from] crate::raft::Refused),
    /// The caller could not determine which cluster to bootstrap or join. This wraps the caller's own error.
    #[error(transparent)]
    Bootstrap(Box<dyn std::error::Error + Send + Sync>),
    #[error(
        "--force-new-cluster: this member was removed from its cluster, or never finished joining it; nothing was \
         changed. Use another member, or `quorate restore` (docs/restore.md)"
    )]
    NotMember,
    /// The membership of a restore by `etcdctl` 3.4 cannot be read. The reason is `None` if no intact `.snap` file exists.
    #[error(
        "this data was restored by etcdctl 3.4, and its list of members cannot be read ({}); restore the \
         backup again with `quorate restore`",
        .0.as_ref().map_or_else(|| "no .snap file is intact".to_owned(), ToString::to_string)
    )]
    OldRestore(Option<state::Unreadable>),
    #[error("couldn't find local name {0:?} in the initial cluster configuration")]
    NoLocalName(String),
    #[error("failed to find database snapshot file (snap: snapshot file doesn't exist)")]
    NoSnapshotDatabase,
    #[error("database file ({0}) of the backend is missing")]
    BackendMissing(String),
    #[error("the database that was received does not fit: {0}")]
    Received(String),
    #[error("database file ({path}, index {index}) does not match with snapshot (index {snapshot})")]
    BackendMismatch { path: String, index: Index, snapshot: Index },
    #[error("membership: too many learner members in cluster")]
    TooManyLearners,
    #[error("entry {index} of the log is no configuration change: {reason}")]
    ConfChange { index: Index, reason: prost::DecodeError },
    #[error("the log ends at entry {last} ({end}), but entries up to {needed} were {what}")]
    LogEndsEarly { last: Index, needed: Index, what: &'static str, end: wal::Place },
    #[error(
        "there is no log, although {data} holds data. If the log is elsewhere, correct --wal-dir or mount its volume; \
         if the data is left over from another cluster, move it away"
    )]
    LogMissing { data: String },
    #[error(
        "{empty} is empty, although {other} holds this member's data; nothing was changed. Mount its volume, or correct \
         --data-dir and --wal-dir. If its files are lost, move the others aside too, and refill the member; see \
         docs/recovery.md#one-members-data-is-lost"
    )]
    VolumeMissing { empty: String, other: String },
    #[error("the last segment of the log has {bytes} bytes, but once had {former_bytes} ({end})")]
    LogCut { bytes: u64, former_bytes: u64, end: wal::Place },
    /// This member was about to bootstrap a new cluster, but a running cluster lists it as already started.
    #[error("member {0:x} has already been bootstrapped")]
    Bootstrapped(MemberId),
    /// This member was about to bootstrap a new cluster together with a peer that already serves a cluster without it.
    #[error(
        "this member has no data, and does not bootstrap an empty cluster, because its peer {0} serves a cluster that does \
         not list this member. To join that cluster, add this member to it, and start with \
         --initial-cluster-state=existing; see docs/recovery.md#if-the-member-refuses-to-bootstrap"
    )]
    PeerServes(String),
    #[error(
        "this member has no data, and does not bootstrap an empty cluster, because {evidence}. To rejoin its cluster, \
         start it with --initial-cluster-state=existing. If that cluster is lost, restore a backup. To bootstrap a new, \
         empty cluster on purpose, delete {marker}; see docs/recovery.md#one-members-data-is-lost"
    )]
    EarlierCluster { evidence: String, marker: String },
    /// This member was about to join without data, but the cluster lists it as already started. It has lost its log, and
    /// must be repaired from the other members.
    #[error("member {0:x} has been started before, and its data is gone")]
    DataGone(MemberId),
    #[error(
        "this data is of etcd {0}, and this program reads data up to {release}; nothing was changed. Start the newer \
         release on it again. To go back, first run `etcdctl downgrade` with that release; see docs/migrate.md",
        release = state::version::SERVER.short()
    )]
    NewerData(String),
    /// A repair was about to discard the member's files, because the file `mark` says that the cluster has permitted that.
    /// But a final check of that permission has failed, for `reason`.
    #[error(
        "{mark} would give up this member's files, but {reason}; nothing was changed. If you have put these files here, \
         delete that mark; see docs/errors.md"
    )]
    WrongAdmission { mark: String, reason: &'static str },
}

/// The parts of a member, loaded from its data directory.
#[derive(Debug)]
pub struct Opened {
    pub member_id: MemberId,
    pub cluster_id: u64,
    /// True if the data directory already had a WAL.
    pub restarted: bool,
    pub log: NodeLog,
    pub wal: Wal,
    pub committer: Committer,
    pub state: State,
    /// True if a partly written record was cut off the log's end.
    pub repaired: bool,
    /// Set if `--force-new-cluster` removed the other members.
    pub forced: Option<Forced>,
    /// The pair (index of the log's newest snapshot, consistent index of the backend found on disk), or `None` without
    /// a snapshot. If the consistent index is lower, the backend was replaced by the snapshot's database.
    pub snapshot: Option<(Index, Index)>,
}

/// Bytes of pages that are cached while a few rows are read from a database that is not opened yet.
const PEEK_CACHE_BYTES: usize = 1 << 20;

/// Number of directory levels that are synced above the log and snapshot directories: `member`, the data directory, and
/// its parent.
const DIRECTORIES_SYNCED: usize = 3;

/// Opens the data directory. If it has no WAL, calls `beginning` to learn whether to bootstrap a new cluster or to join one.
pub fn open(
    disk: &Arc<dyn Disk>,
    layout: &Layout,
    bolt: bolt::Options,
    options: state::Options,
    beginning: impl FnOnce() -> Result<Bootstrap, Error>,
) -> Result<Opened, Error> {
    open_with(disk, layout, bolt, options, beginning, |opened, end| {
        let has_other_voters = force_new_cluster::members_at_end(opened)?
            .into_iter()
            .any(|(id, is_voter)| is_voter && id != opened.member_id);
        check_end(opened, end, has_other_voters)
    })
}

/// Like [`open`], with `--force-new-cluster`: commits all writes of an existing log, and the removal of all other members.
pub fn open_as_new_cluster(
    disk: &Arc<dyn Disk>,
    layout: &Layout,
    bolt: bolt::Options,
    options: state::Options,
    beginning: impl FnOnce() -> Result<Bootstrap, Error>,
) -> Result<Opened, Error> {
    open_with(disk, layout, bolt, options, beginning, |opened, end| {
        check_end(opened, end, false)?;
        force_new_cluster::drop_others(opened)
    })
}

fn open_with(
    disk: &Arc<dyn Disk>,
    layout: &Layout,
    bolt: bolt::Options,
    options: state::Options,
    beginning: impl FnOnce() -> Result<Bootstrap, Error>,
    resumed: impl FnOnce(&mut Opened, wal::Place) -> Result<(), Error>,
) -> Result<Opened, Error> {
    // An interrupted restore leaves a mix of old and new files, so it must be finished before any file is read.
    recover::finish(&**disk, layout)?;
    check_release(&**disk, layout)?;

    disk.create_dir_all(&layout.snap_dir)?;
    strays::remove(&**disk, &layout.snap_dir)?;

    let had_wal = Wal::exists(&**disk, &layout.wal_dir)?;
    let found = peek(&**disk, layout)?;
    let is_foreign = found.as_ref().is_some_and(|read_tx| !read_tx.is_last_commit_checksummed());
    let has_applied =
        found.is_some_and(|read_tx| consistent_index(&read_tx).is_ok_and(|index| index > Index::ZERO));

    let data = layout.snap_dir.display().to_string();
    let log = layout.wal_dir.display().to_string();
    let is_split = layout.wal_dir != layout.snap_dir.with_file_name("wal");
    // With `--wal-dir`, an empty snapshot directory may be a volume that is not mounted, so refuse to start. The exception
    // is a WAL without a snapshot: it has all entries, so the database can be rebuilt from it.
    if is_split
        && had_wal
        && disk.list(&layout.snap_dir)?.is_empty()
        && Wal::newest_snapshot(&**disk, &layout.wal_dir)?
            .is_some_and(|snapshot| snapshot.raft_index() > Index::ZERO)
    {
        return Err(Error::VolumeMissing { empty: data, other: log });
    }

    let log_missing = || {
        if is_split { Error::VolumeMissing { empty: log, other: data } } else { Error::LogMissing { data } }
    };
    if !had_wal && (has_applied || disk.list(&layout.snap_dir)?.iter().any(|name| name.ends_with(".snap"))) {
        return Err(log_missing());
    }

    // Evaluate the bootstrap flags before opening the backend, so that a wrong flag leaves no database behind.
    let beginning = if had_wal { None } else { Some(earlier_cluster::admit(&**disk, layout, beginning())?) };
    let had_backend = disk.exists(&layout.backend())?;
    let (committer, rows) = open_backend(disk, layout, bolt.clone(), options.spawn_thread)?;
    if !had_wal && consistent_index(&committer.reader())? > Index::ZERO {
        return Err(log_missing());
    }

    let opened = match beginning {
        Some(Bootstrap::NewCluster(cluster)) => bootstrap(disk, layout, committer, options, &cluster, false),
        Some(Bootstrap::NewAutoCluster(cluster)) => {
            bootstrap(disk, layout, committer, options, &cluster, true)
        }
        Some(Bootstrap::Join { member_id, cluster_id }) => {
            let first = InitialLog { member_id, cluster_id, ..InitialLog::default() };
            create(disk, layout, committer, options, first)
        }
        None => {
            let backend = FoundBackend { committer, rows, existed: had_backend, is_foreign };
            let (mut opened, end) = resume(disk, layout, backend, bolt, options)?;
            resumed(&mut opened, end)?;
            Ok(opened)
        }
    }?;

    earlier_cluster::forget(&**disk, layout)?;
    Ok(opened)
}

/// Opens the database read-only, to read a few rows. Returns `None` if it is missing, locked or corrupted, because
/// opening it for writing reports that later. An I/O error on reading is returned, since it may not occur again.
fn peek(disk: &dyn Disk, layout: &Layout) -> Result<Option<ReadTx>, Error> {
    match bolt::Store::read(disk, &layout.backend(), PEEK_CACHE_BYTES) {
        Err(backend::Error::Io(error)) if disk::error::is_unreadable(&error) => {
            Err(backend::Error::Io(error).into())
        }
        found => Ok(found.ok()),
    }
}

/// Opens the backend and indexes its rows in the same pass.
fn open_backend(
    disk: &Arc<dyn Disk>,
    layout: &Layout,
    bolt: bolt::Options,
    beside: Option<SpawnThread>,
) -> Result<(Committer, Indexer), Error> {
    let mut rows = Indexer::new(beside);
    let add = &mut |key: &[u8], value: &[u8]| rows.add(key, value);
    let committer = Committer::open_reading(disk.clone(), &layout.backend(), bolt, add)?;
    Ok((committer, rows))
}

#[derive(Debug, Default)]
struct InitialLog {
    member_id: MemberId,
    cluster_id: u64,
    hard_state: raftpb::HardState,
    conf_state: raftpb::ConfState,
    entries: Vec<raftpb::Entry>,
}

/// Creates the log of a new cluster, with one committed entry that adds each initial member. All initial members write
/// the same entries.
fn bootstrap(
    disk: &Arc<dyn Disk>,
    layout: &Layout,
    committer: Committer,
    options: state::Options,
    cluster: &NewCluster,
    is_auto: bool,
) -> Result<Opened, Error> {
    let mut members = cluster.members();
    for member in &mut members {
        member.attributes.is_auto = is_auto;
    }

    let ids: Vec<MemberId> = members.iter().map(|member| member.id).collect();
    let cluster_id = state::member::cluster_id(&ids);
    let member_id = cluster.local_id()?;

    let entries: Vec<_> = (1..)
        .zip(&members)
        .map(|(index, member)| change_entry(Term(1), Index(index), &add_change(member)))
        .collect();
    let hard_state = raftpb::HardState::new(Term(1), MemberId::NONE, Index(entries.len() as u64));
    let conf_state = raftpb::ConfState::simple(ids, Vec::new());

    let first = InitialLog { member_id, cluster_id, hard_state, conf_state, entries };
    create(disk, layout, committer, options, first)
}

/// Creates the log at the member's first start.
fn create(
    disk: &Arc<dyn Disk>,
    layout: &Layout,
    committer: Committer,
    options: state::Options,
    first: InitialLog,
) -> Result<Opened, Error> {
    let InitialLog { member_id, cluster_id, hard_state, conf_state, entries } = first;
    let metadata = etcdserverpb::Metadata { node_id: Some(member_id.0), cluster_id: Some(cluster_id) };

    let mut wal = Wal::create_sized(disk.clone(), &layout.wal_dir, &metadata, layout.segment_bytes)?;
    for entry in &entries {
        wal.append_entry(entry);
    }
    if !entries.is_empty() {
        wal.append_state(&hard_state);
    }
    wal.sync()?;
    sync_directories(&**disk, layout)?;

    let state = State::open(committer.reader(), options)?;
    let log = NodeLog {
        index: Index::ZERO,
        term: Term::ZERO,
        hard_state,
        conf_state,
        entries,
        files: layout.log_files(disk),
    };
    Ok(Opened {
        member_id,
        cluster_id,
        restarted: false,
        log,
        wal,
        committer,
        state,
        repaired: false,
        forced: None,
        snapshot: None,
    })
}

/// Makes the directory entries of the log and its ancestors durable. Restarts do this too, because the first start may
/// have been killed before it got here.
fn sync_directories(disk: &dyn Disk, layout: &Layout) -> Result<(), Error> {
    for dir in [&layout.wal_dir, &layout.snap_dir] {
        disk::ancestors::sync(disk, dir, DIRECTORIES_SYNCED)?;
    }
    Ok(())
}

fn add_change(member: &state::member::Member) -> raftpb::ConfChange {
    raftpb::ConfChange {
        id: None,
        r#type: Some(raftpb::ConfChangeType::ConfChangeAddNode as i32),
        node_id: Some(member.id.0),
        context: Some(state::member::add_context(member)),
    }
}

fn remove_change(id: MemberId) -> raftpb::ConfChange {
    raftpb::ConfChange {
        id: None,
        r#type: Some(raftpb::ConfChangeType::ConfChangeRemoveNode as i32),
        node_id: Some(id.0),
        context: None,
    }
}

pub fn change_entry(term: Term, index: Index, change: &raftpb::ConfChange) -> raftpb::Entry {
    raftpb::Entry::new(raftpb::EntryType::EntryConfChange, term, index, change.encode_to_vec().into())
}

/// The backend as a restart finds it.
struct FoundBackend {
    committer: Committer,
    rows: Indexer,
    existed: bool,
    /// True if the database's last commit has no page checksums, as when Go etcd has made it.
    is_foreign: bool,
}

/// Restarts from the log's newest snapshot and the entries after it. Also returns the place at which the log ends.
fn resume(
    disk: &Arc<dyn Disk>,
    layout: &Layout,
    FoundBackend { mut committer, mut rows, existed, is_foreign }: FoundBackend,
    bolt: bolt::Options,
    options: state::Options,
) -> Result<(Opened, wal::Place), Error> {
    let (snapshot, v2_store) = choose_snapshot(disk, layout, &committer.reader())?;
    old_restore::complete(&**disk, layout, &snapshot, &mut committer)?;

    // A crash may have come between logging a received snapshot and installing its database.
    let index = consistent_index(&committer.reader())?;
    if snapshot.raft_index() > index {
        // Drop the old key index first, so that two are never in memory together.
        drop(std::mem::take(&mut rows));
        received::take(disk, layout, committer, snapshot.raft_index(), received::Old::Uncompared)?;
        (committer, rows) = open_backend(disk, layout, bolt, options.spawn_thread)?;
    }

    sync_directories(&**disk, layout)?;
    let check =
        |replay: &_| ahead::check(&**disk, layout, &committer.reader(), is_foreign, &snapshot, replay);
    let (wal, replay) = Wal::open_if(disk.clone(), &layout.wal_dir, &snapshot, layout.segment_bytes, check)?;

    let options = state::Options { replay_from: snapshot.raft_index(), v2_store, ..options };
    let state = State::open_with(committer.reader(), rows, options)?;
    if !existed && snapshot.raft_index() <= index && state.members().version().is_some() {
        return Err(Error::BackendMissing(layout.backend().display().to_string()));
    }
    let learners = state.members().iter().filter(|member| member.is_learner).count();
    if learners > state.options().learners_max {
        return Err(Error::TooManyLearners);
    }

    // The last applied entry is committed, so the commit index can be raised to it. Compare the term too: Go etcd may
    // apply an entry before logging it, so the log may hold a different entry at that index.
    let applied = (state.consistent_index(), state.consistent_term());
    let applied = replay.entries.iter().find(|entry| (entry.raft_index(), entry.raft_term()) == applied);
    let known = implied_commit(&replay.entries).max(applied.map_or(Index::ZERO, |entry| entry.raft_index()));
    let commit = replay.hard_state.commit_index().max(known);

    let log = NodeLog {
        index: snapshot.raft_index(),
        term: snapshot.raft_term(),
        hard_state: raftpb::HardState { commit: Some(commit.0), ..replay.hard_state },
        conf_state: state.members().conf_state(),
        entries: replay.entries,
        files: layout.log_files(disk),
    };
    let opened = Opened {
        member_id: replay.metadata.member_id(),
        cluster_id: replay.metadata.cluster_id(),
        restarted: true,
        log,
        wal,
        committer,
        state,
        repaired: replay.repaired,
        forced: None,
        snapshot: (snapshot.raft_index() > Index::ZERO).then_some((snapshot.raft_index(), index)),
    };
    Ok((opened, replay.end))
}

/// Returns an index that the membership changes in `entries` prove to be committed, or 0. The commit index stored in
/// the log may be lower.
///
/// A leader appends a membership change only after the previous change is committed. So the second-to-last change is
/// committed. Term 1 is an exception, because the initial members write all its changes at once.
///
/// Without this rule, a member could campaign in a configuration that is two changes old. A majority of that
/// configuration need not overlap a current majority (etcd-io/raft#558).
fn implied_commit(entries: &[raftpb::Entry]) -> Index {
    let mut changes = entries.iter().rev().filter(|entry| entry.r#type() != raftpb::EntryType::EntryNormal);
    match (changes.next(), changes.next()) {
        (Some(last), Some(previous)) if last.raft_term() > Term(1) => previous.raft_index(),
        _ => Index::ZERO,
    }
}

/// Refuses a truncated log. The log must always contain all committed entries.
fn check_end(opened: &Opened, end: wal::Place, has_other_voters: bool) -> Result<(), Error> {
    let last = opened.log.index + opened.log.entries.len() as u64;
    let committed = opened.log.hard_state.commit_index();
    let applied = opened.state.consistent_index();

    // The apply loop asserts that terms never decrease, so refuse a WAL in which they do. Peers' messages get the same check.
    if let Some([_, entry]) =
        opened.log.entries.windows(2).find(|pair| pair[1].raft_term() < pair[0].raft_term())
    {
        return Err(wal::Error::Corrupt(format!("the term falls at entry {}", entry.raft_index())).into());
    }
    if committed > last {
        return Err(Error::LogEndsEarly { last, needed: committed, what: "committed", end });
    }
    ahead::check_applied(last, applied, has_other_voters, &end)
}

/// Returns the log's newest snapshot marker. For data of etcd 3.5 or older, only markers with a readable `.snap` file
/// count. That file's v2 store is then returned too, because it holds the membership.
fn choose_snapshot(
    disk: &Arc<dyn Disk>,
    layout: &Layout,
    read_tx: &ReadTx,
) -> Result<(walpb::Snapshot, Option<bytes::Bytes>), Error> {
    let newest = Wal::newest_snapshot(&**disk, &layout.wal_dir)?.unwrap_or_default();
    if !state::is_legacy(read_tx)? || newest.raft_index() == Index::ZERO {
        return Ok((newest, None));
    }

    let records = Wal::valid_snapshots(&**disk, &layout.wal_dir)?;
    let Some(found) = wal::snap::load_newest(&**disk, &layout.snap_dir, &records)? else {
        return Ok((walpb::Snapshot::default(), None));
    };

    let metadata = found.metadata.unwrap_or_default();
    let record =
        walpb::Snapshot { index: metadata.index, term: metadata.term, conf_state: metadata.conf_state };
    Ok((record, found.data))
}

fn consistent_index(read_tx: &ReadTx) -> Result<Index, Error> {
    let row = read_tx.get(backend::Bucket::Meta.name(), meta::CONSISTENT_INDEX)?;
    Ok(row.and_then(|row| row[..].try_into().ok()).map(u64::from_be_bytes).map_or(Index::ZERO, Index))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each initial member writes the first entries itself, and tools compare the members' logs byte by byte. So the
    /// encoding must match Go etcd's.
    #[test]
    fn local_changes_have_no_id_field_as_in_go() {
        let member = state::member::Member { id: MemberId(7), ..Default::default() };
        assert!(add_change(&member).encode_to_vec().starts_with(b"\x10\x00\x18\x07\x22"));
        assert_eq!(remove_change(MemberId(7)).encode_to_vec(), b"\x10\x01\x18\x07");
    }
}
