//! Reads many values of one bucket, in any order. A value at a known place ([`crate::places`]) is read by itself. Any other is found
//! through the tree, and the places of its whole leaf are then remembered.
//!
//! Only the tree reports damage: a value that cannot be read at its place, or has another checksum there, is looked up again.

use crate::{
    ReadTx, Result,
    commit::{Commit, find_in_leaf},
    file::{check_number, corrupt},
    flaw::Flaw,
    page::{DEPTH_MAX, Page},
    places::{Numbering, Place},
};
use bytes::Bytes;

/// The most pages that are read before the header shows how many a leaf has. Few leaves have more.
const GUESSED_PAGES_MAX: u64 = 8;

#[derive(Debug)]
pub struct ListReader<'a> {
    read_tx: &'a ReadTx,
    bucket: &'static [u8],
    numbering: Numbering,
    caches_leaves: bool,
    /// The last leaf that the tree has led to. Keys in order load each leaf once.
    last: Option<Page>,
    /// Holds that leaf, unless it is cached.
    buffer: Bytes,
    bytes_read: usize,
}

impl ReadTx {
    /// All lists of a file must name the same `bucket` and `numbering`.
    pub fn list_reader(&self, bucket: &'static [u8], numbering: Numbering) -> ListReader<'_> {
        ListReader {
            read_tx: self,
            bucket,
            numbering,
            caches_leaves: true,
            last: None,
            buffer: Bytes::new(),
            bytes_read: 0,
        }
    }
}

impl ListReader<'_> {
    /// The leaves of a long list would evict all others, so they are cached only if the whole file fits.
    pub fn mark_long(&mut self) {
        self.caches_leaves = self.read_tx.size_in_use() <= self.read_tx.commit.file.cache.bytes_max() as u64;
    }

    /// The length of a value, if that is known without reading.
    pub fn known_len(&self, key: &[u8]) -> Option<usize> {
        self.place(key).map(|place| place.len)
    }

    /// Whether a value at a known place is in this cache or the kernel's. `None` if the file system does not tell.
    pub fn is_cached(&self, key: &[u8]) -> Option<bool> {
        let file = &self.read_tx.commit.file;
        match self.place(key) {
            Some(place) if file.cache.get(place.leaf).is_none() => file.file.is_cached(self.offset(place)),
            _ => Some(true),
        }
    }

    /// Appends a value to `out`, after the bytes that `head` writes for its length. Returns false if the key is absent.
    pub fn append(
        &mut self,
        key: &[u8],
        out: &mut Vec<u8>,
        head: impl Fn(usize, &mut Vec<u8>),
    ) -> Result<bool> {
        let len_before = out.len();
        if let Some(place) = self.place(key) {
            head(place.len, out);
            if self.append_from(place, out) {
                return Ok(true);
            }
            out.truncate(len_before);
        }

        let Some(value) = self.load(key)? else { return Ok(false) };
        head(value.len(), out);
        out.extend_from_slice(value);
        Ok(true)
    }

    /// Finds a value through the tree, which loads and verifies its whole leaf.
    pub fn load(&mut self, key: &[u8]) -> Result<Option<&[u8]>> {
        let mut element = self.last.as_ref().and_then(|leaf| find_in_leaf(leaf, key));
        if element.is_none() {
            self.last = None;
            self.last = self.leaf_for(key)?;
            element = self.last.as_ref().and_then(|leaf| find_in_leaf(leaf, key));
        }

        let found = self.last.as_ref().zip(element.filter(|element| !element.is_bucket()));
        Ok(found.map(|(leaf, element)| &leaf.bytes()[element.value()]))
    }

    /// The bytes of all leaves and single values that were read.
    pub fn bytes_read(&self) -> usize {
        self.bytes_read
    }

    fn place(&self, key: &[u8]) -> Option<Place> {
        let Commit { file, inventory, .. } = &*self.read_tx.commit;
        file.places.find((self.numbering)(key)?, &inventory.as_ref()?.heads)
    }

    fn offset(&self, place: Place) -> u64 {
        place.leaf * self.read_tx.commit.meta.page_size as u64 + place.start as u64
    }

    /// Returns false if the value must be found through the tree. Any appended bytes are then wrong.
    fn append_from(&mut self, place: Place, out: &mut Vec<u8>) -> bool {
        let file = &self.read_tx.commit.file;
        self.bytes_read += place.len;
        if let Some(leaf) = file.cache.peek(place.leaf) {
            out.extend_from_slice(&leaf.bytes()[place.start..][..place.len]);
            return true;
        }
        // The tree caches the leaf, so that a short list that is repeated needs no reader thread.
        if self.caches_leaves && file.places.record_read(place.leaf) {
            return false;
        }

        let start = out.len();
        out.resize(start + place.len, 0);
        let value = &mut out[start..];
        file.read_exact(value, place.leaf, place.start).is_ok() && crc32c::crc32c(value) == place.sum
    }

    fn leaf_for(&mut self, key: &[u8]) -> Result<Option<Page>> {
        let Some(bucket) = self.read_tx.commit.bucket(self.bucket)? else { return Ok(None) };
        let mut id = bucket.id;
        let mut page = bucket.page;

        for _ in 0..DEPTH_MAX {
            if page.is_leaf() {
                self.bytes_read += page.bytes().len();
                if let Some(id) = id {
                    self.read_tx.commit.file.places.remember(id, &page, self.numbering);
                }
                return Ok(Some(page));
            }

            let child = page.child_id(page.child_for(key));
            page = self.page(child)?;
            id = Some(child);
        }
        Err(corrupt(self.read_tx.commit.meta.root, Flaw::TooDeep))
    }

    fn page(&mut self, id: u64) -> Result<Page> {
        let Commit { file, meta, inventory, .. } = &*self.read_tx.commit;
        check_number(id, meta.high_water)?;
        if let Some(page) = file.cache.get(id) {
            return Ok(page);
        }

        // A page ends where the next one begins, or before some free pages.
        let is_next =
            |pages: &u64| inventory.as_ref().is_none_or(|all| all.heads.contains(id.saturating_add(*pages)));
        let pages = (1..GUESSED_PAGES_MAX).find(is_next).unwrap_or(GUESSED_PAGES_MAX);
        let page = file.read_into(&mut self.buffer, id, pages, meta)?;
        if page.is_leaf() && !self.caches_leaves {
            return Ok(page);
        }

        let page = Page::trusted(Bytes::copy_from_slice(page.bytes()));
        file.cache.insert_read(id, &page);
        Ok(page)
    }
}
