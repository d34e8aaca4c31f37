//! Walks the stored puts of a key range in the index, old versions included, without reading their rows.

use crate::{KeyRange, Mvcc, RangeEnd, Revision, versions::Dropped};
use backend::row_key::RowKey;
use bytes::Bytes;
use std::ops::ControlFlow;

/// A walk over the stored puts of a key range, by key and then by revision. It sees the changes between its steps.
#[derive(Debug)]
pub struct PutWalk {
    /// The keys that are not finished yet.
    range: KeyRange,
    /// The main revision at which the walk continues within the first key of `range`.
    from: i64,
    revision: i64,
}

/// One stored put of a key.
#[derive(Clone, Copy, Debug)]
pub struct StoredPut<'a> {
    pub key: &'a [u8],
    pub at: Revision,
    /// True if a compaction at the walk's revision would remove this put.
    pub is_superseded: bool,
}

impl PutWalk {
    /// The walk visits the puts up to the main revision `revision`.
    pub fn new(range: KeyRange, revision: i64) -> PutWalk {
        PutWalk { range, from: 0, revision }
    }

    /// Passes about `budget` keys and versions, and calls `visit` with each put. Returns true at the end of the range.
    pub fn step(&mut self, mvcc: &Mvcc, budget: usize, mut visit: impl FnMut(StoredPut<'_>)) -> bool {
        self.step_rows(mvcc, budget, |key, row, is_current| {
            if !row.tombstone {
                visit(StoredPut { key, at: row.into(), is_superseded: !is_current });
            }
        })
    }

    /// Like [`PutWalk::step`], with the deletions. `visit` gets the key, the row, and whether that has the key's value at
    /// the walk's revision.
    pub(crate) fn step_rows(
        &mut self,
        mvcc: &Mvcc,
        mut budget: usize,
        mut visit: impl FnMut(&[u8], RowKey, bool),
    ) -> bool {
        let mut resume = None;
        mvcc.index.each(&self.range, |key, latest| {
            let from = if self.from > 0 && *key == *self.range.key { self.from } else { 0 };
            let kept =
                mvcc.index.version_before(latest, Revision::after(self.revision)).map(|found| found.modified);
            for row in mvcc.index.rows_of(latest, from) {
                if budget == 0 {
                    resume = Some((Bytes::copy_from_slice(key), row.main));
                    return ControlFlow::Break(());
                }
                budget -= 1;
                if row.main > self.revision {
                    break;
                }
                visit(key, row, kept == Some(row.into()));
            }
            ControlFlow::Continue(())
        });

        let Some((key, from)) = resume else { return true };
        (self.range.key, self.from) = (key, from);
        false
    }
}

impl Mvcc {
    /// The rows that have the values of the existing keys, in ascending order. It takes eight bytes for each key.
    pub fn current_rows(&self) -> impl Iterator<Item = RowKey> + use<> {
        let mut rows = Dropped::default();
        self.index.each(&KeyRange { key: Bytes::new(), end: RangeEnd::Open }, |_, latest| {
            if latest.is_live() {
                rows.add(latest.row());
            }
            ControlFlow::Continue(())
        });
        std::iter::from_fn(move || rows.pop_if(|_| true))
    }
}
