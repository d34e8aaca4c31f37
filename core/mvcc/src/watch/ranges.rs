//! Finds the watchers of a key: single keys in an ordered map, and ranges in an interval tree.

use crate::{KeyRange, RangeEnd};
use bytes::Bytes;
use intervals::{End, Interval, Intervals};
use std::collections::{BTreeMap, BTreeSet, btree_map::Entry};

#[derive(Debug, Default)]
pub struct Ranges {
    /// The watchers of single keys.
    keys: BTreeMap<Bytes, BTreeSet<usize>>,
    intervals: Intervals<usize>,
}

fn interval(range: &KeyRange) -> Option<Interval> {
    let end = match &range.end {
        RangeEnd::Single => return None,
        RangeEnd::Before(end) => End::Before(end.clone()),
        RangeEnd::Open => End::Open,
    };
    Some(Interval { start: range.key.clone(), end })
}

impl Ranges {
    pub fn insert(&mut self, range: &KeyRange, watcher: usize) {
        match interval(range) {
            None => drop(self.keys.entry(range.key.clone()).or_default().insert(watcher)),
            Some(interval) => self.intervals.insert(interval, watcher),
        }
    }

    pub fn remove(&mut self, range: &KeyRange, watcher: usize) {
        if let Some(interval) = interval(range) {
            self.intervals.remove(&interval, &watcher);
        } else if let Entry::Occupied(mut watchers) = self.keys.entry(range.key.clone()) {
            watchers.get_mut().remove(&watcher);
            if watchers.get().is_empty() {
                watchers.remove();
            }
        }
    }

    pub fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.intervals.is_empty()
    }

    /// Calls `found` with every watcher whose range holds `key`.
    pub fn lookup(&self, key: &[u8], mut found: impl FnMut(usize)) {
        let mut found = |watchers: &BTreeSet<usize>| watchers.iter().copied().for_each(&mut found);
        if let Some(watchers) = self.keys.get(key) {
            found(watchers);
        }
        self.intervals.lookup(key, &mut found);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn range() -> impl Strategy<Value = (u8, u8)> {
        (0u8..20, 0u8..22)
    }

    fn key_range(start: u8, end: u8) -> KeyRange {
        let key = Bytes::copy_from_slice(&[start]);
        let end = match end {
            20 => RangeEnd::Open,
            21 => RangeEnd::Single,
            end => RangeEnd::Before(Bytes::copy_from_slice(&[end])),
        };
        KeyRange { key, end }
    }

    fn holds(range: &KeyRange, key: &[u8]) -> bool {
        match &range.end {
            RangeEnd::Single => range.key[..] == *key,
            RangeEnd::Before(end) => range.key[..] <= *key && *key < end[..],
            RangeEnd::Open => range.key[..] <= *key,
        }
    }

    proptest! {
        #[test]
        fn lookups_equal_a_linear_search(
            ranges in prop::collection::vec(range(), 0..30),
            removed in prop::collection::vec(any::<prop::sample::Index>(), 0..10),
        ) {
            let mut subject = Ranges::default();
            let mut model: Vec<Option<KeyRange>> = Vec::new();
            for (start, end) in ranges {
                let range = key_range(start, end);
                subject.insert(&range, model.len());
                model.push(Some(range));
            }
            for round in 0..=1 {
                for key in 0u8..21 {
                    let key = Bytes::copy_from_slice(&[key]);
                    let mut found = Vec::new();
                    subject.lookup(&key, |w| found.push(w));
                    found.sort_unstable();
                    let expected: Vec<_> = (0..model.len())
                        .filter(|w| model[*w].as_ref().is_some_and(|r| holds(r, &key)))
                        .collect();
                    prop_assert_eq!(found, expected);
                }
                if round == 0 && !model.is_empty() {
                    for index in &removed {
                        let at = index.index(model.len());
                        if let Some(range) = model[at].take() {
                            subject.remove(&range, at);
                        }
                    }
                }
            }
        }
    }
}
