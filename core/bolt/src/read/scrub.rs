//! Verifies all pages on the disk, one slice at a time, and finds those without a checksum.
//!
//! A pass goes through the buckets in key order, and a [`Place`] says where it continues. Each slice may therefore use
//! another commit, or another file. A page that stays unchanged during a pass is read at least once.

use crate::{
    ReadTx, Result,
    commit::{Commit, DEPTH_MAX},
    file::{check_number, corrupt},
    flaw::Flaw,
    page::Page,
    runs::{RunReader, runs},
};

/// A position in the trees of a file. The default is the start of a pass.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Place {
    /// The name of a top-level bucket, or empty for the tree that lists the buckets.
    pub(crate) bucket: Vec<u8>,
    pub(crate) key: Vec<u8>,
}

/// The result of [`ReadTx::scrub`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Slice {
    /// Where the pass continues, or `None` if it is complete.
    pub next: Option<Place>,
    /// Bytes of the pages that the pass has reached with this slice.
    pub bytes: u64,
    /// For each of these pages that has no checksum, the argument for [`crate::WriteTx::rewrite`].
    pub unchecked: Vec<Place>,
}

impl ReadTx {
    /// Reads about `bytes` of pages from the disk, starting at `from`, and at least one leaf. Fails at a damaged page.
    pub fn scrub(&self, from: &Place, bytes: u64) -> Result<Slice> {
        let commit = &*self.commit;
        let mut buckets = vec![(Vec::new(), commit.meta.root)];
        for name in self.buckets()? {
            buckets.extend(commit.bucket(&name)?.and_then(|bucket| bucket.id).map(|id| (name.to_vec(), id)));
        }
        let mut scrub = Scrub { commit, bytes, reader: RunReader::default(), slice: Slice::default() };
        for (bucket, top) in buckets.iter().filter(|(bucket, _)| *bucket >= from.bucket) {
            let from = if *bucket == from.bucket { &from.key[..] } else { &[] };
            scrub.pages(&[(&[], *top)], Tree { bucket, from }, 0)?;
        }
        Ok(scrub.slice)
    }
}

#[derive(Clone, Copy)]
struct Tree<'a> {
    bucket: &'a [u8],
    /// The key at which the slice starts in this tree.
    from: &'a [u8],
}

struct Scrub<'a> {
    commit: &'a Commit,
    /// The size at which the slice ends.
    bytes: u64,
    reader: RunReader,
    slice: Slice,
}

impl Scrub<'_> {
    /// Visits sibling subtrees until the slice ends. Each is given as the least key that leads to it, and its page.
    fn pages(&mut self, siblings: &[(&[u8], u64)], tree: Tree<'_>, depth: usize) -> Result<()> {
        let Commit { file, meta, .. } = self.commit;
        if depth == DEPTH_MAX {
            return Err(corrupt(meta.root, Flaw::TooDeep));
        }
        let ids: Vec<u64> = siblings.iter().map(|(_, id)| *id).collect();
        ids.iter().try_for_each(|id| check_number(*id, meta.high_water))?;
        let mut index = 0;
        for run in runs(&ids, meta.page_size) {
            if self.slice.next.is_some() {
                break;
            }
            let pages = self.reader.read_from_disk(file, run)?;
            for id in run {
                let low = siblings[index].0;
                index += 1;
                let place = || Place { bucket: tree.bucket.to_vec(), key: low.to_vec() };
                // A first child has the key of its parent, so ending there would repeat the parent.
                if self.slice.bytes >= self.bytes.max(1) && (index > 1 || depth == 0) {
                    self.slice.next.get_or_insert_with(place);
                    break;
                }
                let page = pages.page(file, meta, *id)?;
                // An earlier slice has counted the branches above its end.
                if low >= tree.from || page.is_leaf() {
                    self.slice.bytes += page.bytes().len() as u64;
                    self.slice.unchecked.extend(page.lacks_checksum().then(place));
                }
                if !page.is_leaf() {
                    self.children(&page, low, tree, depth)?;
                }
            }
            self.reader.reuse(pages);
        }
        Ok(())
    }

    fn children(&mut self, page: &Page, low: &[u8], tree: Tree<'_>, depth: usize) -> Result<()> {
        let child = |index| (if index == 0 { low } else { page.key(index) }, page.child(index).1);
        let children: Vec<_> = (page.child_for(tree.from)..page.count()).map(child).collect();
        self.pages(&children, tree, depth + 1)
    }
}
