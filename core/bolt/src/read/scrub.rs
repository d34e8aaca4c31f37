//! Scrubbing: verifies all pages as they are stored on the device, in file order. Each call verifies one slice of the file.
//!
//! Successive calls may see different commits, or even different files after a defragmentation. A page that stays unchanged
//! while the calls go through the file is read once.

use crate::{Error, ReadTx, Result, commit::Commit, file::corrupt, flaw::Flaw, stretch};

/// The result of [`ReadTx::scrub`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Slice {
    /// The page ID at which the next call continues, or `None` if the end of the file was reached.
    pub next: Option<u64>,
    /// Bytes of the file that this call has covered, including the free pages that it skipped.
    pub bytes: u64,
    /// True if the file system refused direct I/O. The pages then came from the kernel's page cache, and the device may
    /// hold other bytes.
    pub is_from_cache: bool,
}

impl ReadTx {
    /// Reads about `bytes` bytes of the file from the device, and verifies the pages in them. Starts at the first page in
    /// use whose ID is at least `from`. Fails at a corrupt page.
    pub fn scrub(&self, from: u64, bytes: u64) -> Result<Slice> {
        let commit @ Commit { file, meta, .. } = &*self.commit;
        let heads = stretch::heads(commit)?;
        let page_size = meta.page_size as u64;
        let Some(first) = (from..meta.high_water).find(|id| heads.contains(*id)) else {
            return Ok(Slice::default());
        };
        let end = meta.high_water.min(first + (bytes / page_size).max(1));

        let mut is_from_cache = false;
        let mut read = |buf: &mut [u8], id: u64| match file.file.read_device_at(buf, id * page_size)? {
            Some(count) if count < buf.len() => Err(corrupt(id, Flaw::Truncated)),
            Some(_) => Ok(()),
            None => {
                is_from_cache = true;
                file.read_exact(buf, id, 0)
            }
        };

        let mut verify = |pages| stretch::read_verified(commit, &heads, pages, &mut read).map(drop);
        match verify(first..end) {
            // The failed read may have covered free pages, where a bad sector is harmless. Read the pages in use one by one.
            Err(Error::Io(_)) => {
                (first..end).filter(|id| heads.contains(*id)).try_for_each(|id| verify(id..id + 1))?
            }
            outcome => outcome?,
        }

        Ok(Slice {
            next: (end < meta.high_water).then_some(end),
            bytes: (end - from) * page_size,
            is_from_cache,
        })
    }
}
