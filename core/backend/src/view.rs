//! A consistent view of the `key` bucket for reader threads.

use crate::{
    Bucket, ReadTx, Result,
    row_key::{RowKey, TOMBSTONE_BYTES},
    rows::{self, Segment},
};
use bytes::Bytes;

/// An immutable view from [`crate::Buffer::view`], readable on any thread and cheap to clone.
#[derive(Clone, Debug)]
pub struct View {
    /// A read transaction of the last commit before the view was taken.
    pub read_tx: ReadTx,
    /// `key` rows not in `read_tx`, ascending.
    segments: Vec<Segment>,
}

impl View {
    pub(crate) fn new(read_tx: ReadTx, segments: Vec<Segment>) -> View {
        View { read_tx, segments }
    }

    /// One row of the `key` bucket.
    pub fn row(&self, at: RowKey) -> Result<Option<Bytes>> {
        self.reader().row(at)
    }

    pub fn reader(&self) -> RowReader<'_> {
        RowReader { view: self, last: bolt::LastLeaf::default(), row_bytes: 0, kept_bytes: 0, shared_at: 0 }
    }

    /// A cursor over the `key` bucket from revision (`main`, `sub`) upwards: committed rows, then uncommitted ones.
    pub fn rows(&self, main: i64, sub: i64) -> Result<RowCursor> {
        let from = RowKey { main, sub, tombstone: false };
        let committed = self.read_tx.cursor_at(Bucket::Key.name(), from.encode(&mut [0; TOMBSTONE_BYTES]))?;
        let (segment, index) = rows::lower_bound(&self.segments, from);
        Ok(RowCursor { committed: Some(committed), segments: self.segments.clone(), segment, index })
    }
}

/// Looks up many rows of a [`View`]. In the order of their revisions, they load each leaf once.
#[derive(Debug)]
pub struct RowReader<'a> {
    view: &'a View,
    last: bolt::LastLeaf,
    row_bytes: usize,
    kept_bytes: usize,
    /// `last.bytes_read` at the last leaf that was shared.
    shared_at: usize,
}

impl RowReader<'_> {
    pub fn row(&mut self, at: RowKey) -> Result<Option<Bytes>> {
        let View { read_tx, segments } = self.view;
        let row = match rows::find(segments, at) {
            Some(value) => Some(value.clone()),
            None => {
                read_tx.get_near(Bucket::Key.name(), at.encode(&mut [0; TOMBSTONE_BYTES]), &mut self.last)?
            }
        };

        self.row_bytes += row.as_ref().map_or(0, Bytes::len);
        Ok(row)
    }

    /// Call this for the last row if it is kept for long. If the kept rows mostly fill their leaves, returns the further bytes that
    /// this one keeps alive. Otherwise the caller should copy it.
    pub fn share_leaf(&mut self, row: &[u8]) -> Option<usize> {
        let leaf_bytes = self.last.size_around(row)?;
        let read = self.last.bytes_read;
        self.kept_bytes += row.len();
        if self.shared_at == read {
            return Some(0);
        }

        let is_dense = 4 * self.kept_bytes >= 3 * read || 4 * row.len() >= 3 * leaf_bytes;
        if is_dense {
            self.shared_at = read;
        }
        is_dense.then_some(leaf_bytes)
    }

    /// A measure of the work so far: the bytes of the rows, and those of their leaves.
    pub fn bytes_read(&self) -> usize {
        self.row_bytes + self.last.bytes_read
    }
}

/// Walks the rows of a [`View`].
#[derive(Debug)]
pub struct RowCursor {
    /// The cursor over the committed rows; `None` once they are exhausted.
    committed: Option<bolt::Cursor>,
    segments: Vec<Segment>,
    segment: usize,
    index: usize,
}

impl RowCursor {
    /// The next row, or `None` at the end.
    #[allow(clippy::should_implement_trait)]
    pub fn next(&mut self) -> Result<Option<(RowKey, Bytes)>> {
        if let Some(committed) = &mut self.committed {
            if let Some((key, value)) = committed.next()? {
                return Ok(Some((RowKey::read(&key)?, value)));
            }
            self.committed = None;
        }

        // Every uncommitted row is greater than every committed one, so the two need no merge.
        while let Some(segment) = self.segments.get(self.segment) {
            if let Some(row) = segment.get(self.index) {
                self.index += 1;
                return Ok(Some((row.at, row.value.clone())));
            }
            self.segment += 1;
            self.index = 0;
        }
        Ok(None)
    }
}
