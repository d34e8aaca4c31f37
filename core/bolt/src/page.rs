//! Pages: layout, a checked view for reading, and the encoder.
//!
//! Stored lengths and offsets are untrusted: [`Page::parse`] checks every element once, when a page enters
//! memory, so that the accessors cannot leave the page afterwards. All integers are little-endian.
//!
//! ```text
//! page     id u64 | flags u16 | count u16 | overflow u32 | elements | [checksum] | data     spans (overflow + 1) * page size
//! branch   pos u32 | ksize u32 | child page u64                                 pos counts from the element itself
//! leaf     flags u32 | pos u32 | ksize u32 | vsize u32                          key, then value
//! bucket   root page u64 | sequence u64 [| inline page, when root is 0]         a leaf value with flag 1
//! ```

mod checksum;

use crate::flaw::Flaw;
use bytes::Bytes;
use prefetch_index::prefetch_index;
use std::{cmp::Ordering, ops::Range};

pub const PAGE_HEADER: usize = 16;
/// Bytes of one element, branch or leaf, without its key and value.
pub const ELEMENT: usize = 16;
/// Bytes that each branch or leaf page needs besides its elements and their data: the header and the checksum.
pub const PAGE_OVERHEAD: usize = PAGE_HEADER + checksum::GAP;
pub const BUCKET_HEADER: usize = 16;

const BRANCH_FLAG: u16 = 0x01;
const LEAF_FLAG: u16 = 0x02;
pub const META_FLAG: u16 = 0x04;
pub const FREELIST_FLAG: u16 = 0x10;

/// Leaf element flag: the value is a bucket.
pub const BUCKET_FLAG: u32 = 0x01;

/// Bytes of the longest key.
pub const KEY_MAX: usize = 32768;
/// Bytes of the longest value.
pub const VALUE_MAX: usize = (1 << 31) - 2;
/// Exclusive upper bound on the number of elements in a page.
pub const COUNT_MAX: usize = 0xffff;
/// Maximum bytes of a page with its overflow, so that offsets within it fit in 32 bits.
pub const PAGE_BYTES_MAX: u64 = u32::MAX as u64;

/// Maximum depth of a tree; a deeper tree is treated as corrupt. With at least two children per branch, a valid tree of
/// this depth would not fit in any file.
pub const DEPTH_MAX: usize = 64;

/// Page sizes accepted: powers of two in this range.
pub const PAGE_SIZES: Range<usize> = 1024..(16 << 20) + 1;

/// The header with which every page begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    pub id: u64,
    pub flags: u16,
    pub count: u16,
    pub overflow: u32,
}

impl Header {
    /// Decodes the header at the start of `bytes`, which must have at least [`PAGE_HEADER`] bytes.
    pub fn decode(bytes: &[u8]) -> Header {
        Header {
            id: u64_at(bytes, 0),
            flags: u16::from_le_bytes([bytes[8], bytes[9]]),
            count: u16::from_le_bytes([bytes[10], bytes[11]]),
            overflow: u32_at(bytes, 12),
        }
    }

    pub fn encode(self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.id.to_le_bytes());
        out.extend_from_slice(&self.flags.to_le_bytes());
        out.extend_from_slice(&self.count.to_le_bytes());
        out.extend_from_slice(&self.overflow.to_le_bytes());
    }

    /// Number of pages that this page spans in the file, including its overflow pages.
    pub fn pages(self) -> u64 {
        u64::from(self.overflow) + 1
    }

    pub fn is_leaf(self) -> Result<bool, Flaw> {
        match self.flags {
            BRANCH_FLAG => Ok(false),
            LEAF_FLAG => Ok(true),
            flags => Err(Flaw::Flags(flags)),
        }
    }
}

pub fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(bytes[at..at + 4].try_into().expect("four bytes"))
}

pub fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes"))
}

/// A branch or leaf page that is known to be valid: its elements lie within its bytes and are sorted by key.
#[derive(Clone, Debug)]
pub struct Page {
    bytes: Bytes,
    count: u16,
    leaf: bool,
}

/// Where a leaf element's parts lie in its page. The value follows the key.
#[derive(Clone, Copy, Debug)]
pub struct Element {
    pub flags: u32,
    pub start: usize,
    pub key_len: usize,
    pub value_len: usize,
}

impl Element {
    pub fn key(self) -> Range<usize> {
        self.start..self.start + self.key_len
    }

    pub fn value(self) -> Range<usize> {
        self.start + self.key_len..self.start + self.key_len + self.value_len
    }

    pub fn is_bucket(self) -> bool {
        self.flags & BUCKET_FLAG != 0
    }
}

impl Page {
    /// Validates the page `id`, which was read from the file as a part of the commit `txid`: its bounds, checksum and key
    /// order. `bytes` includes the overflow pages.
    pub fn parse(bytes: Bytes, id: u64, txid: u64) -> Result<Page, Flaw> {
        let page = Page::within_bounds(bytes, id)?;
        page.verify(txid)?;
        page.check_order()?;
        Ok(page)
    }

    fn within_bounds(bytes: Bytes, id: u64) -> Result<Page, Flaw> {
        if bytes.len() < PAGE_HEADER {
            return Err(Flaw::ShortPage);
        }
        let header = Header::decode(&bytes);
        if header.id != id {
            return Err(Flaw::OtherId(header.id));
        }

        let page = Page { leaf: header.is_leaf()?, count: header.count, bytes };
        page.check_bounds()?;
        Ok(page)
    }

    /// Checks the page inside an inline bucket's value.
    pub fn parse_inline(bytes: Bytes) -> Result<Page, Flaw> {
        // An inline page has no place of its own in the file, so any ID is accepted.
        let id = if bytes.len() < PAGE_HEADER { 0 } else { Header::decode(&bytes).id };
        let page = Page::within_bounds(bytes, id)?;
        page.check_order()?;
        if page.leaf { Ok(page) } else { Err(Flaw::InlineBranch) }
    }

    /// Wraps a page that this program encoded, without validating it.
    pub fn trusted(bytes: Bytes) -> Page {
        let header = Header::decode(&bytes);
        Page { leaf: header.flags == LEAF_FLAG, count: header.count, bytes }
    }

    fn check_bounds(&self) -> Result<(), Flaw> {
        let count = self.count();
        if self.table_end() > self.bytes.len() {
            return Err(Flaw::Count(count));
        }
        if count == 0 && !self.leaf {
            return Err(Flaw::EmptyBranch);
        }

        for index in 0..count {
            let at = PAGE_HEADER + index * ELEMENT;
            let (pos, key_len, value_len) = if self.leaf {
                (u32_at(&self.bytes, at + 4), u32_at(&self.bytes, at + 8), u32_at(&self.bytes, at + 12))
            } else {
                (u32_at(&self.bytes, at), u32_at(&self.bytes, at + 4), 0)
            };

            let end = at as u64 + u64::from(pos) + u64::from(key_len) + u64::from(value_len);
            if end > self.bytes.len() as u64 {
                return Err(Flaw::ElementEnd { index, end });
            }
            if key_len == 0 || key_len as usize > KEY_MAX {
                return Err(Flaw::KeyLength { index, key_len });
            }
        }
        Ok(())
    }

    /// Checks that the keys strictly ascend, which the binary searches rely on.
    fn check_order(&self) -> Result<(), Flaw> {
        match (1..self.count()).find(|index| self.key(index - 1) >= self.key(*index)) {
            Some(index) => Err(Flaw::KeyOrder(index)),
            None => Ok(()),
        }
    }

    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    pub fn is_leaf(&self) -> bool {
        self.leaf
    }

    pub fn count(&self) -> usize {
        usize::from(self.count)
    }

    /// The leaf element at `index`. The page must be a leaf.
    pub fn element(&self, index: usize) -> Element {
        debug_assert!(self.leaf && index < self.count());
        let at = PAGE_HEADER + index * ELEMENT;
        let raw = &self.bytes[at..at + ELEMENT];
        Element {
            flags: u32_at(raw, 0),
            start: at + u32_at(raw, 4) as usize,
            key_len: u32_at(raw, 8) as usize,
            value_len: u32_at(raw, 12) as usize,
        }
    }

    /// The byte range of the key, and the child page, of the branch element at `index`.
    pub fn child(&self, index: usize) -> (Range<usize>, u64) {
        debug_assert!(!self.leaf && index < self.count());
        let at = PAGE_HEADER + index * ELEMENT;
        let raw = &self.bytes[at..at + ELEMENT];
        let start = at + u32_at(raw, 0) as usize;
        (start..start + u32_at(raw, 4) as usize, u64_at(raw, 8))
    }

    /// The ID of the child page of the branch element at `index`.
    pub fn child_id(&self, index: usize) -> u64 {
        let (_, id) = self.child(index);
        id
    }

    fn child_key(&self, index: usize) -> Range<usize> {
        let (key, _) = self.child(index);
        key
    }

    fn table_end(&self) -> usize {
        PAGE_HEADER + self.count() * ELEMENT
    }

    /// The byte range of the key and any value of the element at `index`.
    fn data(&self, index: usize) -> Range<usize> {
        if !self.leaf {
            return self.child_key(index);
        }
        let element = self.element(index);
        element.start..element.value().end
    }

    /// The key of the element at `index`, in a branch or a leaf.
    #[inline]
    pub fn key(&self, index: usize) -> &[u8] {
        let range = if self.leaf { self.element(index).key() } else { self.child_key(index) };
        &self.bytes[range]
    }

    /// Asks the CPU for the keys of a leaf that a search will probe first. Values lie between them, so each is a cache miss.
    pub fn prefetch_keys(&self) {
        for eighth in 1..8 {
            let at = PAGE_HEADER + self.count() * eighth / 8 * ELEMENT;
            if at < self.table_end() {
                prefetch_index(&self.bytes, at + u32_at(&self.bytes, at + 4) as usize);
            }
        }
    }

    /// Returns the index of the first element whose key is `>= key`, and whether that key equals `key`.
    pub fn lower_bound(&self, key: &[u8]) -> (usize, bool) {
        let mut low = 0;
        let mut high = self.count();
        while low < high {
            let middle = low + (high - low) / 2;
            match compare(self.key(middle), key) {
                Ordering::Less => low = middle + 1,
                Ordering::Equal => return (middle, true),
                Ordering::Greater => high = middle,
            }
        }
        (low, false)
    }

    /// The index of the child whose subtree covers `key`. The page must be a branch.
    pub fn child_for(&self, key: &[u8]) -> usize {
        match self.lower_bound(key) {
            (index, true) => index,
            (index, false) => index.saturating_sub(1),
        }
    }
}

/// Compares two keys. Most differ in their first eight bytes, which takes no call of `memcmp`.
#[inline]
fn compare(a: &[u8], b: &[u8]) -> Ordering {
    match (a.first_chunk(), b.first_chunk()) {
        (Some(a), Some(b)) if a != b => u64::from_be_bytes(*a).cmp(&u64::from_be_bytes(*b)),
        _ => a.cmp(b),
    }
}

/// The root of a bucket: a leaf that is stored inside the bucket's value, or the ID of a page.
#[derive(Clone, Debug)]
pub enum BucketRoot {
    Inline(Page),
    Page(u64),
}

/// A bucket value, decoded.
#[derive(Clone, Debug)]
pub struct BucketValue {
    pub root: BucketRoot,
    pub sequence: u64,
}

impl BucketValue {
    pub fn parse(value: Bytes) -> Result<BucketValue, Flaw> {
        if value.len() < BUCKET_HEADER {
            return Err(Flaw::ShortBucket(value.len()));
        }
        let sequence = u64_at(&value, 8);
        let root = match u64_at(&value, 0) {
            0 => BucketRoot::Inline(Page::parse_inline(value.slice(BUCKET_HEADER..))?),
            id => BucketRoot::Page(id),
        };
        Ok(BucketValue { root, sequence })
    }

    pub fn encode_header(root: u64, sequence: u64, out: &mut Vec<u8>) {
        out.extend_from_slice(&root.to_le_bytes());
        out.extend_from_slice(&sequence.to_le_bytes());
    }
}

/// Encodes one page. Add all element headers first, then finish with their data in the same order.
pub struct Encoder {
    out: Vec<u8>,
    /// Offset of the next element's data.
    data: usize,
    size: usize,
    /// Where the checksum will be written; `None` for a page without a checksum.
    gap: Option<Gap>,
}

/// The space between a page's element table and its first key, which holds the checksum.
struct Gap {
    offset: usize,
    /// The ID of the transaction that writes the page.
    txid: u64,
}

impl Encoder {
    /// Starts a page of `count` elements that spans `pages * page_size` bytes, for the commit `txid`.
    pub fn page(id: u64, leaf: bool, count: usize, pages: u64, page_size: usize, txid: u64) -> Encoder {
        let overflow = u32::try_from(pages - 1).expect("a page below PAGE_BYTES_MAX");
        let mut encoder = Encoder::new(id, leaf, count, overflow, pages as usize * page_size);
        // A reader detects the checksum by the offset of the first key, so a page without keys cannot have one.
        if count > 0 {
            encoder.gap = Some(Gap { offset: encoder.data, txid });
            encoder.data += checksum::GAP;
        }
        encoder
    }

    /// Starts the leaf page of an inline bucket, with `count` elements and exactly `size` bytes.
    pub fn inline(count: usize, size: usize) -> Encoder {
        Encoder::new(0, true, count, 0, size)
    }

    fn new(id: u64, leaf: bool, count: usize, overflow: u32, size: usize) -> Encoder {
        assert!(count < COUNT_MAX, "a page of {count} elements");
        let mut out = Vec::with_capacity(size);
        let flags = if leaf { LEAF_FLAG } else { BRANCH_FLAG };
        Header { id, flags, count: count as u16, overflow }.encode(&mut out);
        Encoder { out, data: PAGE_HEADER + count * ELEMENT, size, gap: None }
    }

    /// Reserves `data_len` bytes for the next element's key and value. Returns their offset from the element's entry in the
    /// element table, which bbolt calls `pos`.
    fn pos(&mut self, data_len: usize) -> u32 {
        let pos = self.data - self.out.len();
        self.data += data_len;
        pos as u32
    }

    pub fn leaf_element(&mut self, flags: u32, key_len: usize, value_len: usize) {
        let pos = self.pos(key_len + value_len);
        let mut raw = [0; ELEMENT];
        raw[..4].copy_from_slice(&flags.to_le_bytes());
        raw[4..8].copy_from_slice(&pos.to_le_bytes());
        raw[8..12].copy_from_slice(&(key_len as u32).to_le_bytes());
        raw[12..].copy_from_slice(&(value_len as u32).to_le_bytes());
        self.out.extend_from_slice(&raw);
    }

    pub fn branch_element(&mut self, key_len: usize, child: u64) {
        let pos = self.pos(key_len);
        let mut raw = [0; ELEMENT];
        raw[..4].copy_from_slice(&pos.to_le_bytes());
        raw[4..8].copy_from_slice(&(key_len as u32).to_le_bytes());
        raw[8..].copy_from_slice(&child.to_le_bytes());
        self.out.extend_from_slice(&raw);
    }

    /// Ends the element table. `append_data` must append the key and any value of each element.
    pub fn finish(mut self, append_data: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
        if self.gap.is_some() {
            self.out.extend_from_slice(&[0; checksum::GAP]);
        }
        append_data(&mut self.out);
        assert_eq!(self.out.len(), self.data, "the page holds what was announced");
        assert!(self.data <= self.size, "the page holds what was announced");

        self.out.resize(self.size, 0);
        if let Some(Gap { offset, txid }) = self.gap {
            checksum::seal(&mut self.out, offset, txid);
        }
        self.out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn leaf(rows: &[(&[u8], &[u8])]) -> Vec<u8> {
        let mut encoder = Encoder::page(7, true, rows.len(), 1, 1024, 5);
        rows.iter().for_each(|(key, value)| encoder.leaf_element(0, key.len(), value.len()));
        encoder.finish(|out| out.extend(rows.iter().flat_map(|(key, value)| [*key, *value].concat())))
    }

    #[test]
    fn reads_back_what_it_encodes() {
        let page = Page::parse(leaf(&[(b"b", b"1"), (b"d", b""), (b"f", b"333")]).into(), 7, 5).unwrap();
        assert!(page.is_leaf());
        let rows: Vec<(&[u8], &[u8])> =
            (0..page.count()).map(|i| (page.key(i), &page.bytes()[page.element(i).value()])).collect();
        assert_eq!(rows, [(&b"b"[..], &b"1"[..]), (b"d", b""), (b"f", b"333")]);
        let found: Vec<(usize, bool)> =
            [&b"a"[..], b"b", b"c", b"f", b"g"].iter().map(|key| page.lower_bound(key)).collect();
        assert_eq!(found, [(0, false), (0, true), (1, false), (2, true), (3, false)]);

        let mut encoder = Encoder::page(9, false, 2, 1, 1024, 5);
        encoder.branch_element(1, 3);
        encoder.branch_element(1, 4);
        let page = Page::parse(encoder.finish(|out| out.extend(b"kp")).into(), 9, 5).unwrap();
        let children: Vec<u64> = [&b"a"[..], b"k", b"o", b"p", b"z"]
            .iter()
            .map(|key| page.child_id(page.child_for(key)))
            .collect();
        assert_eq!(children, [3, 3, 3, 4, 4]);
    }

    fn branch(keys: &[&[u8]]) -> Vec<u8> {
        let mut encoder = Encoder::page(7, false, keys.len(), 1, 1024, 5);
        keys.iter().for_each(|key| encoder.branch_element(key.len(), 3));
        encoder.finish(|out| out.extend(keys.concat()))
    }

    /// Changing any one byte of a checksummed page must make parsing fail. The key lengths and the zero bytes are chosen so
    /// that a page with a corrupt offset, count or type looks as much as possible like a bbolt page, which has no checksum.
    #[test]
    fn no_changed_byte_passes() {
        let zeros = &[0; 40][..];
        for good in [
            leaf(&[(b"k", zeros)]),
            leaf(&[(b"\xf0", zeros), (b"\xf1", zeros)]),
            branch(&[&zeros[..16]]),
            branch(&[&zeros[..32], &[9; 19]]),
        ] {
            assert!(Page::parse(good.clone().into(), 7, 5).unwrap().has_checksum());
            for (at, change) in (0..good.len()).flat_map(|at| (1..=255).map(move |change| (at, change))) {
                let mut bad = good.clone();
                bad[at] ^= change;
                assert!(Page::parse(bad.into(), 7, 5).is_err(), "byte {at} ^ {change}");
            }
        }
    }

    /// Damages one field of the page header or of an element at a time, and expects parsing to fail.
    #[test]
    fn rejects_malformed_pages() {
        let good = leaf(&[(b"key", b"value")]);
        let parse = |at: usize, bytes: &[u8]| {
            let mut bad = good.clone();
            bad[at..at + bytes.len()].copy_from_slice(bytes);
            // Test only the bounds checks. `Page::parse` would reject every change through the checksum, but pages that Go
            // etcd wrote have no checksum.
            Page::within_bounds(bad.into(), 7)
        };
        let element = PAGE_HEADER;
        for (name, at, bytes) in [
            ("id", 0, &8u64.to_le_bytes()[..]),
            ("flags", 8, &3u16.to_le_bytes()),
            ("count", 10, &64u16.to_le_bytes()),
            ("pos", element + 4, &1001u32.to_le_bytes()),
            ("pos, wrapping", element + 4, &u32::MAX.to_le_bytes()),
            ("key size", element + 8, &u32::MAX.to_le_bytes()),
            ("empty key", element + 8, &0u32.to_le_bytes()),
            ("value size", element + 12, &u32::MAX.to_le_bytes()),
        ] {
            assert!(parse(at, bytes).is_err(), "{name}");
        }
        for rows in [[(&b"b"[..], &b""[..]), (b"a", b"")], [(b"a", b""), (b"a", b"")]] {
            assert!(Page::parse(leaf(&rows).into(), 7, 5).is_err(), "order");
        }
        assert!(Page::parse(Bytes::from_static(b"short"), 0, 5).is_err());
        assert!(Page::parse(Encoder::page(7, false, 0, 1, 1024, 5).finish(|_| {}).into(), 7, 5).is_err());
        assert!(BucketValue::parse(Bytes::from_static(&[0; 20])).is_err());
    }
}
