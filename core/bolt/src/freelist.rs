//! The freelist: pages that are free, and freed pages that are *blocked* because an open commit may still reach them. A
//! commit is open while a reader or the store holds it.
//!
//! A page allocated by transaction A and freed by transaction T is visible to the commits of transactions A..T (excluding
//! T). The page is reusable once none of those commits is open, even if an older commit is still open.
//!
//! Invariants: free extents (runs of consecutive pages) neither overlap nor touch; a blocked page is listed under
//! exactly one of the open commits that may reach it.

use rustc_hash::FxHashMap;
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of pages for which the freelist remembers the transaction that allocated them. Any further page is
/// treated as allocated by transaction 0, and so as visible to all older readers. That is safe, and only delays the page's
/// reuse.
const TRACKED_ALLOCATIONS_MAX: usize = 1 << 20;

/// A run of consecutive pages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extent {
    pub start: u64,
    pub len: u64,
}

#[derive(Clone, Copy, Debug)]
struct Blocked {
    extent: Extent,
    allocated_txid: u64,
    /// ID of the transaction that freed the extent.
    freed: u64,
}

#[derive(Debug, Default)]
pub struct FreePages {
    /// Maps the first page of each free extent to its length.
    extents: BTreeMap<u64, u64>,
    /// The free extents as (length, start), for best-fit allocation.
    by_len: BTreeSet<(u64, u64)>,
    /// Freed runs of pages that cannot be reused yet, because a reader of an older commit may still see them. The map's key
    /// is the transaction ID of that commit.
    blocked: BTreeMap<u64, Vec<Blocked>>,
    /// Number of pages in `extents`.
    free: u64,
    /// Number of pages in `blocked`.
    waiting: u64,
    /// Maps the first page of an allocation to the ID of the transaction that allocated it. Readers of earlier commits
    /// cannot see that page, so they need not delay its reuse. Entries are kept only while such a reader exists.
    allocated_by: FxHashMap<u64, u64>,
    /// The highest transaction ID that was recorded in `allocated_by`.
    newest_allocation: u64,
}

impl FreePages {
    /// Number of free pages, including those that cannot be reused yet because a reader may still see them.
    pub fn count(&self) -> u64 {
        self.free + self.waiting
    }

    pub fn blocked_count(&self) -> u64 {
        self.waiting
    }

    /// Adds a run of pages that no reader can see any more, which makes them available for allocation.
    pub fn insert(&mut self, extent: Extent) {
        let Extent { mut start, mut len } = extent;
        self.free += len;

        // Merge the new run of free pages with the free runs directly before and after it.
        if let Some((&before, &before_len)) = self.extents.range(..start).next_back() {
            assert!(before + before_len <= start, "page {start} is freed twice");
            if before + before_len == start {
                self.remove_extent(before, before_len);
                start = before;
                len += before_len;
            }
        }

        if let Some((&after, &after_len)) = self.extents.range(start..).next() {
            assert!(start + len <= after, "page {after} is freed twice");
            if start + len == after {
                self.remove_extent(after, after_len);
                len += after_len;
            }
        }

        self.add_extent(start, len);
    }

    /// Allocates `pages` consecutive pages and returns the first ID. A single page is the lowest free page; several
    /// pages come from the shortest extent that is long enough.
    pub fn allocate(&mut self, pages: u64) -> Option<u64> {
        let (start, len) = if pages == 1 {
            self.extents.first_key_value().map(|(start, len)| (*start, *len))?
        } else {
            self.by_len.range((pages, 0)..).next().map(|(len, start)| (*start, *len))?
        };

        self.remove_extent(start, len);
        if len > pages {
            self.add_extent(start + pages, len - pages);
        }
        self.free -= pages;
        Some(start)
    }

    fn remove_extent(&mut self, start: u64, len: u64) {
        self.extents.remove(&start);
        self.by_len.remove(&(len, start));
    }

    fn add_extent(&mut self, start: u64, len: u64) {
        self.extents.insert(start, len);
        self.by_len.insert((len, start));
    }

    /// Records that transaction `txid` allocated the pages that begin at `start`. `open` lists the transaction IDs of the
    /// commits that can still be read, ascending.
    pub fn allocated(&mut self, start: u64, txid: u64, open: &[u64]) {
        // Recording which transaction allocated a page allows its earlier reuse only while a reader holds a commit older
        // than the newest one. Otherwise skip the record.
        let matters = open.first().is_some_and(|oldest| oldest + 1 < txid);
        if matters && self.allocated_by.len() < TRACKED_ALLOCATIONS_MAX {
            self.allocated_by.insert(start, txid);
            self.newest_allocation = txid;
        } else {
            // Drop any stale record of an earlier allocation of this page.
            self.allocated_by.remove(&start);
        }
    }

    /// Adds the runs of pages that the committed transaction `txid` has freed. Each run becomes reusable at once, unless a
    /// reader may still see it. `open` lists the transaction IDs of the earlier commits that readers hold, ascending.
    pub fn release(&mut self, freed: impl IntoIterator<Item = Extent>, txid: u64, open: &[u64]) {
        for extent in freed {
            let allocated_txid = self.allocated_by.remove(&extent.start).unwrap_or(0);
            self.free_or_block(Blocked { extent, allocated_txid, freed: txid }, open);
        }
    }

    /// Makes freed pages reusable once no reader can see them. `open` lists the transaction IDs of the commits that can
    /// still be read. Only pages that were waiting for a commit that is absent from `open` are examined.
    pub fn unblock(&mut self, open: &[u64]) {
        let closed: Vec<u64> =
            self.blocked.keys().copied().filter(|txid| open.binary_search(txid).is_err()).collect();
        for txid in closed {
            for blocked in self.blocked.remove(&txid).unwrap_or_default() {
                self.waiting -= blocked.extent.len;
                self.free_or_block(blocked, open);
            }
        }

        // Knowing which transaction allocated a page allows its earlier reuse only while a reader holds a commit older than
        // that transaction. Once no such reader is left, clear all these records.
        if open.first().is_none_or(|oldest| *oldest >= self.newest_allocation) {
            self.allocated_by.clear();
        }
    }

    fn free_or_block(&mut self, blocked: Blocked, open: &[u64]) {
        // If readers may still see the freed pages, make the pages wait for the oldest commit that can see them. Its
        // readers probably finish last, so the pages have to be examined again least often.
        let at = open.partition_point(|txid| *txid < blocked.allocated_txid);
        match open.get(at) {
            Some(txid) if *txid < blocked.freed => {
                self.waiting += blocked.extent.len;
                self.blocked.entry(*txid).or_default().push(blocked);
            }
            _ => self.insert(blocked.extent),
        }
    }

    #[cfg(test)]
    fn pages(&self) -> Vec<u64> {
        self.extents.iter().flat_map(|(start, len)| *start..start + len).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn extent(start: u64, len: u64) -> Extent {
        Extent { start, len }
    }

    #[test]
    fn extents_join_and_split() {
        let mut free = FreePages::default();
        for (start, len) in [(10, 2), (20, 3), (12, 8), (5, 1)] {
            free.insert(extent(start, len));
        }
        assert_eq!(free.extents, BTreeMap::from([(5, 1), (10, 13)]));
        assert_eq!(free.by_len, BTreeSet::from([(1, 5), (13, 10)]));
        assert_eq!(free.allocate(14), None);
        assert_eq!(free.allocate(1), Some(5));
        assert_eq!(free.allocate(2), Some(10));
        free.insert(extent(30, 2));
        assert_eq!(free.allocate(2), Some(30), "the shortest run that suffices");
        assert_eq!(free.allocate(1), Some(12));
        assert_eq!((free.count(), free.pages()), (10, (13..23).collect()));
    }

    #[test]
    #[should_panic(expected = "freed twice")]
    fn a_double_free_panics() {
        let mut free = FreePages::default();
        free.insert(extent(10, 5));
        free.insert(extent(12, 1));
    }

    /// A long-lived reader of commit 3 prevents the reuse of the pages that it can see, but not of pages allocated after
    /// commit 3.
    #[test]
    fn reuse_waits_for_the_commits_that_reach_the_page() {
        let mut free = FreePages::default();
        free.allocated(100, 5, &[3, 4]);
        free.release([extent(50, 1)], 5, &[3, 4]);
        free.release([extent(100, 2)], 6, &[3, 5]);
        assert_eq!((free.count(), free.pages()), (3, vec![]));
        free.unblock(&[3, 6]);
        assert_eq!(free.pages(), [100, 101]);
        free.unblock(&[6, 7]);
        assert_eq!(free.pages(), [50, 100, 101]);
        assert_eq!(free.count(), 3);
        assert!(free.allocated_by.is_empty() && free.blocked.is_empty());
    }

    #[test]
    fn a_reallocated_page_forgets_its_earlier_allocation() {
        let mut free = FreePages::default();
        free.allocated(100, 9, &[3]);
        free.allocated(100, 10, &[9]);
        free.release([extent(100, 1)], 12, &[5]);
        assert_eq!(free.pages(), [0; 0], "commit 5 may reach it");
    }
}
