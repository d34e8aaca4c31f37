//! Chooses the rows of the `key` bucket, and finds the revisions that are missing.
//!
//! After the last compaction every row is right, wherever it lies, and a gap in the revisions is a loss. Before it, a free page
//! may hold a key whose deletion the compaction has removed. Rows are only ever appended, so a page of any age that shows a
//! stretch without rows proves them removed. A row is *attached* if a root leads to it.

use std::{collections::BTreeMap, ops::RangeInclusive};

use backend::row_key::RowKey;

use crate::finds::{DEPTH_MAX, Finds, Node, may_hold};

const FIRST: RowKey = RowKey { main: 0, sub: 0, tombstone: false };
const END: RowKey = RowKey { main: i64::MAX, sub: 0, tombstone: false };

#[derive(Clone, Copy, Debug)]
pub struct Place {
    pub page: u64,
    pub is_attached: bool,
}

#[derive(Debug, Default)]
pub struct Rows {
    pub places: BTreeMap<RowKey, Place>,
    /// `None` if no root is left.
    pub compacted: Option<i64>,
    /// Each stretch between two rows that is known to hold no other: the end, by the start.
    empty: BTreeMap<RowKey, RowKey>,
}

impl Rows {
    pub fn choose(finds: &Finds) -> Rows {
        let mut rows =
            Rows { compacted: finds.roots.first().map(|root| root.compactions.scheduled), ..Rows::default() };

        for root in &finds.roots {
            let Some(top) = finds.nodes.get(&root.top()).filter(|top| may_hold(root.written(), top.written))
            else {
                continue;
            };

            // An unproved top may be a free page from before the compaction. Go's pages prove nothing either way.
            if top.written.is_none() || root.proves(top.written) {
                rows.attach(finds, root.top(), 0);
            }
            if root.proves(top.written) {
                rows.note_empty(FIRST, top.keys[0]);
                if let Some(last) = last_row(finds, top, |node| root.proves(node.written)) {
                    rows.note_empty(
                        last,
                        RowKey { main: last.main.max(root.compactions.scheduled).saturating_add(1), ..FIRST },
                    );
                }
            }
        }

        for (id, node) in &finds.nodes {
            // A torn copy can hold an earlier, shorter version of a leaf under the same ID. Its missing rows show as a gap after
            // the compaction, but only a root tells that revision.
            let is_trusted = |below: &Node| {
                !finds.roots.is_empty() || below.written.is_some() && below.written == node.written
            };
            for (index, pair) in node.keys.windows(2).enumerate() {
                let last = match node.children.is_empty() {
                    true => Some(pair[0]),
                    false => finds
                        .child(node, index)
                        .map(|child| &finds.nodes[&child])
                        .filter(|child| is_trusted(child))
                        .and_then(|child| last_row(finds, child, is_trusted)),
                };
                if let Some(last) = last {
                    rows.note_empty(last, pair[1]);
                }
            }

            if node.children.is_empty() {
                for row in &node.keys {
                    rows.places.entry(*row).or_insert(Place { page: *id, is_attached: false });
                }
            }
        }

        rows.drop_removed();
        rows
    }

    fn attach(&mut self, finds: &Finds, page: u64, depth: usize) {
        let node = &finds.nodes[&page];
        if node.children.is_empty() {
            self.places.extend(node.keys.iter().map(|row| (*row, Place { page, is_attached: true })));
        } else if depth < DEPTH_MAX {
            let children = (0..node.children.len()).filter_map(|index| finds.child(node, index));
            for child in children {
                self.attach(finds, child, depth + 1);
            }
        }
    }

    fn note_empty(&mut self, after: RowKey, before: RowKey) {
        let end = self.empty.entry(after).or_insert(before);
        *end = before.max(*end);
    }

    /// Drops the unattached rows that a compaction has removed. First extends each empty range to the furthest end of
    /// those before it, so that one lookup finds whether any covers a row.
    fn drop_removed(&mut self) {
        let mut reach = FIRST;
        for end in self.empty.values_mut() {
            reach = reach.max(*end);
            *end = reach;
        }

        let compacted = self.compacted.unwrap_or(END.main);
        let is_removed = |row: &RowKey| self.empty.range(..row).next_back().is_some_and(|(_, end)| row < end);
        self.places.retain(|row, place| place.is_attached || row.main > compacted || !is_removed(row));
    }

    pub fn revision(&self) -> i64 {
        self.places.last_key_value().map_or(1, |(row, _)| row.main).max(self.compacted.unwrap_or(0))
    }

    /// Returns the revisions that certainly lack rows, and those that may.
    pub fn gaps(&self) -> (Vec<RangeInclusive<i64>>, Vec<RangeInclusive<i64>>) {
        let mut lost = Vec::new();
        let mut unknown = Vec::new();
        // The first write has the revision 2.
        let dense_from = self.compacted.map_or(END.main, |compacted| compacted.max(1).saturating_add(1));
        let end = RowKey { main: self.revision().saturating_add(1), ..FIRST };

        let mut before = FIRST;
        for row in self.places.keys().copied().chain([end]) {
            let last = row.main - i64::from(row.sub == 0);
            let is_next = row.main == before.main && row.sub - 1 == before.sub;
            let missing = (before.main + i64::from(row.main > before.main)).max(dense_from)..=last;
            let is_empty = self.empty.range(..=before).next_back().is_some_and(|(_, end)| *end >= row);
            if !is_next && (!is_empty || !missing.is_empty()) {
                extend(&mut unknown, before.main.max(2)..=last.min(missing.start() - 1));
                extend(&mut lost, missing);
            }
            before = row;
        }
        (lost, unknown)
    }
}

/// The last row below a node, if the way to it is whole, and `is_trusted` holds for each page on it.
fn last_row<'a>(finds: &'a Finds, mut node: &'a Node, is_trusted: impl Fn(&Node) -> bool) -> Option<RowKey> {
    for _ in 0..DEPTH_MAX {
        let Some(last) = node.children.len().checked_sub(1) else { return node.keys.last().copied() };
        node = &finds.nodes[&finds.child(node, last)?];
        if !is_trusted(node) {
            return None;
        }
    }
    None
}

fn extend(ranges: &mut Vec<RangeInclusive<i64>>, next: RangeInclusive<i64>) {
    match ranges.last_mut() {
        _ if next.is_empty() => {}
        Some(last) if *last.end() >= next.start() - 1 => *last = *last.start()..=*next.end(),
        _ => ranges.push(next),
    }
}
