//! Streams a database image: what `snapshot save` and snapshots between members carry.
//!
//! Invariant: no byte of a page in use is returned before the whole page has been verified. So corruption causes an error
//! at the sender, and never reaches the receiver. Free pages are copied as they are, even while a commit overwrites them.

use crate::{Result, commit::Commit, meta::Meta, page_set::PageSet, stretch};
use bytes::Bytes;
use std::sync::Arc;

#[derive(Debug)]
pub struct Image {
    commit: Arc<Commit>,
    /// The ID of each branch and leaf page in use: the pages to verify. `None` before the first read of the file.
    heads: Option<PageSet>,
    /// Verified bytes that have not been returned yet.
    ready: Bytes,
    /// The ID of the next page to read from the file.
    next: u64,
}

impl Image {
    pub(crate) fn new(commit: Arc<Commit>) -> Image {
        let meta = commit.meta;
        let mut metas = meta.encode(0);
        // As in bbolt's `WriteTo`, both meta pages name the same tree, and the second has the lower txid.
        metas.extend_from_slice(&Meta { txid: meta.txid.wrapping_sub(1), ..meta }.encode(1));
        Image { commit, heads: None, ready: metas.into(), next: 2 }
    }

    /// Bytes not yet returned.
    pub fn remaining(&self) -> u64 {
        let meta = &self.commit.meta;
        (meta.high_water - self.next) * meta.page_size as u64 + self.ready.len() as u64
    }

    /// Reads the next bytes of the image, at most `max`. Returns empty bytes at the end.
    pub fn read(&mut self, max: usize) -> Result<Bytes> {
        if self.ready.is_empty() && self.remaining() > 0 {
            self.fill(max.max(disk::PIECE_BYTES as usize))?;
        }
        Ok(self.ready.split_to(max.min(self.ready.len())))
    }

    /// Refills `ready` with about `wanted` bytes of whole, verified pages. If the last page has overflow pages, they are
    /// included.
    fn fill(&mut self, wanted: usize) -> Result<()> {
        let Commit { file, meta, .. } = &*self.commit;
        let heads = match &mut self.heads {
            Some(heads) => heads,
            none => none.insert(stretch::heads(&self.commit)?),
        };

        let end = meta.high_water.min(self.next + wanted.div_ceil(meta.page_size) as u64);
        self.ready = stretch::read_verified(&self.commit, heads, self.next..end, |bytes, id| {
            file.expect(id, bytes.len());
            file.read_exact(bytes, id, 0)
        })?;
        self.next += (self.ready.len() / meta.page_size) as u64;
        Ok(())
    }
}
