//! Inserts, deletes and finds keys in the trees of a write transaction.

pub mod node;
mod pack;
mod rebalance;
mod repack;
mod spill;

use self::node::{Branch, Child, Item, Leaf, Node, Sources};
use crate::{
    Error, Result,
    commit::Commit,
    file::{Keep, corrupt},
    flaw::Flaw,
    freelist::Extent,
    page::{KEY_MAX, Page, VALUE_MAX},
};
use bytes::Bytes;
use std::sync::Arc;

/// An in-memory leaf with more items than this is split in half, which bounds the cost of an insertion.
const LEAF_ITEMS_MAX: usize = 512;
/// An in-memory branch with more children than this is split in half.
const BRANCH_CHILDREN_MAX: usize = 1024;

/// State shared by all trees of one write transaction.
#[derive(Debug)]
pub struct Edit {
    /// The last committed state, from which the transaction starts.
    pub base: Arc<Commit>,
    pub sources: Sources,
    /// The pages of the last commit that this write transaction replaces. They are freed when it commits.
    pub freed: Vec<Extent>,
    /// Number of branches and leaves in `freed` that lack a checksum.
    pub freed_unchecked: u64,
}

/// The key and the item that [`Edit::put`] passes down the tree.
struct Put<'a> {
    key: &'a [u8],
    item: Item,
}

pub enum Opened<'a> {
    Leaf(&'a mut Leaf),
    Branch(&'a mut Branch),
}

impl Edit {
    pub fn new(base: Arc<Commit>) -> Edit {
        Edit { base, sources: Sources::default(), freed: Vec::new(), freed_unchecked: 0 }
    }

    pub fn page_size(&self) -> usize {
        self.base.meta.page_size
    }

    /// Loads a page as a mutable node. The old page is freed when the transaction commits.
    pub fn open<'a>(&mut self, node: &'a mut Node) -> Result<Opened<'a>> {
        if let Node::Page(id) = *node {
            *node = self.replace(id, &self.base.page_once(id)?);
        }

        match node {
            Node::Leaf(leaf) => Ok(Opened::Leaf(leaf)),
            Node::Branch(branch) => Ok(Opened::Branch(branch)),
            Node::Page(_) => unreachable!("it was opened above"),
        }
    }

    fn replace(&mut self, id: u64, page: &Page) -> Node {
        self.free(id, page);
        self.sources.node(page)
    }

    fn free(&mut self, id: u64, page: &Page) {
        let len = (page.bytes().len() / self.page_size()) as u64;
        self.freed.push(Extent { start: id, len });
        self.freed_unchecked += u64::from(page.lacks_checksum());
    }

    /// Converts the page of an inline bucket into a mutable node. Nothing is freed, because that page lies inside its
    /// parent's leaf.
    pub fn open_inline(&mut self, page: &Page) -> Node {
        self.sources.node(page)
    }

    /// Inserts or replaces a key. Fails if a bucket would replace a plain value, or a plain value a bucket.
    pub fn put(&mut self, root: &mut Node, key: &[u8], value: &[u8], flags: u32) -> Result<()> {
        check_lengths(key, value)?;
        let item = self.sources.copy(key, value, flags);
        self.put_item(root, key, item)
    }

    /// Like [`Edit::put`] for a plain value, which need not be copied.
    pub fn put_shared(&mut self, root: &mut Node, key: &[u8], value: &Bytes) -> Result<()> {
        check_lengths(key, value)?;
        let item = self.sources.share(key, value);
        self.put_item(root, key, item)
    }

    fn put_item(&mut self, root: &mut Node, key: &[u8], item: Item) -> Result<()> {
        let Some(right) = self.put_below(root, &Put { key, item })? else { return Ok(()) };

        // The root has split, so the tree grows by one level. `Page(0)` is only a placeholder.
        let left = std::mem::replace(root, Node::Page(0));
        let (at, key_len) = match &left {
            Node::Leaf(leaf) => (leaf.items[0].at, leaf.items[0].key_len),
            Node::Branch(branch) => (branch.children[0].at, branch.children[0].key_len),
            Node::Page(_) => unreachable!("only a changed node is split"),
        };
        let children = vec![Child { at, key_len, node: left }, right];
        *root = Node::Branch(Box::new(Branch { children, shrunk: false }));
        Ok(())
    }

    /// Inserts into the subtree of `node`. If that splits `node`, returns its new right sibling.
    fn put_below(&mut self, node: &mut Node, put: &Put<'_>) -> Result<Option<Child>> {
        match self.open(node)? {
            Opened::Leaf(leaf) => self.put_in_leaf(leaf, put),
            Opened::Branch(branch) => {
                let index = self.child_for(branch, put.key);
                if let Some(right) = self.put_below(&mut branch.children[index].node, put)? {
                    branch.children.insert(index + 1, right);
                }
                if branch.children.len() <= BRANCH_CHILDREN_MAX {
                    return Ok(None);
                }

                let children = branch.children.split_off(branch.children.len() / 2);
                let Child { at, key_len, .. } = children[0];
                let node = Node::Branch(Box::new(Branch { children, shrunk: branch.shrunk }));
                Ok(Some(Child { at, key_len, node }))
            }
        }
    }

    fn put_in_leaf(&mut self, leaf: &mut Leaf, put: &Put<'_>) -> Result<Option<Child>> {
        let (index, found) = self.find_in_leaf(leaf, put.key);
        if found {
            let old = &mut leaf.items[index];
            if old.is_bucket() != put.item.is_bucket() {
                return Err(Error::Invalid("a bucket and a value under one key".into()));
            }
            *old = put.item;
            return Ok(None);
        }

        leaf.items.insert(index, put.item);
        if leaf.items.len() <= LEAF_ITEMS_MAX {
            return Ok(None);
        }

        let right = Leaf { items: leaf.items.split_off(leaf.items.len() / 2) };
        let Item { at, key_len, .. } = right.items[0];
        Ok(Some(Child { at, key_len, node: Node::Leaf(Box::new(right)) }))
    }

    /// Returns the index of the first item whose key is `>= key`, and whether that key equals `key`.
    fn find_in_leaf(&self, leaf: &Leaf, key: &[u8]) -> (usize, bool) {
        // Fast path for appends.
        match leaf.items.last() {
            Some(last) if self.sources.key(*last) < key => return (leaf.items.len(), false),
            Some(_) => {}
            None => return (0, false),
        }

        match leaf.items.binary_search_by(|item| self.sources.key(*item).cmp(key)) {
            Ok(index) => (index, true),
            Err(index) => (index, false),
        }
    }

    fn child_for(&self, branch: &Branch, key: &[u8]) -> usize {
        let child_key = |child: &Child| self.sources.bytes(child.at, usize::from(child.key_len));

        // Fast path for appends.
        let last = branch.children.len() - 1;
        if child_key(&branch.children[last]) <= key {
            return last;
        }

        branch.children.partition_point(|child| child_key(child) <= key).saturating_sub(1)
    }

    /// The value under a key, and whether it is a bucket.
    pub fn find(&self, mut node: &Node, key: &[u8]) -> Result<Option<(Bytes, bool)>> {
        loop {
            match node {
                Node::Page(id) => {
                    let found = self.base.lookup(&self.base.page(*id)?, key, Keep::Yes)?;
                    return Ok(found
                        .map(|(page, element)| (page.bytes().slice(element.value()), element.is_bucket())));
                }
                Node::Leaf(leaf) => {
                    let (index, found) = self.find_in_leaf(leaf, key);
                    if !found {
                        return Ok(None);
                    }
                    let item = leaf.items[index];
                    return Ok(Some((self.sources.value(item), item.is_bucket())));
                }
                Node::Branch(branch) => node = &branch.children[self.child_for(branch, key)].node,
            }
        }
    }

    /// Removes a key. Returns false, and changes nothing, if the key is absent.
    pub fn delete(&mut self, root: &mut Node, key: &[u8]) -> Result<bool> {
        let mut node = root;
        let mut was_found = false;
        loop {
            match node {
                Node::Page(id) => {
                    // Look the key up before loading the page as a mutable node. Otherwise deleting an absent key would
                    // make the commit rewrite pages that have not changed.
                    let page = self.base.page_once(*id)?;
                    let is_bucket =
                        self.base.lookup(&page, key, Keep::Yes)?.map(|(_, element)| element.is_bucket());
                    if !may_delete(is_bucket)? {
                        break;
                    }

                    *node = self.replace(*id, &page);
                    was_found = true;
                }
                Node::Leaf(leaf) => {
                    let (index, found) = self.find_in_leaf(leaf, key);
                    if !may_delete(found.then(|| leaf.items[index].is_bucket()))? {
                        break;
                    }

                    leaf.items.remove(index);
                    return Ok(true);
                }
                Node::Branch(branch) => {
                    let index = self.child_for(branch, key);
                    node = &mut branch.children[index].node;
                }
            }
        }

        // A lookup found the key, but the descent that should remove it did not. Only a corrupt tree can cause that.
        if was_found { Err(corrupt(self.base.meta.root, Flaw::AmbiguousKey)) } else { Ok(false) }
    }
}

fn check_lengths(key: &[u8], value: &[u8]) -> Result<()> {
    if key.is_empty() || key.len() > KEY_MAX {
        return Err(Error::Invalid(format!("a key of {} bytes", key.len())));
    }
    if value.len() > VALUE_MAX {
        return Err(Error::Invalid(format!("a value of {} bytes", value.len())));
    }
    Ok(())
}

/// Decides whether a key can be deleted. Returns true if the key has a plain value, and false if it is absent (`is_bucket`
/// is `None`). Fails if the key names a nested bucket.
fn may_delete(is_bucket: Option<bool>) -> Result<bool> {
    match is_bucket {
        Some(true) => Err(Error::Invalid("a bucket is not deleted as a key".into())),
        found => Ok(found.is_some()),
    }
}
