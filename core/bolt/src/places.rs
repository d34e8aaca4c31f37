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

/// The memory that a leaf takes in both maps, beside its values.
const LEAF_BYTES: usize = 100;

/// A leaf is *recent* until this many further values are read. That covers a short list.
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
    /// True if a value of the same leaf was read a short time ago.
    pub is_recent: bool,
}

#[derive(Clone, Copy, Debug)]
#[repr(C, packed(4))]
struct Value {
    number: u64,
    start: u32,
    len: u32,
    sum: u32,
}

#[derive(Debug)]
struct Leaf {
    id: u64,
    /// [`Table::reads`] at the last read of one of its values.
    read_at: u32,
    values: Box<[Value]>,
}

impl Leaf {
    fn bytes(&self) -> usize {
        LEAF_BYTES + size_of_val(&*self.values)
    }
}

#[derive(Debug, Default)]
struct Table {
    /// By the number of the first value.
    leaves: BTreeMap<u64, Leaf>,
    /// That number, by page ID.
    first_numbers: BTreeMap<u64, u64>,
    /// The first page of each branch and leaf of the newest commit. It stays empty for a file that is opened read-only.
    heads: PageSet,
    free_bytes: usize,
    /// The number of values that were read. It wraps around.
    reads: u32,
}

impl Table {
    fn wants(&self, id: u64, bytes: usize) -> bool {
        bytes <= self.free_bytes && self.heads.contains(id) && !self.first_numbers.contains_key(&id)
    }
}

/// No lock is held during I/O, or while checksums are computed.
#[derive(Debug)]
pub struct Places(Mutex<Table>);

impl Places {
    /// A table that takes about `bytes_max`. Once it is full, it takes no further leaf until a commit has freed one.
    pub fn new(bytes_max: usize) -> Places {
        Places(Mutex::new(Table { free_bytes: bytes_max, ..Table::default() }))
    }

    /// `heads` are those of the reader's commit. Set `is_read` if the value is going to be read.
    pub fn find(&self, number: u64, heads: &PageSet, is_read: bool) -> Option<Place> {
        let Table { leaves, reads, .. } = &mut *self.table();
        let (_, leaf) = leaves.range_mut(..=number).next_back()?;
        let Value { start, len, sum, .. } = *leaf.values.iter().find(|value| { value.number } == number)?;

        let is_recent = reads.wrapping_sub(leaf.read_at) < RECENT_READS;
        if is_read {
            *reads = reads.wrapping_add(1);
            leaf.read_at = *reads;
        }
        let place = Place { leaf: leaf.id, start: start as usize, len: len as usize, sum, is_recent };
        heads.contains(leaf.id).then_some(place)
    }

    /// Adds the values of a verified leaf. The caller must hold a commit to which it belongs.
    pub fn remember(&self, id: u64, page: &Page, numbering: Numbering) {
        if !self.table().wants(id, LEAF_BYTES + page.count() * size_of::<Value>()) {
            return;
        }

        let mut values = Vec::with_capacity(page.count());
        for element in (0..page.count()).map(|index| page.element(index)) {
            if !element.is_bucket()
                && let Some(number) = numbering(&page.bytes()[element.key()])
            {
                let value = element.value();
                let sum = crc32c::crc32c(&page.bytes()[value.clone()]);
                values.push(Value { number, start: value.start as u32, len: value.len() as u32, sum });
            }
        }
        let Some(first) = values.first().map(|value| value.number) else { return };
        let mut table = self.table();
        let leaf = Leaf { id, read_at: table.reads.wrapping_sub(RECENT_READS), values: values.into() };

        // Only a damaged tree has one key in two leaves.
        if table.wants(id, leaf.bytes()) && !table.leaves.contains_key(&first) {
            table.free_bytes -= leaf.bytes();
            table.first_numbers.insert(id, first);
            table.leaves.insert(first, leaf);
        }
    }

    /// Forgets the pages that a commit has freed. Call it before any reader gets that commit, whose pages begin at `heads`.
    pub fn on_commit(&self, heads: &PageSet, freed: impl IntoIterator<Item = u64>) {
        let mut table = self.table();
        table.heads.clone_from(heads);
        for id in freed {
            if let Some(leaf) = table.first_numbers.remove(&id).and_then(|first| table.leaves.remove(&first))
            {
                table.free_bytes += leaf.bytes();
            }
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
        let leaves =
            |heads| [1, 2, 5].map(|number| places.find(number, heads, false).map(|place| place.leaf));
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
        assert_eq!(size_of::<Value>(), 20);
        let all = heads(&[2, 3]);
        let places = Places::new(LEAF_BYTES + 50);
        places.on_commit(&all, []);
        places.remember(2, &leaf(2, &[1]), NUMBERING);
        places.remember(3, &leaf(3, &[5]), NUMBERING);
        assert!(places.find(1, &all, false).is_some() && places.find(5, &all, false).is_none());

        places.on_commit(&heads(&[3]), [2]);
        places.remember(3, &leaf(3, &[5]), NUMBERING);
        assert!(places.find(5, &all, false).is_some());
    }
}
