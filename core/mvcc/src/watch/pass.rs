//! A pass over history: a piece of past changes, which a reader thread loads and sorts for all watchers that lack it.

use super::{StreamId, stored::PreviousRow};
use crate::{Change, Error, KeyRange, Mvcc, history};
use backend::View;
use std::sync::Arc;

/// Maximum number of main revisions that one pass over history reads.
pub const REVISIONS_PER_PASS_MAX: usize = 1000;

/// Limit on the previous values that one turn finds in the key index, about a millisecond of work.
const LOOKUPS_PER_SLICE: usize = 4096;

/// A pass that has yet to be read.
#[derive(Debug)]
pub struct CatchUp {
    /// First revision to read.
    pub(super) from: i64,
    /// Last revision to read: the store's current revision when the pass began.
    pub(super) to: i64,
    /// The stream for which the pass was begun. It is served first.
    pub(super) stream: StreamId,
    /// Watchers from this key on are younger than the pass. A compaction may have preceded them, so it skips them.
    pub(super) next_key: usize,
}

/// The result of a pass, for [`super::Hub::caught_up`].
#[derive(Debug)]
pub struct History {
    pub(super) pass: CatchUp,
    pub(super) view: Arc<View>,
    /// All changes in `pass.from..next`.
    pub(super) changes: Vec<Change>,
    pub(super) next: i64,
    /// The indexes of `changes`, ordered by their keys.
    by_key: Vec<usize>,
    /// The result of [`History::find_previous_rows`] so far.
    previous_rows: Vec<PreviousRow>,
}

impl CatchUp {
    /// Reads the pass from a view that was taken when it began. Runs on any thread.
    pub fn read(self, view: View, revisions_max: usize) -> Result<History, Error> {
        let (changes, next) = history(&view, self.from, self.to + 1, revisions_max)?;

        let mut by_key = Vec::from_iter(0..changes.len());
        by_key.sort_by_cached_key(|index| changes[*index].key());
        Ok(History { pass: self, view: Arc::new(view), changes, next, by_key, previous_rows: Vec::new() })
    }
}

impl History {
    /// The indexes of the changes in a range, ordered by their keys.
    pub(super) fn within(&self, range: &KeyRange) -> &[usize] {
        let key = |index: &usize| self.changes[*index].key();
        let rest = &self.by_key[self.by_key.partition_point(|index| key(index) < range.key)..];
        &rest[..rest.partition_point(|index| range.contains(key(index)))]
    }

    /// True if the pass has a large revision, within which it cannot end. Its previous values then need several turns.
    pub(super) fn is_long(&self) -> bool {
        self.changes.len() > LOOKUPS_PER_SLICE
    }

    /// Finds the next slice of previous values. Returns them all once they are complete.
    pub(super) fn find_previous_rows(&mut self, mvcc: &Mvcc) -> Option<Arc<Vec<PreviousRow>>> {
        let rest = &self.changes[self.previous_rows.len()..];
        self.previous_rows.reserve_exact(rest.len());
        self.previous_rows
            .extend(rest.iter().take(LOOKUPS_PER_SLICE).map(|change| PreviousRow::find(change, mvcc)));

        (rest.len() <= LOOKUPS_PER_SLICE).then(|| Arc::new(std::mem::take(&mut self.previous_rows)))
    }
}
