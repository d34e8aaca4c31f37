//! Decides whether a database that is ahead of its log proves that the log has lost entries.
//!
//! This build applies only entries that it has logged. Two other cases are normal: Go etcd may apply an entry just
//! before it logs it, and a received database may be ahead of its snapshot. A note records the index of such a database
//! until the log has caught up, because the member's own commits soon hide where the database came from.

use super::{Error, Layout, consistent_index, markers};
use backend::{ReadTx, meta};
use disk::{Disk, small_file};
use proto::walpb;
use std::{io, path::PathBuf};
use units::{Index, Term};
use wal::{Remains, Replay};

fn note_path(layout: &Layout) -> PathBuf {
    layout.snap_dir.with_file_name(markers::APPLIED_AHEAD)
}

/// Records that the database may have applied entries up to `index` which the log never held.
pub(super) fn allow(disk: &dyn Disk, layout: &Layout, index: Index) -> io::Result<()> {
    small_file::replace(disk, &note_path(layout), index.to_string().as_bytes())
}

fn allowed(disk: &dyn Disk, layout: &Layout) -> io::Result<Option<Index>> {
    let note = small_file::read(disk, &note_path(layout))?;
    Ok(note.and_then(|bytes| String::from_utf8(bytes).ok()?.parse().ok()).map(Index))
}

/// Fails if the log should be longer. `is_foreign` is true if Go etcd or an earlier build made the last commit.
pub(super) fn check(
    disk: &dyn Disk,
    layout: &Layout,
    read_tx: &ReadTx,
    is_foreign: bool,
    snapshot: &walpb::Snapshot,
    replay: &Replay,
) -> Result<(), Error> {
    let applied = consistent_index(read_tx)?;
    let term = Term(meta::number(read_tx, meta::TERM)?);
    let last = snapshot.raft_index() + replay.entries.len() as u64;

    // An entry of an older term at that index is not the one that was applied.
    let is_overruled =
        replay.entries.iter().any(|entry| entry.raft_index() == applied && entry.raft_term() < term);
    if applied <= last && !is_overruled {
        return Ok(small_file::remove(disk, &note_path(layout))?);
    }

    if allowed(disk, layout)?.is_some_and(|index| index >= applied) {
        return Ok(());
    }

    // Go etcd may have applied an entry before logging it. But intact records after the log's end show a hole in the
    // log, even if no sync point proves it.
    if is_foreign && replay.remains != Remains::Records {
        return Ok(allow(disk, layout, applied)?);
    }

    Err(Error::LogEndsEarly { last, needed: applied, what: "applied", end: replay.end.clone() })
}
