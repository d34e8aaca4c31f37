//! Reads consecutive pages in one call, and verifies those that are in use. Free pages may hold anything, and may be
//! overwritten meanwhile.

use crate::{
    Result,
    commit::Commit,
    file::corrupt,
    flaw::Flaw,
    page::{Header, Page},
    page_set::PageSet,
    scan::scan,
};
use bytes::Bytes;
use std::ops::Range;

/// Spare capacity of the read buffer. The last leaf's overflow pages usually fit in it, so appending them needs no reallocation.
const OVERFLOW_BYTES: usize = 32 << 10;

/// Returns the ID of each branch and leaf page that `commit` uses. For a file opened read-only, this takes a scan of the file.
pub fn heads(commit: &Commit) -> Result<PageSet> {
    match &commit.inventory {
        Some(inventory) => Ok(inventory.heads.clone()),
        None => Ok(scan(&commit.file, &commit.meta, None)?.heads),
    }
}

/// Reads the page IDs `pages`, plus any overflow pages of the last one. Verifies those that are in `heads`, the set of
/// branch and leaf pages in use. The callback `read` must fill its buffer from the file, starting at the given page ID.
pub fn read_verified(
    commit: &Commit,
    heads: &PageSet,
    pages: Range<u64>,
    mut read: impl FnMut(&mut [u8], u64) -> Result<()>,
) -> Result<Bytes> {
    let Commit { file, meta, .. } = commit;
    let offset = |id: u64| (id - pages.start) as usize * meta.page_size;
    let mut bytes = Vec::with_capacity(offset(pages.end) + OVERFLOW_BYTES);
    bytes.resize(offset(pages.end), 0);
    read(&mut bytes, pages.start)?;

    let mut spans: Vec<Range<u64>> = Vec::new();
    for id in pages.clone().filter(|id| heads.contains(*id)) {
        let header = Header::decode(&bytes[offset(id)..]);
        file.check_span(id, header, meta.high_water)?;
        if let Some(before) = spans.last().filter(|before| before.end > id) {
            return Err(corrupt(before.start, Flaw::Overlap));
        }
        spans.push(id..id + header.pages());
    }

    if let Some(last) = spans.last().filter(|last| last.end > pages.end) {
        bytes.resize(offset(last.end), 0);
        read(&mut bytes[offset(pages.end)..], pages.end)?;
    }

    let bytes = Bytes::from(bytes);
    for Range { start, end } in spans {
        Page::parse(bytes.slice(offset(start)..offset(end)), start, meta.txid)
            .map_err(|reason| corrupt(start, reason))?;
    }
    Ok(bytes)
}
