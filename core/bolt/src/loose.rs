//! Reads the pages of a damaged file one by one, whether or not a tree reaches them.
//!
//! A page that is returned is well-formed, and matches its checksum if it has one. It may belong to any commit.

pub use crate::{
    meta::Meta,
    page::{BucketRoot, BucketValue, Page},
};

use crate::{
    Error, Options, Result,
    file::{Keep, PagedFile},
    meta::NO_FREELIST,
    page::{Header, PAGE_HEADER},
    store::read_meta,
};
use disk::{Disk, LockKind, OpenMode, error::is_unreadable};
use std::{ops::Range, path::Path};

#[derive(Debug)]
pub struct Pages {
    file: PagedFile,
    /// A synthetic meta page, used only to validate the pages that are read. Its high-water mark is the end of the file and
    /// its transaction ID is the maximum, so no page is rejected as out of range or too new.
    bounds: Meta,
    /// The newer of the valid meta pages.
    pub meta: Option<Meta>,
}

impl Pages {
    /// Opens the file read-only. If neither meta page is valid, the default page size is assumed.
    pub fn open(disk: &dyn Disk, path: &Path) -> Result<Pages> {
        let file = disk.open(path, OpenMode::Read)?;
        if !file.try_lock(LockKind::SharedFlock)? {
            return Err(Error::Locked(path.display().to_string()));
        }

        let bytes = file.len()?;
        let meta = unless_lost(read_meta(&*file, bytes))?;
        let page_size = meta.map_or(Options::default().page_size, |meta| meta.page_size);
        let high_water = bytes / page_size as u64;
        let bounds =
            Meta { page_size, root: 0, sequence: 0, freelist: NO_FREELIST, high_water, txid: u64::MAX };
        Ok(Pages { file: PagedFile::new(file, page_size, 0), bounds, meta })
    }

    pub fn ids(&self) -> Range<u64> {
        2..self.bounds.high_water
    }

    /// The number of page IDs that `page` occupies, including its overflow pages.
    pub fn span(&self, page: &Page) -> u64 {
        (page.bytes().len() / self.bounds.page_size) as u64
    }

    /// Returns `None` unless a valid branch or leaf begins at `id`.
    pub fn get(&self, id: u64) -> Result<Option<Page>> {
        // Before reading the whole page, check that its header contains `id`. If `id` lies in the middle of a large value,
        // the value's bytes could look like a header with a huge number of overflow pages.
        let mut head = [0; PAGE_HEADER];
        let is_read =
            self.ids().contains(&id) && unless_lost(self.file.read_exact(&mut head, id, 0))?.is_some();
        if !is_read || Header::decode(&head).id != id {
            return Ok(None);
        }

        unless_lost(self.file.page(id, &self.bounds, Keep::No))
    }
}

/// Turns an error that means corruption or a bad sector into `Ok(None)`. Other I/O errors are returned.
fn unless_lost<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(Error::Io(error)) if !is_unreadable(&error) => Err(error.into()),
        result => Ok(result.ok()),
    }
}
