//! The rows that a compaction has dropped from the index and must still delete from the database.
//!
//! They are added in key order, and taken out in revision order, which is the order of the file. Each takes eight bytes
//! meanwhile. To *file* a row is to put it into a group of adjacent revisions. A group is sorted only when its rows are
//! taken, so no single step sorts all rows.

use super::list::VersionList;
use backend::row_key::RowKey;
use std::collections::BTreeMap;

/// Number of main revisions whose dropped rows are sorted together. Even if each revision is a transaction of the
/// maximum size, the sort takes a few milliseconds.
const GROUP_REVISIONS: i64 = 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Row {
    /// The row's main revision, minus the first main revision of its group.
    offset: u16,
    sub: u32,
    tombstone: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Dropped {
    /// The dropped versions of each key that are still to be sorted into `groups`. The number says how many of the list's
    /// versions are left. They are moved in steps, because one key can have millions of versions.
    unfiled: Vec<(VersionList, usize)>,
    /// The dropped rows in groups of [`GROUP_REVISIONS`] main revisions, by each group's first revision. A group is unsorted.
    groups: BTreeMap<i64, Vec<Row>>,
    /// The rest of the group of dropped rows with the lowest revisions, sorted in descending order. [`Dropped::pop_if`] pops
    /// from its end.
    sorted: Vec<Row>,
    /// The first main revision of the group in `sorted`.
    sorted_from: i64,
    /// True if the compaction has kept at least one key version at or below the compaction revision.
    pub has_survivor: bool,
    /// The number of rows added to `groups` so far, including those already taken out.
    pub count: u64,
}

impl Dropped {
    pub fn add(&mut self, row: RowKey) {
        let offset = row.main % GROUP_REVISIONS;
        let sub = super::sub(row.into());
        let group = self.groups.entry(row.main - offset).or_default();
        self.count += 1;
        group.push(Row { offset: offset as u16, sub, tombstone: row.tombstone });
    }

    pub(super) fn add_list(&mut self, list: VersionList) {
        let len = list.len();
        self.unfiled.push((list, len));
    }

    /// Moves up to `rows` dropped versions from the per-key lists into the groups by revision. Returns true if none is
    /// left to move.
    pub fn file(&mut self, mut rows: usize) -> bool {
        while let Some((list, unfiled)) = self.unfiled.pop() {
            let left = unfiled.saturating_sub(rows);
            for index in left..unfiled {
                self.add(list.get(index).row());
            }
            if left > 0 {
                self.unfiled.push((list, left));
                return false;
            }
            rows -= unfiled;
        }
        true
    }

    /// Removes and returns the dropped row with the lowest revision, if it meets `condition`. First call [`Dropped::file`]
    /// until it returns true.
    pub fn pop_if(&mut self, condition: impl FnOnce(RowKey) -> bool) -> Option<RowKey> {
        debug_assert!(self.unfiled.is_empty());
        if self.sorted.is_empty() {
            let (from, mut rows) = self.groups.pop_first()?;
            rows.sort_unstable_by(|a, b| b.cmp(a));
            self.sorted = rows;
            self.sorted_from = from;
        }

        let key = |Row { offset, sub, tombstone }| RowKey {
            main: self.sorted_from + i64::from(offset),
            sub: sub.into(),
            tombstone,
        };
        self.sorted.pop_if(|row| condition(key(*row))).map(key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_lists_are_filed_in_steps_and_leave_in_order() {
        let mut dropped = Dropped::default();
        for key in 0..3 {
            let revisions = (key..9000).step_by(3).collect();
            dropped.add_list(VersionList::Puts { created: key, first_version: 1, revisions });
        }
        assert_eq!((0..100).position(|_| dropped.file(700)), Some(12));
        assert_eq!(dropped.pop_if(|row| row.main > 0), None);
        assert!(std::iter::from_fn(|| dropped.pop_if(|_| true)).map(|row| row.main).eq(0..9000));
    }
}
