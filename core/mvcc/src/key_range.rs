//! The interval of keys a request names.

use bytes::Bytes;
use std::ops::Bound;

/// The half-open key interval of a request: one key, `[key, end)`, or everything from `key`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRange {
    pub key: Bytes,
    pub end: RangeEnd,
}

/// The bounds of a key range, in the form that ordered maps take.
pub(crate) type Bounds<'a> = (Bound<&'a [u8]>, Bound<&'a [u8]>);

#[derive(Clone, Debug, PartialEq, Eq)]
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

    pub fn contains(&self, key: &[u8]) -> bool {
        match &self.end {
            RangeEnd::Single => self.key == key,
            RangeEnd::Before(end) => self.key <= key && key < end,
            RangeEnd::Open => self.key <= key,
        }
    }

    /// `None` if no key can be in the range.
    pub(crate) fn bounds(&self) -> Option<Bounds<'_>> {
        let end = match &self.end {
            RangeEnd::Single => Bound::Included(&self.key[..]),
            RangeEnd::Before(end) if *end <= self.key => return None,
            RangeEnd::Before(end) => Bound::Excluded(&end[..]),
            RangeEnd::Open => Bound::Unbounded,
        };
        Some((Bound::Included(&self.key[..]), end))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_fields_name_intervals() {
        let range = |key: &'static str, end: &'static str| KeyRange::new(key.into(), end.into());
        let keys = ["", "a", "b", "b\0", "c", "d"];
        let inside = |r: KeyRange| keys.into_iter().filter(|k| r.contains(k.as_bytes())).collect::<Vec<_>>();
        assert_eq!(inside(range("b", "")), ["b"]);
        assert_eq!(inside(range("b", "d")), ["b", "b\0", "c"]);
        assert_eq!(inside(range("b", "\0")), ["b", "b\0", "c", "d"]);
        assert_eq!(inside(range("c", "b")), [""; 0]);
        assert_eq!(inside(range("", "b")), ["", "a"]);
    }
}
