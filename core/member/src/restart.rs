//! Loads the parts of a member from its data directory, or creates them there. The crate `start` decides which.
//!
//! Temporary files are removed first. Then the backend is opened, and the same pass reads its rows for the key index.
//! If the backend is older than the log's newest snapshot, it is replaced by the database received with that snapshot.
//! Finally the log and the state are loaded. Entries up to the consistent index are later replayed without changing
//! keys.
//!
//! `tests/models/reads.pml` checks the rule by which a restart infers the commit index from the log.

mod ahead;
pub mod damaged;
mod force_new_cluster;
mod old_restore;
mod received;
pub mod recover;
pub mod restored;

pub use force_new_cluster::Forced;
pub(crate) use received::of_snapshot;
pub use received::{Checked, InstallJob, check_received, install};

use crate::{log_reader::LogFiles, raft::NodeLog};
use backend::{Committer, ReadTx};
use data_dir::{DIRECTORIES_SYNCED, DataDir, Layout, NewerData, consistent_index};
use disk::Disk;
use mvcc::{Indexer, SpawnThread};
use proto::{Message, etcdserverpb, raftpb, walpb};
use state::State;
use std::sync::Arc;
use units::{Index, MemberId, Term};
use wal::Wal;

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
    #[error(
        "--force-new-cluster: this member was removed from its cluster, or never finished joining it; nothing was \
         changed. Use another member, or `quorate restore` (docs/restore.md#restore-a-cluster)"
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
    #[error("entry {index} of the WAL is no configuration change: {reason}")]
    ConfChange { index: Index, reason: prost::DecodeError },
    #[error("the WAL ends at entry {last} ({end}), but entries up to {needed} were {what}")]
    LogEndsEarly { last: Index, needed: Index, what: &'static str, end: wal::Place },
    #[error(
        "there is no WAL, although {data} holds data. If the WAL is elsewhere, correct --wal-dir or mount its volume; \
         if the data is left over from another cluster, move it away; if the WAL is lost, move the data away too, \
         and resync the member (docs/recovery.md#one-members-data-is-lost)"
    )]
    LogMissing { data: String },
    #[error("the last segment of the WAL has {bytes} bytes, but once had {former_bytes} ({end})")]
    LogCut { bytes: u64, former_bytes: u64, end: wal::Place },
    #[error(transparent)]
    NewerData(NewerData),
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

impl Opened {
    /// True if the log has only the entries of a bootstrap, and they add this member.
    pub fn has_just_bootstrapped(&self) -> bool {
        let NodeLog { index, entries, .. } = &self.log;
        let adds_own = |entry: &raftpb::Entry| {
            raftpb::ConfChange::decode(entry.data()).is_ok_and(|change| change.member_id() == self.member_id)
        };
        let is_of_bootstrap =
            *index == Index::ZERO && entries.last().is_some_and(|last| last.raft_term() == Term(1));
        is_of_bootstrap && self.forced.is_none() && entries.iter().any(adds_own)
    }
}

/// Bytes of pages that are cached while a few rows are read from a database that is not opened yet.
const PEEK_CACHE_BYTES: usize = 1 << 20;

/// Loads the member from its WAL. If there is none, creates the files of a member that begins with `bootstrap`.
pub fn open(
    dir: &DataDir,
    bolt: bolt::Options,
    options: state::Options,
    bootstrap: Option<Bootstrap>,
) -> Result<Opened, Error> {
    let DataDir { disk, layout } = dir;
    if dir.has_log()? {
        let (opened, end) = resume(dir, bolt, options)?;
        let members = force_new_cluster::members_at_end(&opened)?;
        check_end(
            &opened,
            end,
            members.into_iter().any(|(id, is_voter)| is_voter && id != opened.member_id),
        )?;
        return Ok(opened);
    }

    let bootstrap = bootstrap.ok_or(wal::Error::FileNotFound)?;
    disk.create_dir_all(&layout.snap_dir)?;
    dir.remove_temporary_files()?;
    let (committer, _) = open_backend(disk, layout, bolt, None)?;
    if consistent_index(&committer.reader())? > Index::ZERO {
        return Err(Error::LogMissing { data: layout.snap_dir.display().to_string() });
    }

    let first = match bootstrap {
        Bootstrap::NewCluster(cluster) => founding_log(&cluster, false)?,
        Bootstrap::NewAutoCluster(cluster) => founding_log(&cluster, true)?,
        Bootstrap::Join { member_id, cluster_id } => {
            InitialLog { member_id, cluster_id, ..InitialLog::default() }
        }
    };
    create(disk, layout, committer, options, first)
}

/// `--force-new-cluster`: loads the member, and commits all writes of its log and the removal of all other members.
pub fn open_as_new_cluster(
    dir: &DataDir,
    bolt: bolt::Options,
    options: state::Options,
) -> Result<Opened, Error> {
    let (mut opened, end) = resume(dir, bolt, options)?;
    check_end(&opened, end, false)?;
    force_new_cluster::drop_others(&mut opened)?;
    Ok(opened)
}

fn log_files(disk: &Arc<dyn Disk>, layout: &Layout) -> Option<LogFiles> {
    Some(LogFiles { disk: disk.clone(), dir: layout.wal_dir.clone() })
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

/// The log of a new cluster, with one committed entry that adds each initial member. All initial members write the same entries.
fn founding_log(cluster: &NewCluster, is_auto: bool) -> Result<InitialLog, Error> {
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

    Ok(InitialLog { member_id, cluster_id, hard_state, conf_state, entries })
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

    // A founder whose log lacked its first entries would pass for a member that joins.
    let wal = Wal::create_with(
        disk.clone(),
        &layout.wal_dir,
        &metadata,
        layout.segment_bytes,
        &entries,
        hard_state,
    )?;
    sync_directories(&**disk, layout)?;

    let state = State::open(committer.reader(), options)?;
    let log = NodeLog {
        index: Index::ZERO,
        term: Term::ZERO,
        hard_state,
        conf_state,
        entries,
        files: log_files(disk, layout),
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

/// Restarts from the log's newest snapshot and the entries after it. Also returns the place at which the log ends.
fn resume(
    dir: &DataDir,
    bolt: bolt::Options,
    options: state::Options,
) -> Result<(Opened, wal::Place), Error> {
    let DataDir { disk, layout } = dir;
    disk.create_dir_all(&layout.snap_dir)?;
    dir.remove_temporary_files()?;

    // A commit of Go etcd has no page checksums.
    let is_foreign = dir.peek()?.is_some_and(|read_tx| !read_tx.is_last_commit_checksummed());
    let existed = disk.exists(&layout.backend())?;
    let (mut committer, mut rows) = open_backend(disk, layout, bolt.clone(), options.spawn_thread)?;

    let (snapshot, v2_store) = choose_snapshot(disk, layout, &committer.reader())?;
    old_restore::complete(&**disk, layout, &snapshot, &mut committer)?;

    // A crash may have come between logging a received snapshot and installing its database.
    let index = consistent_index(&committer.reader())?;
    if snapshot.raft_index() > index {
        // Drop the old key index first, so that two are never in memory together.
        drop(std::mem::take(&mut rows));
        received::take(dir, committer, snapshot.raft_index(), received::Old::Uncompared)?;
        (committer, rows) = open_backend(disk, layout, bolt, options.spawn_thread)?;
    }

    sync_directories(&**disk, layout)?;
    let check = |replay: &_| ahead::check(dir, &committer.reader(), is_foreign, &snapshot, replay);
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
        files: log_files(disk, layout),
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
