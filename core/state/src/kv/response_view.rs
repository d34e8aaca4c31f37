//! The database snapshot from which a reader thread reads the rows of a response. The snapshot's pages cannot be reused
//! while the response holds it.

use super::missing_row;
use crate::Error;
use backend::{ReadTx, RowReader, View};
use bytes::Bytes;
use mvcc::Revision;

#[derive(Clone, Debug)]
pub struct ResponseView {
    view: View,
    /// The lowest revision that the response reads. A compaction up to this revision removes none of the response's rows.
    oldest_revision: i64,
    /// True if the response is too long to be encoded on the main loop. Its rows are then read in a way that avoids filling
    /// the cache with their database pages.
    pub(super) is_long: bool,
}

impl ResponseView {
    pub(super) fn new(view: View, oldest_revision: i64, is_long: bool) -> ResponseView {
        ResponseView { view, oldest_revision, is_long }
    }

    /// Switches to `view`, a newer snapshot of the database, so that the pages of the old one can be reused. Keeps the old view
    /// and returns false if a compaction may have removed rows that are still needed, or if the database file was replaced.
    pub fn renew(&mut self, view: View, compact_revision: i64) -> bool {
        let has_all_rows =
            compact_revision <= self.oldest_revision && view.read_tx.has_same_file(&self.view.read_tx);
        if has_all_rows {
            self.view = view;
        }
        has_all_rows
    }

    pub fn read_tx(&self) -> &ReadTx {
        &self.view.read_tx
    }

    pub(super) fn reader(&self) -> RowReader<'_> {
        let mut reader = self.view.reader();
        if self.is_long {
            reader.mark_long();
        }
        reader
    }

    /// Reads one row, and keeps the B+tree leaf that holds it in the cache.
    pub(super) fn row(&self, at: Revision) -> Result<Bytes, Error> {
        self.view.row(at.into())?.ok_or_else(|| missing_row(at))
    }
}

/// Reads a row into its own allocation, so that it does not keep a whole database page in memory.
pub(super) fn copy_row(reader: &mut RowReader<'_>, at: Revision) -> Result<Bytes, Error> {
    let mut row = Vec::new();
    let exists = reader.append(at.into(), &mut row, |len, row| row.reserve_exact(len))?;
    exists.then(|| row.into()).ok_or_else(|| missing_row(at))
}
