//! Everything that a reader needs to see the file as of one commit.
//!
//! Commits are immutable and shared. The store tracks them through weak references and does not overwrite the pages that
//! a live [`Commit`] reaches, so dropping the last reference makes those pages reusable.

use crate::{
    Result,
    file::{Keep, PagedFile, corrupt},
    flaw::Flaw,
    meta::Meta,
    page::{BucketRoot, BucketValue, DEPTH_MAX, Element, Page},
    page_set::PageSet,
    runs::Children,
};
use bytes::Bytes;
use std::sync::Arc;

/// Maximum number of buckets whose root page a [`Commit`] keeps in memory. A lookup in such a bucket starts directly at
/// that page.
const CACHED_BUCKETS_MAX: usize = 16;

/// A bucket with its root page in memory.
#[derive(Clone, Debug)]
pub struct Bucket {
    pub name: Bytes,
    pub sequence: u64,
    /// The ID of the root page; `None` for an inline bucket.
    pub id: Option<u64>,
    pub page: Page,
}

/// Records which pages of the file a commit uses. It is built by scanning the file when the file is opened, and each later
/// commit updates it.
#[derive(Clone, Debug)]
pub struct Inventory {
    /// The ID of each branch and leaf page in use, without their overflow pages.
    pub heads: PageSet,
    /// Number of pages below the high-water mark that the commit does not reach.
    pub free_pages: u64,
    /// Number of free pages that were not yet reusable at this commit: the pages that the commit itself freed, and those
    /// that older read transactions could still see.
    pub held_pages: u64,
    /// Number of branches and leaves that lack a checksum.
    pub unchecked_pages: u64,
}

#[derive(Debug)]
pub struct Commit {
    pub file: Arc<PagedFile>,
    pub meta: Meta,
    /// Which pages the commit uses. `None` for a file opened read-only.
    pub inventory: Option<Inventory>,
    /// Whether the page `meta.root`, the root of the tree that lists the buckets, has a checksum.
    pub has_checksum: bool,
    /// The first [`CACHED_BUCKETS_MAX`] buckets in name order, or all of them if there are fewer.
    cached: Vec<Bucket>,
    /// True if every bucket of the file is in the field `cached`, so that a name that is missing there needs no lookup.
    all_cached: bool,
}

impl Commit {
    /// Loads the commit that `meta` describes, and caches the root pages of its buckets. Unchanged pages are taken from
    /// the previous commit, `before`.
    pub fn load(
        file: Arc<PagedFile>,
        meta: Meta,
        inventory: Option<Inventory>,
        before: Option<&Commit>,
    ) -> Result<Commit> {
        let top = file.page(meta.root, &meta, Keep::Yes)?;
        let has_checksum = top.has_checksum();
        let mut commit =
            Commit { file, meta, inventory, has_checksum, cached: Vec::new(), all_cached: false };

        let mut cached = Vec::new();
        let mut walk = Walk::new(top);
        walk.descend(&commit, Seek::First)?;
        while cached.len() < CACHED_BUCKETS_MAX {
            let Some((page, element)) = walk.next(&commit)? else {
                commit.all_cached = true;
                break;
            };
            if element.is_bucket() {
                cached.push(commit.open_bucket(page, element, before)?);
            }
        }

        commit.cached = cached;
        Ok(commit)
    }

    pub fn page(&self, id: u64) -> Result<Page> {
        self.file.page(id, &self.meta, Keep::Yes)
    }

    /// Like [`Commit::page`], but adds nothing to the cache. Cursors and write transactions need each page only once, and
    /// hashing the database would otherwise replace the whole cache.
    pub fn page_once(&self, id: u64) -> Result<Page> {
        self.file.page(id, &self.meta, Keep::No)
    }

    pub fn bucket(&self, name: &[u8]) -> Result<Option<Bucket>> {
        if let Some(bucket) = self.cached(name) {
            return Ok(Some(bucket.clone()));
        }
        if self.all_cached {
            return Ok(None);
        }

        match self.lookup(&self.page(self.meta.root)?, name, Keep::Yes)? {
            Some((page, element)) if element.is_bucket() => Ok(Some(self.open_bucket(&page, element, None)?)),
            _ => Ok(None),
        }
    }

    /// Looks a bucket up among the cached ones, without I/O.
    pub fn cached(&self, name: &[u8]) -> Option<&Bucket> {
        self.cached.iter().find(|bucket| bucket.name == name)
    }

    fn open_bucket(&self, page: &Page, element: Element, before: Option<&Commit>) -> Result<Bucket> {
        let name = page.bytes().slice(element.key());
        let value =
            BucketValue::parse(page.bytes().slice(element.value())).map_err(|reason| corrupt(0, reason))?;

        let (id, page) = match value.root {
            BucketRoot::Inline(page) => (None, page),
            BucketRoot::Page(id) => {
                // A commit never overwrites a page of the previous commit, so an unchanged root page ID means unchanged content.
                let unchanged =
                    before.and_then(|commit| commit.cached(&name)).filter(|bucket| bucket.id == Some(id));
                match unchanged {
                    Some(bucket) => (Some(id), bucket.page.clone()),
                    None => (Some(id), self.page(id)?),
                }
            }
        };
        Ok(Bucket { name, sequence: value.sequence, id, page })
    }

    /// Finds `key` in the tree whose root page is `top`. Returns the leaf and the key's element in it.
    pub fn lookup(&self, top: &Page, key: &[u8], keep: Keep) -> Result<Option<(Page, Element)>> {
        if top.is_leaf() {
            return Ok(find_in_leaf(top, key).map(|element| (top.clone(), element)));
        }

        let child = |page: &Page| self.file.page(page.child_id(page.child_for(key)), &self.meta, keep);
        let mut page = child(top)?;
        for _ in 1..DEPTH_MAX {
            if page.is_leaf() {
                return Ok(find_in_leaf(&page, key).map(|element| (page, element)));
            }
            page = child(&page)?;
        }
        Err(corrupt(self.meta.root, Flaw::TooDeep))
    }
}

/// Like [`Commit::lookup`], but takes pages from `load`. The outer `None` means that `load` lacked a page.
pub fn try_lookup(
    top: &Page,
    key: &[u8],
    load: impl Fn(u64) -> Option<Page>,
) -> Option<Option<(Page, Element)>> {
    let mut page = top.clone();
    for _ in 0..DEPTH_MAX {
        if page.is_leaf() {
            return Some(find_in_leaf(&page, key).map(|element| (page, element)));
        }
        page = load(page.child_id(page.child_for(key)))?;
    }
    None
}

pub fn find_in_leaf(page: &Page, key: &[u8]) -> Option<Element> {
    page.prefetch_keys();
    match page.lower_bound(key) {
        (index, true) => Some(page.element(index)),
        (_, false) => None,
    }
}

/// The position to which a [`Walk`] descends.
#[derive(Clone, Copy, Debug)]
pub enum Seek<'a> {
    First,
    /// Past the last element.
    End,
    Key(&'a [u8]),
}

/// A position in a bucket: the path from its top page to a leaf element. A walk does not own the [`Commit`] that it
/// reads, so the caller must pass the same `Commit` to every call.
#[derive(Debug)]
pub struct Walk {
    top: Page,
    /// The pages from the top down to the leaf, each with an index. In a branch, the index selects the current child.
    /// In the leaf, it selects the next element to return.
    path: Vec<(Page, usize)>,
    /// If set, moving forwards reads several nearby child pages in one call, instead of one page at a time.
    pub children: Option<Children>,
}

impl Walk {
    pub fn new(top: Page) -> Walk {
        Walk { top, path: Vec::new(), children: None }
    }

    /// Moves to `target`, searching from the top page.
    pub fn descend(&mut self, commit: &Commit, target: Seek<'_>) -> Result<()> {
        self.path.clear();
        self.go_down(commit, self.top.clone(), target)
    }

    fn go_down(&mut self, commit: &Commit, mut page: Page, target: Seek<'_>) -> Result<()> {
        loop {
            if self.path.len() == DEPTH_MAX {
                return Err(corrupt(commit.meta.root, Flaw::TooDeep));
            }

            let last = page.count().saturating_sub(1);
            let leaf = page.is_leaf();
            let index = match target {
                Seek::First => 0,
                Seek::End if leaf => page.count(),
                Seek::End => last,
                Seek::Key(key) if leaf => page.lower_bound(key).0,
                Seek::Key(key) => page.child_for(key),
            };

            let child = (!leaf).then(|| page.child_id(index));
            self.path.push((page, index));
            match child {
                Some(id) => page = commit.page_once(id)?,
                None => return Ok(()),
            }
        }
    }

    /// Returns the element at the current position and advances; `None` at the end.
    pub fn next(&mut self, commit: &Commit) -> Result<Option<(&Page, Element)>> {
        if !self.reach_element(commit)? {
            return Ok(None);
        }

        Ok(self.path.last_mut().map(|(page, index)| {
            let element = page.element(*index);
            *index += 1;
            (&*page, element)
        }))
    }

    /// Steps back and returns the element there; `None` at the beginning.
    pub fn previous(&mut self, commit: &Commit) -> Result<Option<(&Page, Element)>> {
        while let Some((page, index)) = self.path.last_mut() {
            if *index == 0 {
                self.path.pop();
                continue;
            }

            *index -= 1;
            if page.is_leaf() {
                break;
            }

            let child = page.child_id(*index);
            self.go_down(commit, commit.page_once(child)?, Seek::End)?;
        }
        Ok(self.path.last().map(|(page, index)| (page, page.element(*index))))
    }

    /// Advances past exhausted leaves until the position is at an element. Returns false at the end of the tree.
    fn reach_element(&mut self, commit: &Commit) -> Result<bool> {
        while let Some((page, index)) = self.path.last_mut() {
            if page.is_leaf() && *index < page.count() {
                return Ok(true);
            }

            if !page.is_leaf() && *index + 1 < page.count() {
                *index += 1;
                let child = match &mut self.children {
                    Some(children) => children.page(&commit.file, &commit.meta, page, *index)?,
                    None => commit.page_once(page.child_id(*index))?,
                };
                self.go_down(commit, child, Seek::First)?;
                continue;
            }

            self.path.pop();
        }
        Ok(false)
    }
}
