//! Encodes changed nodes as pages, children first. A node that is too large for one page is split into several.

use super::{
    Edit,
    node::{At, Branch, Child, Item, Node},
    pack::pack,
};
use crate::{
    Error, Result,
    page::{BucketValue, COUNT_MAX, Encoder, PAGE_BYTES_MAX, PAGE_HEADER, PAGE_OVERHEAD, Page},
    placement::Placement,
};
use std::ops::Range;

/// Minimum number of children per page when a branch is split.
const KEYS_PER_PAGE_MIN: usize = 2;

impl Edit {
    /// Encodes the changed nodes of a tree as pages, and returns the ID of its root page.
    pub fn spill_root(&self, root: Node, placement: &mut Placement<'_>) -> Result<u64> {
        let mut node = root;
        loop {
            if let Node::Page(id) = node {
                return Ok(id);
            }

            let mut pages = Vec::new();
            self.spill(node, placement, &mut pages)?;

            // A root that has split needs a new root above its pages, which may split in turn.
            node = if pages.len() == 1 {
                pages.swap_remove(0).node
            } else {
                Node::Branch(Box::new(Branch { children: pages, shrunk: false }))
            };
        }
    }

    /// Encodes a node and its changed descendants as pages. For each page that the node is split into, appends an entry
    /// to `above`, the children of the node's parent.
    fn spill(&self, node: Node, placement: &mut Placement<'_>, above: &mut Vec<Child>) -> Result<()> {
        match node {
            Node::Page(_) => unreachable!("an unchanged page keeps its place"),
            Node::Leaf(leaf) if leaf.items.is_empty() => {
                let id = self.spill_leaf(&[], placement)?;
                above.push(Child { at: At::default(), key_len: 0, node: Node::Page(id) });
            }
            // Only a leaf that is the root of its tree can be split here. Rebalancing has already split all other leaves to
            // their final size.
            Node::Leaf(leaf) => {
                for packed in pack(&leaf.items, self.page_size()) {
                    let Item { at, key_len, .. } = packed.items[0];
                    let id = self.spill_leaf(packed.items, placement)?;
                    above.push(Child { at, key_len, node: Node::Page(id) });
                }
            }
            Node::Branch(branch) => {
                let mut children = Vec::with_capacity(branch.children.len());
                for child in branch.children {
                    match child.node {
                        Node::Page(_) => children.push(child),
                        node => self.spill(node, placement, &mut children)?,
                    }
                }

                let branch = Branch { children, shrunk: false };
                for range in self.split(&branch) {
                    let Child { at, key_len, .. } = branch.children[range.start];
                    let id = self.spill_branch(&branch, range, placement)?;
                    above.push(Child { at, key_len, node: Node::Page(id) });
                }
            }
        }
        Ok(())
    }

    /// Divides a branch's children into pages, and returns the index range of each page. Most keys are inserted in
    /// ascending order, so pages are filled to 90 %. A remainder that fits in one page, or has too few keys for two
    /// pages, is not split.
    fn split(&self, branch: &Branch) -> Vec<Range<usize>> {
        let fill = self.page_size() * 9 / 10;
        let count = branch.children.len();
        let size_of = |index: usize| branch.children[index].size();
        let mut ranges = Vec::new();
        let mut start = 0;
        // The checksum takes room in the page too.
        let mut size = branch.size() + PAGE_OVERHEAD - PAGE_HEADER;

        while count - start > 2 * KEYS_PER_PAGE_MIN
            && (size >= self.page_size() || count - start >= COUNT_MAX)
        {
            let mut page = PAGE_OVERHEAD;
            let mut end = start;
            while end < count - KEYS_PER_PAGE_MIN {
                let full = page + size_of(end) > fill || end - start == COUNT_MAX - 1;
                if end - start >= KEYS_PER_PAGE_MIN && full {
                    break;
                }
                page += size_of(end);
                end += 1;
            }

            ranges.push(start..end);
            size -= page - PAGE_OVERHEAD;
            start = end;
        }

        ranges.push(start..count);
        ranges
    }

    fn spill_leaf(&self, items: &[Item], placement: &mut Placement<'_>) -> Result<u64> {
        let size = PAGE_OVERHEAD + items.iter().map(|item| item.size()).sum::<usize>();
        let (id, pages) = self.place(size, placement)?;
        let encoder = Encoder::page(id, true, items.len(), pages, self.page_size(), placement.txid);
        placement.pages.push((id, Page::trusted(self.encode_leaf(items, encoder).into())));
        Ok(id)
    }

    fn encode_leaf(&self, items: &[Item], mut encoder: Encoder) -> Vec<u8> {
        for item in items {
            encoder.leaf_element(u32::from(item.flags), usize::from(item.key_len), item.value_len as usize);
        }
        encoder.finish(|out| items.iter().for_each(|item| self.sources.append(*item, out)))
    }

    fn spill_branch(
        &self,
        branch: &Branch,
        range: Range<usize>,
        placement: &mut Placement<'_>,
    ) -> Result<u64> {
        let children = &branch.children[range];
        let size = PAGE_OVERHEAD + children.iter().map(Child::size).sum::<usize>();
        let (id, pages) = self.place(size, placement)?;

        let mut encoder = Encoder::page(id, false, children.len(), pages, self.page_size(), placement.txid);
        for child in children {
            let Node::Page(page) = child.node else { unreachable!("children are placed first") };
            encoder.branch_element(usize::from(child.key_len), page);
        }

        let keys = children.iter().map(|child| self.sources.bytes(child.at, usize::from(child.key_len)));
        let page = encoder.finish(|out| keys.for_each(|key| out.extend_from_slice(key)));
        placement.pages.push((id, Page::trusted(page.into())));
        Ok(id)
    }

    /// Allocates pages for `size` bytes. Returns the first ID, and the number of pages.
    fn place(&self, size: usize, placement: &mut Placement<'_>) -> Result<(u64, u64)> {
        let pages = size.div_ceil(self.page_size()) as u64;
        if pages * self.page_size() as u64 > PAGE_BYTES_MAX {
            return Err(Error::Invalid(format!("a page of {size} bytes")));
        }
        Ok((placement.place(pages), pages))
    }

    /// Encodes a bucket for storing inline, inside its parent's leaf. Returns `None` unless the bucket is a single leaf
    /// of at most a quarter page, without nested buckets.
    pub fn inline_value(&self, root: &Node, sequence: u64) -> Option<Vec<u8>> {
        let Node::Leaf(leaf) = root else { return None };
        if leaf.size() > self.page_size() / 4 || leaf.items.iter().any(|item| item.is_bucket()) {
            return None;
        }

        let mut value = Vec::new();
        BucketValue::encode_header(0, sequence, &mut value);
        value.extend(self.encode_leaf(&leaf.items, Encoder::inline(leaf.items.len(), leaf.size())));
        Some(value)
    }
}
