//! Page checksums, stored where bbolt does not look: between the element table and the first key.
//!
//! ```text
//! header | elements | txid of the commit that wrote the page u64 | CRC-32C of all other bytes of the page u32 | data
//! ```
//!
//! An element finds its key by an offset, so bbolt reads such a page like any other. bbolt leaves no gap in the pages
//! that it writes, so they have no checksum; we call them *unchecked*. An inline bucket has no checksum of its own,
//! because bbolt copies it into other pages; the checksum of the enclosing page covers it. An empty leaf has none either.
//!
//! `bbolt surgery` removes a page's last elements by lowering its count, and leaves their table in place. Such a page is
//! unchecked too.
//!
//! Invariant: no change of a single byte makes a page with a checksum pass as one without. So a checksummed page in which
//! only the element count has changed counts as corrupt, even though `bbolt surgery` may have caused that.

use super::{BUCKET_FLAG, ELEMENT, Header, PAGE_HEADER, Page, u32_at, u64_at};
use crate::flaw::Flaw;

/// Size in bytes of the gap that a checksummed page has between its element table and its first key. The gap holds a
/// transaction ID and a CRC. Its size is not a multiple of the size of a table element ([`ELEMENT`]), so a corrupt element
/// count cannot make the gap look like a part of the table.
pub const GAP: usize = TXID_BYTES + 4;
const TXID_BYTES: usize = 8;

/// Writes `txid` and the page's checksum into the encoded page `bytes`. `gap` is the offset of the space reserved for them.
pub fn seal(bytes: &mut [u8], gap: usize, txid: u64) {
    bytes[gap..gap + TXID_BYTES].copy_from_slice(&txid.to_le_bytes());
    let sum = sum(bytes, gap);
    bytes[gap + TXID_BYTES..gap + GAP].copy_from_slice(&sum.to_le_bytes());
}

fn sum(bytes: &[u8], gap: usize) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&bytes[..gap + TXID_BYTES]), &bytes[gap + GAP..])
}

fn is_sum_correct(bytes: &[u8], gap: usize) -> bool {
    gap + GAP <= bytes.len() && u32_at(bytes, gap + TXID_BYTES) == sum(bytes, gap)
}

impl Page {
    pub fn has_checksum(&self) -> bool {
        self.count() > 0 && self.data(0).start == self.table_end() + GAP
    }

    /// True if the page has elements but no checksum, as when bbolt wrote it. An empty page cannot hold a checksum.
    pub fn lacks_checksum(&self) -> bool {
        self.count() > 0 && !self.has_checksum()
    }

    /// Verifies the page's checksum, and that the page is not too new to belong to the commit `txid`. For a page without a
    /// checksum, checks its layout instead. The caller must have checked that the elements lie within the page.
    pub(super) fn verify(&self, txid: u64) -> Result<(), Flaw> {
        if !self.has_checksum() {
            return if self.is_as_bbolt_writes(txid) { Ok(()) } else { Err(Flaw::Layout) };
        }
        if !is_sum_correct(&self.bytes, self.table_end()) {
            return Err(Flaw::Checksum);
        }

        match self.written_by() {
            Some(written) if !may_reach(txid, written) => Err(Flaw::Overwritten { written, txid }),
            _ => Ok(()),
        }
    }

    /// The ID of the transaction that wrote the page. Only a page with a checksum records it.
    pub fn written_by(&self) -> Option<u64> {
        self.has_checksum().then(|| u64_at(&self.bytes, self.table_end()))
    }

    /// For a page that appears to have no checksum: true if it has the layout that bbolt writes, and false if it may be a
    /// checksummed page that is corrupt.
    fn is_as_bbolt_writes(&self, txid: u64) -> bool {
        if self.count() == 0 {
            // An empty leaf is valid if it was written empty, or if `bbolt surgery` removed all its elements and left
            // their table.
            let pos = u32_at(&self.bytes, PAGE_HEADER + 4);
            let key_len = u32_at(&self.bytes, PAGE_HEADER + 8);
            let is_blank = self.bytes[PAGE_HEADER..].iter().all(|byte| *byte == 0);
            return is_blank || (key_len > 0 && self.is_shortened(PAGE_HEADER + pos as usize));
        }

        let first = self.data(0);
        let follows_table = first.start == self.table_end() || self.is_shortened(first.start);
        // If corruption has turned a branch into a leaf, the first element has an offset where a leaf's flags would be.
        if !follows_table || (self.leaf && self.element(0).flags > BUCKET_FLAG) {
            return false;
        }

        // If the first element's data offset is corrupt, a checksummed page can look like one without a checksum. Detect
        // that: the second element's data then does not start where the first element's data ends.
        if self.count() > 1 { self.data(1).start == first.end } else { !self.is_valid_with_gap(txid) }
    }

    /// True if `bbolt surgery` may have removed elements by lowering the page's element count: `start`, the offset of the
    /// first key, fits a longer element table than the count says. Returns false if the page's checksum is correct with
    /// that longer table, because that means that the count is corrupt.
    fn is_shortened(&self, start: usize) -> bool {
        let count = (start - PAGE_HEADER) / ELEMENT;
        let gap = (start - PAGE_HEADER) % ELEMENT;
        let Some(count) = u16::try_from(count).ok().filter(|count| *count > self.count) else { return false };

        let was_intact = || {
            let mut bytes = Vec::with_capacity(self.bytes.len());
            Header { count, ..Header::decode(&self.bytes) }.encode(&mut bytes);
            bytes.extend_from_slice(&self.bytes[PAGE_HEADER..]);
            is_sum_correct(&bytes, start - GAP)
        };
        gap == 0 || (gap == GAP && !was_intact())
    }

    /// For a page that has one element and appears to have no checksum: true if it has a correct checksum once the
    /// element's data offset is moved past the checksum's position. The stored offset is then corrupt.
    fn is_valid_with_gap(&self, txid: u64) -> bool {
        if !may_reach(txid, u64_at(&self.bytes, self.table_end())) {
            return false;
        }

        let mut bytes = self.bytes.to_vec();
        let pos = PAGE_HEADER + if self.leaf { 4 } else { 0 };
        bytes[pos..pos + 4].copy_from_slice(&((ELEMENT + GAP) as u32).to_le_bytes());
        is_sum_correct(&bytes, self.table_end())
    }
}

/// Whether the tree of commit `txid` may contain a page that transaction `written` wrote. If the page is too new, the
/// file's newest meta page is lost, and later commits have overwritten a part of the tree of `txid`.
///
/// A page written by `txid + 1` is allowed. That transaction overwrites no page of the tree of `txid`. And in a database
/// snapshot, the second meta page points to the same tree as the first, with a transaction ID that is one lower.
fn may_reach(txid: u64, written: u64) -> bool {
    written.saturating_sub(1) <= txid
}
