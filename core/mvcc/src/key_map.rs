//! The ordered map of the key index: a B+tree designed for more keys than fit in the CPU caches.
//!
//! A node has up to 64 keys and an array of their *heads*: the four bytes after the prefix that all its keys share. A lookup
//! scans the heads, and usually compares only one full key. The map grows by small nodes and is never copied as a whole, so
//! no single change stalls the main loop, however large the map is.
//!
//! It needs half the memory of the standard library's map, and a restart builds it directly from the rows.

use crate::{CACHE_LINE_BYTES, key::Key};
use prefetch_index::prefetch_index;
use proto::keys::Bounds;
use std::{
    iter::Peekable,
    ops::{
        Bound,
        ControlFlow::{self, Break, Continue},
        Range,
    },
};

/// Maximum number of entries in a node.
const NODE_MAX: usize = 64;
/// Two neighbouring nodes are merged when they hold at most this many entries in total.
const MERGED_MAX: usize = NODE_MAX / 2;
/// A tree node's vectors grow by this many entries at a time. Allocating every node at its maximum size would waste a third
/// of the memory.
const GROWTH: usize = 8;

/// An ordered map from byte-string keys to values.
#[derive(Debug)]
pub(crate) struct KeyMap<V> {
    root: Node<V>,
    len: usize,
}

#[derive(Debug)]
struct Node<V> {
    keys: Keys,
    entries: Entries<V>,
}

#[derive(Debug)]
enum Entries<V> {
    Values(Vec<V>),
    /// Child `n` holds the keys in `keys[n]..keys[n + 1]`; the first child also holds all smaller keys.
    Nodes(Vec<Node<V>>),
}

/// A node's keys, ascending.
#[derive(Debug, Default)]
struct Keys {
    all: Vec<Key>,
    /// The *head* of each key: its four bytes after the shared prefix, zero-padded. A search compares these before whole keys.
    heads: Vec<u32>,
    /// Length of a prefix that all keys share.
    shared: usize,
}

impl<V> Default for KeyMap<V> {
    fn default() -> Self {
        KeyMap { root: Node { keys: Keys::default(), entries: Entries::Values(Vec::new()) }, len: 0 }
    }
}

impl<V> KeyMap<V> {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn get(&self, key: &[u8]) -> Option<&V> {
        let mut node = &self.root;
        loop {
            node = match &node.entries {
                Entries::Nodes(nodes) => &nodes[node.keys.child(key)],
                Entries::Values(values) => return node.keys.find(key, values).map(|at| &values[at]),
            };
        }
    }

    /// Calls `change` with the key's value. If the key is absent, `change` gets `None` and may return a value to
    /// insert.
    pub fn update(&mut self, key: &[u8], change: impl FnOnce(Option<&mut V>) -> Option<V>) {
        let (added, split) = self.root.update(key, change);
        self.len += usize::from(added);

        if let Some(right) = split {
            self.add_level(right);
        }
    }

    /// Like [`KeyMap::update`] for each item, but walks down the tree only once for all keys of a leaf. `items` must be
    /// sorted by key; a key may repeat.
    pub fn update_sorted<'a, T>(
        &mut self,
        items: impl Iterator<Item = (&'a [u8], T)>,
        mut change: impl FnMut(&[u8], T, Option<&mut V>) -> Option<V>,
    ) {
        let mut items = items.peekable();
        let mut added = 0;
        let mut update_leaf = |leaf: &mut Node<V>, key: &[u8], item| {
            let (is_added, split) = leaf.update(key, |known| change(key, item, known));
            added += usize::from(is_added);
            split
        };

        while let Some(right) = self.root.visit_leaves(&mut items, None, &mut update_leaf) {
            self.add_level(right);
        }
        self.len += added;
    }

    /// Grows the tree by one level after the root has split: the old root and its sibling `right` become children of a new root.
    fn add_level(&mut self, right: Node<V>) {
        let above = Node { keys: Keys::default(), entries: Entries::Nodes(Vec::new()) };
        let left = std::mem::replace(&mut self.root, above);
        self.root.insert_child(0, left);
        self.root.insert_child(1, right);
    }

    pub fn remove(&mut self, key: &[u8]) {
        self.len -= usize::from(self.root.remove(key));
        while let Entries::Nodes(nodes) = &mut self.root.entries
            && nodes.len() == 1
            && let Some(only) = nodes.pop()
        {
            self.root = only;
        }
    }

    /// Visits the entries of a range in order, until `visit` breaks.
    pub fn each(&self, (begin, end): Bounds<'_>, mut visit: impl FnMut(&Key, &V) -> ControlFlow<()>) {
        let _ = self.root.each(begin, end, &mut visit);
    }

    /// Like [`KeyMap::each`], with values that may be changed.
    pub fn each_mut(
        &mut self,
        (begin, end): Bounds<'_>,
        mut visit: impl FnMut(&Key, &mut V) -> ControlFlow<()>,
    ) {
        let _ = self.root.each_mut(begin, end, &mut visit);
    }
}

impl<V> Node<V> {
    fn is_empty(&self) -> bool {
        match &self.entries {
            Entries::Values(values) => values.is_empty(),
            Entries::Nodes(nodes) => nodes.iter().all(Node::is_empty),
        }
    }

    /// Returns whether the key was added, and the new right sibling if this node split.
    fn update(
        &mut self,
        key: &[u8],
        change: impl FnOnce(Option<&mut V>) -> Option<V>,
    ) -> (bool, Option<Node<V>>) {
        match &mut self.entries {
            Entries::Nodes(nodes) => {
                let at = self.keys.child(key);
                let (added, split) = nodes[at].update(key, change);
                (added, split.and_then(|right| self.insert_child(at + 1, right)))
            }
            Entries::Values(values) => {
                if let Some(at) = self.keys.find(key, values) {
                    change(Some(&mut values[at]));
                    return (false, None);
                }

                let Some(value) = change(None) else { return (false, None) };
                let (Ok(at) | Err(at)) = self.keys.search(key);
                insert(values, at, value);
                self.keys.insert(at, Key::new(key));
                (true, self.split_full(at))
            }
        }
    }

    /// Consumes the sorted `items` whose key is below `end`, and calls `visit` with each one and the leaf in which its key
    /// belongs. `visit` returns the leaf's new right sibling if the leaf splits. If this node splits, the walk stops early
    /// and returns this node's new right sibling.
    fn visit_leaves<'a, T>(
        &mut self,
        items: &mut Peekable<impl Iterator<Item = (&'a [u8], T)>>,
        end: Option<&[u8]>,
        visit: &mut impl FnMut(&mut Node<V>, &[u8], T) -> Option<Node<V>>,
    ) -> Option<Node<V>> {
        loop {
            let key = items.peek().map(|(key, _)| *key).filter(|key| end.is_none_or(|end| *key < end))?;
            let split = match &mut self.entries {
                Entries::Values(_) => visit(self, key, items.next()?.1),
                Entries::Nodes(nodes) => {
                    let at = self.keys.child(key);
                    if let Some(next) = nodes.get(at + 1) {
                        next.prefetch();
                    }
                    let end = self.keys.all.get(at + 1).map(Key::as_slice).or(end);
                    nodes[at]
                        .visit_leaves(items, end, visit)
                        .and_then(|right| self.insert_child(at + 1, right))
                }
            };
            if split.is_some() {
                return split;
            }
        }
    }

    fn prefetch(&self) {
        fn whole<T>(entries: &[T]) {
            let step = (CACHE_LINE_BYTES / size_of::<T>()).max(1);
            (0..entries.len()).step_by(step).for_each(|at| prefetch_index(entries, at));
        }

        whole(&self.keys.heads);
        whole(&self.keys.all);
        if let Entries::Values(values) = &self.entries {
            whole(values);
        }
    }

    /// Inserts a child at `at`. Returns the new right sibling if this node split.
    fn insert_child(&mut self, at: usize, child: Node<V>) -> Option<Node<V>> {
        if let Entries::Nodes(nodes) = &mut self.entries {
            if at == 1 && nodes[0].keys.all[0] < self.keys.all[0] {
                // The first child holds keys that sort below its separator key in this node. Lower the separator to the
                // child's smallest key, so that it sorts before the separator of the child that is being inserted.
                self.keys.remove(0);
                self.keys.insert(0, nodes[0].keys.all[0].clone());
            }
            self.keys.insert(at, child.keys.all[0].clone());
            insert(nodes, at, child);
        }
        self.split_full(at)
    }

    /// Splits the node if it is overfull, and returns the new right sibling. `added` is the position of the entry just
    /// inserted. If that is the last entry, it alone moves to the sibling, because more ascending keys are likely.
    /// Otherwise half of the entries move.
    fn split_full(&mut self, added: usize) -> Option<Node<V>> {
        let len = self.keys.all.len();
        if len <= NODE_MAX {
            return None;
        }

        let at = if added == len - 1 { added } else { len / 2 };
        let entries = match &mut self.entries {
            Entries::Values(values) => Entries::Values(split_off(values, at)),
            Entries::Nodes(nodes) => Entries::Nodes(split_off(nodes, at)),
        };
        Some(Node { keys: self.keys.split_off(at), entries })
    }

    /// Removes the key from this subtree. Returns false if the key is absent.
    fn remove(&mut self, key: &[u8]) -> bool {
        match &mut self.entries {
            Entries::Values(values) => {
                let Some(at) = self.keys.find(key, values) else { return false };
                self.keys.remove(at);
                remove(values, at);
            }
            Entries::Nodes(nodes) => {
                let at = self.keys.child(key);
                if !nodes[at].remove(key) {
                    return false;
                }

                if nodes.len() > 1 && nodes[at].is_empty() {
                    self.keys.remove(at);
                    remove(nodes, at);
                } else if let Some(left) = mergeable_pair(nodes, at) {
                    let first = self.keys.remove(left + 1);
                    let right = remove(nodes, left + 1);
                    nodes[left].append(first, right);
                }
            }
        }
        true
    }

    /// Merges the right sibling, whose separator in the parent was `first`, into this node.
    fn append(&mut self, first: Key, mut right: Node<V>) {
        match (&mut self.entries, &mut right.entries) {
            (Entries::Values(values), Entries::Values(others)) => values.append(others),
            (Entries::Nodes(nodes), Entries::Nodes(others)) => {
                // A node's first child may hold keys below its separator key, but no other child may. The first child of
                // `right` stops being a first child here, so give it `first`, the separator of `right` in the parent, which
                // is a lower bound for all its keys.
                right.keys.all[0] = first;
                nodes.append(others);
            }
            _ => unreachable!("neighbours are of one level"),
        }

        self.keys.all.append(&mut right.keys.all);
        self.keys.rebuild_heads();
    }

    fn each(
        &self,
        begin: Bound<&[u8]>,
        end: Bound<&[u8]>,
        visit: &mut impl FnMut(&Key, &V) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        match &self.entries {
            Entries::Nodes(nodes) => {
                let first = self.keys.child_from(begin);
                nodes[first].each(begin, end, visit)?;
                nodes[first + 1..].iter().try_for_each(|node| node.each(Bound::Unbounded, end, visit))
            }
            Entries::Values(values) => {
                let (range, next) = self.keys.within(begin, end);
                self.keys.all[range.clone()].iter().zip(&values[range]).try_for_each(|(k, v)| visit(k, v))?;
                next
            }
        }
    }

    fn each_mut(
        &mut self,
        begin: Bound<&[u8]>,
        end: Bound<&[u8]>,
        visit: &mut impl FnMut(&Key, &mut V) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        match &mut self.entries {
            Entries::Nodes(nodes) => {
                let first = self.keys.child_from(begin);
                nodes[first].each_mut(begin, end, visit)?;
                nodes[first + 1..].iter_mut().try_for_each(|node| node.each_mut(Bound::Unbounded, end, visit))
            }
            Entries::Values(values) => {
                let (range, next) = self.keys.within(begin, end);
                let values = values[range.clone()].iter_mut();
                self.keys.all[range].iter().zip(values).try_for_each(|(k, v)| visit(k, v))?;
                next
            }
        }
    }
}

impl Keys {
    /// The position of `key`, if present. Prefetches its value while the candidate keys are compared.
    fn find<V>(&self, key: &[u8], values: &[V]) -> Option<usize> {
        if key.len() < self.shared {
            return None;
        }
        let same_head = self.same_head(key);
        prefetch_index(values, same_head.start);
        self.compare(key, same_head).ok()
    }

    /// The position of `key`, or `Err` with the position at which to insert it.
    fn search(&self, key: &[u8]) -> Result<usize, usize> {
        let Some(first) = self.all.first() else { return Err(0) };
        let shared = &first.as_slice()[..self.shared];
        if key.starts_with(shared) {
            self.compare(key, self.same_head(key))
        } else {
            Err(if key < shared { 0 } else { self.all.len() })
        }
    }

    /// The positions of the keys that equal `key` in their head, the four bytes after the node's shared prefix. `key`
    /// is assumed to have that prefix. If no head matches, the range is empty and starts at the insertion point.
    fn same_head(&self, key: &[u8]) -> Range<usize> {
        let head = head(key, self.shared);
        // Fast path for ascending inserts.
        if self.heads.last().is_some_and(|last| *last < head) {
            return self.heads.len()..self.heads.len();
        }

        // Count the keys whose four-byte head is smaller. The loop has no branches, so that the compiler can vectorize it.
        let before = self.heads.iter().map(|other| u32::from(*other < head)).sum::<u32>() as usize;
        let same = self.heads[before..].iter().take_while(|other| **other == head).count();
        before..before + same
    }

    /// Binary-searches the positions `candidates` for `key`. Returns its position, or `Err` with the position at which
    /// to insert it.
    fn compare(&self, key: &[u8], candidates: Range<usize>) -> Result<usize, usize> {
        let before = candidates.start;
        let found = self.all[candidates].binary_search_by(|other| other.as_slice().cmp(key));
        found.map(|at| before + at).map_err(|at| before + at)
    }

    /// The position of the child whose subtree holds `key`, or would hold it after an insert.
    fn child(&self, key: &[u8]) -> usize {
        match self.search(key) {
            Ok(at) => at,
            Err(at) => at.saturating_sub(1),
        }
    }

    fn child_from(&self, begin: Bound<&[u8]>) -> usize {
        match begin {
            Bound::Included(key) | Bound::Excluded(key) => self.child(key),
            Bound::Unbounded => 0,
        }
    }

    /// The positions of the keys within the bounds, and `Continue` if the range may extend into the next node.
    fn within(&self, begin: Bound<&[u8]>, end: Bound<&[u8]>) -> (Range<usize>, ControlFlow<()>) {
        let before = |key, inclusive| match self.search(key) {
            Ok(at) => at + usize::from(inclusive),
            Err(at) => at,
        };

        let from = match begin {
            Bound::Included(key) => before(key, false),
            Bound::Excluded(key) => before(key, true),
            Bound::Unbounded => 0,
        };
        let to = match end {
            Bound::Included(key) => before(key, true),
            Bound::Excluded(key) => before(key, false),
            Bound::Unbounded => self.all.len(),
        };

        (from.min(to)..to, if to < self.all.len() { Break(()) } else { Continue(()) })
    }

    fn insert(&mut self, at: usize, key: Key) {
        let bytes = key.as_slice();
        let shared = self
            .all
            .first()
            .map_or(bytes.len(), |first| common_prefix_len(&first.as_slice()[..self.shared], bytes));

        insert(&mut self.heads, at, head(bytes, shared));
        insert(&mut self.all, at, key);
        if shared != self.shared {
            self.set_shared(shared);
        }
    }

    fn remove(&mut self, at: usize) -> Key {
        remove(&mut self.heads, at);
        remove(&mut self.all, at)
    }

    fn split_off(&mut self, at: usize) -> Keys {
        let mut right = Keys { all: split_off(&mut self.all, at), ..Keys::default() };
        self.rebuild_heads();
        right.rebuild_heads();
        right
    }

    /// Recomputes the prefix that all keys share, and each key's four bytes after that prefix (`heads`).
    fn rebuild_heads(&mut self) {
        // The keys are sorted, so all share the prefix that the first and the last share.
        if let [first, .., last] = &self.all[..] {
            self.set_shared(common_prefix_len(first.as_slice(), last.as_slice()));
        } else {
            self.set_shared(self.all.first().map_or(0, |only| only.as_slice().len()));
        }
    }

    fn set_shared(&mut self, shared: usize) {
        self.shared = shared;
        self.heads.clear();
        self.heads.shrink_to(self.all.capacity());
        self.heads.reserve_exact(self.all.capacity());
        self.heads.extend(self.all.iter().map(|key| head(key.as_slice(), shared)));
    }
}

fn head(key: &[u8], shared: usize) -> u32 {
    let rest = &key[shared..];
    if let Some(head) = rest.first_chunk() {
        return u32::from_be_bytes(*head);
    }
    rest.iter().zip([24, 16, 8]).map(|(byte, shift)| u32::from(*byte) << shift).sum()
}

fn common_prefix_len(a: &[u8], b: &[u8]) -> usize {
    a.iter().zip(b).take_while(|(a, b)| a == b).count()
}

/// Finds a neighbour with which the node at `at` can merge. Returns the position of the left one of the two.
fn mergeable_pair<V>(nodes: &[Node<V>], at: usize) -> Option<usize> {
    // Try the left neighbour, then the right one. If `at` is 0, the subtraction wraps to an invalid position, which
    // `can_merge` rejects.
    [at.wrapping_sub(1), at].into_iter().find(|left| can_merge(nodes, *left))
}

/// Whether the nodes at `left` and `left + 1` are small enough to merge.
fn can_merge<V>(nodes: &[Node<V>], left: usize) -> bool {
    let Some([a, b, ..]) = nodes.get(left..) else { return false };
    a.keys.all.len() + b.keys.all.len() <= MERGED_MAX
}

fn insert<T>(entries: &mut Vec<T>, at: usize, entry: T) {
    if entries.len() == entries.capacity() {
        entries.reserve_exact(GROWTH);
    }
    entries.insert(at, entry);
}

fn remove<T>(entries: &mut Vec<T>, at: usize) -> T {
    let entry = entries.remove(at);
    if entries.capacity() >= entries.len() + 2 * GROWTH {
        entries.shrink_to(entries.len().next_multiple_of(GROWTH));
    }
    entry
}

fn split_off<T>(entries: &mut Vec<T>, at: usize) -> Vec<T> {
    let right = entries.split_off(at);
    entries.shrink_to(at.next_multiple_of(GROWTH));
    right
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    /// Generates keys from a small alphabet, so that they collide, share prefixes or differ by a trailing zero. Some
    /// are too long to be stored inline.
    fn key() -> impl Strategy<Value = Vec<u8>> {
        let short = prop::collection::vec(0..3u8, 0..7);
        (prop::sample::select(vec!["", "/registry/", "/registry/pods/namespace-1/"]), short)
            .prop_map(|(begin, rest)| [begin.as_bytes(), &rest].concat())
    }

    fn check(node: &Node<u32>, depth: usize) -> usize {
        let keys = &node.keys;
        assert!(keys.all.is_sorted_by(|a, b| a < b) && keys.all.len() <= NODE_MAX);
        assert_eq!(
            keys.all.iter().map(|key| head(key.as_slice(), keys.shared)).collect::<Vec<_>>(),
            keys.heads
        );
        match &node.entries {
            Entries::Values(values) => assert_eq!(values.len(), keys.all.len()),
            Entries::Nodes(nodes) => {
                assert_eq!(nodes.len(), keys.all.len());
                let depths: Vec<usize> = nodes.iter().map(|node| check(node, depth + 1)).collect();
                assert!(depths.iter().all(|depth| *depth == depths[0]));
                return depths[0];
            }
        }
        depth
    }

    fn bound(kind: u8, key: &[u8]) -> Bound<&[u8]> {
        [Bound::Included(key), Bound::Excluded(key), Bound::Unbounded][usize::from(kind)]
    }

    proptest! {
        #![proptest_config(sample::cases(30, 300))]

        /// Behaves like `BTreeMap` for any sequence of operations.
        #[test]
        fn is_an_ordered_map(
            steps in prop::collection::vec((key(), 0..5u8), 0..1500),
            ranges in prop::collection::vec(((0..3u8, key()), (0..3u8, key()), 0..200usize), 10),
        ) {
            let (mut tree, mut map) = (KeyMap::default(), BTreeMap::new());
            for (number, (key, what)) in (0..).zip(&steps) {
                // The first 900 steps mostly insert, and the later steps mostly remove.
                let removes = if number < 900 { *what == 0 } else { *what != 0 };
                if removes {
                    tree.remove(key);
                    map.remove(key);
                } else {
                    let before = map.insert(key.clone(), number);
                    tree.update(key, |known| {
                        assert_eq!(known.as_deref(), before.as_ref());
                        match known {
                            Some(value) => *value = number,
                            None => return Some(number),
                        }
                        None
                    });
                }
                prop_assert_eq!(tree.len(), map.len());
                prop_assert_eq!(tree.get(key), map.get(key));
            }
            check(&tree.root, 0);
            for ((begin, low), (end, high), count) in &ranges {
                let (low, high) = if low < high { (low, high) } else { (high, low) };
                if low == high && (*begin, *end) == (1, 1) { continue }
                let bounds = (bound(*begin, low), bound(*end, high));
                let expected: Vec<_> = map.range::<[u8], _>(bounds).take(*count + 1).map(|(k, v)| (k.clone(), *v)).collect();
                let (mut shown, mut changed) = (Vec::new(), Vec::new());
                let flow = |len| if len > *count { Break(()) } else { Continue(()) };
                tree.each(bounds, |key, value| {
                    shown.push((key.as_slice().to_vec(), *value));
                    flow(shown.len())
                });
                tree.each_mut(bounds, |key, value| {
                    changed.push((key.as_slice().to_vec(), *value));
                    flow(changed.len())
                });
                prop_assert_eq!(&shown, &expected);
                prop_assert_eq!(&changed, &expected);
            }
        }
    }

    /// Uses enough keys for three levels, whose nodes split, empty and merge again.
    #[test]
    fn inserts_and_removes_in_any_order() {
        const KEYS: u32 = 70_000;
        // Ascending, descending, and two mixed orders.
        for order in [0, u32::MAX, 511, 0xf0f0] {
            let mut tree = KeyMap::default();
            let key = |n: u32| (n ^ order).to_be_bytes();
            (0..KEYS).for_each(|n| tree.update(&key(n), |_| Some(n)));
            check(&tree.root, 0);
            assert!((0..KEYS).all(|n| tree.get(&key(n)) == Some(&n)));
            // Remove most keys, in scattered order.
            let gone = |n: &u32| !n.is_multiple_of(50);
            (0..KEYS).map(|n| n * 30_011 % KEYS).filter(gone).for_each(|n| tree.remove(&key(n)));
            check(&tree.root, 0);
            assert!((0..KEYS).all(|n| tree.get(&key(n)).is_some() != gone(&n)));
            (0..KEYS).rev().filter(gone).for_each(|n| tree.update(&key(n), |_| Some(n)));
            check(&tree.root, 0);
            assert!((0..KEYS).all(|n| tree.get(&key(n)) == Some(&n)));
            assert_eq!(tree.len(), KEYS as usize);
        }
    }

    #[test]
    fn sorted_batches_have_the_effect_of_single_updates() {
        let mut tree = KeyMap::default();
        let mut map = BTreeMap::new();
        // The first batch alone grows the tree to three levels. Each batch starts below all earlier keys, and contains some
        // keys twice.
        for (first, step, count) in [(900, 30, 9000), (500, 7, 20_000), (3, 1, 30_000), (0, 100_003, 9)] {
            let keys: Vec<[u8; 4]> =
                (0..count).map(|n: u32| (first + (n - n / 9) * step).to_be_bytes()).collect();
            keys.iter().for_each(|key| *map.entry(*key).or_insert(0) += 1);
            tree.update_sorted(keys.iter().map(|key| (&key[..], 1)), |_, one, known| match known {
                Some(count) => {
                    *count += one;
                    None
                }
                None => Some(one),
            });

            check(&tree.root, 0);
            assert_eq!(tree.len(), map.len());
            assert!(map.iter().all(|(key, count)| tree.get(key) == Some(count)));
        }
    }

    /// Ascending inserts fill their nodes, and deletes free them.
    #[test]
    fn nodes_stay_densely_filled() {
        fn leaves(node: &Node<u32>) -> usize {
            match &node.entries {
                Entries::Values(_) => 1,
                Entries::Nodes(nodes) => nodes.iter().map(leaves).sum(),
            }
        }
        let key = |n: u32| format!("key-{n:06}").into_bytes();
        let mut tree = KeyMap::default();
        (0..100_000).for_each(|n| tree.update(&key(n), |_| Some(n)));
        assert!(leaves(&tree.root) <= 100_000 / (NODE_MAX - 2));
        (0..100_000).filter(|n| n % 100 != 0).for_each(|n| tree.remove(&key(n)));
        assert_eq!(tree.len(), 1000);
        assert!(leaves(&tree.root) <= 1000 * 2 / MERGED_MAX + 1, "{}", leaves(&tree.root));
        (0..100_000).for_each(|n| tree.remove(&key(n)));
        assert_eq!(tree.len(), 0);
        assert!(matches!(&tree.root.entries, Entries::Values(values) if values.is_empty()));
    }
}
