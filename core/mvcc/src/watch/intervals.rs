//! An interval tree: the watchers of each key range, found by a key in that range.
//!
//! It is an AVL tree ordered by (start, end), so adding or removing a watcher takes logarithmic time whatever ranges
//! clients choose. Invariants: the heights of a node's children differ by at most one; a node has at least one watcher;
//! `max_end` is the greatest end in the node's subtree.

use bytes::Bytes;
use std::{cmp::Ordering, collections::BTreeSet};

/// The exclusive end of an interval. The order of the variants makes an open end the greatest.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum End {
    Before(Bytes),
    Open,
}

impl End {
    fn is_after(&self, key: &[u8]) -> bool {
        match self {
            End::Before(end) => *key < end[..],
            End::Open => true,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Interval {
    /// The inclusive start.
    pub start: Bytes,
    pub end: End,
}

/// The indexes of [`Node::children`].
const LEFT: usize = 0;
const RIGHT: usize = 1;

#[derive(Debug, Default)]
pub(super) struct Intervals(Option<Box<Node>>);

#[derive(Debug)]
struct Node {
    interval: Interval,
    watchers: BTreeSet<usize>,
    max_end: End,
    height: u8,
    children: [Intervals; 2],
}

impl Intervals {
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    pub fn insert(&mut self, interval: Interval, watcher: usize) {
        let Some(node) = &mut self.0 else {
            let max_end = interval.end.clone();
            let watchers = BTreeSet::from([watcher]);
            self.0 =
                Some(Box::new(Node { interval, watchers, max_end, height: 1, children: Default::default() }));
            return;
        };

        match interval.cmp(&node.interval) {
            Ordering::Less => node.children[LEFT].insert(interval, watcher),
            Ordering::Greater => node.children[RIGHT].insert(interval, watcher),
            Ordering::Equal => drop(node.watchers.insert(watcher)),
        }
        self.rebalance();
    }

    pub fn remove(&mut self, interval: &Interval, watcher: usize) {
        let Some(node) = &mut self.0 else { return };
        match interval.cmp(&node.interval) {
            Ordering::Less => node.children[LEFT].remove(interval, watcher),
            Ordering::Greater => node.children[RIGHT].remove(interval, watcher),
            Ordering::Equal => {
                node.watchers.remove(&watcher);
                if node.watchers.is_empty() {
                    // The next interval in order takes the place of the empty node.
                    match node.children[RIGHT].pop_first() {
                        Some(next) => {
                            node.interval = next.interval;
                            node.watchers = next.watchers;
                        }
                        None => self.0 = node.children[LEFT].0.take(),
                    }
                }
            }
        }

        self.rebalance();
    }

    /// Calls `found` with the watchers of every interval that contains `key`.
    pub fn lookup(&self, key: &[u8], found: &mut impl FnMut(&BTreeSet<usize>)) {
        let mut tree = self;
        while let Some(node) = tree.0.as_deref().filter(|node| node.max_end.is_after(key)) {
            let Interval { start, end } = &node.interval;
            if *key < start[..] {
                tree = &node.children[LEFT];
                continue;
            }

            node.children[LEFT].lookup(key, found);
            if end.is_after(key) {
                found(&node.watchers);
            }
            tree = &node.children[RIGHT];
        }
    }

    fn height(&self) -> u8 {
        self.0.as_ref().map_or(0, |node| node.height)
    }

    fn pop_first(&mut self) -> Option<Box<Node>> {
        if let Some(first) = self.0.as_mut()?.children[LEFT].pop_first() {
            self.rebalance();
            return Some(first);
        }

        let mut first = self.0.take()?;
        self.0 = first.children[RIGHT].0.take();
        Some(first)
    }

    /// Restores the invariants of the root after one of its subtrees has changed.
    fn rebalance(&mut self) {
        let Some(node) = &mut self.0 else { return };
        let [left, right] = node.children.each_ref().map(Intervals::height);
        if left.abs_diff(right) <= 1 {
            node.update();
            return;
        }

        let (tall, short) = if left > right { (LEFT, RIGHT) } else { (RIGHT, LEFT) };
        let child = &mut node.children[tall];
        // One rotation would only move a taller inner subtree to the other side, so that case takes two.
        if let Some(top) = &child.0
            && top.children[short].height() > top.children[tall].height()
        {
            child.rotate_up(short);
        }
        self.rotate_up(tall);
    }

    /// Makes the root's child on this side the root.
    fn rotate_up(&mut self, side: usize) {
        let mut old = self.0.take().expect("only a tall tree is rotated");
        let mut new = old.children[side].0.take().expect("the taller side has a node");
        old.children[side].0 = new.children[1 - side].0.take();
        old.update();
        new.children[1 - side].0 = Some(old);
        new.update();
        self.0 = Some(new);
    }
}

impl Node {
    /// Recomputes `height` and `max_end` from the children.
    fn update(&mut self) {
        self.height = 1 + self.children[LEFT].height().max(self.children[RIGHT].height());
        let children = self.children.iter().filter_map(|child| child.0.as_deref());
        let max_end = children.map(|child| &child.max_end).fold(&self.interval.end, Ord::max);
        if *max_end != self.max_end {
            self.max_end = max_end.clone();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn interval(start: u32, end: u32) -> Interval {
        let key = |n: u32| Bytes::copy_from_slice(&n.to_be_bytes());
        Interval { start: key(start), end: if end == 0 { End::Open } else { End::Before(key(end)) } }
    }

    /// Asserts the invariants, and returns the intervals in order.
    fn check(tree: &Intervals) -> Vec<Interval> {
        let Some(node) = &tree.0 else { return Vec::new() };
        let [left, right] = &node.children;
        assert!(left.height().abs_diff(right.height()) <= 1 && !node.watchers.is_empty());
        assert_eq!(node.height, 1 + left.height().max(right.height()));
        let all = [check(left), vec![node.interval.clone()], check(right)].concat();
        assert!(all.is_sorted_by(|a, b| a < b));
        assert_eq!(all.iter().map(|interval| &interval.end).max(), Some(&node.max_end));
        all
    }

    #[test]
    fn intervals_in_ascending_order_keep_the_tree_shallow() {
        let mut tree = Intervals::default();
        (0..10_000).for_each(|n| tree.insert(interval(n, n + 1), 0));
        assert_eq!((check(&tree).len(), tree.height()), (10_000, 14));
        (0..9_990).for_each(|n| tree.remove(&interval(n, n + 1), 0));
        assert_eq!(check(&tree).len(), 10);
        assert_eq!(tree.height(), 4);
    }

    proptest! {
        #![proptest_config(sample::cases(32, 256))]

        #[test]
        fn every_change_keeps_the_invariants(
            toggled in prop::collection::vec((0u32..10, 0u32..6, 0usize..2), 0..300),
        ) {
            let (mut tree, mut model) = (Intervals::default(), BTreeSet::new());
            for (start, end, watcher) in toggled {
                let interval = interval(start, end);
                if model.remove(&(interval.clone(), watcher)) {
                    tree.remove(&interval, watcher);
                } else {
                    model.insert((interval.clone(), watcher));
                    tree.insert(interval, watcher);
                }
                let mut expected: Vec<_> = model.iter().map(|(interval, _)| interval.clone()).collect();
                expected.dedup();
                prop_assert_eq!(check(&tree), expected);
            }
        }
    }
}
