//! Reads the file as of one commit: read transactions and cursors.
//!
//! Nothing here writes or waits for the writer. A read transaction is one shared pointer.

pub mod list;
pub mod scrub;

use crate::{
    Error, Image, Result, check,
    commit::{Bucket, Commit, Seek, Walk, try_lookup},
    file::Keep,
    page::{Element, Page},
    runs::{Children, Sweep},
};
use bytes::Bytes;
use std::sync::Arc;

/// A consistent view of the file as of one commit. Cheap to clone. Its pages are not reused while any clone exists.
#[derive(Clone, Debug)]
pub struct ReadTx {
    pub(crate) commit: Arc<Commit>,
}

impl ReadTx {
    /// Looks up a key in a bucket. The returned value keeps its whole page in memory, so copy a value that is kept for
    /// long.
    pub fn get(&self, bucket: &[u8], key: &[u8]) -> Result<Option<Bytes>> {
        self.find(bucket, key, Keep::Yes).map(plain_value)
    }

    /// Like [`ReadTx::get`], but has the kernel read ahead, which suits many lookups all over the file. Call
    /// [`ReadTx::begin_pass`] before the first of them.
    pub fn get_in_pass(&self, bucket: &[u8], key: &[u8]) -> Result<Option<Bytes>> {
        self.find(bucket, key, Keep::InPass).map(plain_value)
    }

    fn find(&self, bucket: &[u8], key: &[u8], keep: Keep) -> Result<Option<(Page, Element)>> {
        // Fast path: borrow the bucket's root page if the commit has it cached. `Commit::bucket` would find it too, but
        // would clone it.
        match self.commit.cached(bucket) {
            Some(bucket) => self.commit.lookup(&bucket.page, key, keep),
            None => match self.commit.bucket(bucket)? {
                Some(bucket) => self.commit.lookup(&bucket.page, key, keep),
                None => Ok(None),
            },
        }
    }

    /// Like [`ReadTx::get`], without I/O. The outer `None` means that the bucket or a page is not cached; the inner
    /// `None` means that the key is absent.
    pub fn get_in_memory(&self, bucket: &[u8], key: &[u8]) -> Option<Option<Bytes>> {
        self.try_get(bucket, key, |id| self.commit.file.cache.get(id))
    }

    /// Like [`ReadTx::get_in_memory`], but also reads pages that are in the kernel's page cache.
    pub fn get_without_waiting(&self, bucket: &[u8], key: &[u8]) -> Option<Option<Bytes>> {
        self.try_get(bucket, key, |id| self.commit.file.page_without_waiting(id, &self.commit.meta))
    }

    fn try_get(
        &self,
        bucket: &[u8],
        key: &[u8],
        load: impl Fn(u64) -> Option<Page>,
    ) -> Option<Option<Bytes>> {
        try_lookup(&self.commit.cached(bucket)?.page, key, load).map(plain_value)
    }

    /// Call this once at the start of a job that reads much of the file, such as hashing the database, and not for each
    /// step of the job. It forgets which parts of the file were prefetched, because the kernel may have evicted them since.
    /// The job's reads then prefetch them again.
    pub fn begin_pass(&self) {
        self.commit.file.read_ahead.begin_pass();
    }

    /// A cursor before the first key of a bucket. If the bucket does not exist, the cursor yields no rows.
    pub fn cursor(&self, bucket: &[u8]) -> Result<Cursor> {
        self.cursor_to(bucket, Seek::First)
    }

    /// A cursor before the first key `>= key`. It does not read the bucket's first leaf, which may be large.
    pub fn cursor_at(&self, bucket: &[u8], key: &[u8]) -> Result<Cursor> {
        self.cursor_to(bucket, Seek::Key(key))
    }

    fn cursor_to(&self, bucket: &[u8], target: Seek<'_>) -> Result<Cursor> {
        let walk = match self.commit.bucket(bucket)? {
            Some(Bucket { page, .. }) => {
                let mut walk = Walk::new(page);
                walk.descend(&self.commit, target)?;
                Some(walk)
            }
            None => None,
        };
        Ok(Cursor { commit: self.commit.clone(), walk })
    }

    /// Calls `row` for every key and value of a bucket, in key order. Uses large reads and bypasses the cache, which
    /// suits reading all of a large bucket.
    pub fn for_each(&self, bucket: &[u8], mut row: impl FnMut(&[u8], &[u8])) -> Result<()> {
        let Some(bucket) = self.commit.bucket(bucket)? else { return Ok(()) };
        let Commit { file, meta, .. } = &*self.commit;
        Sweep { file, meta, row: &mut row, page: &mut |_, _| Ok(()) }.below(&bucket.page)
    }

    /// The top-level bucket names in byte order.
    pub fn buckets(&self) -> Result<Vec<Bytes>> {
        let mut walk = Walk::new(self.commit.page(self.commit.meta.root)?);
        walk.descend(&self.commit, Seek::First)?;

        let mut names = Vec::new();
        while let Some((page, element)) = walk.next(&self.commit)? {
            if element.is_bucket() {
                names.push(page.bytes().slice(element.key()));
            }
        }
        Ok(names)
    }

    /// Bytes of the file as of this commit: high-water mark times page size. This is also the length of [`Image`].
    pub fn size(&self) -> u64 {
        self.commit.meta.bytes()
    }

    /// Bytes of the pages that this commit uses: [`ReadTx::size`] minus all freed pages, even if older readers still
    /// see them. For a file opened with [`crate::Store::read`], the free pages are unknown, and this returns the full
    /// size.
    pub fn size_in_use(&self) -> u64 {
        let free_pages = self.commit.inventory.as_ref().map_or(0, |inventory| inventory.free_pages);
        self.size() - free_pages * self.commit.meta.page_size as u64
    }

    /// Bytes of the free pages that were not yet reusable at this commit: the pages that the commit itself freed, and those
    /// that older read transactions could still see.
    pub fn size_held(&self) -> u64 {
        self.commit.inventory.as_ref().map_or(0, |inventory| inventory.held_pages) * self.page_size() as u64
    }

    pub fn has_same_file(&self, other: &ReadTx) -> bool {
        Arc::ptr_eq(&self.commit.file, &other.commit.file)
    }

    pub fn has_same_commit(&self, other: &ReadTx) -> bool {
        Arc::ptr_eq(&self.commit, &other.commit)
    }

    /// Tells this commit from the others of the same file.
    pub fn txid(&self) -> u64 {
        self.commit.meta.txid
    }

    /// True if this commit's root page has a checksum. Always false if Go etcd wrote the commit.
    pub fn is_last_commit_checksummed(&self) -> bool {
        self.commit.has_checksum
    }

    /// Number of branches and leaves that lack a checksum. For a file opened with [`crate::Store::read`], the number is
    /// unknown, and this returns zero.
    pub fn unchecked_pages(&self) -> u64 {
        self.commit.inventory.as_ref().map_or(0, |inventory| inventory.unchecked_pages)
    }

    pub fn page_size(&self) -> usize {
        self.commit.meta.page_size
    }

    /// Starts streaming a copy of the database file as of this commit. The copy has both meta pages as bbolt's `WriteTo`
    /// writes them (meta 0 with this txid, meta 1 with txid - 1), and then the other pages unchanged.
    pub fn image(&self) -> Image {
        self.begin_pass();
        Image::new(self.commit.clone())
    }

    /// Checks checksums, reachability, key order, double references and bounds. Returns one line per problem, at most
    /// [`crate::PROBLEMS_MAX`].
    pub fn check(&self) -> Result<Vec<String>> {
        check::check(&self.commit)
    }
}

/// Walks a bucket in key order.
#[derive(Debug)]
pub struct Cursor {
    commit: Arc<Commit>,
    /// `None` if the bucket does not exist.
    walk: Option<Walk>,
}

impl Cursor {
    /// Makes the cursor read leaves that lie close together in the file with one system call, which suits long scans. Each
    /// returned key or value then keeps a buffer of up to 256 KiB alive.
    #[must_use]
    pub fn in_runs(mut self) -> Cursor {
        if let Some(walk) = &mut self.walk {
            walk.children = Some(Children::default());
        }
        self
    }

    /// Moves to the first key `>= key`. The next call of `next` returns it.
    pub fn seek(&mut self, key: &[u8]) -> Result<()> {
        self.descend(Seek::Key(key))
    }

    /// Moves to the last key. The next call of `next` returns it.
    pub fn seek_last(&mut self) -> Result<()> {
        self.seek_end()?;
        self.previous().map(drop)
    }

    /// Moves past the last key. The next call of `previous` returns that key.
    pub fn seek_end(&mut self) -> Result<()> {
        self.descend(Seek::End)
    }

    fn descend(&mut self, target: Seek<'_>) -> Result<()> {
        match &mut self.walk {
            Some(walk) => walk.descend(&self.commit, target),
            None => Ok(()),
        }
    }

    /// The next key and value, or `None` at the end. Slices share the cached page. A nested bucket has an empty value.
    #[allow(clippy::should_implement_trait)]
    pub fn next(&mut self) -> Result<Option<(Bytes, Bytes)>> {
        let Some(walk) = &mut self.walk else { return Ok(None) };
        Ok(walk.next(&self.commit)?.map(shared))
    }

    /// Like [`Cursor::next`], but borrows the key and the value, which saves updating the page's reference count.
    pub fn next_borrowed(&mut self) -> Result<Option<(&[u8], &[u8])>> {
        let Some(walk) = &mut self.walk else { return Ok(None) };
        let Some((page, element)) = walk.next(&self.commit)? else { return Ok(None) };
        let value = if element.is_bucket() { &[] } else { &page.bytes()[element.value()] };
        Ok(Some((&page.bytes()[element.key()], value)))
    }

    /// Like `next`, but backwards: the key and value before the position.
    pub fn previous(&mut self) -> Result<Option<(Bytes, Bytes)>> {
        let Some(walk) = &mut self.walk else { return Ok(None) };
        Ok(walk.previous(&self.commit)?.map(shared))
    }

    /// Like `next`, but a nested bucket is an error.
    pub(crate) fn next_plain(&mut self) -> Result<Option<(Bytes, Bytes)>> {
        let Some(walk) = &mut self.walk else { return Ok(None) };
        match walk.next(&self.commit)? {
            Some((_, element)) if element.is_bucket() => {
                Err(Error::Invalid("a bucket within a bucket".into()))
            }
            Some((page, element)) => {
                Ok(Some((page.bytes().slice(element.key()), page.bytes().slice(element.value()))))
            }
            None => Ok(None),
        }
    }
}

/// Returns the value that a lookup found; `None` if the key is absent or names a nested bucket.
fn plain_value(found: Option<(Page, Element)>) -> Option<Bytes> {
    let (page, element) = found?;
    (!element.is_bucket()).then(|| page.bytes().slice(element.value()))
}

fn shared((page, element): (&Page, Element)) -> (Bytes, Bytes) {
    let value = if element.is_bucket() { Bytes::new() } else { page.bytes().slice(element.value()) };
    (page.bytes().slice(element.key()), value)
}
