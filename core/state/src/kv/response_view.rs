//! The database snapshot from which a reader thread reads the rows of a response. The snapshot's pages cannot be reused
//! while the response holds it.

use super::missing_row;
use crate::Error;
use backend::{Place, ReadTx, RowReader, View};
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

/// The places that were found while a response was measured, so that its rows need no second lookup when they are sent.
#[derive(Clone, Debug, Default)]
pub(super) struct FoundPlaces {
    /// The commit in which they are valid.
    txid: u64,
    /// By the row's position in the response.
    places: Vec<Option<Place>>,
}

impl FoundPlaces {
    /// Further rows are looked up again. The limit is 4 MiB of memory.
    const ROWS_MAX: usize = 256 << 10;

    /// Forgets the places if `view` is of another commit than theirs.
    pub fn follow(&mut self, view: &ResponseView) {
        if std::mem::replace(&mut self.txid, view.read_tx().txid()) != self.txid {
            self.places = Vec::new();
        }
    }

    /// Records the place of a row. The positions must ascend.
    pub fn set(&mut self, position: usize, place: Place, rows: usize) {
        if position < FoundPlaces::ROWS_MAX {
            self.places.reserve_exact(rows.min(FoundPlaces::ROWS_MAX) - self.places.len());
            self.places.resize(position, None);
            self.places.push(Some(place));
        }
    }

    pub fn get(&self, position: usize) -> Option<Place> {
        *self.places.get(position)?
    }

    pub fn bytes(&self) -> usize {
        self.places.capacity() * size_of::<Option<Place>>()
    }
}

/// Reads a row into its own allocation, so that it does not keep a whole database page in memory.
pub(super) fn copy_row(reader: &mut RowReader<'_>, at: Revision) -> Result<Bytes, Error> {
    let mut row = Vec::new();
    let exists =
        reader.append(at.into(), reader.place(at.into()), &mut row, |len, row| row.reserve_exact(len))?;
    exists.then(|| row.into()).ok_or_else(|| missing_row(at))
}
