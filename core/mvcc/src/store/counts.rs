//! Remembers how many keys follow a page, so that reading a range in pages takes linear time.
//!
//! Each page reports the number of all remaining keys. A past revision never changes, so the next page at that revision walks only
//! its own keys, and adds the remembered rest.

use crate::{KeyRange, RangeEnd, Revision, key::Key};
use std::collections::VecDeque;

/// The number of clients that can read pages at the same time, each with a count of its own.
const COUNTS_MAX: usize = 256;
/// Fewer keys than this are walked in one turn anyway.
const FOLLOWING_MIN: i64 = 1000;
/// The limit on a count's key and range end together, so that all counts take a megabyte at most.
const KEY_BYTES_MAX: usize = 4 << 10;

/// The number of keys that follow `key` in a range that ends at `end`, just before the revision `before`. `key` itself exists there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Count {
    pub before: Revision,
    pub end: RangeEnd,
    pub key: Key,
    pub following: i64,
}

/// The oldest count is first.
#[derive(Debug, Default)]
pub(super) struct Counts(VecDeque<Count>);

impl Counts {
    /// Returns the count whose key is the first in `range`.
    pub fn nearest(&self, range: &KeyRange, before: Revision) -> Option<&Count> {
        let applies = |count: &&Count| {
            count.before == before && count.end == range.end && range.key <= count.key.as_slice()
        };
        self.0.iter().filter(applies).min_by_key(|count| &count.key)
    }

    /// Adds the count of a page. It replaces the one that the page has `used`, so a fast client evicts no count of a slow one.
    pub fn add(&mut self, mut count: Count, used: Option<&Count>) {
        if let Some(used) = used.filter(|used| used.key <= count.key)
            && let Some(index) = self.0.iter().position(|count| count == used)
        {
            self.0.remove(index);
        }

        let end_bytes = if let RangeEnd::Before(end) = &count.end { end.len() } else { 0 };
        if count.following < FOLLOWING_MIN || count.key.as_slice().len() + end_bytes > KEY_BYTES_MAX {
            return;
        }

        // A slice would keep the whole request alive.
        if let RangeEnd::Before(end) = &mut count.end {
            *end = end.to_vec().into();
        }
        if self.0.len() == COUNTS_MAX {
            self.0.pop_front();
        }
        self.0.push_back(count);
    }
}
