//! The interval of keys a request names.

use bytes::Bytes;
use std::ops::Bound;

/// The half-open key interval of a request: one key, `[key, end)`, or everything from `key`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyRange {
    pub key: Bytes,
    pub end: RangeEnd,
}

/// The bounds of a key range, in the form that ordered maps take.
pub type Bounds<'a> = (Bound<&'a [u8]>, Bound<&'a [u8]>);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RangeEnd {
    /// Just the one key.
    Single,
    /// An exclusive end. The interval is empty unless it is greater than `key`.
    Before(Bytes),
    /// Every key `>= key`.
    Open,
}

impl KeyRange {
    /// Builds the range from a request's `key` and `range_end`. An empty `range_end` selects only `key`, and a single
    /// zero byte selects every key `>= key`.
    #[inline]
    pub fn new(key: Bytes, range_end: Bytes) -> KeyRange {
        let end = if range_end.is_empty() {
            RangeEnd::Single
        } else if range_end[..] == [0] {
            RangeEnd::Open
        } else {
            RangeEnd::Before(range_end)
        };
        KeyRange { key, end }
    }

    pub fn one(key: impl Into<Bytes>) -> KeyRange {
        KeyRange { key: key.into(), end: RangeEnd::Single }
    }

    pub fn prefix(prefix: &[u8]) -> KeyRange {
        // The empty key is invalid, so a zero byte is the first key.
        let key = if prefix.is_empty() { b"\0" } else { prefix };
        KeyRange::new(Bytes::copy_from_slice(key), prefix_range_end(prefix).into())
    }

    /// The exclusive end of the range, or `None` if the range extends to the end of the key space.
    pub fn end_key(&self) -> Option<Bytes> {
        match &self.end {
            RangeEnd::Single => Some([&self.key[..], b"\0"].concat().into()),
            RangeEnd::Before(end) => Some(end.clone()),
            RangeEnd::Open => None,
        }
    }

    /// True if `key` comes before the end of the range, wherever the range starts.
    pub fn ends_after(&self, key: &[u8]) -> bool {
        match &self.end {
            RangeEnd::Single => key <= self.key,
            RangeEnd::Before(end) => key < end,
            RangeEnd::Open => true,
        }
    }

    pub fn overlaps(&self, other: &KeyRange) -> bool {
        self.ends_after(&other.key) && other.ends_after(&self.key)
    }

    /// Returns a copy that does not keep the buffer of the whole request alive.
    pub fn detached(&self) -> KeyRange {
        KeyRange::new(Bytes::copy_from_slice(&self.key), Bytes::copy_from_slice(self.range_end()))
    }

    /// The `range_end` of a request for this range.
    #[inline]
    pub fn range_end(&self) -> &[u8] {
        match &self.end {
            RangeEnd::Single => b"",
            RangeEnd::Before(end) => end,
            RangeEnd::Open => b"\0",
        }
    }

    #[inline]
    pub fn contains(&self, key: &[u8]) -> bool {
        match &self.end {
            RangeEnd::Single => self.key == key,
            RangeEnd::Before(end) => self.key <= key && key < end,
            RangeEnd::Open => self.key <= key,
        }
    }

    /// The range as bounds for an ordered map; `None` if no key can be in the range.
    #[inline]
    pub fn bounds(&self) -> Option<Bounds<'_>> {
        let end = match &self.end {
            RangeEnd::Single => Bound::Included(&self.key[..]),
            RangeEnd::Before(end) if *end <= self.key => return None,
            RangeEnd::Before(end) => Bound::Excluded(&end[..]),
            RangeEnd::Open => Bound::Unbounded,
        };
        Some((Bound::Included(&self.key[..]), end))
    }
}

/// Returns the range end for a prefix: increments the last byte below 0xff and drops the bytes after it. Returns `\0`,
/// which means no upper bound, if there is no such byte.
#[must_use]
pub fn prefix_range_end(prefix: &[u8]) -> Vec<u8> {
    match prefix.iter().rposition(|byte| *byte < 0xff) {
        Some(last) => {
            let mut end = prefix[..=last].to_vec();
            end[last] += 1;
            end
        }
        None => vec![0],
    }
}
