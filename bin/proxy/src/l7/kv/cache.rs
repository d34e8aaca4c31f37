//! An LRU cache of range responses, for serializable reads. The caller's token is part of the cache key, so that one
//! user cannot read another's responses.
//!
//! A write through this proxy invalidates overlapping entries, and prevents caching of overlapping reads that were in
//! flight. Writes that bypass the proxy invalidate nothing. Reads at a fixed revision stay valid until it is compacted.

use crate::l7::keys::Keys;
use bytes::Bytes;
use std::{
    collections::{BTreeMap, HashMap, VecDeque},
    sync::{Mutex, MutexGuard, PoisonError},
};

/// Limit on the number of cached responses, as in etcd's proxy.
const ENTRIES_MAX: usize = 2048;
const BYTES_MAX: usize = 256 << 20;
/// The number of recent invalidations kept for checking reads in flight. A read that spans more is not cached.
const CHANGES_MAX: usize = 1024;

/// Identifies a cacheable range request.
#[derive(Clone, Debug)]
pub struct Question {
    /// The cache key: the caller's token and the encoded request.
    pub id: Vec<u8>,
    pub keys: Keys,
    /// The revision to read at, or 0 for the current one.
    pub revision: i64,
}

/// The number of invalidations so far, taken when a request is sent upstream.
#[derive(Clone, Copy, Debug)]
pub struct Moment(u64);

#[derive(Debug, PartialEq, Eq)]
pub enum Found {
    Answer(Bytes),
    Compacted,
    Nothing,
}

#[derive(Debug, Default)]
pub struct Cache(Mutex<Inner>);

#[derive(Debug, Default)]
struct Inner {
    entries: HashMap<Vec<u8>, Entry>,
    /// Cache keys, least recently used first.
    uses: BTreeMap<u64, Vec<u8>>,
    uses_total: u64,
    bytes: usize,
    compacted: i64,
    changes: VecDeque<Keys>,
    changes_total: u64,
}

#[derive(Debug)]
struct Entry {
    answer: Bytes,
    keys: Keys,
    revision: i64,
    used: u64,
}

impl Cache {
    pub fn now(&self) -> Moment {
        Moment(self.lock().changes_total)
    }

    pub fn get(&self, question: &Question) -> Found {
        let mut inner = self.lock();
        if question.revision > 0 && question.revision < inner.compacted {
            inner.remove(&question.id);
            return Found::Compacted;
        }
        inner.touch(&question.id).map_or(Found::Nothing, Found::Answer)
    }

    pub fn add(&self, question: Question, answer: Bytes, asked: Moment) {
        let mut inner = self.lock();
        let compacted = question.revision > 0 && question.revision < inner.compacted;
        let changed = question.revision == 0 && inner.changed_since(asked, &question.keys);
        if compacted || changed || answer.len() > BYTES_MAX {
            return;
        }
        inner.remove(&question.id);
        inner.bytes += answer.len();
        inner.uses_total += 1;
        let used = inner.uses_total;
        inner.uses.insert(used, question.id.clone());
        let Question { id, keys, revision } = question;
        inner.entries.insert(id, Entry { answer, keys, revision, used });
        while inner.entries.len() > ENTRIES_MAX || inner.bytes > BYTES_MAX {
            let Some((_, oldest)) = inner.uses.pop_first() else { break };
            inner.remove(&oldest);
        }
    }

    /// Evicts the current-revision entries that overlap `keys`.
    pub fn invalidate(&self, keys: Keys) {
        let mut inner = self.lock();
        let gone = |entry: &Entry| entry.revision == 0 && entry.keys.overlap(&keys);
        let stale: Vec<Vec<u8>> =
            inner.entries.iter().filter(|(_, entry)| gone(entry)).map(|(id, _)| id.clone()).collect();
        stale.iter().for_each(|id| inner.remove(id));
        inner.changes_total += 1;
        inner.changes.push_back(keys);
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
        Some(entry.answer.clone())
    }

    fn remove(&mut self, id: &[u8]) {
        if let Some(entry) = self.entries.remove(id) {
            self.uses.remove(&entry.used);
            self.bytes -= entry.answer.len();
        }
    }

    fn changed_since(&self, moment: Moment, keys: &Keys) -> bool {
        let since = usize::try_from(self.changes_total - moment.0).unwrap_or(usize::MAX);
        since > self.changes.len() || self.changes.iter().rev().take(since).any(|change| change.overlap(keys))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(key: &'static str, end: &'static str) -> Keys {
        Keys { key: key.into(), end: end.into() }
    }

    fn question(key: &'static str, end: &'static str, revision: i64) -> Question {
        Question { id: format!("{key}-{end}-{revision}").into(), keys: keys(key, end), revision }
    }

    fn keep(cache: &Cache, question: &Question) {
        cache.add(question.clone(), "x".into(), cache.now());
    }

    #[test]
    fn what_is_written_is_forgotten_and_old_revisions_are_not() {
        let cache = Cache::default();
        let (newest, old, other) = (question("a", "c", 0), question("a", "c", 3), question("x", "", 0));
        for question in [&newest, &old, &other] {
            keep(&cache, question);
        }
        cache.invalidate(keys("b", ""));
        assert_eq!(cache.get(&newest), Found::Nothing);
        assert_eq!(cache.get(&old), Found::Answer("x".into()));
        assert_eq!(cache.get(&other), Found::Answer("x".into()));
        cache.compact(4);
        assert_eq!(cache.get(&old), Found::Compacted);
        assert_eq!(cache.len(), 1);
    }

    #[test]
    fn an_answer_that_was_overtaken_by_a_write_is_not_kept() {
        let cache = Cache::default();
        let (asked, a) = (cache.now(), question("a", "", 0));
        cache.invalidate(keys("b", ""));
        cache.add(a.clone(), "1".into(), asked);
        assert_eq!(cache.get(&a), Found::Answer("1".into()));
        cache.invalidate(keys("a", ""));
        cache.add(a.clone(), "1".into(), asked);
        assert_eq!(cache.get(&a), Found::Nothing);
        for _ in 0..CHANGES_MAX {
            cache.invalidate(keys("b", ""));
        }
        cache.add(a.clone(), "1".into(), asked);
        assert_eq!(cache.get(&a), Found::Nothing);
    }

    #[test]
    fn the_longest_unused_goes_first() {
        let cache = Cache::default();
        for revision in 1..=ENTRIES_MAX as i64 {
            keep(&cache, &question("a", "", revision));
        }
        assert_eq!(cache.get(&question("a", "", 1)), Found::Answer("x".into()));
        keep(&cache, &question("b", "", 1));
        assert_eq!(cache.get(&question("a", "", 2)), Found::Nothing);
        assert_eq!(cache.get(&question("a", "", 1)), Found::Answer("x".into()));
        assert_eq!(cache.len(), ENTRIES_MAX);
    }
}
