//! Verifies all pages on the device, one slice at a time, in the order of the file.
//!
//! Each slice may use another commit, or another file. A page that stays unchanged during a pass is read once.

use crate::{Error, ReadTx, Result, commit::Commit, file::corrupt, flaw::Flaw, stretch};

/// The result of [`ReadTx::scrub`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Slice {
    /// The page at which the pass continues, or `None` if it is complete.
    pub next: Option<u64>,
    /// Bytes by which the pass has advanced, with the free pages that it has skipped.
    pub bytes: u64,
    /// True if the file system has refused to bypass its cache, so that the device may hold something else.
    pub is_from_cache: bool,
}

impl ReadTx {
    /// Verifies about `bytes` of the file, starting at the first page in use from `from` on. Fails at a damaged page.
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
            // A bad sector in a free page does no harm.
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
