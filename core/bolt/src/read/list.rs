//! Reads many values of one bucket in any order, as a range request does. If a value's position in the file is known
//! ([`crate::places`]), only that value is read. Otherwise it is looked up in the tree, and the positions of all values
//! in its leaf are remembered.
//!
//! Only a lookup in the tree reports corruption. If a value cannot be read at its position, or fails its checksum, it is
//! looked up in the tree instead.

use crate::{
    ReadTx, Result,
    commit::{Commit, find_in_leaf},
    file::{check_number, corrupt},
    flaw::Flaw,
    page::{DEPTH_MAX, Page},
    places::{Listed, Place},
};
use bytes::Bytes;

/// A leaf's length is unknown until its header is read, so the first read call guesses it. This is the maximum guess, in
/// pages. Few leaves are longer.
const GUESSED_PAGES_MAX: u64 = 8;

#[derive(Debug)]
pub struct ListReader<'a> {
    read_tx: &'a ReadTx,
    listed: Listed,
    caches_leaves: bool,
    /// The leaf that the last lookup in the tree reached. It is searched first, so reading keys in order loads each leaf once.
    last: Option<Page>,
    /// The reusable read buffer. It holds the bytes of the most recently loaded leaf, unless that leaf is in the page cache.
    buffer: Bytes,
    bytes_read: usize,
}

impl ReadTx {
    /// Creates a reader for the many lookups of a range request. All readers of a file share one table of value positions,
    /// so every call must pass the same `listed`.
    pub fn list_reader(&self, listed: Listed) -> ListReader<'_> {
        ListReader {
            read_tx: self,
            listed,
            caches_leaves: true,
            last: None,
            buffer: Bytes::new(),
            bytes_read: 0,
        }
    }
}

impl ListReader<'_> {
    /// Declares that this reader will read many values. Their leaves would evict all other pages, so from here on they
    /// are cached only if the whole database fits in the cache.
    pub fn mark_long(&mut self) {
        self.caches_leaves = self.read_tx.size_in_use() <= self.read_tx.commit.file.cache.bytes_max() as u64;
    }

    /// The place of the value of `key`, if the table of value positions has it. Does no I/O.
    pub fn place(&self, key: &[u8]) -> Option<Place> {
        let Commit { file, inventory, .. } = &*self.read_tx.commit;
        file.places.find((self.listed.numbering)(key)?, &inventory.as_ref()?.heads)
    }

    /// Whether the value of `key` is in our page cache or the kernel's; `None` if the file system does not tell. A value
    /// whose position in the file is unknown counts as cached.
    pub fn is_cached(&self, key: &[u8]) -> Option<bool> {
        let file = &self.read_tx.commit.file;
        match self.place(key) {
            Some(place) if file.cache.get(place.leaf()).is_none() => file.file.is_cached(self.offset(place)),
            _ => Some(true),
        }
    }

    /// Appends the value of `key` to `out`. Before that, it calls `head` with the value's length, to write a prefix.
    /// Returns false if the key is absent. `place` is the result of [`ListReader::place`] for this key and commit.
    pub fn append(
        &mut self,
        key: &[u8],
        place: Option<Place>,
        out: &mut Vec<u8>,
        head: impl Fn(usize, &mut Vec<u8>),
    ) -> Result<bool> {
        let len_before = out.len();
        if let Some(place) = place {
            debug_assert!(self.place(key).is_none_or(|found| found == place));
            head(place.bytes(), out);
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

    fn offset(&self, place: Place) -> u64 {
        place.leaf() * self.read_tx.commit.meta.page_size as u64 + u64::from(place.start)
    }

    /// Appends the value at `place` to `out`. Returns false if the caller must look the value up in the tree instead, and
    /// discard any bytes that were appended.
    fn append_from(&mut self, place: Place, out: &mut Vec<u8>) -> bool {
        let file = &self.read_tx.commit.file;
        self.bytes_read += place.bytes();
        if let Some(leaf) = file.cache.peek(place.leaf()) {
            out.extend_from_slice(&leaf.bytes()[place.start as usize..][..place.bytes()]);
            return true;
        }
        // If another read hit this leaf a moment ago, return false, so that the caller loads the whole leaf through the
        // tree and caches it. A short range request that is repeated can then be served from memory, without being handed
        // to a reader thread.
        if self.caches_leaves && file.places.record_read(place.leaf()) {
            return false;
        }

        let start = out.len();
        out.resize(start + place.bytes(), 0);
        let value = &mut out[start..];
        file.read_exact(value, place.leaf(), place.start as usize).is_ok()
            && crc32c::crc32c(value) == place.sum
    }

    fn leaf_for(&mut self, key: &[u8]) -> Result<Option<Page>> {
        let Some(bucket) = self.read_tx.commit.bucket(self.listed.bucket)? else { return Ok(None) };
        let mut id = bucket.id;
        let mut page = bucket.page;

        for _ in 0..DEPTH_MAX {
            if page.is_leaf() {
                self.bytes_read += page.bytes().len();
                if let Some(id) = id {
                    self.read_tx.commit.file.places.remember(id, &page, self.listed.numbering);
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

        // Guess how many overflow pages this page has from the distance to the next page ID in use, so that one read call
        // suffices. The guess is too high if free pages lie in between.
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
