//! The in-memory key index: every key with its uncompacted revisions, in key order.
//!
//! Scans and compactions take a budget of keys and return a resume position, so that the caller can do other work in
//! between. A resumed walk sees the changes made meanwhile.

use crate::{
    KeyRange, Revision,
    key::Key,
    key_map::KeyMap,
    versions::{Dropped, EarlierVersions, Found, KeyState},
};
use backend::row_key::RowKey;
use bytes::Bytes;
use std::ops::{Bound, ControlFlow};

/// The index's metadata for one key at one revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyInfo {
    pub key: Bytes,
    /// The key's mod revision, which identifies the row that holds its value.
    pub modified: Revision,
    /// The key's create revision. Only `main` is meaningful; `sub` is 0.
    pub created: Revision,
    pub version: i64,
    /// True if this was the newest version of the key when it was looked up.
    pub is_latest: bool,
    /// The key's lease ID. The index does not store leases, so this is `None` until a caller fills it in.
    pub lease: Option<i64>,
}

#[derive(Debug, Default)]
pub(crate) struct Index {
    keys: KeyMap<KeyState>,
    earlier: EarlierVersions,
    /// Number of keys that exist at the current revision.
    live: usize,
    /// Stored rows that are not a version of any key, in ascending order: tombstones of keys that were already deleted,
    /// and rows of revision 0. They are listed so that a compaction can delete them.
    ignored: Vec<RowKey>,
    /// The latest main revision of a stored row whose create revision does not follow from its key's earlier rows. That is
    /// usual up to the compacted revision. Above it, rows are missing.
    last_gap: i64,
}

impl Index {
    /// Number of keys, including deleted ones that are not compacted yet.
    pub fn len(&self) -> usize {
        self.keys.len()
    }

    pub fn live(&self) -> usize {
        self.live
    }

    /// The state of a key at `revision`; `None` if it did not exist.
    pub fn find(&self, key: &[u8], revision: i64) -> Option<Found> {
        self.find_before(key, Revision::after(revision))
    }

    /// The state of a key just before `change`; `None` if it did not exist.
    pub fn find_before(&self, key: &[u8], change: Revision) -> Option<Found> {
        self.earlier.find(self.keys.get(key)?, change)
    }

    /// The rows of a key's puts and deletions from the main revision `from` on, oldest first.
    pub fn rows_from(&self, key: &[u8], from: i64) -> impl Iterator<Item = RowKey> {
        self.keys.get(key).copied().into_iter().flat_map(move |now| self.earlier.rows_from(now, from))
    }

    /// Like [`Index::rows_from`], for the key whose latest state is `latest`.
    pub fn rows_of(&self, latest: &KeyState, from: i64) -> impl Iterator<Item = RowKey> {
        self.earlier.rows_from(*latest, from)
    }

    /// Visits the keys of the range in order, each with its latest state, until `visit` breaks.
    pub fn each(&self, range: &KeyRange, mut visit: impl FnMut(&[u8], &KeyState) -> ControlFlow<()>) {
        if let Some(bounds) = range.bounds() {
            self.keys.each(bounds, |key, latest| visit(key.as_slice(), latest));
        }
    }

    /// True if every stored row from the main revision `from` on is a version of a key, which [`Index::rows_from`] finds.
    pub fn has_all_rows_from(&self, from: i64) -> bool {
        self.ignored.last().is_none_or(|row| row.main < from)
    }

    /// Records a put at a new revision and returns the key's new state.
    pub fn put(&mut self, key: &[u8], at: Revision) -> KeyState {
        let mut latest = KeyState::first(at);
        self.keys.update(key, |known| {
            self.live += usize::from(known.as_ref().is_none_or(|known| !known.is_live()));
            let Some(known) = known else { return Some(latest) };
            self.earlier.replace(known, known.put(at));
            latest = *known;
            None
        });
        latest
    }

    /// Adds rows that were read from the database at startup. `rows` must be sorted by user key, and the rows of one
    /// key by revision. `added` is called with each row, and with whether that row is the first version of its key.
    pub fn restore<'a, T>(
        &mut self,
        rows: impl Iterator<Item = (&'a [u8], (KeyState, T))>,
        mut added: impl FnMut(&[u8], (KeyState, T), bool),
    ) {
        self.keys.update_sorted(rows, |key, (state, attached), known| {
            let is_first = known.is_none() && state.row().main > 0;
            let earlier_creation = known.as_ref().filter(|known| known.is_live()).map(|known| known.created);
            if state.is_live() && state.created != earlier_creation.unwrap_or(state.row().main) {
                self.last_gap = self.last_gap.max(state.row().main);
            }

            match known {
                None if is_first => self.live += usize::from(state.is_live()),
                Some(known) if known.is_live() || state.is_live() => {
                    self.live = self.live + usize::from(state.is_live()) - usize::from(known.is_live());
                    self.earlier.replace(known, state);
                }
                _ => self.ignored.push(state.row()),
            }

            added(key, (state, attached), is_first);
            is_first.then_some(state)
        });
    }

    /// Sorts `ignored`, the stored rows that are not a version of any key, so that compaction can search them by revision.
    /// Call it after the last [`Index::restore`].
    pub fn finish_restoring(&mut self) {
        self.ignored.sort_unstable();
        self.earlier.flush_pending();
    }

    /// Deletes every live key of the range, in key order. `write` receives each key and its last state, and returns the
    /// revision of its tombstone.
    pub fn delete_range(&mut self, range: &KeyRange, mut write: impl FnMut(&[u8], Found) -> Revision) {
        let Some(bounds) = range.bounds() else { return };
        self.keys.each_mut(bounds, |key, latest| {
            if let Some(last) = latest.found() {
                self.earlier.replace(latest, KeyState::tombstone(write(key.as_slice(), last)));
                self.live -= 1;
            }
            ControlFlow::Continue(())
        });
    }

    /// Visits up to `budget` keys of the range in order, starting after the key `resume`. `visit` gets each key and its
    /// latest state. Returns the key after which to resume, or `None` at the end of the range.
    pub fn walk(
        &self,
        range: &KeyRange,
        resume: Option<&Key>,
        budget: usize,
        mut visit: impl FnMut(&Key, &KeyState),
    ) -> Option<Key> {
        let (begin, end) = range.bounds()?;
        let mut step_budget = StepBudget::new(budget, resume);
        self.keys.each((resume.map_or(begin, after), end), |key, latest| {
            step_budget.step(key)?;
            visit(key, latest);
            ControlFlow::Continue(())
        });
        step_budget.resume()
    }

    /// The version, just before the revision `before`, of the key whose latest state is `latest`.
    pub fn version_before(&self, latest: &KeyState, before: Revision) -> Option<Found> {
        self.earlier.find(latest, before)
    }

    /// True if [`Index::version_before`] finds a version. A key that was created earlier and is still live needs no look at
    /// its earlier versions, which are scattered in memory.
    pub fn existed_before(&self, latest: &KeyState, before: Revision) -> bool {
        (latest.is_live() && latest.created.max(self.last_gap) < before.main)
            || self.version_before(latest, before).is_some()
    }

    /// Compacts up to `budget` keys at `revision`, starting after the key `resume`.
    /// Returns the key after which to resume, or `None` when all keys are done.
    pub fn compact(
        &mut self,
        resume: Option<&Key>,
        budget: usize,
        revision: i64,
        dropped: &mut Dropped,
    ) -> Option<Key> {
        let ignored = self.ignored.partition_point(|row| row.main <= revision);
        for row in self.ignored.drain(..ignored) {
            dropped.add(row);
        }

        // Allocate the full capacity although little may be needed: an allocation this large makes glibc's allocator merge
        // the small chunks that have been freed so far. Doing that in every compaction step avoids a single pause of 0.1 s
        // or more after the whole index is compacted.
        let mut empty = Vec::with_capacity(budget);
        let mut step_budget = StepBudget::new(budget, resume);
        self.keys.each_mut((resume.map_or(Bound::Unbounded, after), Bound::Unbounded), |key, latest| {
            step_budget.step(key)?;
            if self.earlier.compact(latest, revision, dropped) {
                empty.push(key.clone());
            }
            ControlFlow::Continue(())
        });

        for key in empty {
            self.keys.remove(key.as_slice());
        }
        step_budget.resume()
    }
}

fn after(key: &Key) -> Bound<&[u8]> {
    Bound::Excluded(key.as_slice())
}

/// Limits the number of keys in one step of a walk, and tracks the resume position.
struct StepBudget {
    left: usize,
    last: Option<Key>,
    more: bool,
}

impl StepBudget {
    fn new(budget: usize, resume: Option<&Key>) -> StepBudget {
        StepBudget { left: budget, last: resume.cloned(), more: false }
    }

    /// Counts `key` as visited, or returns `Break` if this step of the index walk has already visited its maximum number of
    /// keys.
    fn step(&mut self, key: &Key) -> ControlFlow<()> {
        if self.left == 0 {
            self.more = true;
            return ControlFlow::Break(());
        }

        self.left -= 1;
        if self.left == 0 {
            self.last = Some(key.clone());
        }
        ControlFlow::Continue(())
    }

    /// The key after which the next step resumes, or `None` if the walk has reached its end.
    fn resume(self) -> Option<Key> {
        if self.more { self.last } else { None }
    }
}

impl KeyInfo {
    pub(crate) fn new(key: Bytes, found: Found) -> KeyInfo {
        // Rows do not store the sub-revision of a key's creation, so it is always reported as 0.
        let created = Revision { main: found.created, sub: 0 };
        KeyInfo {
            key,
            modified: found.modified,
            created,
            version: found.version,
            is_latest: found.is_latest,
            lease: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    /// Keys that share prefixes, some too long to be kept inline.
    fn key(n: u32) -> Vec<u8> {
        format!("/registry/{}/namespace-{:02}/{:04}", ["pods", "events", "p"][n as usize % 3], n % 7, n)
            .into_bytes()
    }

    fn check(index: &Index, keys: &BTreeMap<Vec<u8>, i64>) {
        assert_eq!(index.len(), keys.len());
        let mut known = keys.keys();
        index.keys.each((Bound::Unbounded, Bound::Unbounded), |key, _| {
            assert_eq!(Some(key.as_slice()), known.next().map(Vec::as_slice));
            ControlFlow::Continue(())
        });
        assert!(known.next().is_none());
    }

    proptest! {
        /// An index restored from rows must match the index that was built while those rows were written.
        #[test]
        fn rows_are_restored(rows in prop::collection::vec((0..9u32, any::<bool>()), 0..60)) {
            let (mut written, mut restored) = (Index::default(), Index::default());
            for (main, (n, tombstone)) in rows.into_iter().enumerate() {
                let (key, at) = (key(n), Revision { main: main as i64 + 1, sub: 0 });
                let state = if tombstone {
                    written.delete_range(&KeyRange::new(key.clone().into(), Bytes::new()), |_, _| at);
                    KeyState::tombstone(at)
                } else {
                    let latest = written.put(&key, at);
                    KeyState::read(at.into(), latest.created, latest.version).unwrap()
                };
                restored.restore([(&key[..], (state, ()))].into_iter(), |_, _, _| {});
            }
            prop_assert_eq!(restored.live(), written.live());
            for n in 0..9 {
                for revision in 0..60 {
                    let [restored, written] = [&restored, &written].map(|index| index.find(&key(n), revision));
                    prop_assert_eq!(restored, written);
                }
            }
        }
    }

    proptest! {
        #![proptest_config(sample::cases(4, 30))]

        /// Some rows of each history are missing from the file.
        #[test]
        fn a_count_agrees_with_the_versions(histories in prop::collection::vec(prop::collection::vec((0..3u8, 0..4u8), 1..8), 100)) {
            for history in histories {
                let mut latest = KeyState::tombstone(Revision { main: 1, sub: 0 });
                let mut index = Index::default();
                for (main, (change, loss)) in (2..).zip(history) {
                    let at = Revision { main, sub: 0 };
                    latest = if change == 0 { KeyState::tombstone(at) } else { latest.put(at) };
                    if loss > 0 {
                        index.restore([(&b"k"[..], (latest, ()))].into_iter(), |_, _, _| {});
                    }
                }

                let Some(latest) = index.keys.get(b"k") else { continue };
                for before in (1..12).map(Revision::after) {
                    prop_assert_eq!(index.existed_before(latest, before), index.version_before(latest, before).is_some());
                }
            }
        }

        /// Compares inserts, deletes, compactions and range walks with an ordered map, for any step budget.
        #[test]
        fn stepwise_walks_match_an_ordered_map(
            rounds in prop::collection::vec((any::<u32>(), 1..600u32, 0..4u32, 1..300usize), 1..12),
            bounds in (any::<u32>(), any::<u32>()),
        ) {
            let mut index = Index::default();
            let mut keys = BTreeMap::new();
            let mut main = 1;
            for (seed, count, kept, budget) in rounds {
                for n in 0..count {
                    main += 1;
                    let key = key(seed.wrapping_add(n.wrapping_mul(if seed % 2 == 0 { 1 } else { 7919 })) % 3000);
                    index.put(&key, Revision { main, sub: 0 });
                    keys.insert(key, main);
                }
                check(&index, &keys);
                let doomed: Vec<_> = keys.keys().enumerate().filter(|(n, _)| *n as u32 % 4 >= kept).map(|(_, k)| k.clone()).collect();
                for key in doomed {
                    main += 1;
                    let at = Revision { main, sub: 0 };
                    index.delete_range(&KeyRange::new(key.clone().into(), Bytes::new()), |_, _| at);
                    keys.remove(&key);
                }
                prop_assert_eq!(index.live(), keys.len());
                let mut resume = None;
                loop {
                    resume = index.compact(resume.as_ref(), budget, main + 1, &mut Dropped::default());
                    if resume.is_none() { break }
                }
                check(&index, &keys);
                for (key, modified) in &keys {
                    prop_assert_eq!(index.find(key, main).map(|found| found.modified.main), Some(*modified));
                }

                let (begin, end) = (key(bounds.0 % 3000), key(bounds.1 % 3000));
                let expected: Vec<_> = keys.iter().filter(|(k, _)| **k >= begin && **k < end).map(|(k, _)| k.clone()).collect();
                let range = KeyRange::new(begin.into(), end.into());
                let (mut walked, mut resume) = (Vec::new(), None);
                loop {
                    let before = walked.len();
                    resume = index.walk(&range, resume.as_ref(), budget, |key, _| walked.push(key.as_slice().to_vec()));
                    prop_assert!(walked.len() - before <= budget);
                    if resume.is_none() { break }
                }
                prop_assert_eq!(walked, expected);
            }
        }
    }
}
