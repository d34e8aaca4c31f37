//! Page allocation during a commit.

use crate::{freelist::FreePages, page::Page};

/// Assigns page IDs and collects the encoded pages of one commit.
#[derive(Debug)]
pub struct Placement<'a> {
    pub free: &'a mut FreePages,
    pub high_water: u64,
    pub txid: u64,
    /// Transaction IDs of the commits that can still be read, ascending.
    pub open: &'a [u64],
    /// Encoded pages, in the order they were made.
    pub pages: Vec<(u64, Page)>,
}

impl Placement<'_> {
    /// Allocates `pages` consecutive pages, from the freelist or at the end of the file, and returns the first ID.
    pub fn place(&mut self, pages: u64) -> u64 {
        let id = self.free.allocate(pages).unwrap_or_else(|| {
            let id = self.high_water;
            self.high_water += pages;
            id
        });
        self.free.allocated(id, self.txid, self.open);
        id
    }
}
