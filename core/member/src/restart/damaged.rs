//! Opens a member with corrupted data on temporary *scratch* files, on which it runs until it is repaired.

use super::{Error, InitialLog, Opened, ahead, create, force_new_cluster, implied_commit, log_files};
use crate::raft::NodeLog;
use backend::Committer;
use data_dir::{DataDir, Ids};
use state::State;
use units::Index;
use wal::Wal;

fn empty_database(dir: &DataDir) -> Result<Committer, Error> {
    dir.remove_scratch()?;
    let scratch = dir.layout.scratch();
    dir.disk.create_dir_all(&scratch.snap_dir)?;

    // No later start reads this file, so it need not survive a crash.
    let options = bolt::Options { no_sync: true, ..bolt::Options::default() };
    Ok(Committer::open(dir.disk.clone(), &scratch.backend(), options)?)
}

/// Opens a temporary empty WAL and database, and leaves the member's own files alone. The caller must pass no input to raft.
pub fn open_without_data(
    dir: &DataDir,
    options: state::Options,
    Ids { member_id, cluster_id }: Ids,
) -> Result<Opened, Error> {
    let first = InitialLog { member_id, cluster_id, ..InitialLog::default() };
    let mut opened = create(&dir.disk, &dir.layout.scratch(), empty_database(dir)?, options, first)?;
    opened.wal.forgo_spare();
    Ok(Opened { restarted: true, ..opened })
}

/// Opens the log with a state that holds only the membership, which the `.snap` file of the log's newest snapshot
/// provides. See [`crate::Member::begin_without_database`].
pub fn open_without_database(dir: &DataDir, options: state::Options) -> Result<Opened, Error> {
    let DataDir { disk, layout } = dir;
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

    let committer = empty_database(dir)?;
    let options = state::Options { replay_from: snapshot.raft_index(), v2_store, ..options };
    let state = State::open(committer.reader(), options)?;
    if snapshot.raft_index() > Index::ZERO && state.members().is_empty() {
        return Err(wal::Error::SnapshotNotFound.into());
    }

    let commit = needed.max(implied_commit(&replay.entries));
    let log = NodeLog {
        files: log_files(disk, layout),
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
