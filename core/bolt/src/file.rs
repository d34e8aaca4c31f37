//! Page I/O: reads go through the cache, and writes of adjacent pages are coalesced. No lock is held during I/O.

use crate::{
    Error, Result,
    cache::PageCache,
    flaw::Flaw,
    meta::Meta,
    page::{Header, PAGE_BYTES_MAX, PAGE_HEADER, Page},
    places::Places,
    read_ahead::ReadAhead,
};
use bytes::{Bytes, BytesMut};
use disk::File;
use std::{io::ErrorKind, sync::Arc};

/// Maximum bytes of adjacent pages in one write call. A buffer of this size stays in the processor's cache.
const WRITE_RUN_BYTES: usize = 256 << 10;
/// A row (a key with its value) or a page counts as *large* above this many bytes. A large row gets a leaf of its own, so
/// that reading the neighbouring rows stays cheap, unless that would leave much space unused.
pub const LARGE_BYTES: usize = 16 << 10;
/// Maximum bytes of a page that [`PagedFile::page_without_waiting`] reads, which bounds the time spent copying.
const WITHOUT_WAITING_BYTES_MAX: usize = 128 << 10;

/// Whether a page that is read from the file is added to the cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keep {
    Yes,
    /// The page is cached, and the kernel is asked to read ahead around it. This suits many lookups all over the file.
    InPass,
    /// The page is not cached, and the kernel is asked to read ahead around it. This suits walks over the whole file.
    No,
}

#[derive(Debug)]
pub struct PagedFile {
    pub file: Arc<dyn File>,
    pub page_size: usize,
    pub cache: PageCache,
    pub places: Places,
    pub read_ahead: ReadAhead,
}

pub fn corrupt(page: u64, reason: Flaw) -> Error {
    Error::Corrupt { page, reason }
}

impl PagedFile {
    pub fn new(file: Arc<dyn File>, page_size: usize, cache_bytes: usize) -> PagedFile {
        let cache = PageCache::new(cache_bytes);
        PagedFile { file, page_size, cache, places: Places::new(0), read_ahead: ReadAhead::default() }
    }

    /// Asks the kernel to read ahead around the `len` bytes that start at page `id`. Call it before a bulk read of those bytes.
    pub fn expect(&self, id: u64, len: usize) {
        self.read_ahead.load(&*self.file, id * self.page_size as u64, len as u64);
    }

    /// Reads a branch or leaf page with its overflow pages. The page belongs to the commit `meta`.
    pub fn page(&self, id: u64, meta: &Meta, keep: Keep) -> Result<Page> {
        check_number(id, meta.high_water)?;
        if let Some(page) = self.cache.get(id) {
            return Ok(page);
        }

        let page = self.read_page(id, meta, |bytes, len| {
            if keep != Keep::Yes {
                self.expect(id, len);
            }
            let skip = bytes.len();
            bytes.resize(len, 0);
            self.read_exact(&mut bytes[skip..], id, skip)
        })?;

        if keep != Keep::No {
            self.cache.insert_read(id, &page);
        }
        Ok(page)
    }

    /// Like [`PagedFile::page`], but never waits for the disk: returns `None` unless the page is valid, and is in our
    /// page cache or the kernel's. A large page is not added to our cache, because it would evict many small ones.
    pub fn page_without_waiting(&self, id: u64, meta: &Meta) -> Option<Page> {
        if let Some(page) = self.cache.get(id) {
            return Some(page);
        }

        check_number(id, meta.high_water).ok()?;
        let extend = |bytes: &mut Vec<u8>, len| {
            if len <= WITHOUT_WAITING_BYTES_MAX {
                let skip = bytes.len();
                bytes.resize(len, 0);
                if self.file.read_cached_at(&mut bytes[skip..], id * self.page_size as u64 + skip as u64) {
                    return Ok(());
                }
            }
            Err(Error::Io(ErrorKind::WouldBlock.into()))
        };
        let page = self.read_page(id, meta, extend).ok()?;

        if page.bytes().len() <= LARGE_BYTES {
            self.cache.insert_read(id, &page);
        }
        Some(page)
    }

    /// Reads page `id` from the file, bypassing the cache. That takes one read call if the page spans at most
    /// `guessed_pages`. The returned page shares `buffer`, whose memory the next call reuses if the page has been
    /// dropped.
    pub fn read_into(&self, buffer: &mut Bytes, id: u64, guessed_pages: u64, meta: &Meta) -> Result<Page> {
        check_number(id, meta.high_water)?;
        let mut bytes = std::mem::take(buffer).try_into_mut().unwrap_or_default();
        let read = |bytes: &mut BytesMut, start: usize, end: usize| {
            bytes.resize(end.max(bytes.len()), 0);
            self.read_exact(&mut bytes[start..end], id, start)
        };

        let mut guessed = guessed_pages.min(meta.high_water - id) as usize * self.page_size;
        // A read of the guessed length may extend past the wanted page into free pages, where a bad sector is harmless. So
        // after an error, read only the wanted page.
        if read(&mut bytes, 0, guessed).is_err() {
            guessed = self.page_size;
            read(&mut bytes, 0, guessed)?;
        }

        let header = Header::decode(&bytes);
        self.check_span(id, header, meta.high_water)?;
        let len = header.pages() as usize * self.page_size;
        if len > guessed {
            read(&mut bytes, guessed, len)?;
        }

        *buffer = bytes.freeze();
        Page::parse(buffer.slice(..len), id, meta.txid).map_err(|reason| corrupt(id, reason))
    }

    /// The number of pages that a branch or leaf spans. It reads only the header, so the result is not verified.
    pub fn pages_of(&self, id: u64, meta: &Meta) -> Result<u64> {
        check_number(id, meta.high_water)?;
        if let Some(page) = self.cache.get(id) {
            return Ok(Header::decode(page.bytes()).pages());
        }

        let mut header = [0; PAGE_HEADER];
        self.read_exact(&mut header, id, 0)?;
        Ok(Header::decode(&header).pages())
    }

    /// Reads and parses a page. `extend` must append the page's next bytes to a buffer, up to the given length.
    fn read_page(
        &self,
        id: u64,
        meta: &Meta,
        extend: impl Fn(&mut Vec<u8>, usize) -> Result<()>,
    ) -> Result<Page> {
        let mut bytes = Vec::new();
        extend(&mut bytes, self.page_size)?;

        // Only the header tells how many overflow pages follow.
        let header = Header::decode(&bytes);
        self.check_span(id, header, meta.high_water)?;
        if header.overflow > 0 {
            extend(&mut bytes, header.pages() as usize * self.page_size)?;
        }

        Page::parse(bytes.into(), id, meta.txid).map_err(|reason| corrupt(id, reason))
    }

    /// Fails unless the page and its overflow pages are below `high_water` and within `PAGE_BYTES_MAX`.
    pub fn check_span(&self, id: u64, header: Header, high_water: u64) -> Result<()> {
        if header.pages() > high_water - id {
            return Err(corrupt(id, Flaw::OverflowBeyondFile(header.overflow)));
        }
        if header.pages() * self.page_size as u64 > PAGE_BYTES_MAX {
            return Err(corrupt(id, Flaw::OverflowTooLarge(header.overflow)));
        }
        Ok(())
    }

    /// Fills `buf` from the file, starting `skip` bytes after the start of page `id`.
    pub fn read_exact(&self, buf: &mut [u8], id: u64, skip: usize) -> Result<()> {
        let read = self.file.read_at(buf, id * self.page_size as u64 + skip as u64)?;
        if read < buf.len() {
            return Err(corrupt(id, Flaw::Truncated));
        }
        Ok(())
    }

    /// Writes pages, which must be sorted by ID. Adjacent pages are combined into large writes.
    pub fn write_pages(&self, pages: &[(u64, Page)]) -> Result<()> {
        let mut buffer = Vec::new();
        let mut rest = pages;
        while let [(start, first), others @ ..] = rest {
            let mut bytes = first.bytes().len();
            let continues = |(id, page): &&(u64, Page)| {
                let is_next = *id == start + (bytes / self.page_size) as u64;
                bytes += page.bytes().len();
                is_next && bytes <= WRITE_RUN_BYTES
            };
            let run;
            (run, rest) = rest.split_at(1 + others.iter().take_while(continues).count());

            if run.len() == 1 {
                self.write_at(first.bytes(), *start)?;
                continue;
            }
            buffer.clear();
            buffer.reserve(bytes.min(WRITE_RUN_BYTES));
            run.iter().for_each(|(_, page)| buffer.extend_from_slice(page.bytes()));
            self.write_at(&buffer, *start)?;
        }
        Ok(())
    }

    pub fn write_at(&self, bytes: &[u8], id: u64) -> Result<()> {
        Ok(self.file.write_at(bytes, id * self.page_size as u64)?)
    }
}

/// Fails unless a tree may refer to page `id`: it must be below `high_water`, and not one of the meta pages 0 and 1.
pub fn check_number(id: u64, high_water: u64) -> Result<()> {
    if (2..high_water).contains(&id) {
        return Ok(());
    }
    Err(corrupt(id, Flaw::OutOfRange { high_water }))
}
