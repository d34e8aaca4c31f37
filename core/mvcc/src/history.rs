//! Reads past changes from the backend's `key` bucket, for watchers that are behind the current revision.

use crate::{Change, Error, Revision, row::KeyValueRef, store::scan::missing};
use backend::{View, row_key::RowKey};
use bytes::Bytes;

/// One read of past changes for lagging watchers stops at the first revision boundary after this many bytes of rows. The
/// limit is small because the events are queued for many watchers at once, and some of their clients may not be reading.
const BYTES_MAX: usize = 256 << 10;

/// Returns the changes whose main revision is in `from..to`, in order, and the revision at which to continue (`to` when
/// done). Stops after `revisions_max` main revisions or about [`BYTES_MAX`] bytes. Runs on any thread.
///
/// `from` must not be below the compacted revision at the time when the read snapshot `view` was taken. Otherwise the result
/// silently lacks the rows that compaction removed.
pub fn history(view: &View, from: i64, to: i64, revisions_max: usize) -> Result<(Vec<Change>, i64), Error> {
    let mut rows = view.rows(from.max(0), 0)?;
    collect(|| Ok(rows.next()?), to, revisions_max)
}

/// Like [`history`], but reads only `rows`, which must ascend.
pub(crate) fn history_at(
    view: &View,
    rows: &[RowKey],
    to: i64,
    revisions_max: usize,
) -> Result<(Vec<Change>, i64), Error> {
    let mut rows = rows.iter().map(|at| Ok((*at, view.row(*at)?.ok_or_else(|| missing((*at).into()))?)));
    collect(|| rows.next().transpose(), to, revisions_max)
}

fn collect(
    mut next_row: impl FnMut() -> Result<Option<(RowKey, Bytes)>, Error>,
    to: i64,
    revisions_max: usize,
) -> Result<(Vec<Change>, i64), Error> {
    let mut changes: Vec<Change> = Vec::new();
    let mut revisions = 0;
    let mut bytes = 0;

    while let Some((at, kv)) = next_row()? {
        if at.main >= to {
            break;
        }

        // Stop only between revisions, because a watcher gets all events of a revision together.
        if changes.last().is_none_or(|last| last.revision.main != at.main) {
            if revisions == revisions_max || bytes >= BYTES_MAX {
                return Ok((changes, at.main));
            }
            revisions += 1;
        }

        bytes += kv.len();
        changes.push(change(at, kv)?);
    }
    Ok((changes, to))
}

pub(crate) fn change(at: RowKey, kv: Bytes) -> Result<Change, Error> {
    let state = KeyValueRef::decode(&kv)?;
    let created = !at.tombstone && state.create_revision == state.mod_revision;
    let value_bytes = state.value.len() as u32;
    Ok(Change { revision: Revision::from(at), tombstone: at.tombstone, kv, created, value_bytes })
}
