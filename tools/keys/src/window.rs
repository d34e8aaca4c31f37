//! Chooses the ranges in which a span of keys is read.
//!
//! A member counts all keys of a range, whatever the request's limit. So reading pages that each extend to the end of
//! the span takes quadratic time. A *window* is a range that starts at the next key, and whose end is guessed so that it
//! holds a few thousand keys. The counts in the responses correct the guess. A wrong guess costs only time: consecutive
//! windows leave no gap.

use bytes::Bytes;
use proto::keys::{KeyRange, RangeEnd, prefix_range_end};

/// A window is narrowed if it has more keys than this, plus [`PAGES_MAX`] pages. Counting them takes about a round trip.
const KEYS_MAX: u64 = 3000;
/// Counting this many keys costs a member about as much as sending one.
const PAGES_MAX: u64 = 8;

/// The keys from `start` to just before `end`. `None` is the end of the key space.
pub(crate) fn between(start: impl Into<Bytes>, end: Option<impl Into<Bytes>>) -> KeyRange {
    KeyRange { key: start.into(), end: end.map_or(RangeEnd::Open, |end| RangeEnd::Before(end.into())) }
}

fn prefix_end(prefix: &[u8]) -> Option<Vec<u8>> {
    Some(prefix_range_end(prefix)).filter(|end| end != &[0])
}

/// The response for a window.
pub struct Page<'a> {
    /// The first and the last key that it has.
    pub ends: Option<(&'a [u8], &'a [u8])>,
    /// The number of keys in the window.
    pub count: u64,
    pub limit: u64,
    pub has_more: bool,
}

#[derive(Debug)]
pub struct Windows {
    /// The part of the span that has not been read; `None` at its end.
    rest: Option<KeyRange>,
    /// The end of a window is its start plus one in this bit, counted from the left. 0 selects the whole rest.
    bits: usize,
    /// The number of empty windows since the last key, and `bits` before them.
    empty_windows: u32,
    bits_before_gap: usize,
    /// The last key that was read.
    last: Option<Vec<u8>>,
}

impl Windows {
    pub fn new(span: KeyRange) -> Windows {
        let rest = span.ends_after(&span.key).then_some(span);
        Windows { rest, bits: 0, empty_windows: 0, bits_before_gap: 0, last: None }
    }

    /// The range to read next, or `None` at the end of the span.
    pub fn current(&self) -> Option<KeyRange> {
        let rest = self.rest.as_ref()?;
        let guess = add_bit(&rest.key, self.bits.min(rest.key.len() * 8));
        let end = guess.filter(|end| rest.ends_after(end)).map(Bytes::from).or_else(|| rest.end_key());
        Some(between(rest.key.clone(), end))
    }

    /// Takes the response for [`Windows::current`].
    pub fn advance(&mut self, page: &Page<'_>) {
        let Some(window) = self.current() else { return };
        let Some((first, last)) = page.ends else {
            // Each width is tried twice: for the rest of this prefix, and for the next prefix. The steps then double.
            if self.empty_windows.is_multiple_of(2) {
                let bytes = 1_usize << (self.empty_windows / 2).saturating_sub(1).min(24);
                self.bits = self.bits.div_ceil(8).min(window.key.len()).saturating_sub(bytes) * 8;
            }
            self.empty_windows += 1;
            self.move_to(window.end_key());
            return;
        };

        self.bits = self.bits.min(window.key.len() * 8);
        let keys_max = KEYS_MAX + PAGES_MAX * page.limit;
        if page.count > keys_max {
            // The keys of one step differ in this byte, so a window that is 16 wide there holds several steps.
            let previous = self.last.as_deref().unwrap_or(first);
            let shared_bytes = previous.iter().zip(last).take_while(|(a, b)| a == b).count();
            let narrower = self.bits + 1 + (page.count / keys_max).ilog2() as usize;
            // After a carry in a number, the width before the gap fits again. A much narrower one would find only gaps.
            let resumed = self.bits_before_gap.min(shared_bytes * 8 + 16);
            self.bits = narrower.max(shared_bytes * 8 + 4).max(resumed);
        } else if page.count < page.limit {
            self.bits = self.bits.saturating_sub(2);
        }

        self.empty_windows = 0;
        self.bits_before_gap = self.bits;
        self.last = Some(last.to_vec());
        self.move_to(if page.has_more { KeyRange::one(last.to_vec()).end_key() } else { window.end_key() });
    }

    /// Continues after the end of `span`, unless that is already behind.
    pub fn skip(&mut self, span: &KeyRange) {
        if self.rest.as_ref().is_some_and(|rest| span.ends_after(&rest.key)) {
            self.move_to(span.end_key());
        }
    }

    fn move_to(&mut self, start: Option<Bytes>) {
        let rest = self.rest.take().zip(start).filter(|(rest, start)| rest.ends_after(start));
        self.rest = rest.map(|(rest, start)| between(start, rest.end_key()));
    }
}

/// Cuts `key` after the byte that has its bit number `bits`, and adds one in that bit. If the byte overflows, returns the
/// end of the prefix before it.
fn add_bit(key: &[u8], bits: usize) -> Option<Vec<u8>> {
    let (byte, parent) = key[..bits.div_ceil(8)].split_last()?;
    match byte.checked_add(1 << (7 - (bits - 1) % 8)) {
        Some(byte) => Some([parent, &[byte]].concat()),
        None => prefix_end(parent),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads sorted keys as a member serves them. With `skips`, reads only the start of each folder under `/top/`.
    /// Returns the number of requests, and of the keys that they counted.
    fn walk(keys: &[Vec<u8>], limit: usize, skips: bool) -> (usize, usize) {
        let index = |key: &[u8]| keys.partition_point(|other| other.as_slice() < key);
        let mut windows = Windows::new(KeyRange::prefix(b""));
        let mut next = 0;
        let mut cost = (0, 0);
        while let Some(window) = windows.current() {
            let start = index(&window.key);
            let end = window.end_key().as_deref().map_or(keys.len(), index);
            assert_eq!(start, next, "{window:?}");
            next = end.min(start + limit);
            let page = (start < next).then(|| (&keys[start][..], &keys[next - 1][..]));
            windows.advance(&Page {
                ends: page,
                count: (end - start) as u64,
                limit: limit as u64,
                has_more: next < end,
            });
            if skips && let Some((_, last)) = page {
                let folder =
                    KeyRange::prefix(&last[..=5 + last[5..].iter().position(|c| *c == b'/').unwrap()]);
                next = index(folder.range_end());
                windows.skip(&folder);
            }
            cost = (cost.0 + 1, cost.1 + end - start);
        }
        assert_eq!(next, keys.len());
        cost
    }

    fn sorted(count: u64, key: impl Fn(u64) -> Vec<u8>) -> Vec<Vec<u8>> {
        let mut keys: Vec<_> = (0..count).map(key).collect();
        keys.sort_unstable();
        keys
    }

    fn scattered(n: u64) -> u64 {
        n.wrapping_mul(0x9e37_79b9_7f4a_7c15)
    }

    #[test]
    fn a_request_counts_a_bounded_number_of_keys_on_average() {
        let shapes: [fn(u64) -> Vec<u8>; 4] = [
            |n| format!("/top/key-{n:07}").into(),
            |n| format!("/top/{}/a/long/path/that/all/keys/share/{n}", n % 1000).into(),
            |n| format!("/top/{:016x}", scattered(n)).into(),
            |n| scattered(n).to_be_bytes().into(),
        ];
        for shape in shapes {
            let (requests, counted) = walk(&sorted(400_000, shape), 1000, false);
            assert!(requests < 1000 && counted < 400_000 * 20, "{:?}: {requests}, {counted}", shape(1));
        }
    }

    #[test]
    fn skipping_folders_does_not_count_the_rest_each_time() {
        for folders in [20, 400, 4000] {
            let decimal = sorted(400_000, |n| format!("/top/folder-{:05}/{n}", n % folders).into());
            let random = sorted(400_000, |n| format!("/top/{:016x}/{n}", scattered(n % folders)).into());
            for (requests, counted) in [walk(&decimal, 16, true), walk(&random, 16, true)] {
                let folders = folders as usize;
                assert!(requests < folders * 2 + 200, "{folders}: {requests}");
                assert!(counted < 400_000 * 6 + folders * 8000, "{folders}: {counted}");
            }
        }
    }

    #[test]
    fn no_key_is_missed_at_the_edges_of_the_key_space() {
        let key = |n: u64| (0..8).map(|digit| [0, 1, 0xfe, 0xff][(n >> (2 * digit)) as usize % 4]).collect();
        let mut keys = sorted(65_536, key);
        keys.extend((1..8).flat_map(|length| [vec![0; length], vec![0xff; length]]));
        keys.sort_unstable();
        for limit in [7, 1000] {
            walk(&keys, limit, false);
        }
    }
}
