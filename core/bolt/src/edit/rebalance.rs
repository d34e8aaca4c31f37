//! Rebalances a tree before a commit. Empty nodes are removed, and small nodes are merged with a sibling. If the root
//! has only one child, that child becomes the root.

use super::{
    Edit, Opened,
    node::{Branch, Child, Leaf, Node},
};
use crate::{Result, file::corrupt, flaw::Flaw};

/// A branch that shrinks to fewer children than this is merged with a sibling, if it has one.
const CHILDREN_MIN: usize = 2;

impl Edit {
    /// Rebalances a whole tree.
    pub fn rebalance(&mut self, root: &mut Node) -> Result<()> {
        self.rebalance_below(root)?;

        while let Node::Branch(branch) = root {
            match branch.children.len() {
                0 => *root = Node::Leaf(Box::new(Leaf::new(Vec::new()))),
                1 => {
                    let only = branch.children.pop().expect("one child");
                    *root = only.node;
                }
                _ => break,
            }
        }
        Ok(())
    }

    fn rebalance_below(&mut self, node: &mut Node) -> Result<()> {
        let Node::Branch(branch) = node else { return Ok(()) };
        for child in &mut branch.children {
            self.rebalance_below(&mut child.node)?;
        }
        self.merge_children(branch)
    }

    fn merge_children(&mut self, branch: &mut Branch) -> Result<()> {
        let before = branch.children.len();
        branch.children.retain(|child| match &child.node {
            Node::Page(_) => true,
            Node::Leaf(leaf) => !leaf.items.is_empty(),
            Node::Branch(branch) => !branch.children.is_empty(),
        });

        let mut index = 0;
        while index < branch.children.len() && branch.children.len() > 1 {
            if !self.is_small(&branch.children[index].node) {
                index += 1;
                continue;
            }

            // Merge with the left sibling if there is one, otherwise with the right; then check the result again.
            index = index.saturating_sub(1);
            let right = branch.children.remove(index + 1);
            self.merge(&mut branch.children[index], right)?;
        }

        branch.shrunk |= branch.children.len() < before;
        Ok(())
    }

    /// Whether deletions have shrunk a node to a quarter of a page or less, or a branch to a single child.
    fn is_small(&self, node: &Node) -> bool {
        let small = self.page_size() / 4;
        match node {
            Node::Page(_) => false,
            Node::Leaf(leaf) => leaf.shrunk && leaf.size <= small,
            Node::Branch(branch) => {
                branch.shrunk && (branch.children.len() < CHILDREN_MIN || branch.size() <= small)
            }
        }
    }

    /// Appends `right` to its left neighbour.
    fn merge(&mut self, left: &mut Child, mut right: Child) -> Result<()> {
        match (self.open(&mut left.node)?, self.open(&mut right.node)?) {
            (Opened::Leaf(left), Opened::Leaf(right)) => {
                *left =
                    Leaf::new([std::mem::take(&mut left.items), std::mem::take(&mut right.items)].concat());
                left.shrunk = true;
                Ok(())
            }
            (Opened::Branch(left), Opened::Branch(right)) => {
                left.children.append(&mut right.children);
                left.shrunk = true;
                // The children of both branches are siblings now, so a small only child can finally be merged.
                self.merge_children(left)
            }
            _ => Err(corrupt(self.base.meta.root, Flaw::UnevenDepth)),
        }
    }
}
