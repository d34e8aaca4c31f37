//! Page checksums, stored where bbolt does not look: between the element table and the first key.
//!
//! ```text
//! header | elements | txid of the commit that wrote the page u64 | CRC-32C of all other bytes of the page u32 | data
//! ```
//!
//! An element finds its key by an offset, so bbolt reads such a page like any other. It leaves no gap in the pages that
//! it writes, which are therefore *unchecked*. An inline bucket has no checksum of its own, because bbolt copies it
//! into other pages; the page around it covers it. An empty leaf has none either.
//!
//! `bbolt surgery` removes a page's last elements by lowering its count, and leaves their table in place. Such a page is
//! unchecked too.
//!
//! Invariant: no change of a single byte makes a checked page pass as unchecked. So a checked page that is intact but for
//! its count is damage, although surgery may have left it so.

use super::{BUCKET_FLAG, ELEMENT, Header, PAGE_HEADER, Page, u32_at, u64_at};
use crate::flaw::Flaw;

/// Bytes of the gap. This is no multiple of [`ELEMENT`], so a changed count of elements cannot close the gap.
pub const GAP: usize = TXID_BYTES + 4;
const TXID_BYTES: usize = 8;

/// Fills the gap of an encoded page, which starts at `gap`.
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

    /// Whether the page would gain a checksum by being written again.
    pub fn lacks_checksum(&self) -> bool {
        self.count() > 0 && !self.has_checksum()
    }

    /// Fails if the page is not as it was written, or cannot belong to the commit `txid`. Its elements must be within
    /// its bytes.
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

    /// The commit that wrote the page, if it has a checksum.
    pub fn written_by(&self) -> Option<u64> {
        self.has_checksum().then(|| u64_at(&self.bytes, self.table_end()))
    }

    /// Tells a page that never had a checksum from one whose gap is hidden by damage.
    fn is_as_bbolt_writes(&self, txid: u64) -> bool {
        if self.count() == 0 {
            // The leaf was written empty, or surgery has removed all its elements and left their table.
            let pos = u32_at(&self.bytes, PAGE_HEADER + 4);
            let key_len = u32_at(&self.bytes, PAGE_HEADER + 8);
            let is_blank = self.bytes[PAGE_HEADER..].iter().all(|byte| *byte == 0);
            return is_blank || (key_len > 0 && self.is_shortened(PAGE_HEADER + pos as usize));
        }

        let first = self.data(0);
        let follows_table = first.start == self.table_end() || self.is_shortened(first.start);
        // A branch that is taken for a leaf shows an offset in place of the flags.
        if !follows_table || (self.leaf && self.element(0).flags > BUCKET_FLAG) {
            return false;
        }

        // Damage to the first offset can hide the gap. The second element's data then does not follow the first's.
        if self.count() > 1 { self.data(1).start == first.end } else { !self.is_valid_with_gap(txid) }
    }

    /// Whether data at `start` follows a longer table, of a page that had no correct checksum with that table.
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

    /// Whether a page with one element would have a correct checksum if that element pointed behind a gap.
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

/// Whether the tree of commit `txid` may contain a page that commit `written` wrote. A later page shows that the file's
/// newest meta page is lost, and that this older tree has been overwritten in part. The next commit overwrites no page
/// of the tree, and an image names its tree under the previous ID too.
fn may_reach(txid: u64, written: u64) -> bool {
    written.saturating_sub(1) <= txid
}
