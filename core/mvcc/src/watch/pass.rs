//! A *pass over history*: a reader thread loads a span of past changes and sorts them by key, for all lagging watchers whose
//! next revision is in that span. A pass for watchers of few keys loads only the rows that the key index lists for them.

use super::{StreamId, stored::PreviousRow};
use crate::{
    Change, Error, KeyRange, Mvcc, RangeEnd,
    history::{history, history_at},
};
use backend::{View, row_key::RowKey};
use std::{collections::BTreeSet, ops::ControlFlow, sync::Arc};

/// Maximum number of main revisions that one pass over history reads.
pub const REVISIONS_PER_PASS_MAX: usize = 1000;

/// A pass for few keys takes no further range once it would have this many rows and keys.
const ROWS_PER_PASS_MAX: usize = 2 * REVISIONS_PER_PASS_MAX;

/// Maximum number of `prev_kv` lookups in the key index per turn of the main loop, about a millisecond of work.
const LOOKUPS_PER_SLICE: usize = 4096;

/// A job that reads a span of past changes for lagging watchers. Run it with [`CatchUp::read`].
#[derive(Debug)]
pub struct CatchUp {
    /// First revision to read.
    pub(super) from: i64,
    /// Last revision to read: at most the store's current revision when this job was created.
    pub(super) to: i64,
    /// The only keys whose changes are read; `None` for all keys.
    pub(super) only: Option<KeyRows>,
    /// The stream for which this read of history was started. Its watchers are served first.
    pub(super) stream: StreamId,
    /// The key that `Hub::watchers` would have given to the next watcher when this job was created. Watchers created later
    /// are not served from this job, because their start revision may have been compacted meanwhile, and they must then get
    /// an error.
    pub(super) next_key: usize,
}

/// Some ranges, and all their rows in the span of a pass.
#[derive(Debug)]
pub(super) struct KeyRows {
    ranges: BTreeSet<KeyRange>,
    rows: Vec<RowKey>,
}

/// The past changes that [`CatchUp::read`] has loaded, to be passed to [`super::Hub::caught_up`].
#[derive(Debug)]
pub struct History {
    pub(super) pass: CatchUp,
    pub(super) view: Arc<View>,
    /// The changes of the pass's keys with a main revision in `pass.from..next`, in revision order.
    pub(super) changes: Vec<Change>,
    pub(super) next: i64,
    /// The indexes of `changes`, ordered by their keys.
    by_key: Vec<usize>,
    /// Where the `prev_kv` of each change is stored, as far as [`History::find_previous_rows`] has looked them up.
    previous_rows: Vec<PreviousRow>,
}

impl CatchUp {
    /// Limits the pass to the first of the watchers' `ranges`, if it has few keys and rows. For a single key with many rows,
    /// the pass ends early. Further ranges are added for as long as they fit.
    pub(super) fn narrow_to<'a>(&mut self, ranges: impl Iterator<Item = &'a KeyRange>, mvcc: &Mvcc) {
        let index = mvcc.index();
        let mut ranges = ranges.peekable();
        let Some(first) = ranges.peek().filter(|_| index.has_all_rows_from(self.from)) else { return };
        if first.end == RangeEnd::Single
            && let Some(last) = index.rows_from(&first.key, self.from).nth(REVISIONS_PER_PASS_MAX)
        {
            self.to = last.main;
        }

        let mut only = KeyRows { ranges: BTreeSet::new(), rows: Vec::new() };
        let mut room = ROWS_PER_PASS_MAX;
        for range in ranges {
            if only.ranges.contains(range) {
                continue;
            }
            let count = only.rows.len();
            index.each(range, |_, latest| {
                let rows = index.rows_of(latest, self.from).take_while(|row| row.main <= self.to);
                let before = only.rows.len();
                only.rows.extend(rows.take(room));
                room -= (only.rows.len() - before).max(1);
                if room == 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            });
            if room == 0 {
                only.rows.truncate(count);
                break;
            }
            only.ranges.insert(range.clone());
        }
        self.only = Some(only).filter(|only| !only.ranges.is_empty());
    }

    /// Reads the past changes, at most `revisions_max` revisions. `view` must have been taken when this job was
    /// created. Runs on any thread.
    pub fn read(mut self, view: View, revisions_max: usize) -> Result<History, Error> {
        let (changes, next) = match &mut self.only {
            Some(KeyRows { rows, .. }) => {
                rows.sort_unstable();
                rows.dedup();
                history_at(&view, rows, self.to + 1, revisions_max)?
            }
            None => history(&view, self.from, self.to + 1, revisions_max)?,
        };

        let mut by_key = Vec::from_iter(0..changes.len());
        by_key.sort_by_cached_key(|index| changes[*index].key());
        Ok(History { pass: self, view: Arc::new(view), changes, next, by_key, previous_rows: Vec::new() })
    }
}

impl History {
    /// True if the pass has read all changes in a range.
    pub(super) fn covers(&self, range: &KeyRange) -> bool {
        self.pass.only.as_ref().is_none_or(|only| only.ranges.contains(range))
    }

    /// The indexes of the changes in a range, ordered by their keys.
    pub(super) fn within(&self, range: &KeyRange) -> &[usize] {
        let key = |index: &usize| self.changes[*index].key();
        let rest = &self.by_key[self.by_key.partition_point(|index| key(index) < range.key)..];
        &rest[..rest.partition_point(|index| range.contains(key(index)))]
    }

    /// True if there are too many changes to look up their `prev_kv` in one turn of the main loop. That happens when a
    /// revision has many changes, because a read never stops within a revision.
    pub(super) fn is_long(&self) -> bool {
        self.changes.len() > LOOKUPS_PER_SLICE
    }

    /// Looks up where the `prev_kv` of the next [`LOOKUPS_PER_SLICE`] changes is stored. Returns the list for all
    /// changes once it is complete, and `None` until then.
    pub(super) fn find_previous_rows(&mut self, mvcc: &Mvcc) -> Option<Arc<Vec<PreviousRow>>> {
        let rest = &self.changes[self.previous_rows.len()..];
        self.previous_rows.reserve_exact(rest.len());
        self.previous_rows
            .extend(rest.iter().take(LOOKUPS_PER_SLICE).map(|change| PreviousRow::find(change, mvcc)));

        (rest.len() <= LOOKUPS_PER_SLICE).then(|| Arc::new(std::mem::take(&mut self.previous_rows)))
    }
}
