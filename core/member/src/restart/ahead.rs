//! Decides whether a log has lost entries: because the database is ahead of it, or because its last segment has become
//! shorter. Startup and restore both use this module, so that they agree.
//!
//! Quorate commits an entry to the database only after logging it. But a database can be ahead of the log for two
//! normal reasons: Go etcd may apply an entry just before it logs it, and a received database may be ahead of its
//! snapshot. A marker file records the index of such a database until the log has caught up, because the member's own
//! commits soon hide where the database came from.

use super::Error;
use backend::{ReadTx, meta};
use data_dir::{DataDir, Marker, consistent_index};
use proto::walpb;
use units::{Index, Term};
use wal::{Remains, Replay};

/// Fails if the WAL has lost entries, and updates the file that records how far the database may be ahead of the WAL.
/// `is_foreign` is true if Go etcd made the database's last commit.
pub(super) fn check(
    dir: &DataDir,
    read_tx: &ReadTx,
    is_foreign: bool,
    snapshot: &walpb::Snapshot,
    replay: &Replay,
) -> Result<(), Error> {
    match judge(dir, read_tx, is_foreign, snapshot, replay)? {
        None => dir.remove(Marker::AppliedAhead)?,
        Some(applied) if dir.applied_ahead()? < Some(applied) => dir.write_applied_ahead(applied)?,
        Some(_) => {}
    }
    Ok(())
}

/// Fails if the WAL has lost entries. Returns the database's consistent index if it is ahead of the WAL for a normal
/// reason. `is_foreign` is true if Go etcd made the database's last commit.
pub(super) fn judge(
    dir: &DataDir,
    read_tx: &ReadTx,
    is_foreign: bool,
    snapshot: &walpb::Snapshot,
    replay: &Replay,
) -> Result<Option<Index>, Error> {
    // A shortened segment is normal after Go etcd has run, because it truncates a segment to repair a torn write.
    if !is_foreign {
        check_length(replay)?;
    }

    let applied = consistent_index(read_tx)?;
    let term = Term(meta::number(read_tx, meta::TERM)?);
    let last = snapshot.raft_index() + replay.entries.len() as u64;

    // If the WAL's entry at the applied index has an older term than the database, the WAL lacks the entry that was applied.
    let is_overruled =
        replay.entries.iter().any(|entry| entry.raft_index() == applied && entry.raft_term() < term);
    if applied <= last && !is_overruled {
        return Ok(None);
    }

    // The database may be ahead of the WAL if a marker file allows it, or if Go etcd wrote it, since Go etcd may apply an
    // entry before logging it. But intact records after the WAL's apparent end show a hole in the WAL, even if no record
    // proves that the missing part was synced.
    if dir.applied_ahead()? >= Some(applied) || is_foreign && replay.remains != Remains::Records {
        return Ok(Some(applied));
    }

    Err(Error::LogEndsEarly { last, needed: applied, what: "applied", end: replay.end.clone() })
}

pub(super) fn check_length(replay: &Replay) -> Result<(), Error> {
    match replay.shrinkage {
        Some(wal::Shrinkage { bytes, former_bytes }) => {
            Err(Error::LogCut { bytes, former_bytes, end: replay.end.clone() })
        }
        None => Ok(()),
    }
}

/// Fails if the WAL ends before the applied index, and no other voter could send the missing entries. A sole voter
/// would become the leader, but skip new entries until its log reached the applied index.
pub(super) fn check_applied(
    last: Index,
    applied: Index,
    has_other_voters: bool,
    end: &wal::Place,
) -> Result<(), Error> {
    if applied > last && !has_other_voters {
        return Err(Error::LogEndsEarly { last, needed: applied, what: "applied", end: end.clone() });
    }
    Ok(())
}
