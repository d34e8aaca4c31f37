//! The union of permitted key ranges, so that a request may span several permissions.
//!
//! Invariant: the ranges are sorted, and neither overlap nor touch.

use bytes::Bytes;
use std::collections::BTreeSet;

/// A range end of one zero byte means that the range is unbounded.
const OPEN: &[u8] = b"\0";

#[derive(Clone, Debug, PartialEq, Eq)]
struct Range {
    begin: Bytes,
    /// The exclusive end of the range; `None` if the range has no upper bound.
    end: Option<Bytes>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ranges(Vec<Range>);

/// True if a permission may be granted for this range.
pub fn is_valid(key: &[u8], range_end: &[u8]) -> bool {
    !key.is_empty() && (range_end.is_empty() || key < range_end || range_end == OPEN)
}

impl Ranges {
    /// Builds the union of (key, range end) pairs, given as in requests. Invalid pairs, which some etcd releases accept
    /// and store, grant nothing.
    pub fn new<'a>(given: impl Iterator<Item = (&'a Bytes, &'a Bytes)>) -> Ranges {
        let mut ranges: Vec<Range> = given
            .filter(|(key, range_end)| is_valid(key, range_end))
            .map(|(key, range_end)| Range { begin: key.clone(), end: end(key, range_end) })
            .collect();
        ranges.sort_by(|a, b| a.begin.cmp(&b.begin));

        let mut merged: Vec<Range> = Vec::with_capacity(ranges.len());
        for Range { begin, end } in ranges {
            match merged.last() {
                // The last merged range has no upper bound, so it already covers all remaining ranges.
                Some(Range { end: None, .. }) => break,
                Some(Range { end: Some(last), .. }) if begin <= *last => match end {
                    Some(end) if end <= *last => {}
                    end => merged.last_mut().expect("there is a last").end = end,
                },
                _ => merged.push(Range { begin, end }),
            }
        }
        Ranges(merged)
    }

    /// True if these ranges contain all of `keys`. It checks one key per range and skips the others, so many keys are cheap.
    pub fn cover_all(&self, keys: &BTreeSet<Bytes>) -> bool {
        let mut next = keys.first();
        while let Some(key) = next {
            match self.last_from(key) {
                Some(Range { end: None, .. }) => return true,
                Some(Range { end: Some(end), .. }) if key < end => {
                    next = keys.range::<Bytes, _>(end..).next()
                }
                _ => return false,
            }
        }
        true
    }

    /// The last range that begins at or before `key`.
    fn last_from(&self, key: &[u8]) -> Option<&Range> {
        self.0[..self.0.partition_point(|range| range.begin[..] <= *key)].last()
    }

    /// True if these ranges contain all keys of a request's range.
    pub fn cover(&self, key: &[u8], range_end: &[u8]) -> bool {
        // Adjacent permitted ranges have been merged, so the requested range is covered only if a single one contains all of
        // it.
        let Some(range) = self.last_from(key) else { return false };
        let Some(last) = &range.end else { return true };
        match range_end {
            [] => *key < last[..],
            OPEN => false,
            end => *key < last[..] && *end <= last[..],
        }
    }
}

fn end(key: &[u8], range_end: &Bytes) -> Option<Bytes> {
    match &range_end[..] {
        // An empty range end means a single key. Its exclusive end is the key followed by a zero byte.
        [] => Some([key, OPEN].concat().into()),
        OPEN => None,
        _ => Some(range_end.clone()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ranges(given: &[(&'static str, &'static str)]) -> Ranges {
        let given: Vec<(Bytes, Bytes)> = given.iter().map(|(a, b)| ((*a).into(), (*b).into())).collect();
        Ranges::new(given.iter().map(|(a, b)| (a, b)))
    }

    #[test]
    fn adjacent_permissions_cover_their_union() {
        let all = ranges(&[("c", "e"), ("a", "c"), ("b", "b1"), ("x", ""), ("x\0", "y")]);
        assert_eq!(all, ranges(&[("a", "e"), ("x", "y")]));
        for (key, range_end, covered) in [
            ("a", "", true),
            ("a", "e", true),
            ("b", "d", true),
            ("a", "e\0", false),
            ("e", "", false),
            ("d\u{7f}", "", true),
            ("0", "b", false),
            ("a", "y", false),
            ("a", "\0", false),
            ("x", "", true),
            ("y", "", false),
        ] {
            assert_eq!(all.cover(key.as_bytes(), range_end.as_bytes()), covered, "{key:?} {range_end:?}");
        }
    }

    #[test]
    fn a_range_without_an_end_holds_all_that_follow() {
        let open = ranges(&[("b", "c"), ("m", "\0"), ("p", "q"), ("n", "")]);
        assert_eq!(open, ranges(&[("b", "c"), ("m", "\0")]));
        assert!(open.cover(b"m", b"\0") && open.cover(b"z", b"") && open.cover(b"m", b"zz"));
        assert!(!open.cover(b"l", b"\0") && !open.cover(b"c", b""));
        assert!(!Ranges::default().cover(b"a", b""));
    }

    #[test]
    fn a_set_is_covered_if_each_key_is() {
        let allowed = ranges(&[("b", "d"), ("f", ""), ("m", "\0")]);
        let all = ["a", "b", "c", "d", "f", "f\0", "m", "z"];
        for subset in 0..1 << all.len() {
            let chosen = all.iter().enumerate().filter(|(at, _)| subset >> at & 1 == 1);
            let keys: BTreeSet<Bytes> = chosen.map(|(_, key)| Bytes::from(*key)).collect();
            assert_eq!(allowed.cover_all(&keys), keys.iter().all(|key| allowed.cover(key, b"")), "{keys:?}");
        }
    }

    #[test]
    fn permission_ranges_are_validated() {
        for (key, range_end, valid) in
            [("", "", false), ("a", "", true), ("a", "b", true), ("b", "a", false), ("b", "\0", true)]
        {
            assert_eq!(is_valid(key.as_bytes(), range_end.as_bytes()), valid, "{key:?} {range_end:?}");
        }
    }
}
