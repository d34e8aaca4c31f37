//! A consistent view of the `key` bucket for reader threads.

use crate::{
    Bucket, ReadTx, Result,
    row_key::{PUT_BYTES, RowKey, TOMBSTONE_BYTES},
    rows::{self, Row, Segment},
};
use bolt::{Listed, Place};
use bytes::Bytes;

/// The value of [`bolt::Options::listed`] for a member's database.
pub const LISTED: Listed = Listed { bucket: Bucket::Key.name(), numbering: number_of_put };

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
        match rows::find(&self.segments, at) {
            Some(value) => Ok(Some(value.clone())),
            None => self.read_tx.get(Bucket::Key.name(), at.encode(&mut [0; TOMBSTONE_BYTES])),
        }
    }

    /// Creates a reader for the many row lookups of a range request. See [`ReadTx::list_reader`].
    pub fn reader(&self) -> RowReader<'_> {
        RowReader { segments: &self.segments, committed: self.read_tx.list_reader(LISTED) }
    }

    /// A cursor over the `key` bucket from revision (`main`, `sub`) upwards: committed rows, then uncommitted ones.
    pub fn rows(&self, main: i64, sub: i64) -> Result<RowCursor> {
        let from = RowKey { main, sub, tombstone: false };
        let committed = self.read_tx.cursor_at(Bucket::Key.name(), from.encode(&mut [0; TOMBSTONE_BYTES]))?;
        let (segment, index) = rows::lower_bound(&self.segments, from);
        let uncommitted = Uncommitted { segments: self.segments.clone(), segment, index };
        Ok(RowCursor { committed: Some(committed), uncommitted })
    }
}

/// Number of bits for the sub revision when a revision is packed into 64 bits. That leaves 53 bits for the main revision.
/// It needs that many because a restore raises the revision to a large number that is derived from the current time.
const SUB_BITS: u32 = 11;

/// Packs a key of the `key` bucket (a revision) into the 64-bit number under which bolt remembers the value's position in
/// the file. Returns `None` for a tombstone, which no range request returns. Also returns `None` for the rare revision that
/// does not fit; its value is then only slower to read.
fn number_of_put(key: &[u8]) -> Option<u64> {
    if key.len() != PUT_BYTES {
        return None;
    }

    let at = RowKey::decode(key)?;
    let sub = u64::try_from(at.sub).ok().filter(|sub| *sub < 1 << SUB_BITS)?;
    Some((at.main as u64).checked_mul(1 << SUB_BITS)? | sub)
}

/// Reads many rows of a [`View`]. Its methods are those of [`bolt::ListReader`], with the uncommitted rows added.
#[derive(Debug)]
pub struct RowReader<'a> {
    segments: &'a [Segment],
    committed: bolt::ListReader<'a>,
}

impl RowReader<'_> {
    pub fn mark_long(&mut self) {
        self.committed.mark_long();
    }

    /// `None` for an uncommitted row too.
    pub fn place(&self, at: RowKey) -> Option<Place> {
        self.committed.place(at.encode(&mut [0; TOMBSTONE_BYTES]))
    }

    /// The length of the row, if it is known without I/O. `place` is the result of [`RowReader::place`].
    pub fn known_len(&self, at: RowKey, place: Option<Place>) -> Option<usize> {
        place.map(Place::bytes).or_else(|| rows::find(self.segments, at).map(Bytes::len))
    }

    pub fn is_cached(&self, at: RowKey) -> Option<bool> {
        self.committed.is_cached(at.encode(&mut [0; TOMBSTONE_BYTES]))
    }

    pub fn append(
        &mut self,
        at: RowKey,
        place: Option<Place>,
        out: &mut Vec<u8>,
        head: impl Fn(usize, &mut Vec<u8>),
    ) -> Result<bool> {
        let Some(row) = rows::find(self.segments, at) else {
            return self.committed.append(at.encode(&mut [0; TOMBSTONE_BYTES]), place, out, head);
        };
        head(row.len(), out);
        out.extend_from_slice(row);
        Ok(true)
    }

    pub fn load(&mut self, at: RowKey) -> Result<Option<&[u8]>> {
        match rows::find(self.segments, at) {
            Some(row) => Ok(Some(row)),
            None => self.committed.load(at.encode(&mut [0; TOMBSTONE_BYTES])),
        }
    }

    pub fn bytes_read(&self) -> usize {
        self.committed.bytes_read()
    }
}

/// Walks the rows of a [`View`].
#[derive(Debug)]
pub struct RowCursor {
    /// The cursor over the committed rows; `None` once they are exhausted.
    committed: Option<bolt::Cursor>,
    /// The uncommitted rows, which are returned after the committed ones. They all have higher revisions than any committed
    /// row, so the two sequences need no merging.
    uncommitted: Uncommitted,
}

impl RowCursor {
    /// Makes the cursor read leaves that lie close together in the file with one system call, which suits long scans. See
    /// [`bolt::Cursor::in_runs`].
    #[must_use]
    pub fn in_runs(self) -> RowCursor {
        RowCursor { committed: self.committed.map(bolt::Cursor::in_runs), ..self }
    }

    /// The next row, or `None` at the end.
    #[allow(clippy::should_implement_trait)]
    pub fn next(&mut self) -> Result<Option<(RowKey, Bytes)>> {
        if let Some(committed) = &mut self.committed {
            if let Some((key, value)) = committed.next()? {
                return Ok(Some((RowKey::read(&key)?, value)));
            }
            self.committed = None;
        }

        Ok(self.uncommitted.next().map(|row| (row.at, row.value.clone())))
    }

    /// Like [`RowCursor::next`], but borrows the value, which saves updating a reference count.
    pub fn next_borrowed(&mut self) -> Result<Option<(RowKey, &[u8])>> {
        if let Some(committed) = &mut self.committed
            && let Some((key, value)) = committed.next_borrowed()?
        {
            return Ok(Some((RowKey::read(key)?, value)));
        }
        Ok(self.uncommitted.next().map(|row| (row.at, &row.value[..])))
    }
}

#[derive(Debug)]
struct Uncommitted {
    segments: Vec<Segment>,
    segment: usize,
    index: usize,
}

impl Uncommitted {
    fn next(&mut self) -> Option<&Row> {
        while let Some(segment) = self.segments.get(self.segment) {
            if let Some(row) = segment.get(self.index) {
                self.index += 1;
                return Some(row);
            }
            self.segment += 1;
            self.index = 0;
        }
        None
    }
}
