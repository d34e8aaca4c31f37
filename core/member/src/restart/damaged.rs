//! The files of a member with corrupted data: the temporary *scratch* database on which it runs until it is repaired,
//! and the corrupted files that it keeps for inspection.
//!
//! Corrupted files move to a subdirectory of their own directory, because that directory may be a separate volume. The
//! subdirectory holds the files of only one repair, so they never fill the disk.

use super::{
    Error, InitialLog, Layout, Opened, PEEK_CACHE_BYTES, ahead, create, force_new_cluster, implied_commit,
    markers,
};
use crate::raft::NodeLog;
use backend::Committer;
use disk::Disk;
use state::{Membership, State};
use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};
use units::{Index, MemberId};
use wal::{DAMAGED_DIR, Wal};

/// The segment size of the temporary WAL on which a member runs during a repair. Nothing is appended to it.
const SCRATCH_LOG_BYTES: u64 = 4096;

/// The IDs of a member and of its cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Ids {
    pub member_id: MemberId,
    pub cluster_id: u64,
}

/// The facts that a member can still read from its damaged files.
#[derive(Debug, Default)]
pub struct Salvage {
    pub ids: Option<Ids>,
    pub members: Vec<state::member::Member>,
}

/// Reads the IDs and the membership from a corrupted data directory, as far as they are intact. Changes nothing.
pub fn salvage(disk: &dyn Disk, layout: &Layout) -> Salvage {
    let read_tx = bolt::Store::read(disk, &layout.backend(), PEEK_CACHE_BYTES).ok();
    let members =
        read_tx.and_then(|read_tx| Membership::restore(&read_tx, usize::MAX).ok()).unwrap_or_default();

    let ids = wal::find_metadata(disk, &layout.wal_dir)
        .map(|ids| Ids { member_id: ids.member_id(), cluster_id: ids.cluster_id() });
    Salvage { ids, members: members.iter().cloned().collect() }
}

fn scratch_layout(layout: &Layout) -> Layout {
    let snap_dir = layout.snap_dir.with_file_name("stand-in");
    Layout { wal_dir: snap_dir.join("wal"), snap_dir, segment_bytes: SCRATCH_LOG_BYTES }
}

fn remove_dir(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    if disk.exists(dir)? { disk.remove_dir_all(dir) } else { Ok(()) }
}

/// True while a process that is repairing this member runs on a temporary database. Such a process holds no lock on the
/// member's real files.
pub(super) fn is_running_on_scratch(disk: &dyn Disk, layout: &Layout) -> bool {
    matches!(
        bolt::Store::read(disk, &scratch_layout(layout).backend(), PEEK_CACHE_BYTES),
        Err(bolt::Error::Locked(_))
    )
}

pub fn remove_scratch(disk: &dyn Disk, layout: &Layout) -> io::Result<()> {
    remove_dir(disk, &scratch_layout(layout).snap_dir)
}

fn empty_database(disk: &Arc<dyn Disk>, layout: &Layout) -> Result<Committer, Error> {
    remove_scratch(&**disk, layout)?;
    let scratch = scratch_layout(layout);
    disk.create_dir_all(&scratch.snap_dir)?;

    // No later start reads this file, so it need not survive a crash.
    let options = bolt::Options { no_sync: true, ..bolt::Options::default() };
    Ok(Committer::open(disk.clone(), &scratch.backend(), options)?)
}

/// Opens a temporary empty WAL and database, and leaves the member's own files alone. The caller must pass no input to raft.
pub fn open_without_data(
    disk: &Arc<dyn Disk>,
    layout: &Layout,
    options: state::Options,
    Ids { member_id, cluster_id }: Ids,
) -> Result<Opened, Error> {
    let first = InitialLog { member_id, cluster_id, ..InitialLog::default() };
    let mut opened = create(disk, &scratch_layout(layout), empty_database(disk, layout)?, options, first)?;
    opened.wal.forgo_spare();
    Ok(Opened { restarted: true, ..opened })
}

/// Opens the log with a state that holds only the membership, which the `.snap` file of the log's newest snapshot
/// provides. See [`crate::Member::begin_without_database`].
pub fn open_without_database(
    disk: &Arc<dyn Disk>,
    layout: &Layout,
    options: state::Options,
) -> Result<Opened, Error> {
    let snapshot = Wal::newest_snapshot(&**disk, &layout.wal_dir)?.unwrap_or_default();
    let v2_store = match snapshot.raft_index() {
        Index::ZERO => None,
        _ => {
            let file = wal::snap::load_newest(&**disk, &layout.snap_dir, std::slice::from_ref(&snapshot))?;
            Some(file.and_then(|file| file.data).ok_or(wal::Error::SnapshotNotFound)?)
        }
    };

    let (wal, replay) =
        Wal::open_if(disk.clone(), &layout.wal_dir, &snapshot, layout.segment_bytes, ahead::check_length)?;
    let last = snapshot.raft_index() + replay.entries.len() as u64;
    let needed = replay.hard_state.commit_index();
    if needed > last {
        return Err(Error::LogEndsEarly { last, needed, what: "committed", end: replay.end });
    }

    let committer = empty_database(disk, layout)?;
    let options = state::Options { replay_from: snapshot.raft_index(), v2_store, ..options };
    let state = State::open(committer.reader(), options)?;
    if snapshot.raft_index() > Index::ZERO && state.members().is_empty() {
        return Err(wal::Error::SnapshotNotFound.into());
    }

    let commit = needed.max(implied_commit(&replay.entries));
    let log = NodeLog {
        files: layout.log_files(disk),
        index: snapshot.raft_index(),
        term: snapshot.raft_term(),
        hard_state: proto::raftpb::HardState { commit: Some(commit.0), ..replay.hard_state },
        conf_state: state.members().conf_state(),
        entries: replay.entries,
    };
    Ok(Opened {
        member_id: replay.metadata.member_id(),
        cluster_id: replay.metadata.cluster_id(),
        restarted: true,
        log,
        wal,
        committer,
        state,
        repaired: replay.repaired,
        forced: None,
        snapshot: None,
    })
}

/// True if the log shows this member as a voter, and no other.
pub fn is_sole_voter(opened: &Opened) -> Result<bool, Error> {
    let voters = force_new_cluster::members_at_end(opened)?.into_iter().filter(|(_, is_voter)| *is_voter);
    Ok(voters.map(|(id, _)| id).eq([opened.member_id]))
}

/// Returns the path of the database that an unfinished repair has moved aside. Until the repair ends, the member's
/// current files may be intact and still lack writes that the moved database has.
pub fn database_before_repair(disk: &dyn Disk, layout: &Layout) -> io::Result<Option<PathBuf>> {
    let is_unfinished = disk.exists(&layout.snap_dir.with_file_name(markers::DAMAGED))?;
    let database = layout.snap_dir.join(DAMAGED_DIR).join("db");
    Ok((is_unfinished && disk.exists(&database)?).then_some(database))
}

/// Deletes the corrupted files that an earlier repair has moved aside for inspection.
pub fn remove_copies(disk: &dyn Disk, layout: &Layout) -> io::Result<()> {
    remove_dir(disk, &layout.wal_dir.join(DAMAGED_DIR))?;
    remove_dir(disk, &layout.snap_dir.join(DAMAGED_DIR))
}

/// Moves the log, the database and the snapshots aside. It can be repeated after a crash.
pub fn set_all_aside(disk: &dyn Disk, layout: &Layout) -> io::Result<()> {
    super::outvoted_note::set(disk, layout, false)?;
    set_aside(disk, &layout.wal_dir, |name| name.ends_with(".wal") || name.ends_with(".wal.broken"))?;
    set_aside(disk, &layout.snap_dir, |name| {
        name == "db" || name.ends_with(".snap") || name.ends_with(".snap.db")
    })
}

/// Moves the corrupted database aside for inspection, after deleting the files that an earlier repair has moved aside.
pub(super) fn set_database_aside(disk: &dyn Disk, layout: &Layout) -> io::Result<()> {
    if !disk.exists(&layout.backend())? {
        return Ok(());
    }

    remove_copies(disk, layout)?;
    set_aside(disk, &layout.snap_dir, |name| name == "db")
}

fn set_aside(disk: &dyn Disk, dir: &Path, is_moved: impl Fn(&str) -> bool) -> io::Result<()> {
    let aside = dir.join(DAMAGED_DIR);
    disk.create_dir_all(&aside)?;
    disk.sync_dir(dir)?;

    for name in disk.list(dir)?.iter().filter(|name| is_moved(name)) {
        disk.rename(&dir.join(name), &aside.join(name))?;
    }

    disk.sync_dir(&aside)?;
    disk.sync_dir(dir)
}
