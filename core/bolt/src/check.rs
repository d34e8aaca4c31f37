//! The integrity check of the database as of one commit, equivalent to bbolt's `check`.
//!
//! It reads every page of every tree without adding to the cache, and repairs nothing.

use crate::{
    Error, Result,
    commit::{Commit, Inventory},
    file::Keep,
    meta::NO_FREELIST,
    page::{BucketRoot, BucketValue, DEPTH_MAX, Header, PAGE_HEADER, Page},
    runs::Children,
    scan::Used,
};

/// Maximum number of problems that a check reports.
pub const PROBLEMS_MAX: usize = 1000;

/// Returns one line per problem found. Fails only if the file cannot be read.
pub fn check(commit: &Commit) -> Result<Vec<String>> {
    let mut check = Check {
        commit,
        used: Used::new(commit.meta.high_water),
        children: Children::default(),
        problems: Vec::new(),
    };

    // Pages 0 and 1 are the meta pages.
    check.mark(0, 2);
    if commit.meta.freelist != NO_FREELIST {
        check.freelist(commit.meta.freelist)?;
    }
    check.root(commit.meta.root, 0)?;

    // Compare the number of unreachable pages with the number of free pages, but only if no problem was found so far. The
    // subtree below a corrupt page is not visited, so its pages would look unreachable.
    let unreached = check.used.unmarked();
    if let Some(Inventory { free_pages: free, .. }) = commit.inventory
        && check.problems.is_empty()
        && free != unreached
    {
        check.report(format!("{unreached} pages are unreachable, but {free} are known as free"));
    }
    Ok(check.problems)
}

struct Check<'a> {
    commit: &'a Commit,
    used: Used,
    children: Children,
    problems: Vec<String>,
}

impl Check<'_> {
    fn report(&mut self, problem: String) {
        if self.problems.len() < PROBLEMS_MAX {
            self.problems.push(problem);
        }
    }

    /// Marks pages as reachable. Reports a problem and returns false if one was already marked.
    fn mark(&mut self, start: u64, len: u64) -> bool {
        match self.used.mark(start, len) {
            Ok(()) => true,
            Err(error) => {
                self.report(error.to_string());
                false
            }
        }
    }

    fn freelist(&mut self, id: u64) -> Result<()> {
        let mut head = [0; PAGE_HEADER];
        self.commit.file.read_exact(&mut head, id, 0)?;
        self.mark(id, Header::decode(&head).pages());
        Ok(())
    }

    fn root(&mut self, id: u64, depth: usize) -> Result<()> {
        let read = self.commit.file.page(id, &self.commit.meta, Keep::No);
        self.tree(id, read, None, None, depth).map(drop)
    }

    /// Marks the page `id` as reachable; `read` is the result of reading it. Reports a problem and returns `None` if the
    /// page is corrupt or was reached before.
    fn page(&mut self, id: u64, read: Result<Page>) -> Result<Option<Page>> {
        match read {
            Ok(page) => {
                if self.commit.inventory.as_ref().is_some_and(|inventory| !inventory.heads.contains(id)) {
                    self.report(format!("page {id}: it is reachable, but not known as used"));
                }
                let pages = (page.bytes().len() / self.commit.meta.page_size) as u64;
                Ok(self.mark(id, pages).then_some(page))
            }
            Err(Error::Io(error)) => Err(error.into()),
            Err(error) => {
                self.report(error.to_string());
                Ok(None)
            }
        }
    }

    /// Checks a subtree whose keys must lie in `low..high`; returns its greatest key.
    fn tree(
        &mut self,
        id: u64,
        read: Result<Page>,
        low: Option<&[u8]>,
        high: Option<&[u8]>,
        depth: usize,
    ) -> Result<Option<Vec<u8>>> {
        if depth == DEPTH_MAX {
            self.report(format!("page {id}: the tree is too deep"));
            return Ok(None);
        }

        let Some(page) = self.page(id, read)? else { return Ok(None) };
        self.order(id, &page, low, high);
        if page.is_leaf() {
            self.nested(id, &page, depth)?;
            return Ok(page.count().checked_sub(1).map(|last| page.key(last).to_vec()));
        }

        let mut greatest: Option<Vec<u8>> = None;
        for index in 0..page.count() {
            let key = page.key(index);
            if greatest.as_deref().is_some_and(|greatest| greatest >= key) {
                self.report(format!("page {id}: key {index} is not above the keys before it"));
            }

            let next = if index + 1 < page.count() { Some(page.key(index + 1)) } else { high };
            let read = self.children.page(&self.commit.file, &self.commit.meta, &page, index);
            greatest = self.tree(page.child_id(index), read, Some(key), next, depth + 1)?;
        }
        Ok(greatest)
    }

    fn order(&mut self, id: u64, page: &Page, low: Option<&[u8]>, high: Option<&[u8]>) {
        let mut before: Option<&[u8]> = None;
        for index in 0..page.count() {
            let key = page.key(index);
            if before.is_some_and(|before| before >= key) {
                self.report(format!("page {id}: key {index} is not above the one before"));
            }
            if low.is_some_and(|low| key < low) {
                self.report(format!("page {id}: key {index} is below the key of its branch"));
            }
            if high.is_some_and(|high| key >= high) {
                self.report(format!("page {id}: key {index} is not below the next key of its branch"));
            }
            before = Some(key);
        }
    }

    /// Checks the buckets that a leaf contains.
    fn nested(&mut self, id: u64, page: &Page, depth: usize) -> Result<()> {
        for index in 0..page.count() {
            let element = page.element(index);
            if !element.is_bucket() {
                continue;
            }

            match BucketValue::parse(page.bytes().slice(element.value())) {
                Ok(BucketValue { root: BucketRoot::Page(child), .. }) => self.root(child, depth + 1)?,
                Ok(BucketValue { root: BucketRoot::Inline(inline), .. }) => {
                    self.order(id, &inline, None, None)
                }
                Err(reason) => self.report(format!("page {id}: element {index}: {reason}")),
            }
        }
        Ok(())
    }
}
