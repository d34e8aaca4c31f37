//! Bulk reads for scans of most of a file: a *run* of nearby pages is read in one call.
//!
//! These reads bypass the cache. That is safe because all pages of a commit are in the file, and are not overwritten
//! while the commit is being read.

use crate::{
    Error, Result,
    file::{Keep, PagedFile, check_number, corrupt},
    flaw::Flaw,
    meta::Meta,
    page::{DEPTH_MAX, Header, Page},
};
use bytes::{Bytes, BytesMut};

/// Maximum bytes per read call, unless a single page is larger.
const READ_BYTES_MAX: usize = 256 << 10;
/// Two wanted pages are fetched with the same read call only if their IDs differ by at most this much. The unwanted pages
/// between them are read too.
const GAP_PAGES_MAX: u64 = 4;

/// True if a read call that fetches the pages `first..=last` should be extended to the page `next`: that page follows
/// closely, and the read stays within its size limit.
fn continues(first: u64, last: u64, next: u64, page_size: usize) -> bool {
    last < next && next - last <= GAP_PAGES_MAX && next - first < (READ_BYTES_MAX / page_size) as u64
}

/// Splits page IDs into runs: groups of nearby pages that one read call can fetch. A run ends where the next ID does not
/// ascend or is too far away.
pub fn runs(pages: &[u64], page_size: usize) -> impl Iterator<Item = &[u64]> {
    let mut rest = pages;
    std::iter::from_fn(move || {
        let first = *rest.first()?;
        let len =
            1 + rest.windows(2).take_while(|pair| continues(first, pair[0], pair[1], page_size)).count();

        let (run, tail) = rest.split_at(len);
        rest = tail;
        Some(run)
    })
}

/// The bytes of consecutive pages that were read in one call, from the page `first` on.
#[derive(Debug)]
pub struct Run {
    first: u64,
    page_size: usize,
    bytes: Bytes,
    /// The whole read buffer; `bytes` is a prefix of it. The buffer is reused at its full length, so that it need not be
    /// zeroed again.
    buffer: Bytes,
}

impl Run {
    fn offset(&self, id: u64) -> usize {
        (id - self.first) as usize * self.page_size
    }

    fn contains(&self, id: u64) -> bool {
        (self.first..self.first + (self.bytes.len() / self.page_size) as u64).contains(&id)
    }

    /// The bytes of page `id`, without its overflow pages. The page must be in this run.
    fn head(&self, id: u64) -> &[u8] {
        &self.bytes[self.offset(id)..][..self.page_size]
    }

    /// Parses the branch or leaf page `id` from the bytes that were read. If its overflow pages extend past those bytes,
    /// reads the rest from the file.
    pub fn page(&self, file: &PagedFile, meta: &Meta, id: u64) -> Result<Page> {
        let header = Header::decode(self.head(id));
        file.check_span(id, header, meta.high_water)?;

        let start = self.offset(id);
        let len = header.pages() as usize * self.page_size;
        let bytes = if start + len <= self.bytes.len() {
            self.bytes.slice(start..start + len)
        } else {
            let mut bytes = self.bytes[start..].to_vec();
            let read = bytes.len();
            bytes.resize(len, 0);
            file.expect(id, len);
            file.read_exact(&mut bytes[read..], id, read)?;
            bytes.into()
        };

        Page::parse(bytes, id, meta.txid).map_err(|reason| corrupt(id, reason))
    }
}

/// Reads runs of nearby pages, each in one call, into reusable buffers.
#[derive(Debug, Default)]
pub struct RunReader {
    spare: Vec<BytesMut>,
}

impl RunReader {
    pub fn read(&mut self, file: &PagedFile, run: &[u64]) -> Result<Run> {
        let first = run[0];
        let last = run[run.len() - 1];
        let len = (last - first + 1) as usize * file.page_size;
        let mut buffer = self.spare.pop().unwrap_or_default();
        buffer.resize(len.max(buffer.len()), 0);
        file.expect(first, len);
        file.read_exact(&mut buffer[..len], first, 0)?;

        let buffer = buffer.freeze();
        Ok(Run { first, page_size: file.page_size, bytes: buffer.slice(..len), buffer })
    }

    /// Keeps the read buffer of `run` for a later read, unless a parsed page still refers to it.
    pub fn reuse(&mut self, run: Run) {
        drop(run.bytes);
        if let Ok(buffer) = run.buffer.try_into_mut() {
            self.spare.push(buffer);
        }
    }
}

/// Reads the child pages of branches for a walk that visits them in order. Children that lie close together in the file
/// are read in one call.
#[derive(Debug, Default)]
pub struct Children {
    reader: RunReader,
    run: Option<Run>,
}

impl Children {
    pub fn page(&mut self, file: &PagedFile, meta: &Meta, branch: &Page, index: usize) -> Result<Page> {
        let id = branch.child_id(index);
        check_number(id, meta.high_water)?;
        if let Some(run) = self.run.as_ref().filter(|run| run.contains(id)) {
            return run.page(file, meta, id);
        }
        if let Some(page) = file.cache.peek(id) {
            return Ok(page);
        }

        if let Some(run) = self.run.take() {
            self.reader.reuse(run);
        }
        let mut run = vec![id];
        for next in (index + 1..branch.count()).map(|index| branch.child_id(index)) {
            if next >= meta.high_water || !continues(id, run[run.len() - 1], next, file.page_size) {
                break;
            }
            run.push(next);
        }

        match self.reader.read(file, &run) {
            Ok(run) => self.run.insert(run).page(file, meta, id),
            // The failed read may have covered free pages, where a bad sector is harmless. Read only the wanted page.
            Err(_) => file.page(id, meta, Keep::No),
        }
    }
}

/// Visits all rows of a bucket in key order.
pub struct Sweep<'a> {
    pub file: &'a PagedFile,
    pub meta: &'a Meta,
    /// Called with every key and value.
    pub row: &'a mut dyn FnMut(&[u8], &[u8]),
    /// Called with every page that is read, and its ID.
    pub page: &'a mut dyn FnMut(u64, &Page) -> Result<()>,
}

impl Sweep<'_> {
    /// Visits the subtree of `top`.
    pub fn below(&mut self, top: &Page) -> Result<()> {
        self.descend(top, &mut RunReader::default(), 0)
    }

    fn descend(&mut self, page: &Page, reader: &mut RunReader, depth: usize) -> Result<()> {
        if page.is_leaf() {
            for element in (0..page.count()).map(|index| page.element(index)) {
                if element.is_bucket() {
                    return Err(Error::Invalid("a bucket within a bucket".into()));
                }
                (self.row)(&page.bytes()[element.key()], &page.bytes()[element.value()]);
            }
            return Ok(());
        }

        if depth == DEPTH_MAX {
            return Err(corrupt(self.meta.root, Flaw::TooDeep));
        }
        let children: Vec<u64> = (0..page.count()).map(|index| page.child_id(index)).collect();
        for id in &children {
            check_number(*id, self.meta.high_water)?;
        }

        // Prefetch all child pages at once. That may saturate the disk, which is acceptable because the member serves no
        // requests until this walk of the bucket ends.
        for id in &children {
            self.file.expect(*id, self.meta.page_size);
        }

        for run in runs(&children, self.meta.page_size) {
            let pages = reader.read(self.file, run)?;
            for id in run {
                let page = pages.page(self.file, self.meta, *id)?;
                (self.page)(*id, &page)?;
                self.descend(&page, reader, depth + 1)?;
            }
            reader.reuse(pages);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_break_at_wide_gaps_at_their_length_and_where_pages_go_back() {
        let cut = |pages: &[u64]| runs(pages, 64 << 10).map(<[u64]>::to_vec).collect::<Vec<_>>();
        assert_eq!(cut(&[3, 4, 6, 20, 21]), [vec![3, 4, 6], vec![20, 21]]);
        assert_eq!(cut(&[1, 2, 3, 4, 5]), [vec![1, 2, 3, 4], vec![5]]);
        assert_eq!(cut(&[5, 6, 4, 4, 5]), [vec![5, 6], vec![4], vec![4, 5]]);
        assert!(cut(&[]).is_empty());
    }
}
