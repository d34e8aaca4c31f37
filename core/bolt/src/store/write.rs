//! The write transaction.
//!
//! It keeps in memory only the nodes on the paths to changed keys, and writes nothing before `commit`.

use crate::{
    Error, Listed, Result, Store,
    commit::Bucket,
    edit::{Edit, node::Node},
    page::{BUCKET_FLAG, BUCKET_HEADER, BucketValue},
    placement::Placement,
};
use bytes::Bytes;

/// The write transaction. Reads see its own changes.
#[derive(Debug)]
pub struct WriteTx<'a> {
    store: &'a mut Store,
    edit: Edit,
    /// The root of the top-level tree, which maps the name of each bucket to the bucket's root.
    root: Node,
    /// The buckets that this transaction has accessed.
    trees: Vec<Tree>,
    /// Index in `trees` of the most recently used bucket.
    last: usize,
}

/// A bucket that the write transaction has accessed, with its changes.
#[derive(Debug)]
struct Tree {
    name: Vec<u8>,
    sequence: u64,
    root: Node,
    changed: bool,
}

impl Store {
    /// Begins the write transaction. Dropping it without `commit` discards the changes.
    pub fn begin(&mut self) -> WriteTx<'_> {
        self.unblock();
        WriteTx::new(self)
    }
}

impl<'a> WriteTx<'a> {
    fn new(store: &'a mut Store) -> WriteTx<'a> {
        let base = store.last_commit().clone();
        let root = Node::Page(base.meta.root);
        WriteTx { store, edit: Edit::new(base), root, trees: Vec::new(), last: 0 }
    }

    pub fn create_bucket_if_missing(&mut self, name: &[u8]) -> Result<()> {
        self.create_bucket_with(name, 0)
    }

    /// Creates a bucket with the given sequence number. An existing bucket is left unchanged.
    pub(crate) fn create_bucket_with(&mut self, name: &[u8], sequence: u64) -> Result<()> {
        if self.tree(name)?.is_some() {
            return Ok(());
        }
        if self.edit.find(&self.root, name)?.is_some() {
            return Err(Error::Invalid("a bucket and a value under one key".into()));
        }

        // Insert a placeholder now, so that an invalid name fails here and not at the commit.
        let mut value = Vec::with_capacity(BUCKET_HEADER);
        BucketValue::encode_header(0, 0, &mut value);
        self.edit.put(&mut self.root, name, &value, BUCKET_FLAG)?;

        let root = Node::Leaf(Box::default());
        self.trees.push(Tree { name: name.to_vec(), sequence, root, changed: true });
        Ok(())
    }

    /// Inserts or replaces a key.
    pub fn put(&mut self, bucket: &[u8], key: &[u8], value: &[u8]) -> Result<()> {
        let index = self.tree(bucket)?.ok_or_else(|| no_bucket(bucket))?;
        let tree = &mut self.trees[index];
        tree.changed = true;
        self.edit.put(&mut tree.root, key, value, 0)
    }

    /// Like [`WriteTx::put`], but keeps a reference to a large value instead of a copy.
    pub fn put_shared(&mut self, bucket: &[u8], key: &[u8], value: &Bytes) -> Result<()> {
        let index = self.tree(bucket)?.ok_or_else(|| no_bucket(bucket))?;
        let tree = &mut self.trees[index];
        tree.changed = true;
        self.edit.put_shared(&mut tree.root, key, value)
    }

    /// Removes a key; no error if it is missing.
    pub fn delete(&mut self, bucket: &[u8], key: &[u8]) -> Result<()> {
        let index = self.tree(bucket)?.ok_or_else(|| no_bucket(bucket))?;
        let tree = &mut self.trees[index];
        tree.changed |= self.edit.delete(&mut tree.root, key)?;
        Ok(())
    }

    /// Returns the key's value, or `None` if the key or the bucket does not exist.
    pub fn get(&mut self, bucket: &[u8], key: &[u8]) -> Result<Option<Bytes>> {
        let Some(index) = self.tree(bucket)? else { return Ok(None) };
        let found = self.edit.find(&self.trees[index].root, key)?;
        Ok(found.and_then(|(value, is_bucket)| (!is_bucket).then_some(value)))
    }

    /// Writes and syncs the dirty pages, then the meta. Afterwards [`Store::reader`] sees the new commit. A
    /// transaction without changes writes nothing.
    pub fn commit(self) -> Result<()> {
        self.commit_observed(&mut |_| {})
    }

    /// Like [`WriteTx::commit`], and calls `on_phase` before each phase.
    pub fn commit_observed(self, on_phase: &mut dyn FnMut(Phase)) -> Result<()> {
        let WriteTx { store, edit, root, trees, .. } = self;
        store.attempt(|store| write_out(store, edit, root, trees, on_phase))
    }

    /// Returns the index of a bucket in `trees`, adding it on first use. Returns `None` if there is no such bucket.
    fn tree(&mut self, name: &[u8]) -> Result<Option<usize>> {
        if self.trees.get(self.last).is_some_and(|tree| tree.name == name) {
            return Ok(Some(self.last));
        }
        if let Some(index) = self.trees.iter().position(|tree| tree.name == name) {
            self.last = index;
            return Ok(Some(index));
        }

        let Some(Bucket { sequence, id, page, .. }) = self.edit.base.bucket(name)? else { return Ok(None) };
        let root = match id {
            Some(id) => Node::Page(id),
            None => self.edit.open_inline(&page),
        };
        self.trees.push(Tree { name: name.to_vec(), sequence, root, changed: false });
        self.last = self.trees.len() - 1;
        Ok(Some(self.last))
    }
}

/// The parts of a commit, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// Nodes that have become too small are merged.
    Rebalance,
    /// Nodes are encoded as pages.
    Spill,
    Write,
}

fn no_bucket(name: &[u8]) -> Error {
    Error::NoBucket(String::from_utf8_lossy(name).into_owned())
}

/// Encodes the changed trees as pages and commits them.
fn write_out(
    store: &mut Store,
    mut edit: Edit,
    mut root: Node,
    mut trees: Vec<Tree>,
    on_phase: &mut dyn FnMut(Phase),
) -> Result<()> {
    on_phase(Phase::Rebalance);
    trees.retain(|tree| tree.changed);
    for tree in &mut trees {
        edit.rebalance(&mut tree.root)?;
    }

    on_phase(Phase::Spill);
    let open = store.open_txids();
    let listed = store.options.listed;
    let mut listed_leaves = Vec::new();
    let mut placement = store.placement(&open);
    for tree in trees {
        let pages_before = placement.pages.len();
        let value = match edit.inline_value(&tree.root, tree.sequence) {
            Some(value) => value,
            None => {
                let page = edit.spill_root(tree.root, &mut placement)?;
                let mut value = Vec::with_capacity(BUCKET_HEADER);
                BucketValue::encode_header(page, tree.sequence, &mut value);
                value
            }
        };
        edit.put(&mut root, &tree.name, &value, BUCKET_FLAG)?;
        if listed.is_some_and(|listed| listed.bucket == tree.name) {
            listed_leaves
                .extend(placement.pages[pages_before..].iter().filter(|(_, page)| page.is_leaf()).cloned());
        }
    }

    // Encode the top-level tree last, because its values hold the new root page IDs of the buckets.
    let unchanged = matches!(root, Node::Page(_));
    let root = edit.spill_root(root, &mut placement)?;
    let Placement { pages, high_water, .. } = placement;

    on_phase(Phase::Write);
    if unchanged {
        return Ok(());
    }
    store.write(root, high_water, pages, edit.freed, edit.freed_unchecked)?;

    if let Some(Listed { numbering, .. }) = listed {
        store.commit.file.places.remember_written(&listed_leaves, numbering);
    }
    Ok(())
}
