//! Verifies every page in use when a file is opened, and finds the free ones, by walking every tree in the file.
//!
//! The scan reads each level in page order, nearby pages in one call, so that a large file is read almost sequentially.
//! If the caller wants the rows of one bucket, that bucket is read in key order instead, so that no page is read twice.

use crate::{
    Options, Result,
    commit::Inventory,
    file::{Keep, PagedFile, check_number, corrupt},
    flaw::Flaw,
    freelist::{Extent, FreePages},
    meta::{Meta, NO_FREELIST},
    page::{BucketRoot, BucketValue, DEPTH_MAX, FREELIST_FLAG, Header, PAGE_HEADER, Page},
    page_set::PageSet,
    places::{Filling, Places},
    runs::{RunReader, Sweep, runs},
};

/// A bucket whose rows the scan passes to a callback.
pub struct RowVisitor<'a> {
    pub bucket: &'a [u8],
    pub row: &'a mut dyn FnMut(&[u8], &[u8]),
    /// The settings of the table of places.
    pub options: &'a Options,
}

#[derive(Debug)]
pub struct Scanned {
    pub free: FreePages,
    /// The pages that a stored freelist itself occupies.
    pub freelist: Option<Extent>,
    /// Number of branches and leaves that lack a checksum.
    pub unchecked_pages: u64,
    /// The ID of each branch and leaf page in use, without their overflow pages.
    pub heads: PageSet,
    /// The places of the visited rows, if they are those of [`Options::listed`].
    pub places: Option<Places>,
}

impl Scanned {
    pub fn inventory(&self) -> Inventory {
        let Scanned { free, unchecked_pages, heads, .. } = self;
        Inventory {
            heads: heads.clone(),
            free_pages: free.count(),
            held_pages: 0,
            unchecked_pages: *unchecked_pages,
        }
    }
}

/// Verifies every page that the commit `meta` reaches, and derives the free pages from that.
///
/// The contents of a stored freelist are ignored, because a wrong entry would let a commit overwrite a page in use.
/// Walking the trees costs little more than reading the list.
pub fn scan(file: &PagedFile, meta: &Meta, visitor: Option<RowVisitor<'_>>) -> Result<Scanned> {
    // No tree reaches the two meta pages or a stored freelist, but they are not free.
    let mut used = Used::new(meta.high_water);
    used.mark(0, 2)?;
    let freelist = freelist_extent(file, meta)?;
    if let Some(extent) = freelist {
        used.mark(extent.start, extent.len)?;
    }

    check_number(meta.root, meta.high_water)?;
    let skipped_bucket = visitor.as_ref().map(|visitor| visitor.bucket);
    let mut scan = Scan {
        file,
        meta,
        used,
        heads: PageSet::default(),
        unchecked_pages: 0,
        below: vec![meta.root],
        skipped_bucket,
        found: None,
    };
    scan.levels()?;

    let mut filling = visitor.as_ref().and_then(|RowVisitor { bucket, options, .. }| {
        let listed = options.listed.filter(|listed| listed.bucket == *bucket)?;
        Some(Filling::new(options.places_bytes, listed.numbering))
    });
    if let (Some(visitor), Some(root)) = (visitor, scan.found.take()) {
        let top = match root {
            BucketRoot::Inline(page) => page,
            BucketRoot::Page(id) => {
                let page = file.page(id, meta, Keep::No)?;
                scan.count(id, &page)?;
                page
            }
        };
        let page = &mut |id, page: &Page| {
            if let Some(filling) = filling.as_mut().filter(|_| page.is_leaf()) {
                filling.add(id, page);
            }
            scan.count(id, page)
        };
        Sweep { file, meta, row: visitor.row, page }.below(&top)?;
    }

    let Scan { used, unchecked_pages, heads, .. } = scan;
    Ok(Scanned { free: used.free(), freelist, unchecked_pages, heads, places: filling.map(Filling::finish) })
}

fn freelist_extent(file: &PagedFile, meta: &Meta) -> Result<Option<Extent>> {
    if meta.freelist == NO_FREELIST {
        return Ok(None);
    }

    check_number(meta.freelist, meta.high_water)?;
    let mut head = [0; PAGE_HEADER];
    file.read_exact(&mut head, meta.freelist, 0)?;
    let header = Header::decode(&head);
    if header.id != meta.freelist || header.flags != FREELIST_FLAG {
        return Err(corrupt(meta.freelist, Flaw::NotFreelist));
    }

    file.check_span(meta.freelist, header, meta.high_water)?;
    Ok(Some(Extent { start: meta.freelist, len: header.pages() }))
}

struct Scan<'a> {
    file: &'a PagedFile,
    meta: &'a Meta,
    used: Used,
    heads: PageSet,
    unchecked_pages: u64,
    /// The IDs of the pages on the next level of the trees, which the scan reads next.
    below: Vec<u64>,
    /// The name of the bucket whose rows the caller wants. The level-by-level scan skips this bucket, because it is read in
    /// key order afterwards.
    skipped_bucket: Option<&'a [u8]>,
    /// The root of the bucket whose rows the caller wants (`skipped_bucket`). `None` until the scan has reached that bucket.
    found: Option<BucketRoot>,
}

impl Scan<'_> {
    fn levels(&mut self) -> Result<()> {
        let mut reader = RunReader::default();
        // Read one level of all trees per iteration. A bucket's tree hangs below a leaf of its parent's tree, so
        // `DEPTH_MAX` limits the combined depth of nested trees here.
        for _ in 0..DEPTH_MAX {
            let mut level = std::mem::take(&mut self.below);
            if level.is_empty() {
                return Ok(());
            }

            level.sort_unstable();
            for run in runs(&level, self.file.page_size) {
                let pages = reader.read(self.file, run)?;
                for id in run {
                    self.page(*id, &pages.page(self.file, self.meta, *id)?)?;
                }
                reader.reuse(pages);
            }
        }

        if self.below.is_empty() { Ok(()) } else { Err(corrupt(self.meta.root, Flaw::TooDeep)) }
    }

    fn count(&mut self, id: u64, page: &Page) -> Result<()> {
        self.heads.insert(id);
        self.unchecked_pages += u64::from(page.lacks_checksum());
        self.used.mark(id, (page.bytes().len() / self.meta.page_size) as u64)
    }

    /// Marks one page as used and collects the pages it refers to.
    fn page(&mut self, id: u64, page: &Page) -> Result<()> {
        self.count(id, page)?;
        for index in 0..page.count() {
            if let Some(child) = self.reference(page, index).map_err(|reason| corrupt(id, reason))? {
                check_number(child, self.meta.high_water)?;
                self.below.push(child);
            }
        }
        Ok(())
    }

    /// The page an element refers to, if any.
    fn reference(&mut self, page: &Page, index: usize) -> std::result::Result<Option<u64>, Flaw> {
        if !page.is_leaf() {
            return Ok(Some(page.child_id(index)));
        }
        let element = page.element(index);
        if !element.is_bucket() {
            return Ok(None);
        }

        let root = BucketValue::parse(page.bytes().slice(element.value()))?.root;
        if self.found.is_none() && self.skipped_bucket == Some(page.key(index)) {
            self.found = Some(root);
            return Ok(None);
        }

        match root {
            BucketRoot::Page(id) => Ok(Some(id)),
            BucketRoot::Inline(inline) if (0..inline.count()).any(|i| inline.element(i).is_bucket()) => {
                Err(Flaw::BucketInInline)
            }
            BucketRoot::Inline(_) => Ok(None),
        }
    }
}

/// One bit for each page below the high-water mark.
#[derive(Debug)]
pub struct Used {
    words: Vec<u64>,
    pages: u64,
}

impl Used {
    pub fn new(pages: u64) -> Used {
        Used { words: vec![0; pages.div_ceil(64) as usize], pages }
    }

    /// Marks `len` pages from `start` as used. They must be below the high-water mark. Fails if a page is already
    /// marked.
    pub fn mark(&mut self, start: u64, len: u64) -> Result<()> {
        for id in start..start + len {
            let word = (id / 64) as usize;
            let bit = 1 << (id % 64);
            if self.words[word] & bit != 0 {
                return Err(corrupt(id, Flaw::ReferencedTwice));
            }
            self.words[word] |= bit;
        }
        Ok(())
    }

    fn is_marked(&self, id: u64) -> bool {
        self.words[(id / 64) as usize] & (1 << (id % 64)) != 0
    }

    /// Number of pages that are not marked.
    pub fn unmarked(&self) -> u64 {
        self.pages - self.words.iter().map(|word| u64::from(word.count_ones())).sum::<u64>()
    }

    fn free(&self) -> FreePages {
        let mut free = FreePages::default();
        let mut start = 0;
        for id in 0..=self.pages {
            if id == self.pages || self.is_marked(id) {
                if start < id {
                    free.insert(Extent { start, len: id - start });
                }
                start = id + 1;
            }
        }
        free
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unmarked_pages_are_free() {
        let mut used = Used::new(70);
        used.mark(0, 3).unwrap();
        used.mark(63, 2).unwrap();
        assert!(used.mark(64, 1).is_err());
        assert_eq!((used.unmarked(), used.free().count()), (65, 65));
    }
}
