//! Packs the changed leaves of a branch anew. Adjacent ones are packed together, since they are written anyway. An unchanged
//! neighbour joins them only if that saves a page.

use super::{
    Edit,
    node::{Branch, Child, Item, Leaf, Node},
    pack::{WASTE_DIVISOR, pack},
};
use crate::{Result, file::corrupt, flaw::Flaw, page::Page};

/// Neighbours are read only for leaves that waste this fraction of a page. With less, they rarely save one.
const SPARSE_DIVISOR: usize = 4;

/// A leaf that may join the changed rows beside it.
struct Neighbour {
    items: Vec<Item>,
    span: usize,
    /// The page and its ID, unless the leaf has changed already.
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

    /// Adds the rows of each neighbour to `items` if that saves a page. Returns which of the two have joined.
    fn join_neighbours(
        &mut self,
        left: Option<&Child>,
        items: &mut Vec<Item>,
        right: Option<&Child>,
    ) -> Result<[bool; 2]> {
        // The leaves between the two have gone, so they may now join each other.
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

        // One page is within the waste that a longer leaf may have, and is not worth reading or writing it.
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
