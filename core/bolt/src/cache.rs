//! The cache of clean pages, shared by the writer and all readers of one file.
//!
//! On a miss, the caller reads the page and inserts it, so no lock is held during I/O. Pages are spread over shards,
//! and each shard evicts with the CLOCK algorithm. A page that was just written starts with its `referenced` bit set. A
//! page that was read starts with the bit clear, so that one long scan cannot evict pages in regular use.
//!
//! The cache starts at a fraction of its maximum size and grows with each miss. Pages that are written and never read
//! therefore occupy little memory.
//!
//! Cursors and write transactions add almost no pages; otherwise hashing the database would evict the pages that single-key
//! reads need. A compaction does cache the pages that it is about to change, so that the thread that commits its deletions
//! need not read them again.
//!
//! Invariant: if any reader can reach a page, its cached copy equals the page in the file. A commit overwrites only
//! pages that no reader can reach, and it replaces their cached copies too.

use crate::page::Page;
use rustc_hash::FxHashMap;
use std::sync::{Mutex, MutexGuard};

/// Maximum number of shards; a power of two.
const SHARDS_MAX: usize = 16;
/// Minimum capacity of a shard in bytes. A cache that is smaller than this has a single shard.
const SHARD_BYTES_MIN: usize = 1 << 20;
/// Bookkeeping bytes charged to each entry in addition to its page.
const ENTRY_BYTES: usize = 96;
/// A cache shard starts with a capacity of `maximum capacity / INITIAL_DIVISOR`, but at least [`INITIAL_BYTES_MIN`].
const INITIAL_DIVISOR: usize = 16;
const INITIAL_BYTES_MIN: usize = 256 << 10;
/// A miss raises a shard's capacity by this multiple of the page's size. The default cache reaches its maximum after
/// about 1,000 misses.
const GROWTH_PER_MISS: usize = 8;

#[derive(Debug)]
pub struct PageCache {
    /// The number of shards is a power of two. A shard's lock is held only for a map operation and for eviction.
    shards: Vec<Mutex<Shard>>,
    bytes_max: usize,
}

#[derive(Debug, Default)]
struct Shard {
    /// Page number to its index in `slots`.
    index: FxHashMap<u64, u32>,
    slots: Vec<Slot>,
    /// Indexes of the unused entries of `slots`.
    vacant: Vec<u32>,
    /// The CLOCK hand: the index in `slots` of the next candidate for eviction.
    hand: usize,
    bytes: usize,
    /// The current limit on `bytes`, which a single large page may exceed. It grows up to `bytes_max`.
    capacity: usize,
    bytes_max: usize,
}

#[derive(Debug)]
struct Slot {
    id: u64,
    /// `None` in a vacant slot.
    page: Option<Page>,
    referenced: bool,
}

impl PageCache {
    /// A cache of at most `bytes` of pages.
    pub fn new(bytes: usize) -> PageCache {
        let shards = (bytes / SHARD_BYTES_MIN).clamp(1, SHARDS_MAX);
        let shards = 1 << shards.ilog2();
        let bytes_max = bytes / shards;
        let capacity = (bytes_max / INITIAL_DIVISOR).max(INITIAL_BYTES_MIN).min(bytes_max);
        let shard = || Mutex::new(Shard { capacity, bytes_max, ..Shard::default() });
        PageCache { shards: (0..shards).map(|_| shard()).collect(), bytes_max: bytes }
    }

    pub fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    pub fn get(&self, id: u64) -> Option<Page> {
        let mut shard = self.shard(id);
        let slot = *shard.index.get(&id)?;
        let slot = &mut shard.slots[slot as usize];
        slot.referenced = true;
        slot.page.clone()
    }

    /// Like [`PageCache::get`], but does not mark the page as recently used, so it does not delay the page's eviction.
    pub fn peek(&self, id: u64) -> Option<Page> {
        let shard = self.shard(id);
        shard.slots[*shard.index.get(&id)? as usize].page.clone()
    }

    /// Caches a page that was read from the file.
    pub fn insert_read(&self, id: u64, page: &Page) {
        let mut shard = self.shard(id);
        shard.capacity = shard.capacity.saturating_add(GROWTH_PER_MISS * cost(page)).min(shard.bytes_max);
        shard.insert(id, page, false);
    }

    /// Caches a page that a commit wrote, replacing any older version.
    pub fn insert_written(&self, id: u64, page: &Page) {
        self.shard(id).insert(id, page, true);
    }

    fn shard(&self, id: u64) -> MutexGuard<'_, Shard> {
        // Hash the ID, so that pages spread over the shards whatever the stride of the accesses.
        let spread = id.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
        let shard = &self.shards[spread as usize & (self.shards.len() - 1)];
        shard.lock().expect("no panic while held")
    }

    #[cfg(test)]
    fn bytes(&self) -> usize {
        self.shards.iter().map(|shard| shard.lock().unwrap().bytes).sum()
    }
}

fn cost(page: &Page) -> usize {
    page.bytes().len() + ENTRY_BYTES
}

impl Shard {
    fn insert(&mut self, id: u64, page: &Page, referenced: bool) {
        // Remove the page's old version first: it is stale even if the new version turns out too large to cache.
        if let Some(slot) = self.index.remove(&id) {
            self.vacate(slot);
        }

        // Do not cache a page that would evict most of the others.
        if cost(page) > self.bytes_max / 2 {
            return;
        }

        while self.bytes > 0 && self.bytes + cost(page) > self.capacity {
            self.evict();
        }

        self.bytes += cost(page);
        let slot = Slot { id, page: Some(page.clone()), referenced };
        let at = match self.vacant.pop() {
            Some(at) => {
                self.slots[at as usize] = slot;
                at
            }
            None => {
                self.slots.push(slot);
                (self.slots.len() - 1) as u32
            }
        };
        self.index.insert(id, at);
    }

    /// Evicts one entry. The shard must not be empty.
    fn evict(&mut self) {
        loop {
            let at = self.hand;
            self.hand = (self.hand + 1) % self.slots.len();

            let slot = &mut self.slots[at];
            if slot.page.is_none() {
                continue;
            }
            if std::mem::take(&mut slot.referenced) {
                continue;
            }

            self.index.remove(&slot.id);
            self.vacate(at as u32);
            return;
        }
    }

    fn vacate(&mut self, at: u32) {
        let page = self.slots[at as usize].page.take().expect("an occupied slot");
        self.bytes -= cost(&page);
        self.vacant.push(at);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::page::Encoder;

    fn page(id: u64, pages: u64) -> Page {
        Page::trusted(Encoder::page(id, true, 0, pages, 1024, 0).finish(|_| {}).into())
    }

    #[test]
    fn stays_within_its_bound() {
        let cache = PageCache::new(20 * (1024 + ENTRY_BYTES));
        for id in 0..1000 {
            cache.insert_read(id, &page(id, 1 + id % 3));
            assert!(cache.bytes() <= 20 * (1024 + ENTRY_BYTES));
        }
        assert!(cache.get(999).is_some() && cache.get(0).is_none());
        cache.insert_read(999, &page(999, 15));
        assert!(cache.get(999).is_none(), "an old version does not outlive a page too large to keep");
    }

    #[test]
    fn a_scan_does_not_evict_pages_in_use() {
        let cache = PageCache::new(20 * (1024 + ENTRY_BYTES));
        cache.insert_read(1, &page(1, 1));
        cache.insert_written(2, &page(2, 1));
        for id in 10..1000 {
            assert!(cache.get(1).is_some() && cache.get(2).is_some(), "at {id}");
            cache.insert_read(id, &page(id, 1));
        }
    }

    #[test]
    fn a_cache_of_zero_bytes_stores_nothing() {
        let cache = PageCache::new(0);
        cache.insert_written(1, &page(1, 1));
        assert!(cache.get(1).is_none());
    }

    #[test]
    fn only_misses_grow_the_cache() {
        let cache = PageCache::new(SHARD_BYTES_MIN);
        let write = || (0..2000).for_each(|id| cache.insert_written(id, &page(id, 1)));
        write();
        assert!(cache.bytes() <= INITIAL_BYTES_MIN);
        cache.insert_written(5000, &page(5000, 400));
        assert!(cache.get(5000).is_some(), "a page above the current capacity is cached");
        (0..200).for_each(|id| cache.insert_read(id, &page(id, 1)));
        write();
        assert!((SHARD_BYTES_MIN / 2..=SHARD_BYTES_MIN).contains(&cache.bytes()));
    }
}
