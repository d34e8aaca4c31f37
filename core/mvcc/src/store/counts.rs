//! Caches the key counts of paginated Range requests, so that reading a whole range page by page takes linear time.
//!
//! Each response's `count` is the number of all keys from the page's start to the end of the range. The state at a past revision
//! never changes, so the next page at that revision walks only its own keys, and adds the cached number of the keys after them.

use crate::{KeyRange, RangeEnd, Revision, key::Key};
use std::collections::VecDeque;

/// Maximum number of cached counts. Each client that is paginating through a range needs one.
const COUNTS_MAX: usize = 256;
/// The number of keys after a page of a paginated range is cached only if it is at least this large. Fewer keys can be
/// counted in a single scan step anyway.
const FOLLOWING_MIN: i64 = 1000;
/// A range's key count is not cached if the page's last key and the range end together exceed this many bytes. That limits
/// the cache to a megabyte.
const KEY_BYTES_MAX: usize = 4 << 10;

/// The number of keys that follow `key` in a range that ends at `end`, just before the revision `before`.
/// `key` itself exists at that revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Count {
    pub before: Revision,
    pub end: RangeEnd,
    pub key: Key,
    pub following: i64,
}

/// The cached key counts of paginated ranges, oldest first.
#[derive(Debug, Default)]
pub(super) struct Counts(VecDeque<Count>);

impl Counts {
    /// Among the cached counts with this revision and range end, returns the one with the lowest key at or after the
    /// start of `range`.
    pub fn nearest(&self, range: &KeyRange, before: Revision) -> Option<&Count> {
        let applies = |count: &&Count| {
            count.before == before && count.end == range.end && range.key <= count.key.as_slice()
        };
        self.0.iter().filter(applies).min_by_key(|count| &count.key)
    }

    /// Caches the number of keys that follow a page of a paginated range. `used` is the cached count from the previous page,
    /// if this page has used one. It is removed, so that a client that pages quickly does not evict the counts of slower
    /// clients.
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

        // Copy the range end, because a slice of the request would keep the whole request in memory.
        if let RangeEnd::Before(end) = &mut count.end {
            *end = end.to_vec().into();
        }
        if self.0.len() == COUNTS_MAX {
            self.0.pop_front();
        }
        self.0.push_back(count);
    }
}
