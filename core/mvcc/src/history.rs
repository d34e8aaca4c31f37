//! Past changes read back from rows, for watchers that catch up.

use crate::{Change, Error, Revision, row::KeyValueRef};
use backend::{View, row_key::RowKey};
use bytes::Bytes;

/// After reading this many bytes of rows, [`history`] stops at the next revision boundary. The limit is small because
/// the events are queued for many watchers at once, and some of their clients may not be reading.
const BYTES_MAX: usize = 256 << 10;

/// Returns the changes with `from <= main < to` in order, and the revision at which to continue (`to` when done). Stops
/// after `revisions_max` main revisions or about [`BYTES_MAX`] bytes. Runs on any thread.
///
/// `from` must not be below the compacted revision at the time the view was taken. Otherwise the result silently lacks
/// the rows that compaction removed.
pub fn history(view: &View, from: i64, to: i64, revisions_max: usize) -> Result<(Vec<Change>, i64), Error> {
    let mut rows = view.rows(from.max(0), 0)?;
    let mut changes: Vec<Change> = Vec::new();
    let mut revisions = 0;
    let mut bytes = 0;

    while let Some((at, kv)) = rows.next()? {
        if at.main >= to {
            break;
        }

        // Stop only between revisions, because a watcher gets all events of a revision in one delivery.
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
    Ok(Change { revision: Revision::from(at), tombstone: at.tombstone, kv, created })
}
