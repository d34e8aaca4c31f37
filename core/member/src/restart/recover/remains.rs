//! Reads what is left of a cluster: a stopped member's files, or a database alone. Nothing is changed.

use super::{Error, ORIGIN_KEY, Origin, RecoveryPoint, survivor};
use crate::{
    comparison::{Continuity, Indexed, Writes},
    restart::{self, ahead, choose_snapshot, implied_commit, restored},
};
use backend::{Bucket, Committer, ReadTx};
use data_dir::{DataDir, Layout, NewerData, consistent_index, switch};
use disk::Disk;
use messages::log::{EntryId, Survivor};
use mvcc::{Indexer, SpawnThread};
use proto::raftpb;
use sha2::{Digest, Sha256};
use state::{State, Stop};
use std::{
    path::{Path, PathBuf},
    sync::Arc,
};
use units::{Index, Term};
use wal::Wal;

/// Bytes of the old database's pages that are cached. Most pages are read once.
const CACHE_BYTES: usize = 4 << 20;

/// Gets the bytes that a long step has passed, and their estimated total.
pub type OnProgress<'a> = &'a mut dyn FnMut(u64, u64);

/// A database, with the whole log after it applied in memory.
#[derive(Debug)]
pub struct Remains {
    /// The IDs, log position and membership of this data. A database without a WAL does not record its cluster ID and
    /// member ID, so they are 0 then.
    pub survivor: Survivor,
    pub state: State,
    /// The number of WAL entries that failed a permission check in this replay, but that an older Go etcd release would
    /// have applied. The member may have applied them, since Go etcd does not record which release it ran.
    pub disputed: u64,
    /// The reason why the member would not start on these files, although they can be read.
    pub flaw: Option<restart::Error>,
    pub writes: Writes,
    /// The highest term that the member has seen.
    pub(super) term: Term,
    /// The file on which `state` is based: the backend, or a received database that was not yet installed.
    pub(super) file: bolt::Verified,
    /// The path of that file, if it is a member's own.
    pub(super) path: Option<PathBuf>,
    /// Holds the backend's file lock, which keeps the member from starting.
    _lock: ReadTx,
}

impl Remains {
    /// Describes a database without a log. `state` must be based on `file`.
    pub fn of_database(file: bolt::Verified, mut state: State) -> Remains {
        let last = EntryId { term: state.consistent_term(), index: state.consistent_index() };
        Remains {
            survivor: Survivor {
                last,
                commit: last.index,
                ..survivor::from_state(&state, std::iter::empty())
            },
            writes: Writes::of(&mut state),
            state,
            disputed: 0,
            flaw: None,
            // A database of etcd 3.4 stores no term, so use at least term 1.
            term: last.term.max(EntryId::FIRST.term),
            _lock: file.reader(),
            file,
            path: None,
        }
    }

    pub fn origin(&self) -> Option<Origin> {
        // A database written by `quorate salvage` lists no members. Ignore its record of an earlier restore, because it may
        // have lost some of the data that the record describes.
        if self.survivor.members.is_empty() {
            return None;
        }

        let row = self.state.read_tx().get(Bucket::Meta.name(), ORIGIN_KEY).ok()??;
        let mut origin: Origin = serde_json::from_slice(&row).ok()?;

        // The stored record of a restore may have the old cluster's members only in `origin.members`. Fill in their IDs
        // from there.
        if origin.point.member_ids.is_empty() {
            origin.point.member_ids = origin.members.iter().map(|peer| peer.id).collect();
        }
        Some(origin)
    }

    pub fn keys(&self) -> Indexed<'_> {
        Indexed { writes: &self.writes, mvcc: self.state.mvcc() }
    }

    pub fn contains(&self, older: &Remains) -> bool {
        self.keys().continuity(&older.writes) == Continuity::Contained
    }

    /// Hashes the current keys, the IDs of the leases, and the state of authentication. Restores store the result.
    fn digest(&self, on_progress: OnProgress<'_>) -> backend::Result<u64> {
        let mut hash = Sha256::new();
        self.keys().hash_keys(&mut hash, on_progress)?;

        let mut leases: Vec<i64> = self.state.leases().iter().map(|lease| lease.id).collect();
        leases.sort_unstable();
        for id in leases {
            hash.update(id.to_be_bytes());
        }

        hash.update(self.state.auth().revision().to_be_bytes());
        hash.update([u8::from(self.state.auth().is_enabled())]);

        Ok(u64::from_be_bytes(*hash.finalize().first_chunk().expect("it has 32 bytes")))
    }

    /// Returns where this data's history ends (last entry, revision and members), with a hash of its contents. This reads
    /// every key.
    pub fn point(&self, on_progress: OnProgress<'_>) -> Result<RecoveryPoint, Error> {
        let members = self.state.members();
        let old_revision = self.state.revision();
        Ok(RecoveryPoint {
            old_revision,
            // A restore bumps the revision by writing an empty row, which the key index lists under the empty key.
            first_revision: self.state.mvcc().row(b"", old_revision).map_or(0, |row| row.main),
            member_ids: members.iter().map(|member| member.id).collect(),
            removed_ids: members.removed().collect(),
            digest: Some(self.digest(on_progress)?),
            ..RecoveryPoint::of_log(&self.survivor)
        })
    }
}

/// Verifies a database and builds its index, in one pass over the file.
pub struct Reader<'a> {
    pub spawn_thread: Option<SpawnThread>,
    pub on_progress: OnProgress<'a>,
}

/// Reads a member's database without its log.
pub fn read_file(disk: &dyn Disk, path: &Path) -> Result<Remains, Error> {
    let remains = Reader { spawn_thread: None, on_progress: &mut |_, _| {} }.snapshot(disk, path)?;
    Ok(Remains { path: Some(path.to_owned()), ..remains })
}

/// See [`Reader::member`].
pub fn read_member(disk: &Arc<dyn Disk>, layout: &Layout) -> Result<Remains, Error> {
    Reader { spawn_thread: None, on_progress: &mut |_, _| {} }.member(disk, layout)
}

/// The options for a state that serves no client. The limit on learners is the members' own affair.
pub fn offline_options() -> state::Options {
    // With `replay_from` 0, the members stored in an etcd 3.5 database would be dropped, to be replayed from the log. Any
    // other value keeps them.
    state::Options {
        replay_from: Index(1),
        learners_max: usize::MAX,
        row_cache_bytes: 0,
        ..Default::default()
    }
}

/// Applies `entries`, committed or not, to a database that no member will run on again.
pub(in crate::restart) fn apply_to_database(
    dir: &DataDir,
    committer: &mut Committer,
    entries: &[raftpb::Entry],
) -> Result<(), restart::Error> {
    let mut state = State::open(committer.reader(), offline_options())?;
    apply(&mut state, entries, &apply_context(dir))?;
    if let Some(batch) = state.seal() {
        committer.commit(&batch)?;
    }
    Ok(())
}

pub(super) fn read_database(disk: &dyn Disk, path: &Path) -> Result<ReadTx, Error> {
    bolt::Store::read(disk, path, CACHE_BYTES).map_err(|error| match error {
        bolt::Error::Locked(_) => Error::InUse,
        error => Error::Database(restored::Error::Database(error)),
    })
}

pub(super) fn check_unused(dir: &DataDir) -> Result<(), Error> {
    if dir.is_running_on_scratch() {
        return Err(Error::InUse);
    }
    if switch::is_unfinished(&*dir.disk, &dir.layout)? {
        return Err(Error::Unfinished);
    }
    Ok(())
}

impl Reader<'_> {
    /// Reads a snapshot file or a database file. The caller must verify the checksum at the end of a snapshot file.
    pub fn snapshot(&mut self, disk: &dyn Disk, path: &Path) -> Result<Remains, Error> {
        // A network mount may have no locks. Any other failure to read the file is repeated below.
        let lock = match read_database(disk, path) {
            Err(Error::Database(restored::Error::Database(bolt::Error::Io(_)))) => None,
            lock => Some(lock?),
        };
        let (file, state) =
            self.open(disk, path, lock.as_ref().map_or(0, ReadTx::size), offline_options())?;
        let remains = Remains::of_database(file, state);
        Ok(Remains { _lock: lock.unwrap_or(remains._lock), ..remains })
    }

    /// Reads a stopped member's database, and applies its WAL in memory. The thread needs a stack of [`state::STACK_BYTES`] for that.
    pub fn member(&mut self, disk: &Arc<dyn Disk>, layout: &Layout) -> Result<Remains, Error> {
        let dir = DataDir::new(disk, layout);
        check_unused(&dir)?;
        if !Wal::exists(&**disk, &layout.wal_dir)? {
            return Err(Error::NoLog(layout.wal_dir.clone()));
        }

        let backend = read_database(&**disk, &layout.backend())?;
        if let Some(newer) = NewerData::find(&backend)? {
            return Err(restart::Error::NewerData(newer).into());
        }

        let (snapshot, v2_store) = choose_snapshot(disk, layout, &backend)?;
        let mut database = layout.backend();
        let mut read_tx = backend.clone();
        // The member may have stopped between logging a received snapshot and installing its database.
        if consistent_index(&read_tx)? < snapshot.raft_index() {
            database = layout.received(snapshot.raft_index());
            read_tx = read_database(&**disk, &database)?;
        }

        let replay = Wal::read(&**disk, &layout.wal_dir, &snapshot)?;
        let is_foreign = !backend.is_last_commit_checksummed();
        let flaw = ahead::judge(&dir, &read_tx, is_foreign, &snapshot, &replay).err();
        let wal::Replay { metadata, hard_state, mut entries, end, .. } = replay;
        let options = state::Options { replay_from: snapshot.raft_index(), v2_store, ..offline_options() };
        let (file, mut state) = self.open(&**disk, &database, read_tx.size(), options)?;

        // Go etcd may apply an entry before logging it. The WAL may then end before the applied index, or end with entries that
        // a later leader has overwritten. Drop such entries.
        let applied = EntryId { term: state.consistent_term(), index: state.consistent_index() };
        if entries.iter().any(|entry| entry.raft_index() == applied.index && entry.raft_term() < applied.term)
        {
            entries.retain(|entry| entry.raft_index() < applied.index);
        }

        let (term, index) = entries
            .last()
            .map_or((snapshot.raft_term(), snapshot.raft_index()), |e| (e.raft_term(), e.raft_index()));
        let has_other_voters = state.members().voters().any(|voter| voter.id != metadata.member_id());
        let flaw = flaw.or(ahead::check_applied(index, applied.index, has_other_voters, &end).err());
        let last = EntryId { term: term.max(applied.term), index: index.max(applied.index) };
        if hard_state.commit_index() > last.index {
            let needed = hard_state.commit_index();
            return Err(
                restart::Error::LogEndsEarly { last: last.index, needed, what: "committed", end }.into()
            );
        }

        let commit = hard_state.commit_index().max(applied.index).max(implied_commit(&entries));
        let (committed, rest) =
            entries.split_at(entries.partition_point(|entry| entry.raft_index() <= commit));
        let context = apply_context(&dir);
        let mut disputed = apply(&mut state, committed, &context)?;

        // `Survivor` has the revision and members as of the commit index, so build it before the uncommitted entries are applied.
        let survivor = Survivor {
            cluster_id: metadata.cluster_id(),
            member_id: metadata.member_id(),
            last,
            commit,
            ..survivor::from_state(&state, rest.iter().cloned())
        };
        disputed += apply(&mut state, rest, &context)?;

        let writes = Writes::of(&mut state);
        let term = hard_state.raft_term().max(last.term);
        let path = Some(database);
        check_own_log(Remains { survivor, writes, state, disputed, flaw, term, file, path, _lock: backend })
    }

    fn open(
        &mut self,
        disk: &dyn Disk,
        path: &Path,
        file_bytes: u64,
        options: state::Options,
    ) -> Result<(bolt::Verified, State), restart::Error> {
        let mut rows = Indexer::new(self.spawn_thread);
        let mut read_bytes = 0;
        let add = &mut |key: &[u8], value: &[u8]| {
            rows.add(key, value);
            read_bytes += (key.len() + value.len()) as u64;
            (self.on_progress)(read_bytes, file_bytes);
        };

        let bolt = bolt::Options { cache_bytes: CACHE_BYTES, ..Default::default() };
        let file = bolt::Verified::scan(disk, path, &bolt, Bucket::Key.name(), add)?;
        let state = State::open_with(file.reader(), rows, options)?;
        Ok((file, state))
    }
}

/// Fails if the WAL belongs to a member that the restored database does not know. That happens when a restore with a wrong
/// `--wal-dir` has left the old WAL beside the new database.
fn check_own_log(remains: Remains) -> Result<Remains, Error> {
    let members = remains.state.members();
    let id = remains.survivor.member_id;
    if remains.origin().is_some() && members.get(id).is_none() && !members.is_removed(id) {
        return Err(Error::OtherLog);
    }
    Ok(remains)
}

fn apply_context(dir: &DataDir) -> state::Context {
    state::Context {
        // The file with the stored permission checks may be out of date: it remains after a rollback to Go etcd, which may
        // have logged the last entries.
        are_checks_in_doubt: true,
        apply_checks: dir.apply_checks().unwrap_or_default().checks,
        ..Default::default()
    }
}

/// Applies `entries`. Returns how many of them failed a permission check that they would have passed in an older etcd release.
fn apply(
    state: &mut State,
    entries: &[raftpb::Entry],
    context: &state::Context,
) -> Result<u64, restart::Error> {
    let mut disputed = 0;
    for entry in entries {
        let applied = match state.try_apply(entry, context, usize::MAX) {
            Ok(applied) => applied,
            Err(Stop::Fault(fault)) => return Err(fault.into()),
            Err(stop) => {
                let applied = state.apply(entry, context)?;
                disputed += u64::from(matches!(stop, Stop::Disputed) && applied.result.is_err());
                applied
            }
        };

        // No client will read the results of this transaction's range requests, so release the revision that is pinned for them.
        if let Ok(state::Reply::Deferred(ranges)) = applied.result {
            state.discard_deferred(&ranges);
        }
    }
    Ok(disputed)
}
