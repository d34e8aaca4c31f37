//! The HPACK static table (RFC 7541, appendix A) and the dynamic table, which the peer's encoder fills.
//!
//! Invariants: the dynamic table's size never exceeds its limit. An entry keeps its [`Id`] when indices shift, and IDs
//! are not reused.

use std::collections::VecDeque;

/// Bytes that RFC 7541 counts per entry in addition to its name and value.
pub(super) const ENTRY_OVERHEAD: usize = 32;
/// The dynamic table's maximum size: the default of SETTINGS_HEADER_TABLE_SIZE.
pub(super) const TABLE_BYTES_MAX: usize = 4096;
/// The number of entries in the static table, which have the indices 1 to 61.
pub(super) const STATIC_ENTRIES: usize = 61;

#[derive(Debug)]
struct Entry {
    /// Name, then value.
    text: Box<[u8]>,
    name_length: usize,
}

impl Entry {
    fn size(&self) -> usize {
        self.text.len() + ENTRY_OVERHEAD
    }
}

/// A stable identifier of an entry: its static index, or [`STATIC_ENTRIES`] plus its insertion number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Id(pub(super) u64);

#[derive(Debug)]
pub(super) struct Tables {
    /// The dynamic table, newest entry first.
    entries: VecDeque<Entry>,
    pub(super) size: usize,
    limit: usize,
    /// Insertions so far.
    inserted: u64,
    /// Size updates so far.
    resized: u64,
}

impl Tables {
    pub(super) fn new() -> Tables {
        Tables { entries: VecDeque::new(), size: 0, limit: TABLE_BYTES_MAX, inserted: 0, resized: 0 }
    }

    pub(super) fn id(&self, index: usize) -> Option<Id> {
        if index <= STATIC_ENTRIES {
            return (index > 0).then_some(Id(index as u64));
        }
        let age = index - 1 - STATIC_ENTRIES;
        (age < self.entries.len()).then(|| Id(STATIC_ENTRIES as u64 + self.inserted - age as u64))
    }

    /// Returns a number that increases with every change of the dynamic table. While the number stays the same, every
    /// index keeps referring to the same entry.
    pub(super) fn generation(&self) -> u64 {
        self.inserted + self.resized
    }

    /// Name and value at an index: 1 to 61 are static, the dynamic ones follow, newest first.
    pub(super) fn get(&self, index: usize) -> Option<(&[u8], &[u8])> {
        if let Some((name, value)) = STATIC.get(index.checked_sub(1)?) {
            return Some((name.as_bytes(), value.as_bytes()));
        }
        let entry = self.entries.get(index - 1 - STATIC_ENTRIES)?;
        Some(entry.text.split_at(entry.name_length))
    }

    /// The number of existing entries that survive the insertion of `size` bytes.
    pub(super) fn left_after(&self, size: usize) -> usize {
        let limit = self.limit.saturating_sub(size);
        let mut left = self.entries.len();
        let mut total = self.size;
        while total > limit && left > 0 {
            left -= 1;
            total -= self.entries[left].size();
        }
        left
    }

    /// Inserts at the front and evicts from the back. An entry larger than the table empties it.
    pub(super) fn insert(&mut self, name: &[u8], value: &[u8]) {
        let entry = Entry { text: [name, value].concat().into_boxed_slice(), name_length: name.len() };
        self.inserted += 1;
        self.shrink(self.limit.saturating_sub(entry.size()));
        if entry.size() <= self.limit {
            self.size += entry.size();
            self.entries.push_front(entry);
        }
        assert!(self.size <= self.limit);
    }

    /// Applies a size update. Returns false if it exceeds [`TABLE_BYTES_MAX`].
    pub(super) fn resize(&mut self, limit: usize) -> bool {
        if limit > TABLE_BYTES_MAX {
            return false;
        }
        self.resized += 1;
        self.limit = limit;
        self.shrink(limit);
        true
    }

    fn shrink(&mut self, limit: usize) {
        while self.size > limit {
            let Some(entry) = self.entries.pop_back() else { break };
            self.size -= entry.size();
        }
    }
}

#[rustfmt::skip]
const STATIC: [(&str, &str); STATIC_ENTRIES] = [
    (":authority", ""),
    (":method", "GET"),
    (":method", "POST"),
    (":path", "/"),
    (":path", "/index.html"),
    (":scheme", "http"),
    (":scheme", "https"),
    (":status", "200"),
    (":status", "204"),
    (":status", "206"),
    (":status", "304"),
    (":status", "400"),
    (":status", "404"),
    (":status", "500"),
    ("accept-charset", ""),
    ("accept-encoding", "gzip, deflate"),
    ("accept-language", ""),
    ("accept-ranges", ""),
    ("accept", ""),
    ("access-control-allow-origin", ""),
    ("age", ""),
    ("allow", ""),
    ("authorization", ""),
    ("cache-control", ""),
    ("content-disposition", ""),
    ("content-encoding", ""),
    ("content-language", ""),
    ("content-length", ""),
    ("content-location", ""),
    ("content-range", ""),
    ("content-type", ""),
    ("cookie", ""),
    ("date", ""),
    ("etag", ""),
    ("expect", ""),
    ("expires", ""),
    ("from", ""),
    ("host", ""),
    ("if-match", ""),
    ("if-modified-since", ""),
    ("if-none-match", ""),
    ("if-range", ""),
    ("if-unmodified-since", ""),
    ("last-modified", ""),
    ("link", ""),
    ("location", ""),
    ("max-forwards", ""),
    ("proxy-authenticate", ""),
    ("proxy-authorization", ""),
    ("range", ""),
    ("referer", ""),
    ("refresh", ""),
    ("retry-after", ""),
    ("server", ""),
    ("set-cookie", ""),
    ("strict-transport-security", ""),
    ("transfer-encoding", ""),
    ("user-agent", ""),
    ("vary", ""),
    ("via", ""),
    ("www-authenticate", ""),
];
