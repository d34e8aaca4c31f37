//! An interval tree: a set of values for each key range, found by a key in that range or by an overlapping range.
//!
//! It is an AVL tree ordered by (start, end), so adding or removing a value takes logarithmic time whatever ranges
//! clients choose. Invariants: the heights of a node's children differ by at most one; a node has at least one value;
//! `max_end` is the greatest end in the node's subtree.

use bytes::Bytes;
use std::{cmp::Ordering, collections::BTreeSet};

/// The exclusive end of an interval. The order of the variants makes an open end the greatest.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum End {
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

/// A range of keys.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Interval {
    /// The inclusive start.
    pub start: Bytes,
    pub end: End,
}

/// `LEFT` and `RIGHT` are the indexes of a node's two subtrees in [`Node::children`].
const LEFT: usize = 0;
const RIGHT: usize = 1;

#[derive(Debug)]
pub struct Intervals<T>(Option<Box<Node<T>>>);

#[derive(Debug)]
struct Node<T> {
    interval: Interval,
    values: BTreeSet<T>,
    max_end: End,
    height: u8,
    children: [Intervals<T>; 2],
}

impl<T> Default for Intervals<T> {
    fn default() -> Intervals<T> {
        Intervals(None)
    }
}

impl<T: Ord> Intervals<T> {
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    pub fn insert(&mut self, interval: Interval, value: T) {
        let Some(node) = &mut self.0 else {
            let max_end = interval.end.clone();
            let values = BTreeSet::from([value]);
            self.0 =
                Some(Box::new(Node { interval, values, max_end, height: 1, children: Default::default() }));
            return;
        };

        match interval.cmp(&node.interval) {
            Ordering::Less => node.children[LEFT].insert(interval, value),
            Ordering::Greater => node.children[RIGHT].insert(interval, value),
            Ordering::Equal => drop(node.values.insert(value)),
        }
        self.rebalance();
    }

    /// Removes `value` from `interval`. Returns true if it was present.
    pub fn remove(&mut self, interval: &Interval, value: &T) -> bool {
        let Some(node) = &mut self.0 else { return false };
        let was_present = match interval.cmp(&node.interval) {
            Ordering::Less => node.children[LEFT].remove(interval, value),
            Ordering::Greater => node.children[RIGHT].remove(interval, value),
            Ordering::Equal => {
                let was_present = node.values.remove(value);
                if node.values.is_empty() {
                    // The next interval in order takes the place of the empty node.
                    match node.children[RIGHT].pop_first() {
                        Some(next) => {
                            node.interval = next.interval;
                            node.values = next.values;
                        }
                        None => self.0 = node.children[LEFT].0.take(),
                    }
                }
                was_present
            }
        };

        self.rebalance();
        was_present
    }

    /// Calls `found` with the values of every interval that contains `key`.
    pub fn lookup(&self, key: &[u8], found: &mut impl FnMut(&BTreeSet<T>)) {
        let mut tree = self;
        while let Some(node) = tree.0.as_deref().filter(|node| node.max_end.is_after(key)) {
            let Interval { start, end } = &node.interval;
            if *key < start[..] {
                tree = &node.children[LEFT];
                continue;
            }

            node.children[LEFT].lookup(key, found);
            if end.is_after(key) {
                found(&node.values);
            }
            tree = &node.children[RIGHT];
        }
    }

    /// Calls `found` for every stored interval that overlaps `range`, with the interval and its values. To overlap, it must
    /// start before `range` ends, and end after `range` starts.
    pub fn overlapping(&self, range: &Interval, found: &mut impl FnMut(&Interval, &BTreeSet<T>)) {
        let Some(node) = self.0.as_deref().filter(|node| node.max_end.is_after(&range.start)) else { return };
        node.children[LEFT].overlapping(range, found);
        if range.end.is_after(&node.interval.start) {
            if node.interval.end.is_after(&range.start) {
                found(&node.interval, &node.values);
            }
            node.children[RIGHT].overlapping(range, found);
        }
    }

    fn height(&self) -> u8 {
        self.0.as_ref().map_or(0, |node| node.height)
    }

    fn pop_first(&mut self) -> Option<Box<Node<T>>> {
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
        // If the taller child's inner subtree is its taller one, do an AVL double rotation. A single rotation would only
        // move the imbalance to the other side.
        if let Some(top) = &child.0
            && top.children[short].height() > top.children[tall].height()
        {
            child.rotate_up(short);
        }
        self.rotate_up(tall);
    }

    /// An AVL rotation: makes the root's child on `side` (`LEFT` or `RIGHT`) the new root.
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

impl<T: Ord> Node<T> {
    /// Recomputes `height` and `max_end` from the children. `max_end` is overwritten even if its value is unchanged,
    /// because the old `Bytes` could keep the memory of a removed interval alive.
    fn update(&mut self) {
        self.height = 1 + self.children[LEFT].height().max(self.children[RIGHT].height());
        let children = self.children.iter().filter_map(|child| child.0.as_deref());
        self.max_end = children.map(|child| &child.max_end).fold(&self.interval.end, Ord::max).clone();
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
    fn check(tree: &Intervals<usize>) -> Vec<Interval> {
        let Some(node) = &tree.0 else { return Vec::new() };
        let [left, right] = &node.children;
        assert!(left.height().abs_diff(right.height()) <= 1 && !node.values.is_empty());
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
        (0..9_990).for_each(|n| assert!(tree.remove(&interval(n, n + 1), &0)));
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
            for (start, end, value) in toggled {
                let interval = interval(start, end);
                let was_present = model.remove(&(interval.clone(), value));
                prop_assert_eq!(tree.remove(&interval, &value), was_present);
                if !was_present {
                    model.insert((interval.clone(), value));
                    tree.insert(interval.clone(), value);
                }
                let mut expected: Vec<_> = model.iter().map(|(interval, _)| interval.clone()).collect();
                expected.dedup();
                prop_assert_eq!(&check(&tree), &expected);

                let mut found = Vec::new();
                tree.overlapping(&interval, &mut |other, _| found.push(other.clone()));
                expected.retain(|other| other.end.is_after(&interval.start) && interval.end.is_after(&other.start));
                prop_assert_eq!(found, expected);
            }
        }
    }
}
