//! Chooses the rows of the `key` bucket, and finds the revisions that are missing.
//!
//! After the last compaction every row is right, wherever it lies, and a gap in the revisions is a loss. Before it, a free page
//! may hold a key whose deletion the compaction has removed. Rows are only ever appended, so a page of any age that shows a
//! stretch without rows proves them removed. A row is *attached* if a root leads to it.

use std::{cmp::Reverse, collections::BTreeMap, ops::RangeInclusive};

use backend::row_key::RowKey;

use crate::finds::{DEPTH_MAX, Finds, Node, may_hold};

const FIRST: RowKey = RowKey { main: 0, sub: 0, tombstone: false };
const END: RowKey = RowKey { main: i64::MAX, sub: 0, tombstone: false };

#[derive(Clone, Copy, Debug)]
pub struct Place {
    pub row: RowKey,
    pub page: u32,
    pub is_attached: bool,
}

#[derive(Debug, Default)]
pub struct Rows {
    /// In ascending order, each row once.
    pub places: Vec<Place>,
    /// `None` if no root is left.
    pub compacted: Option<i64>,
    /// Each stretch that is known to hold no rows but those of one leaf: the end, by the start.
    empty: BTreeMap<RowKey, RowKey>,
}

impl Rows {
    pub fn choose(finds: &Finds) -> Rows {
        let mut rows =
            Rows { compacted: finds.roots.first().map(|root| root.compactions.scheduled), ..Rows::default() };

        // The attached leaves, each with the rank of the last root that leads to it.
        let mut attached = BTreeMap::new();
        for (rank, root) in finds.roots.iter().enumerate() {
            let Some(top) = finds.nodes.get(&root.top()).filter(|top| may_hold(root.written(), top.written))
            else {
                continue;
            };

            // An unproved top may be a free page from before the compaction. Go's pages prove nothing either way.
            if top.written.is_none() || root.proves(top.written) {
                each_leaf(finds, root.top(), 0, &mut |page| _ = attached.insert(page, rank));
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

        for node in finds.nodes.values().filter(|node| !node.children.is_empty()) {
            // A torn copy can hold an earlier, shorter version of a leaf under the same ID. Its missing rows show as a gap after
            // the compaction, but only a root tells that revision.
            let is_trusted = |below: &Node| {
                !finds.roots.is_empty() || below.written.is_some() && below.written == node.written
            };
            for (index, pair) in node.keys.windows(2).enumerate() {
                let last = finds
                    .child(node, index)
                    .map(|child| &finds.nodes[&child])
                    .filter(|child| is_trusted(child))
                    .and_then(|child| last_row(finds, child, is_trusted));
                if let Some(last) = last {
                    rows.note_empty(last, pair[1]);
                }
            }
        }

        rows.collect(finds, &attached);
        rows.drop_removed(finds);
        rows
    }

    /// Lists the rows of all leaves. Of several leaves with a row, an attached one wins.
    fn collect(&mut self, finds: &Finds, attached: &BTreeMap<u64, usize>) {
        self.places.reserve_exact(leaves(finds).map(|(_, leaf)| leaf.keys.len()).sum());
        let mut leaves = Vec::from_iter(leaves(finds));
        leaves.sort_by_key(|(_, leaf)| leaf.keys[0]);
        for (page, leaf) in leaves {
            let is_attached = attached.contains_key(&page.into());
            self.places.extend(leaf.keys.iter().map(|row| Place { row: *row, page, is_attached }));
        }

        let preference = |place: &Place| (Reverse(attached.get(&place.page.into())), place.page);
        self.places
            .sort_unstable_by(|a, b| a.row.cmp(&b.row).then_with(|| preference(a).cmp(&preference(b))));
        self.places.dedup_by_key(|place| place.row);
    }

    fn note_empty(&mut self, after: RowKey, before: RowKey) {
        let end = self.empty.entry(after).or_insert(before);
        *end = before.max(*end);
    }

    /// Drops the unattached rows that a compaction has removed: those in an empty stretch, and those that a leaf lacks
    /// between its first and last row.
    fn drop_removed(&mut self, finds: &Finds) {
        self.extend_stretches();
        let is_in_stretch =
            |row: &RowKey| self.empty.range(..row).next_back().is_some_and(|(_, end)| row < end);
        let mut is_removed =
            Vec::from_iter(self.places.iter().map(|it| !it.is_attached && is_in_stretch(&it.row)));

        for (_, leaf) in leaves(finds) {
            // The keys of a page without a checksum may be in any order.
            for run in leaf.keys.chunk_by(|a, b| a < b) {
                let (first, last) = (run[0], run[run.len() - 1]);
                let start = self.places.partition_point(|place| place.row < first);
                let spanned = self.places[start..].iter().take_while(|place| place.row < last);
                for (place, is_removed) in spanned.zip(&mut is_removed[start..]) {
                    *is_removed |= !place.is_attached && run.binary_search(&place.row).is_err();
                }
                self.note_empty(first, last);
            }
        }
        self.extend_stretches();

        let compacted = self.compacted.unwrap_or(END.main);
        let mut is_removed = is_removed.into_iter();
        self.places.retain(|place| is_removed.next() == Some(false) || place.row.main > compacted);
    }

    /// Extends each stretch to the furthest end of those before it, so that one lookup finds whether any covers a row.
    fn extend_stretches(&mut self) {
        let mut reach = FIRST;
        for end in self.empty.values_mut() {
            reach = reach.max(*end);
            *end = reach;
        }
    }

    pub fn revision(&self) -> i64 {
        self.places.last().map_or(1, |place| place.row.main).max(self.compacted.unwrap_or(0))
    }

    /// Returns the revisions that certainly lack rows, and those that may.
    pub fn gaps(&self) -> (Vec<RangeInclusive<i64>>, Vec<RangeInclusive<i64>>) {
        let mut lost = Vec::new();
        let mut unknown = Vec::new();
        // The first write has the revision 2.
        let dense_from = self.compacted.map_or(END.main, |compacted| compacted.max(1).saturating_add(1));
        let end = RowKey { main: self.revision().saturating_add(1), ..FIRST };

        let mut before = FIRST;
        for row in self.places.iter().map(|place| place.row).chain([end]) {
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

/// The leaves, by their page IDs. No database has 2^32 pages.
fn leaves(finds: &Finds) -> impl Iterator<Item = (u32, &Node)> {
    let leaves = finds.nodes.iter().filter(|(_, node)| node.children.is_empty());
    leaves.filter_map(|(id, leaf)| Some((u32::try_from(*id).ok()?, leaf)))
}

/// Calls `visit` with the ID of each leaf to which `page` leads.
fn each_leaf(finds: &Finds, page: u64, depth: usize, visit: &mut impl FnMut(u64)) {
    let node = &finds.nodes[&page];
    if node.children.is_empty() {
        visit(page);
    } else if depth < DEPTH_MAX {
        for child in (0..node.children.len()).filter_map(|index| finds.child(node, index)) {
            each_leaf(finds, child, depth + 1, visit);
        }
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
