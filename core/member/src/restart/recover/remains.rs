//! Reads what is left of a cluster: a stopped member's files, or a database alone. Nothing is changed.

mod keys;

pub use keys::Likeness;

use super::{Error, ORIGIN_KEY, Origin, RecoveryPoint, is_unfinished, survivor};
use crate::restart::{self, Layout, choose_snapshot, consistent_index, implied_commit, restored};
use backend::{Bucket, ReadTx, View};
use disk::Disk;
use messages::log::{EntryId, Survivor};
use proto::raftpb;
use state::{State, Stop};
use std::{
    path::{Path, PathBuf},
    sync::Arc,
};
use units::{Index, Term};
use wal::Wal;

/// Bytes of the old database's pages that are cached. Most pages are read once.
const CACHE_BYTES: usize = 16 << 20;

/// A database, with the whole log after it applied in memory.
#[derive(Debug)]
pub struct Remains {
    /// A database alone does not tell the IDs of its cluster and its member, which are 0 then.
    pub survivor: Survivor,
    pub state: State,
    /// The number of refused entries that an older Go etcd would have applied. A Go member does not record its release.
    pub disputed: u64,
    view: View,
    /// The highest term that the member has seen.
    pub(super) term: Term,
    /// The file on which `state` is based: the backend, or a received database that was not yet installed.
    pub(super) database: PathBuf,
    /// Holds the backend's file lock, which keeps the member from starting.
    _lock: ReadTx,
}

impl Remains {
    pub fn origin(&self) -> Option<Origin> {
        // A salvaged database lists no members, and may have lost what its record vouches for.
        if self.survivor.members.is_empty() {
            return None;
        }

        let row = self.state.read_tx().get(Bucket::Meta.name(), ORIGIN_KEY).ok()??;
        let mut origin: Origin = serde_json::from_slice(&row).ok()?;

        // A record of an earlier release lists the members only in `origin.members`.
        if origin.point.member_ids.is_empty() {
            origin.point.member_ids = origin.members.iter().map(|peer| peer.id).collect();
        }
        Some(origin)
    }

    /// Describes the end of this data. It reads every key.
    pub fn point(&self) -> Result<RecoveryPoint, Error> {
        let members = self.state.members();
        let old_revision = self.state.revision();
        Ok(RecoveryPoint {
            old_revision,
            // The row with which a restore raises the revision counts as a key without a name.
            first_revision: self.state.mvcc().row(b"", old_revision).map_or(0, |row| row.main),
            member_ids: members.iter().map(|member| member.id).collect(),
            removed_ids: members.removed().collect(),
            digest: Some(self.digest()?),
            ..RecoveryPoint::of_log(&self.survivor)
        })
    }
}

/// Reads a snapshot or a database file. The checksum at a snapshot's end is left to the caller.
pub fn read_file(disk: &dyn Disk, path: &Path) -> Result<Remains, Error> {
    let read_tx = read_database(disk, path)?;
    // Any `replay_from` but 0 keeps the member rows of etcd 3.5.
    let options = state::Options { replay_from: Index(1), learners_max: usize::MAX, ..Default::default() };
    let mut state = State::open(read_tx.clone(), options)?;

    let last = EntryId { term: state.consistent_term(), index: state.consistent_index() };
    let survivor = Survivor { last, commit: last.index, ..survivor::from_state(&state, std::iter::empty()) };
    // etcd 3.4 stores no term.
    let term = last.term.max(EntryId::FIRST.term);
    Ok(Remains {
        survivor,
        view: state.view(),
        state,
        disputed: 0,
        term,
        database: path.to_owned(),
        _lock: read_tx,
    })
}

pub(super) fn read_database(disk: &dyn Disk, path: &Path) -> Result<ReadTx, Error> {
    bolt::Store::read(disk, path, CACHE_BYTES).map_err(|error| match error {
        bolt::Error::Locked(_) => Error::InUse,
        error => Error::Database(restored::Error::Database(error)),
    })
}

pub(super) fn check_unused(disk: &dyn Disk, layout: &Layout) -> Result<(), Error> {
    if restart::damaged::is_running_on_scratch(disk, layout) {
        return Err(Error::InUse);
    }
    if is_unfinished(disk, layout)? {
        return Err(Error::Unfinished);
    }
    Ok(())
}

/// Reads a stopped member. It applies entries, and needs a stack of [`state::STACK_BYTES`].
pub fn read_member(disk: &Arc<dyn Disk>, layout: &Layout) -> Result<Remains, Error> {
    check_unused(&**disk, layout)?;
    if !Wal::exists(&**disk, &layout.wal_dir)? {
        return Err(Error::NoLog(layout.wal_dir.clone()));
    }
    restart::check_release(&**disk, layout)?;

    let backend = read_database(&**disk, &layout.backend())?;
    let (snapshot, v2_store) = choose_snapshot(disk, layout, &backend)?;
    let mut database = layout.backend();
    let mut read_tx = backend.clone();
    // The member may have stopped between logging a received snapshot and installing its database.
    if consistent_index(&read_tx)? < snapshot.raft_index() {
        database = layout.received(snapshot.raft_index());
        read_tx = read_database(&**disk, &database)?;
    }

    let wal::Replay { metadata, hard_state, mut entries, end, .. } =
        Wal::read(&**disk, &layout.wal_dir, &snapshot)?;
    let options = state::Options {
        replay_from: snapshot.raft_index(),
        v2_store,
        learners_max: usize::MAX,
        ..Default::default()
    };
    let mut state = State::open(read_tx, options)?;

    // Go etcd may apply an entry before logging it. The log may then end early, or with entries that were overruled.
    let applied = EntryId { term: state.consistent_term(), index: state.consistent_index() };
    if entries.iter().any(|entry| entry.raft_index() == applied.index && entry.raft_term() < applied.term) {
        entries.retain(|entry| entry.raft_index() < applied.index);
    }

    let (term, index) = entries
        .last()
        .map_or((snapshot.raft_term(), snapshot.raft_index()), |e| (e.raft_term(), e.raft_index()));
    let last = EntryId { term: term.max(applied.term), index: index.max(applied.index) };
    if hard_state.commit_index() > last.index {
        let needed = hard_state.commit_index();
        return Err(restart::Error::LogEndsEarly { last: last.index, needed, what: "committed", end }.into());
    }

    let commit = hard_state.commit_index().max(applied.index).max(implied_commit(&entries));
    let (committed, rest) = entries.split_at(entries.partition_point(|entry| entry.raft_index() <= commit));
    let context = apply_context(&**disk, layout);
    let mut disputed = apply(&mut state, committed, &context)?;

    // A survivor reports its revision and members as of the commit index, so describe it before the rest is applied.
    let survivor = Survivor {
        cluster_id: metadata.cluster_id(),
        member_id: metadata.member_id(),
        last,
        commit,
        ..survivor::from_state(&state, rest.iter().cloned())
    };
    disputed += apply(&mut state, rest, &context)?;

    let remains = Remains {
        survivor,
        view: state.view(),
        state,
        disputed,
        term: hard_state.raft_term().max(last.term),
        database,
        _lock: backend,
    };

    // A restore with a wrong `--wal-dir` leaves the old log beside the new database.
    let members = remains.state.members();
    let id = metadata.member_id();
    if remains.origin().is_some() && members.get(id).is_none() && !members.is_removed(id) {
        return Err(Error::OtherLog);
    }
    Ok(remains)
}

fn apply_context(disk: &dyn Disk, layout: &Layout) -> state::Context {
    let note = restart::checks_note::read(disk, layout);
    state::Context {
        // The note outlives a return to Go etcd, which may have logged the last entries.
        are_checks_in_doubt: true,
        apply_checks: note.unwrap_or_default().checks,
        ..Default::default()
    }
}

/// Returns the number of disputed entries that were refused.
fn apply(state: &mut State, entries: &[raftpb::Entry], context: &state::Context) -> Result<u64, Error> {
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

        // No client will read these ranges, so release the revision that they pin.
        if let Ok(state::Reply::Deferred(ranges)) = applied.result {
            state.discard_deferred(&ranges);
        }
    }
    Ok(disputed)
}
