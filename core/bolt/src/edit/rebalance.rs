//! Rebalances a tree before a commit. Changed leaves are packed anew, empty branches are removed, and small branches are merged
//! with a sibling. If the root has only one child, that child becomes the root.

use super::{
    Edit, Opened,
    node::{Branch, Child, Node},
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
                0 => *root = Node::Leaf(Box::default()),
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
        self.repack_leaves(branch)?;
        branch
            .children
            .retain(|child| !matches!(&child.node, Node::Branch(below) if below.children.is_empty()));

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

    /// Whether deletions have shrunk a branch to a quarter of a page or less, or to a single child.
    fn is_small(&self, node: &Node) -> bool {
        let Node::Branch(branch) = node else { return false };
        branch.shrunk && (branch.children.len() < CHILDREN_MIN || branch.size() <= self.page_size() / 4)
    }

    /// Appends `right` to its left neighbour.
    fn merge(&mut self, left: &mut Child, mut right: Child) -> Result<()> {
        match (self.open(&mut left.node)?, self.open(&mut right.node)?) {
            (Opened::Branch(left), Opened::Branch(right)) => {
                left.children.append(&mut right.children);
                left.shrunk = true;
                // The children of the two merged branches are siblings from here on. Rebalance them, because a small child
                // that had no sibling to merge with may have gained one.
                self.merge_children(left)
            }
            _ => Err(corrupt(self.base.meta.root, Flaw::UnevenDepth)),
        }
    }
}
