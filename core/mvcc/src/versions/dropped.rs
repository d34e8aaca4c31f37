//! The rows whose versions a compaction has dropped from the index.
//!
//! They arrive by key, and leave by revision, which is the order of the file. Each takes eight bytes meanwhile. They are
//! *filed* into groups of adjacent revisions, and a group is sorted when it is reached, so no step handles all of them.

use super::list::VersionList;
use backend::row_key::RowKey;
use std::collections::BTreeMap;

/// Main revisions per group. A group of full transactions is sorted in a few milliseconds.
const GROUP_REVISIONS: i64 = 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Row {
    /// The main revision, counted from the group's first.
    offset: u16,
    sub: u32,
    tombstone: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Dropped {
    /// Lists, each with the number of its versions that are not filed yet. One key can have millions.
    unfiled: Vec<(VersionList, usize)>,
    /// The filed rows, by the first main revision of their group.
    groups: BTreeMap<i64, Vec<Row>>,
    /// The group that is being taken, in descending order.
    sorted: Vec<Row>,
    /// The first main revision of that group.
    sorted_from: i64,
    /// True if the index has kept any version up to the compaction's revision.
    pub has_survivor: bool,
    /// The number of rows that have been filed.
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

    /// Files up to `rows` rows. Returns true if none is left to file.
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

    /// Takes the lowest row, if it meets the condition. All rows must be filed.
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
