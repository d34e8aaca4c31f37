//! The uncommitted rows of the `key` bucket, in ascending order.
//!
//! New rows belong to the *open* batch, and are appended to a growing tail. Taking a view or sealing the batch turns
//! the tail into an immutable *segment*, which views can share. A segment belongs to one batch, so a commit drops whole
//! segments. Deletes are not represented, because compaction deletes only committed rows.

use crate::row_key::RowKey;
use bytes::Bytes;
use std::{collections::VecDeque, sync::Arc};

/// The rows of the batch that is being filled are kept in immutable vectors (*segments*). When there are more than this
/// many, they are merged into one. Each view that is taken for a reader adds a segment, so without merging, many views
/// between two commits would slow down lookups and the taking of views.
const OPEN_SEGMENTS_MAX: usize = 64;

#[derive(Clone, Debug)]
pub(crate) struct Row {
    pub at: RowKey,
    pub value: Bytes,
}

pub(crate) type Segment = Arc<Vec<Row>>;

#[derive(Debug, Default)]
pub(crate) struct Rows {
    /// The uncommitted rows, in immutable vectors that readers can share. No vector is empty, and the revisions ascend
    /// within and across them.
    segments: VecDeque<Segment>,
    /// How many items at the end of `segments` belong to the batch that is still being filled.
    open_segments: usize,
    /// The newest rows, which have not been moved into `segments` (and so shared with readers) yet.
    tail: Vec<Row>,
    /// Number of rows in the batch that is still being filled.
    open: usize,
}

impl Rows {
    /// Adds a row. Panics unless `at` is greater than the key of the last buffered row.
    pub fn push(&mut self, at: RowKey, value: Bytes) {
        let last = self.tail.last().or_else(|| self.segments.back().and_then(|s| s.last()));
        assert!(last.is_none_or(|last| last.at < at), "row {at:?} does not ascend");
        self.tail.push(Row { at, value });
        self.open += 1;
    }

    pub fn get(&self, at: RowKey) -> Option<&Bytes> {
        if self.tail.first().is_some_and(|first| first.at <= at) {
            return find_in(&self.tail, at);
        }

        let (front, back) = self.segments.as_slices();
        find(front, at).or_else(|| find(back, at))
    }

    /// Number of rows in the batch that is still being filled.
    pub fn open(&self) -> usize {
        self.open
    }

    /// The main revision of the oldest row.
    pub fn first_main(&self) -> Option<i64> {
        let first = self.segments.front().and_then(|s| s.first()).or_else(|| self.tail.first());
        first.map(|row| row.at.main)
    }

    /// Ends the batch that is being filled, and returns its rows for committing. They stay readable here until
    /// [`Rows::drop_front`].
    pub fn seal(&mut self) -> Vec<Segment> {
        self.freeze();
        self.open = 0;
        let first = self.segments.len() - std::mem::take(&mut self.open_segments);
        self.segments.range(first..).cloned().collect()
    }

    /// Drops the rows of the oldest batch once it is committed. `segments` is the number of row vectors that [`Rows::seal`]
    /// returned for it.
    pub fn drop_front(&mut self, segments: usize) {
        assert!(segments <= self.segments.len() - self.open_segments, "a batch commits after it is sealed");
        self.segments.drain(..segments);
    }

    /// Returns all uncommitted rows as shared, immutable vectors, which a reader thread can keep.
    pub fn segments(&mut self) -> Vec<Segment> {
        self.freeze();
        self.segments.iter().cloned().collect()
    }

    /// Moves the newest rows (`tail`) into an immutable, shareable vector (a segment). If the batch that is being filled
    /// then has too many segments, merges them into one.
    fn freeze(&mut self) {
        if self.tail.is_empty() {
            return;
        }

        self.segments.push_back(Arc::new(std::mem::take(&mut self.tail)));
        self.open_segments += 1;

        if self.open_segments > OPEN_SEGMENTS_MAX {
            let first = self.segments.len() - self.open_segments;
            let merged = self.segments.drain(first..).flat_map(|s| s.iter().cloned().collect::<Vec<_>>());
            let merged = Arc::new(merged.collect());
            self.segments.push_back(merged);
            self.open_segments = 1;
        }
    }
}

/// Finds the value of the row with the key `at`. The rows must ascend within and across `segments`.
pub(crate) fn find(segments: &[Segment], at: RowKey) -> Option<&Bytes> {
    let segment = segments.partition_point(|s| s[0].at <= at).checked_sub(1)?;
    find_in(&segments[segment], at)
}

/// The position of the first row at or after `at`, as (segment, index in the segment).
pub(crate) fn lower_bound(segments: &[Segment], at: RowKey) -> (usize, usize) {
    let Some(segment) = segments.partition_point(|s| s[0].at <= at).checked_sub(1) else { return (0, 0) };
    (segment, segments[segment].partition_point(|row| row.at < at))
}

/// Finds `at` in `rows`, whose first row must be at or before `at`. Most revisions have exactly one row, so the index
/// `at.main - rows[0].at.main` is tried before a binary search.
fn find_in(rows: &[Row], at: RowKey) -> Option<&Bytes> {
    let distance = usize::try_from(at.main - rows[0].at.main).ok()?;
    let likely = &rows[distance.min(rows.len() - 1)];
    if likely.at == at {
        return Some(&likely.value);
    }

    let index = rows.binary_search_by(|row| row.at.cmp(&at)).ok()?;
    Some(&rows[index].value)
}
