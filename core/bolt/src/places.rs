//! Remembers where the values of verified leaves lie in the file, so that a list reads and verifies only the values that it sends.
//!
//! A list is in the order of the users' keys, and the leaves are in the order of revisions. Without this table, each value would
//! cost its whole leaf. Only lists fill the table. It belongs to one open file, and serves one bucket.
//!
//! Invariant: each remembered leaf belongs to the newest commit. If an older commit has a page with the same ID, then that is the
//! same leaf, because the page cannot be overwritten while that commit is open. So a reader never gets the place of other bytes.

use crate::{page::Page, page_set::PageSet};
use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard},
};

/// The memory that a leaf takes beside its values, with the free slots of the map.
const LEAF_BYTES: usize = 32;
/// The memory that a group takes beside its values.
const GROUP_BYTES: usize = 64;
/// A group with more values is split. A change copies the whole group, and smaller groups would make their map miss the processor's cache.
const GROUP_VALUES_MAX: usize = if cfg!(test) { 6 } else { 192 };

/// A leaf is *recent* until this many further reads are recorded. That covers a short list.
const RECENT_READS: u32 = 1024;

/// Gives a key a number that takes less memory. The numbers must ascend with the keys. A key without one is not remembered.
pub type Numbering = fn(&[u8]) -> Option<u64>;

/// Where a value lies.
#[derive(Clone, Copy, Debug)]
pub struct Place {
    pub leaf: u64,
    /// The offset from the start of the leaf.
    pub start: usize,
    pub len: usize,
    /// The value's CRC-32C.
    pub sum: u32,
}

#[derive(Clone, Copy, Debug)]
struct Value {
    number: u64,
    leaf: u32,
    start: u32,
    len: u32,
    sum: u32,
}

/// The values of neighbouring leaves, in ascending order. A group is not empty, and has each of its leaves whole.
#[derive(Debug)]
struct Group {
    /// The number of the first value.
    first: u64,
    values: Box<[Value]>,
}

impl Group {
    /// Starts where evenly spread numbers would put the value, because each step of a binary search would miss the processor's cache.
    fn find(&self, number: u64, last: u64) -> Option<&Value> {
        let share = number.checked_sub(self.first)? as f32 / (last - self.first).max(1) as f32;
        let (before, rest) = self.values.split_at((share * (self.values.len() - 1) as f32) as usize);
        let found = match rest[0].number <= number {
            true => rest.iter().find(|value| value.number >= number),
            false => before.iter().rev().find(|value| value.number <= number),
        };
        found.filter(|value| value.number == number)
    }
}

#[derive(Debug)]
#[repr(C, packed(4))]
struct Leaf {
    /// The number of its first value.
    first: u64,
    /// [`Table::reads`] at its last recorded read.
    read_at: u32,
}

#[derive(Debug, Default)]
struct Table {
    /// By the number of the last value.
    groups: BTreeMap<u64, Group>,
    /// By page ID.
    leaves: BTreeMap<u32, Leaf>,
    /// The first page of each branch and leaf of the newest commit. It stays empty for a file that is opened read-only.
    heads: PageSet,
    /// The number of values in all groups.
    values: usize,
    bytes_max: usize,
    /// The number of recorded reads. It wraps around.
    reads: u32,
}

impl Table {
    fn wants(&self, id: u32, values: usize) -> bool {
        let bytes = (self.values + values) * size_of::<Value>()
            + (self.leaves.len() + 1) * LEAF_BYTES
            + (self.groups.len() + 1) * GROUP_BYTES;
        bytes <= self.bytes_max && self.heads.contains(id.into()) && !self.leaves.contains_key(&id)
    }

    /// Adds the ascending values of one leaf, unless they overlap those of another. Only a damaged tree has such leaves.
    fn insert(&mut self, new: &[Value]) {
        let (Some(first), Some(last)) = (new.first(), new.last()) else { return };
        let old = self.take_group(first.number);
        let (before, after) = old.split_at(old.partition_point(|value| value.number < first.number));
        let previous_leaf = before.last().map(|value| value.leaf);
        if after.first().is_some_and(|next| next.number <= last.number || Some(next.leaf) == previous_leaf) {
            return self.put_group(old.into());
        }

        let read_at = self.reads.wrapping_sub(RECENT_READS);
        self.leaves.insert(first.leaf, Leaf { first: first.number, read_at });
        let mut values = [before, new, after].concat();
        if values.len() > GROUP_VALUES_MAX {
            let middle_leaf = values[values.len() / 2].leaf;
            let start = values.iter().take_while(|value| value.leaf != middle_leaf).count();
            let end = start + values[start..].iter().take_while(|value| value.leaf == middle_leaf).count();
            self.put_group(values.split_off(if start > 0 { start } else { end }));
        }
        self.put_group(values);
    }

    fn remove(&mut self, id: u32) {
        let Some(leaf) = self.leaves.remove(&id) else { return };
        let mut values = self.take_group(leaf.first).into_vec();
        values.retain(|value| value.leaf != id);
        self.put_group(values);
    }

    /// Removes the group to which `number` belongs. The last one also takes the numbers above all others.
    fn take_group(&mut self, number: u64) -> Box<[Value]> {
        let last = self.groups.range(number..).next().or(self.groups.last_key_value()).map(|(last, _)| *last);
        let values =
            last.and_then(|last| self.groups.remove(&last)).map(|group| group.values).unwrap_or_default();
        self.values -= values.len();
        values
    }

    fn put_group(&mut self, values: Vec<Value>) {
        let (Some(first), Some(last)) = (values.first(), values.last()) else { return };
        self.values += values.len();
        // A copy, because shrinking an allocation need not free any of it.
        self.groups.insert(last.number, Group { first: first.number, values: values[..].into() });
    }
}

/// No lock is held during I/O, or while checksums are computed.
#[derive(Debug)]
pub struct Places(Mutex<Table>);

impl Places {
    /// A table that takes about `bytes_max`. Once it is full, it takes no further leaf until a commit has freed one.
    pub fn new(bytes_max: usize) -> Places {
        Places(Mutex::new(Table { bytes_max, ..Table::default() }))
    }

    /// `heads` are those of the reader's commit.
    pub fn find(&self, number: u64, heads: &PageSet) -> Option<Place> {
        let table = self.table();
        let (last, group) = table.groups.range(number..).next()?;
        let Value { leaf, start, len, sum, .. } = *group.find(number, *last)?;

        let place = Place { leaf: leaf.into(), start: start as usize, len: len as usize, sum };
        heads.contains(place.leaf).then_some(place)
    }

    /// Records a read from a remembered leaf. Returns true if it was also read a short time ago.
    pub fn record_read(&self, id: u64) -> bool {
        let Table { leaves, reads, .. } = &mut *self.table();
        let Some(leaf) = u32::try_from(id).ok().and_then(|id| leaves.get_mut(&id)) else { return false };

        let is_recent = reads.wrapping_sub(leaf.read_at) < RECENT_READS;
        *reads = reads.wrapping_add(1);
        leaf.read_at = *reads;
        is_recent
    }

    /// Adds the values of a verified leaf. The caller must hold a commit to which it belongs.
    pub fn remember(&self, id: u64, page: &Page, numbering: Numbering) {
        let Some(leaf) = u32::try_from(id).ok().filter(|id| self.table().wants(*id, page.count())) else {
            return;
        };

        let mut values = Vec::with_capacity(page.count());
        for element in (0..page.count()).map(|index| page.element(index)) {
            if !element.is_bucket()
                && let Some(number) = numbering(&page.bytes()[element.key()])
            {
                let value = element.value();
                let sum = crc32c::crc32c(&page.bytes()[value.clone()]);
                values.push(Value { number, leaf, start: value.start as u32, len: value.len() as u32, sum });
            }
        }

        // A leaf without a checksum may have its keys in any order.
        let mut table = self.table();
        if table.wants(leaf, values.len()) && values.is_sorted_by(|a, b| a.number < b.number) {
            table.insert(&values);
        }
    }

    /// Forgets the pages that a commit has freed. Call it before any reader gets that commit, whose pages begin at `heads`.
    pub fn on_commit(&self, heads: &PageSet, freed: impl IntoIterator<Item = u64>) {
        let mut table = self.table();
        table.heads.clone_from(heads);
        for id in freed.into_iter().filter_map(|id| u32::try_from(id).ok()) {
            table.remove(id);
        }
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.0.lock().expect("no panic while held")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::page::Encoder;
    use proptest::prelude::*;

    fn leaf(id: u64, keys: &[u8]) -> Page {
        let mut encoder = Encoder::page(id, true, keys.len(), 1, 1024, 0);
        keys.iter().for_each(|_| encoder.leaf_element(0, 1, 1));
        Page::trusted(encoder.finish(keys.chunks(1).flat_map(|key| [key, key])).into())
    }

    fn heads(ids: &[u64]) -> PageSet {
        let mut set = PageSet::default();
        ids.iter().for_each(|id| set.insert(*id));
        set
    }

    const NUMBERING: Numbering = |key| Some(key[0].into());

    #[test]
    fn a_reader_gets_only_the_places_that_its_commit_shares_with_the_newest() {
        let [old, new] = [heads(&[2, 3]), heads(&[2, 4])];
        let places = Places::new(usize::MAX);
        let leaves = |heads| [1, 2, 5].map(|number| places.find(number, heads).map(|place| place.leaf));
        places.on_commit(&old, []);
        places.remember(2, &leaf(2, &[1, 3]), NUMBERING);
        places.remember(3, &leaf(3, &[5, 6]), NUMBERING);
        assert_eq!(leaves(&old), [Some(2), None, Some(3)]);

        places.on_commit(&new, [3]);
        places.remember(3, &leaf(3, &[5, 6]), NUMBERING);
        places.remember(4, &leaf(4, &[5]), NUMBERING);
        assert_eq!(leaves(&old), [Some(2), None, None]);
        assert_eq!(leaves(&new), [Some(2), None, Some(4)]);
    }

    #[test]
    fn a_full_table_takes_a_leaf_once_another_is_freed() {
        assert_eq!(size_of::<Value>(), 24);
        let all = heads(&[2, 3]);
        let places = Places::new(LEAF_BYTES + GROUP_BYTES + 50);
        places.on_commit(&all, []);
        places.remember(2, &leaf(2, &[1]), NUMBERING);
        places.remember(3, &leaf(3, &[5]), NUMBERING);
        assert!(places.find(1, &all).is_some() && places.find(5, &all).is_none());

        places.on_commit(&heads(&[3]), [2]);
        places.remember(3, &leaf(3, &[5]), NUMBERING);
        assert!(places.find(5, &all).is_some());
    }

    proptest! {
        /// The leaves may overlap, and their keys need not ascend, as in a damaged tree.
        #[test]
        fn exactly_the_values_of_the_leaves_that_were_taken_are_found(
            steps in prop::collection::vec((2..200u64, any::<u8>(), prop::option::weighted(0.9, 1..4u8), -1..3i8), 0..400),
        ) {
            let all = heads(&Vec::from_iter(2..200));
            let places = Places::new(usize::MAX);
            // The numbers are far from evenly spread.
            let numbering: Numbering = |key| Some(u64::from(key[0]).pow(7));
            let mut model = BTreeMap::<u64, Vec<u8>>::new();

            for (id, first, count, step) in steps {
                places.on_commit(&all, count.is_none().then_some(id));
                let Some(count) = count else {
                    model.remove(&id);
                    continue;
                };

                let keys: Vec<u8> = (0..count).map(|n| first.wrapping_add_signed(n as i8 * step)).collect();
                places.remember(id, &leaf(id, &keys), numbering);
                let is_apart = |other: &Vec<u8>| other.last() < keys.first() || keys.last() < other.first();
                if keys.is_sorted_by(|a, b| a < b) && model.values().all(is_apart) {
                    model.entry(id).or_insert(keys);
                }
            }

            for key in 0..=u8::MAX {
                let found = places.find(numbering(&[key]).unwrap(), &all).map(|place| place.leaf);
                prop_assert_eq!(found, model.iter().find(|(_, keys)| keys.contains(&key)).map(|(id, _)| *id));
            }
        }
    }
}
