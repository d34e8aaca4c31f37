//! Streams a database image: what `snapshot save` and snapshots between members carry.
//!
//! Invariant: no byte of a page in use is returned before the whole page has been verified. Damage is therefore the
//! sender's error, and does not travel. Free pages are copied as they are, even while a commit overwrites them.

use crate::{
    Result,
    commit::{Commit, DEPTH_MAX},
    file::{Keep, check_number, corrupt},
    flaw::Flaw,
    meta::Meta,
    page::{BucketRoot, BucketValue, Header, Page},
    scan::Used,
};
use bytes::Bytes;
use std::sync::Arc;

#[derive(Debug)]
pub struct Image {
    commit: Arc<Commit>,
    /// The first page of each branch and leaf. The first read of the file finds them.
    heads: Option<Used>,
    /// Verified bytes that have not been returned yet.
    ready: Bytes,
    /// The ID of the page that follows `ready`.
    next: u64,
}

impl Image {
    pub(crate) fn new(commit: Arc<Commit>) -> Image {
        let meta = commit.meta;
        let mut metas = meta.encode(0);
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
            self.fill(max)?;
        }
        Ok(self.ready.split_to(max.min(self.ready.len())))
    }

    /// Reads and verifies whole pages of about `wanted` bytes, and the overflow pages of the last.
    fn fill(&mut self, wanted: usize) -> Result<()> {
        let Commit { file, meta, .. } = &*self.commit;
        let heads = match &mut self.heads {
            Some(heads) => heads,
            none => none.insert(heads(&self.commit)?),
        };
        let (first, page_size) = (self.next, meta.page_size);
        let count = (wanted.div_ceil(page_size) as u64).min(meta.high_water - first);
        let mut bytes = vec![0; count as usize * page_size];
        file.read_exact(&mut bytes, first, 0)?;
        let mut spans = Vec::new();
        for id in (first..first + count).filter(|id| heads.is_marked(*id)) {
            let start = (id - first) as usize * page_size;
            let header = Header::decode(&bytes[start..]);
            file.check_span(id, header, meta.high_water)?;
            spans.push((id, start..start + header.pages() as usize * page_size));
        }
        let read = bytes.len();
        if let Some((_, last)) = spans.last().filter(|(_, last)| last.end > read) {
            bytes.resize(last.end, 0);
            file.read_exact(&mut bytes[read..], first, read)?;
        }
        let bytes = Bytes::from(bytes);
        for (id, span) in spans {
            if span.end > bytes.len() {
                return Err(corrupt(id, Flaw::Overlap));
            }
            Page::parse(bytes.slice(span), id, meta.txid).map_err(|reason| corrupt(id, reason))?;
        }
        self.next += (bytes.len() / page_size) as u64;
        self.ready = bytes;
        Ok(())
    }
}

/// Marks the first page of each branch and leaf of the top-level buckets, and of the tree that lists them.
fn heads(commit: &Commit) -> Result<Used> {
    let mut heads = Used::new(commit.meta.high_water);
    for leaf in mark_tree(commit, commit.meta.root, &mut heads)? {
        let page = commit.file.page(leaf, &commit.meta, Keep::No)?;
        for element in (0..page.count()).map(|index| page.element(index)).filter(|e| e.is_bucket()) {
            let value = BucketValue::parse(page.bytes().slice(element.value()));
            if let BucketRoot::Page(top) = value.map_err(|reason| corrupt(leaf, reason))?.root {
                mark_tree(commit, top, &mut heads)?;
            }
        }
    }
    Ok(heads)
}

/// Marks a tree level by level, and returns its leaves. All leaves are at one depth, so only the first is read.
fn mark_tree(commit: &Commit, top: u64, heads: &mut Used) -> Result<Vec<u64>> {
    let mut level = vec![top];
    for _ in 0..DEPTH_MAX {
        for id in &level {
            check_number(*id, commit.meta.high_water)?;
            heads.mark(*id, 1)?;
        }
        let mut below = Vec::new();
        for id in &level {
            let page = commit.file.page(*id, &commit.meta, Keep::No)?;
            match page.is_leaf() {
                true if below.is_empty() => return Ok(level),
                true => return Err(corrupt(*id, Flaw::UnevenDepth)),
                false => below.extend((0..page.count()).map(|index| page.child(index).1)),
            }
        }
        below.sort_unstable();
        level = below;
    }
    Err(corrupt(top, Flaw::TooDeep))
}
