//! An LRU cache of range responses, for serializable reads. The caller's token is part of the cache key, so that one
//! user cannot read another's responses.
//!
//! A write through this proxy invalidates the responses whose key range overlaps the written keys. If a read of such a
//! range is in flight during the write, its response is not cached. Writes that bypass the proxy invalidate nothing. A
//! response for a fixed revision stays valid until that revision is compacted.

use crate::l7::keys::Keys;
use bytes::Bytes;
use std::{
    collections::{BTreeMap, HashMap, VecDeque},
    sync::{Mutex, MutexGuard, PoisonError},
};

/// Limit on the number of cached responses, as in etcd's proxy.
const ENTRIES_MAX: usize = 2048;
/// Limit on the total size of the cached responses, in bytes.
const BYTES_MAX: usize = 256 << 20;
/// How many recently invalidated ranges are remembered. They show whether a read's keys were written while the read was
/// in flight. If a read spans more invalidations than this, its response is not cached.
const CHANGES_MAX: usize = 1024;
/// Limit in bytes on the size of a cache key; a request with a longer one is not cached. The limit also applies to
/// `key` plus `end` of each range in `Inner::changes`. It keeps the memory for all keys at about 100 MiB or less.
const KEY_BYTES_MAX: usize = 16 << 10;

/// Identifies a cacheable range request.
#[derive(Clone, Debug)]
pub struct Query {
    /// The cache key: the caller's token and the encoded request.
    pub id: Vec<u8>,
    pub keys: Keys,
    /// The revision to read at. Zero or a negative value means the current revision.
    pub revision: i64,
}

/// The number of invalidations that had happened when a read was sent to the cluster. [`Cache::add`] checks the read's
/// keys against the later ones.
#[derive(Clone, Copy, Debug)]
pub struct Generation(u64);

#[derive(Debug, PartialEq, Eq)]
pub enum Lookup {
    Hit(Bytes),
    Compacted,
    Miss,
}

#[derive(Debug, Default)]
pub struct Cache(Mutex<Inner>);

#[derive(Debug, Default)]
struct Inner {
    entries: HashMap<Vec<u8>, Entry>,
    /// The cache keys, ordered by `Entry::used`, so that the least recently used comes first.
    uses: BTreeMap<u64, Vec<u8>>,
    /// The number of insertions and hits so far. It serves as the clock for `Entry::used`.
    uses_total: u64,
    /// The total size of the cached responses.
    bytes: usize,
    /// The highest revision that was compacted through this proxy.
    compacted: i64,
    /// The most recently invalidated ranges, oldest first.
    changes: VecDeque<Keys>,
    /// The number of invalidations so far.
    changes_total: u64,
}

#[derive(Debug)]
struct Entry {
    cached: Bytes,
    keys: Keys,
    revision: i64,
    /// The value of `Inner::uses_total` when this entry was last inserted or hit.
    used: u64,
}

impl Cache {
    pub fn generation(&self) -> Generation {
        Generation(self.lock().changes_total)
    }

    pub fn get(&self, query: &Query) -> Lookup {
        let mut inner = self.lock();
        if query.revision > 0 && query.revision < inner.compacted {
            inner.remove(&query.id);
            return Lookup::Compacted;
        }
        inner.touch(&query.id).map_or(Lookup::Miss, Lookup::Hit)
    }

    pub fn add(&self, query: Query, cached: Bytes, sent_at: Generation) {
        let mut inner = self.lock();
        let compacted = query.revision > 0 && query.revision < inner.compacted;
        let changed = query.revision <= 0 && inner.changed_since(sent_at, &query.keys);
        let too_large = cached.len() > BYTES_MAX || query.id.len() > KEY_BYTES_MAX;
        if compacted || changed || too_large {
            return;
        }

        inner.remove(&query.id);
        inner.bytes += cached.len();
        inner.uses_total += 1;
        let used = inner.uses_total;
        inner.uses.insert(used, query.id.clone());
        let Query { id, keys, revision } = query;
        inner.entries.insert(id, Entry { cached, keys: keys.detached(), revision, used });

        while inner.entries.len() > ENTRIES_MAX || inner.bytes > BYTES_MAX {
            let Some((_, oldest)) = inner.uses.pop_first() else { break };
            inner.remove(&oldest);
        }
    }

    /// Evicts the responses whose range overlaps `keys`. Responses for a fixed revision are kept.
    pub fn invalidate(&self, keys: Keys) {
        let mut inner = self.lock();
        let gone = |entry: &Entry| entry.revision <= 0 && entry.keys.overlap(&keys);
        let stale: Vec<Vec<u8>> =
            inner.entries.iter().filter(|(_, entry)| gone(entry)).map(|(id, _)| id.clone()).collect();
        for id in &stale {
            inner.remove(id);
        }

        inner.changes_total += 1;
        if keys.key.len() + keys.end.len() > KEY_BYTES_MAX {
            // The range is too long to remember. Forget all others too: `changed_since` then reports a change for every
            // read now in flight.
            inner.changes.clear();
            return;
        }
        inner.changes.push_back(keys.detached());
        if inner.changes.len() > CHANGES_MAX {
            inner.changes.pop_front();
        }
    }

    pub fn compact(&self, revision: i64) {
        let mut inner = self.lock();
        inner.compacted = inner.compacted.max(revision);
    }

    pub fn len(&self) -> usize {
        self.lock().entries.len()
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Inner {
    fn touch(&mut self, id: &[u8]) -> Option<Bytes> {
        let entry = self.entries.get_mut(id)?;
        let id = self.uses.remove(&entry.used)?;
        self.uses_total += 1;
        entry.used = self.uses_total;
        self.uses.insert(entry.used, id);
        Some(entry.cached.clone())
    }

    fn remove(&mut self, id: &[u8]) {
        if let Some(entry) = self.entries.remove(id) {
            self.uses.remove(&entry.used);
            self.bytes -= entry.cached.len();
        }
    }

    fn changed_since(&self, generation: Generation, keys: &Keys) -> bool {
        let since = usize::try_from(self.changes_total - generation.0).unwrap_or(usize::MAX);
        since > self.changes.len() || self.changes.iter().rev().take(since).any(|change| change.overlap(keys))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(key: &'static str, end: &'static str) -> Keys {
        Keys { key: key.into(), end: end.into() }
    }

    fn query(key: &'static str, end: &'static str, revision: i64) -> Query {
        Query { id: format!("{key}-{end}-{revision}").into(), keys: keys(key, end), revision }
    }

    fn keep(cache: &Cache, query: &Query) {
        cache.add(query.clone(), "x".into(), cache.generation());
    }

    #[test]
    fn a_negative_revision_is_the_current_one() {
        let cache = Cache::default();
        keep(&cache, &query("a", "", -1));
        cache.invalidate(keys("a", ""));
        assert_eq!(cache.len(), 0);
    }

    #[test]
    fn long_keys_are_not_kept_but_still_invalidate() {
        let cache = Cache::default();
        let long = vec![b'b'; KEY_BYTES_MAX + 1];
        keep(&cache, &Query { id: long.clone(), ..query("x", "", 0) });
        let sent_at = cache.generation();
        cache.invalidate(Keys::one(&long.into()));
        cache.add(query("a", "c", 0), "x".into(), sent_at);
        assert_eq!(cache.len(), 0);
        assert!(cache.lock().changes.is_empty());
    }

    #[test]
    fn a_write_invalidates_only_reads_of_the_current_revision() {
        let cache = Cache::default();
        let newest = query("a", "c", 0);
        let old = query("a", "c", 3);
        let other = query("x", "", 0);
        for query in [&newest, &old, &other] {
            keep(&cache, query);
        }
        cache.invalidate(keys("b", ""));
        assert_eq!(cache.get(&newest), Lookup::Miss);
        assert_eq!(cache.get(&old), Lookup::Hit("x".into()));
        assert_eq!(cache.get(&other), Lookup::Hit("x".into()));
        cache.compact(4);
        assert_eq!(cache.get(&old), Lookup::Compacted);
        assert_eq!(cache.len(), 1);
    }

    #[test]
    fn a_read_that_overlaps_a_write_is_not_cached() {
        let cache = Cache::default();
        let sent_at = cache.generation();
        let a = query("a", "", 0);
        cache.invalidate(keys("b", ""));
        cache.add(a.clone(), "1".into(), sent_at);
        assert_eq!(cache.get(&a), Lookup::Hit("1".into()));
        cache.invalidate(keys("a", ""));
        cache.add(a.clone(), "1".into(), sent_at);
        assert_eq!(cache.get(&a), Lookup::Miss);
        for _ in 0..CHANGES_MAX {
            cache.invalidate(keys("b", ""));
        }
        cache.add(a.clone(), "1".into(), sent_at);
        assert_eq!(cache.get(&a), Lookup::Miss);
    }

    #[test]
    fn the_least_recently_used_entry_is_evicted() {
        let cache = Cache::default();
        for revision in 1..=ENTRIES_MAX as i64 {
            keep(&cache, &query("a", "", revision));
        }
        assert_eq!(cache.get(&query("a", "", 1)), Lookup::Hit("x".into()));
        keep(&cache, &query("b", "", 1));
        assert_eq!(cache.get(&query("a", "", 2)), Lookup::Miss);
        assert_eq!(cache.get(&query("a", "", 1)), Lookup::Hit("x".into()));
        assert_eq!(cache.len(), ENTRIES_MAX);
    }
}
