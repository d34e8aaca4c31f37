//! Redistributes the rows of a branch's changed leaves before a commit. Adjacent changed leaves are packed together,
//! since they are written anyway. An unchanged neighbour is merged with them only if that saves a page.

use super::{
    Edit,
    node::{Branch, Child, Item, Leaf, Node},
    pack::{WASTE_DIVISOR, pack},
};
use crate::{Result, file::corrupt, flaw::Flaw, page::Page};

/// A changed leaf is considered for merging with its neighbours only if it has at least `page size / SPARSE_DIVISOR` unused
/// bytes. With less unused space, merging rarely saves a page.
const SPARSE_DIVISOR: usize = 4;

/// A leaf next to changed leaves, which is a candidate for merging with them.
struct Neighbour {
    items: Vec<Item>,
    span: usize,
    /// The leaf's page ID and page, which a merge must free. `None` if the transaction has already changed the leaf.
    stored: Option<(u64, Page)>,
}

impl Edit {
    pub(super) fn repack_leaves(&mut self, branch: &mut Branch) -> Result<()> {
        let is_changed = |child: &Child| matches!(child.node, Node::Leaf(_));
        let children = &mut branch.children;
        let mut index = 0;

        while let Some(skipped) = children[index..].iter().position(is_changed) {
            let mut start = index + skipped;
            let mut end = start;
            let mut items = Vec::new();
            while let Some(Child { node: Node::Leaf(leaf), .. }) = children.get_mut(end) {
                items.append(&mut leaf.items);
                end += 1;
            }

            let [left, right] =
                self.join_neighbours(children[..start].last(), &mut items, children.get(end))?;
            start -= usize::from(left);
            end += usize::from(right);

            let leaves: Vec<Child> =
                pack(&items, self.page_size()).map(|leaf| child_of(leaf.items)).collect();
            index = start + leaves.len();
            children.splice(start..end, leaves);
        }
        Ok(())
    }

    /// Merges the rows of the leaves `left` and `right` into `items`, each only if that saves a page. Returns whether
    /// each was merged, as `[left, right]`.
    fn join_neighbours(
        &mut self,
        left: Option<&Child>,
        items: &mut Vec<Item>,
        right: Option<&Child>,
    ) -> Result<[bool; 2]> {
        // All rows between `left` and `right` were deleted, so those two leaves may be merged with each other.
        if items.is_empty() {
            let Some(left) = self.neighbour(left)? else { return Ok([false; 2]) };
            let right = self.neighbour_of(&left.items, right)?;
            return Ok([right.is_some() && self.join(Some(left), items, right); 2]);
        }

        let left = self.neighbour_of(items, left)?;
        let has_left = left.is_some() && self.join(left, items, None);
        let right = self.neighbour_of(items, right)?;
        Ok([has_left, right.is_some() && self.join(None, items, right)])
    }

    fn neighbour_of(&mut self, items: &[Item], child: Option<&Child>) -> Result<Option<Neighbour>> {
        let page_size = self.page_size();
        let is_sparse = || pack(items, page_size).any(|leaf| leaf.waste >= page_size / SPARSE_DIVISOR);
        if child.is_some() && is_sparse() { self.neighbour(child) } else { Ok(None) }
    }

    fn neighbour(&mut self, child: Option<&Child>) -> Result<Option<Neighbour>> {
        let id = match child.map(|child| &child.node) {
            None => return Ok(None),
            Some(Node::Page(id)) => *id,
            Some(Node::Leaf(leaf)) => {
                return Ok(Some(Neighbour {
                    items: leaf.items.clone(),
                    span: self.span(&leaf.items),
                    stored: None,
                }));
            }
            Some(Node::Branch(_)) => return Err(corrupt(self.base.meta.root, Flaw::UnevenDepth)),
        };

        // Do not merge with a neighbouring leaf that spans many pages. Saving one page is not worth reading and rewriting
        // such a leaf, which is allowed more than a page of unused space anyway.
        if self.base.file.pages_of(id, &self.base.meta)? > WASTE_DIVISOR as u64 {
            return Ok(None);
        }

        let page = self.base.page(id)?;
        let Node::Leaf(leaf) = self.sources.node(&page) else { return Err(corrupt(id, Flaw::UnevenDepth)) };
        Ok(Some(Neighbour { items: leaf.items, span: page.bytes().len(), stored: Some((id, page)) }))
    }

    fn join(&mut self, left: Option<Neighbour>, items: &mut Vec<Item>, right: Option<Neighbour>) -> bool {
        let [before, after] = [&left, &right].map(|side| side.as_ref().map_or(&[][..], |leaf| &leaf.items));
        let joined = [before, items, after].concat();
        let apart: usize = left.iter().chain(&right).map(|leaf| leaf.span).sum();
        if self.span(&joined) >= apart + self.span(items) {
            return false;
        }

        for (id, page) in left.into_iter().chain(right).filter_map(|leaf| leaf.stored) {
            self.free(id, &page);
        }
        *items = joined;
        true
    }

    fn span(&self, items: &[Item]) -> usize {
        pack(items, self.page_size()).map(|leaf| leaf.span).sum()
    }
}

fn child_of(items: &[Item]) -> Child {
    let Item { at, key_len, .. } = items[0];
    Child { at, key_len, node: Node::Leaf(Box::new(Leaf { items: items.to_vec() })) }
}
