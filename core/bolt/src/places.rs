//! Remembers the file position (*place*) and the checksum of each value in verified leaves, so that a range request reads
//! and verifies only the values that it returns.
//!
//! A range request reads in the order of the users' keys, but the leaves are in the order of revisions. Without this
//! table, each value would cost a read of its whole leaf. A leaf enters the table when the file is scanned, when a commit
//! writes it, or else when a list reads it. The table belongs to one open file, and serves one bucket.
//!
//! Invariant: each leaf in the table belongs to the newest commit. If an older commit has a page with the same ID, then
//! that is the same leaf, because a page cannot be overwritten while a reader holds a commit that uses it. So a reader of
//! an older commit never gets a position at which other data is stored.

use crate::{page::Page, page_set::PageSet};
use std::{
    collections::BTreeMap,
    num::NonZeroU32,
    sync::{Mutex, MutexGuard},
};

/// Estimated bytes of memory per entry of [`Table::leaves`], including its share of the map's unused slots.
const LEAF_BYTES: usize = 32;
/// Estimated bytes of memory for each [`Group`] (a sorted array of value positions), not counting the array's items.
const GROUP_BYTES: usize = 64;
/// A [`Group`] (a sorted array of value positions) is split when it has more items than this. Larger groups cost more to
/// change, because a change copies the whole array. Smaller ones would make the map of all groups too large for the CPU
/// cache.
const GROUP_VALUES_MAX: usize = if cfg!(test) { 6 } else { 192 };

/// A leaf counts as recently read until this many more values have been read from any leaves. The number is high enough to
/// span one short range request.
const RECENT_READS: u32 = 1024;

/// Maps a key to a 64-bit number, which the table of value positions stores instead of the key to save memory. The
/// numbers must ascend with the keys. A key that maps to `None` is left out of the table.
pub type Numbering = fn(&[u8]) -> Option<u64>;

/// The bucket that range requests read.
#[derive(Clone, Copy, Debug)]
pub struct Listed {
    pub bucket: &'static [u8],
    pub numbering: Numbering,
}

/// The position of a value in the file, with the checksum that verifies the value without its leaf. It is valid for the
/// commit in which it was found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    leaf: NonZeroU32,
    /// The offset from the start of the leaf.
    pub(crate) start: u32,
    len: u32,
    /// The value's CRC-32C.
    pub(crate) sum: u32,
}

impl Place {
    /// The length of the value.
    pub fn bytes(self) -> usize {
        self.len as usize
    }

    pub(crate) fn leaf(self) -> u64 {
        self.leaf.get().into()
    }
}

#[derive(Clone, Copy, Debug)]
struct Value {
    number: u64,
    place: Place,
}

impl Value {
    fn leaf(&self) -> u32 {
        self.place.leaf.get()
    }
}

/// Appends the values of the leaf `id` to `values`, unless their keys do not continue the ascending order. A leaf without a
/// checksum may have its keys in any order.
fn append_values(id: u64, page: &Page, numbering: Numbering, values: &mut Vec<Value>) {
    let Some(leaf) = u32::try_from(id).ok().and_then(NonZeroU32::new) else { return };
    let before = values.len();
    for element in (0..page.count()).map(|index| page.element(index)) {
        if !element.is_bucket()
            && let Some(number) = numbering(&page.bytes()[element.key()])
        {
            let value = element.value();
            let sum = crc32c::crc32c(&page.bytes()[value.clone()]);
            values.push(Value {
                number,
                place: Place { leaf, start: value.start as u32, len: value.len() as u32, sum },
            });
        }
    }

    if !values[before.saturating_sub(1)..].is_sorted_by(|a, b| a.number < b.number) {
        values.truncate(before);
    }
}

/// The positions of the values of neighbouring leaves, in key order. A group is never empty, and a leaf is never split
/// between groups.
#[derive(Debug)]
struct Group {
    /// The lowest key in this group, in the 64-bit form that [`Numbering`] gives it.
    first: u64,
    values: Box<[Value]>,
}

impl Group {
    /// Finds the position of the value whose key, in its 64-bit form, is `number`. `last` is the highest such key in this
    /// group. The search interpolates a starting point and scans from there, because each step of a binary search would
    /// miss the CPU cache.
    fn find(&self, number: u64, last: u64) -> Option<&Value> {
        let (above_first, below_last) = (number.checked_sub(self.first)?, last.checked_sub(number)?);
        let end = self.values.len() as u64 - 1;
        let share = above_first as f32 / (last - self.first).max(1) as f32;
        // The numbers are distinct integers, so the value is no further from either end than its number is. That finds the
        // values of a transaction, whose numbers lie close together.
        let guess = ((share * end as f32) as u64).min(above_first).max(end.saturating_sub(below_last));
        let (before, rest) = self.values.split_at(guess as usize);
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
    /// The leaf's first key, in its 64-bit form. It is used to look up the [`Group`] that holds the positions of the leaf's
    /// values.
    first: u64,
    /// When a value of this leaf was last read, measured by the running count of value reads ([`Table::reads`]).
    read_at: u32,
}

#[derive(Debug, Default)]
struct Table {
    /// The file positions of values, in sorted groups. The map's key is the highest key of the group, in its 64-bit form.
    groups: BTreeMap<u64, Group>,
    /// The leaves whose values are in `groups`, by page ID.
    leaves: BTreeMap<u32, Leaf>,
    /// The ID of each branch and leaf page of the newest commit. Value positions are remembered only for leaves in this
    /// set. The set stays empty for a file that is opened read-only.
    heads: PageSet,
    /// The number of values in all groups.
    values: usize,
    bytes_max: usize,
    /// Counts the calls of [`Places::record_read`], as a clock that tells how recently a leaf was read. It wraps around.
    reads: u32,
}

impl Table {
    fn bytes_with(&self, values: usize) -> usize {
        (self.values + values) * size_of::<Value>()
            + (self.leaves.len() + 1) * LEAF_BYTES
            + (self.groups.len() + 1) * GROUP_BYTES
    }

    /// Scans and commits leave a quarter of the table to the rows that lists really read.
    fn has_room(&self, values: usize) -> bool {
        self.bytes_with(values) <= self.bytes_max / 4 * 3
    }

    fn wants(&self, id: u64, values: usize) -> bool {
        self.bytes_with(values) <= self.bytes_max
            && self.heads.contains(id)
            && u32::try_from(id).is_ok_and(|id| !self.leaves.contains_key(&id))
    }

    /// Records the leaf whose first value is `first`.
    fn add_leaf(&mut self, first: &Value) {
        let read_at = self.reads.wrapping_sub(RECENT_READS);
        self.leaves.insert(first.leaf(), Leaf { first: first.number, read_at });
    }

    /// Adds the values of whole leaves, which must be in key order. Does nothing if their key range overlaps that of another
    /// leaf. For a single leaf, that happens only in a corrupt tree.
    fn insert(&mut self, new: &[Value]) {
        let (Some(first), Some(last)) = (new.first(), new.last()) else { return };
        let old = self.take_group(first.number);
        let (before, after) = old.split_at(old.partition_point(|value| value.number < first.number));
        let previous_leaf = before.last().map(Value::leaf);
        if after.first().is_some_and(|next| next.number <= last.number || Some(next.leaf()) == previous_leaf)
        {
            return self.put_group(old);
        }

        new.chunk_by(|a, b| a.leaf() == b.leaf()).for_each(|leaf| self.add_leaf(&leaf[0]));
        let values = [before, new, after].concat();
        if values.len() <= GROUP_VALUES_MAX {
            return self.put_group(values.into());
        }

        let middle_leaf = values[values.len() / 2].leaf();
        let start = values.iter().take_while(|value| value.leaf() != middle_leaf).count();
        let end = start + values[start..].iter().take_while(|value| value.leaf() == middle_leaf).count();
        let (low, high) = values.split_at(if start > 0 { start } else { end });
        self.put_group(low.into());
        self.put_group(high.into());
    }

    fn remove(&mut self, id: u32) {
        let Some(leaf) = self.leaves.remove(&id) else { return };
        let old = self.take_group(leaf.first);
        let start = old.partition_point(|value| value.number < leaf.first);
        let count = old[start..].iter().take_while(|value| value.leaf() == id).count();
        self.put_group([&old[..start], &old[start + count..]].concat().into());
    }

    /// Removes the group of value positions whose key range covers the 64-bit key `number`, and returns its contents. If
    /// `number` is above all groups, removes the last group.
    fn take_group(&mut self, number: u64) -> Box<[Value]> {
        let last = self.groups.range(number..).next().or(self.groups.last_key_value()).map(|(last, _)| *last);
        let values =
            last.and_then(|last| self.groups.remove(&last)).map(|group| group.values).unwrap_or_default();
        self.values -= values.len();
        values
    }

    fn put_group(&mut self, values: Box<[Value]>) {
        let (Some(first), Some(last)) = (values.first(), values.last()) else { return };
        self.values += values.len();
        self.groups.insert(last.number, Group { first: first.number, values });
    }
}

/// Fills a new table from leaves that arrive in key order, a whole group at a time.
#[derive(Debug)]
pub struct Filling {
    table: Table,
    numbering: Numbering,
    group: Vec<Value>,
}

impl Filling {
    pub fn new(bytes_max: usize, numbering: Numbering) -> Filling {
        Filling { table: Table { bytes_max, ..Table::default() }, numbering, group: Vec::new() }
    }

    pub fn add(&mut self, id: u64, leaf: &Page) {
        if self.group.len() + leaf.count() > GROUP_VALUES_MAX {
            self.end_group();
        }
        let before = self.group.len();
        if !self.table.has_room(before + leaf.count()) {
            return;
        }

        append_values(id, leaf, self.numbering, &mut self.group);
        let highest = self.table.groups.last_key_value().map(|(last, _)| *last);
        match self.group.get(before) {
            Some(first) if Some(first.number) > highest => self.table.add_leaf(first),
            _ => self.group.truncate(before),
        }
    }

    fn end_group(&mut self) {
        self.table.put_group(self.group[..].into());
        self.group.clear();
    }

    pub fn finish(mut self) -> Places {
        self.end_group();
        Places(Mutex::new(self.table))
    }
}

/// The table of value positions that all readers of a file share. Its lock is never held during I/O, or while checksums
/// are computed.
#[derive(Debug)]
pub struct Places(Mutex<Table>);

impl Places {
    /// Creates a table of value positions that takes at most about `bytes_max` of memory. It does not evict: once it is
    /// full, it adds no further leaf until a commit frees a leaf that is in the table.
    pub fn new(bytes_max: usize) -> Places {
        Places(Mutex::new(Table { bytes_max, ..Table::default() }))
    }

    /// Returns the file position of the value whose key, in its 64-bit form, is `number`. Returns `None` if the position is
    /// unknown, or if the value's leaf is not in `heads`, the set of pages in the commit that the caller reads.
    pub fn find(&self, number: u64, heads: &PageSet) -> Option<Place> {
        let table = self.table();
        let (last, group) = table.groups.range(number..).next()?;
        let place = group.find(number, *last)?.place;
        heads.contains(place.leaf()).then_some(place)
    }

    /// Records that a value was read from the leaf `id`. Returns true if that leaf was also read within the last
    /// [`RECENT_READS`] reads.
    pub fn record_read(&self, id: u64) -> bool {
        let Table { leaves, reads, .. } = &mut *self.table();
        let Some(leaf) = u32::try_from(id).ok().and_then(|id| leaves.get_mut(&id)) else { return false };

        let is_recent = reads.wrapping_sub(leaf.read_at) < RECENT_READS;
        *reads = reads.wrapping_add(1);
        leaf.read_at = *reads;
        is_recent
    }

    /// Remembers the positions and checksums of the values in a verified leaf, if the table has room. The caller must
    /// hold a commit to which the leaf belongs.
    pub fn remember(&self, id: u64, page: &Page, numbering: Numbering) {
        if !self.table().wants(id, page.count()) {
            return;
        }
        let mut values = Vec::with_capacity(page.count());
        append_values(id, page, numbering, &mut values);

        let mut table = self.table();
        if table.wants(id, values.len()) {
            table.insert(&values);
        }
    }

    /// Like [`Places::remember`], for the leaves that a commit has written, in key order. Call it after [`Places::on_commit`],
    /// and before any reader gets that commit.
    pub fn remember_written(&self, leaves: &[(u64, Page)], numbering: Numbering) {
        let highest = self.table().groups.last_key_value().map(|(last, _)| *last);
        let mut values = Vec::new();
        let mut leaves = leaves.iter().peekable();
        while leaves.peek().is_some_and(|(_, leaf)| self.table().has_room(leaf.count())) {
            // No other leaf lies between those that are appended to the bucket, so several can enter the table at once.
            values.clear();
            while values.first().is_none_or(|first: &Value| Some(first.number) > highest)
                && values.len() < GROUP_VALUES_MAX / 2
                && let Some((id, leaf)) = leaves.next()
            {
                append_values(*id, leaf, numbering, &mut values);
            }

            let mut table = self.table();
            if table.has_room(values.len()) {
                table.insert(&values);
            }
        }
    }

    /// Forgets the leaves that a commit has freed, and records `heads`, the IDs of that commit's branch and leaf pages.
    /// Call it before any reader gets that commit.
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
        Page::trusted(encoder.finish(|out| out.extend(keys.iter().flat_map(|key| [key, key]))).into())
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
        let leaves = |heads| [1, 2, 5].map(|number| places.find(number, heads).map(Place::leaf));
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

    #[test]
    fn a_scan_fills_the_table_with_the_leaves_that_are_in_order() {
        let mut filling = Filling::new(usize::MAX, NUMBERING);
        let leaves =
            [(2, &[1, 2, 3][..]), (3, &[3, 4]), (4, &[6, 5]), (5, &[7, 8]), (6, &[8, 9, 10]), (7, &[11])];
        leaves.iter().for_each(|(id, keys)| filling.add(*id, &leaf(*id, keys)));
        let places = filling.finish();

        let all = heads(&[2, 3, 4, 5, 6, 7]);
        places.on_commit(&all, [7]);
        let found = (1..=11).map(|number| places.find(number, &all).map_or(0, Place::leaf));
        assert_eq!(Vec::from_iter(found), [2, 2, 2, 0, 0, 0, 5, 5, 0, 0, 0]);
    }

    proptest! {
        /// Compares the table with a simple model. As in a corrupt tree, the generated leaves may have overlapping key
        /// ranges and unsorted keys.
        #[test]
        fn exactly_the_values_of_the_leaves_that_were_taken_are_found(
            steps in prop::collection::vec((2..200u64, any::<u8>(), prop::option::weighted(0.9, 1..4u8), -1..3i8), 0..400),
        ) {
            let all = heads(&Vec::from_iter(2..200));
            let places = Places::new(usize::MAX);
            // Map the keys to very unevenly spaced numbers, so that the interpolation search starts far from its target.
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
                let found = places.find(numbering(&[key]).unwrap(), &all).map(Place::leaf);
                prop_assert_eq!(found, model.iter().find(|(_, keys)| keys.contains(&key)).map(|(id, _)| *id));
            }
        }
    }
}
