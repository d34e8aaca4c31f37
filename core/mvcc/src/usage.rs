//! Sums keys and bytes by prefix, in bounded memory.
//!
//! Bytes are those of keys and values, as a client would count them. The file needs more.
//!
//! A walk reads the rows in their stored order, and asks the index which are live. So it needs no memory for each key, and
//! pins no revision.

use crate::{Error, KeyValueRef, Mvcc, Revision};
use backend::View;
use bytes::Bytes;
use messages::usage::Sums;
use std::{cmp::Reverse, collections::BTreeMap};

/// A group's name has at most this many bytes after the prefix.
const NAME_BYTES_MAX: usize = 512;
/// The memory of a group besides its name.
const GROUP_BYTES: usize = 112;
/// A slice of a [`UsageWalk`] has at most this many keys, whose lookups take under a millisecond.
const SLICE_KEYS_MAX: usize = 1024;
/// A slice ends after this many bytes of rows, so that other jobs get the reader thread.
const SLICE_BYTES_MAX: usize = 2 << 20;

/// Returns `key` up to and including its `depth`th slash, or all of it if it has fewer. A slash at the start
/// does not count, so that `/a/b` and `a/b` have the same levels.
pub fn group_of(key: &[u8], depth: usize) -> &[u8] {
    let key = &key[..key.len().min(NAME_BYTES_MAX)];
    let mut slashes = (1..key.len()).filter(|at| key[*at] == b'/');
    slashes.nth(depth.saturating_sub(1)).map_or(key, |at| &key[..=at])
}

/// The sums of the groups under one prefix. If they outgrow their memory, the smaller half is forgotten, and single keys
/// before folders. The total is always exact.
#[derive(Debug, Default)]
pub struct Tally {
    prefix: Vec<u8>,
    depth: usize,
    /// By the name after the prefix.
    groups: BTreeMap<Box<[u8]>, Sums>,
    bytes: usize,
    bytes_max: usize,
    total: Sums,
    has_forgotten: bool,
}

impl Tally {
    /// Enough for over 100,000 groups.
    pub const USUAL_BYTES: usize = 24 << 20;

    pub fn new(prefix: &[u8], depth: usize, bytes_max: usize) -> Tally {
        Tally { prefix: prefix.into(), depth, bytes_max, ..Tally::default() }
    }

    pub fn covers(&self, key: &[u8]) -> bool {
        key.starts_with(&self.prefix)
    }

    /// Ignores a key that lacks the prefix.
    pub fn add(&mut self, key: &[u8], sums: Sums) {
        let Some(rest) = key.strip_prefix(&self.prefix[..]) else { return };
        self.total += sums;

        let name = group_of(rest, self.depth);
        if let Some(group) = self.groups.get_mut(name) {
            *group += sums;
            return;
        }

        self.groups.insert(name.into(), sums);
        self.bytes += name.len() + GROUP_BYTES;
        if self.bytes > self.bytes_max {
            self.forget();
        }
    }

    fn forget(&mut self) {
        let worth = |name: &[u8], sums: &Sums| (name.ends_with(b"/"), sums.bytes());
        let mut all: Vec<_> = self.groups.iter().map(|(name, sums)| worth(name, sums)).collect();
        let half = all.len() / 2;
        let (lower, median, _) = all.select_nth_unstable(half);
        let median = *median;

        // Many groups may equal the median. Forget only as many of them as lie in the lower half, with the median
        // itself.
        let mut ties = lower.iter().filter(|worth| **worth == median).count() + 1;
        self.groups.retain(|name, sums| {
            let is_tie = worth(name, sums) == median && ties > 0;
            ties -= usize::from(is_tie);
            worth(name, sums) >= median && !is_tie
        });

        self.bytes = self.groups.keys().map(|name| name.len() + GROUP_BYTES).sum();
        self.has_forgotten = true;
    }

    /// Keeps the `limit` largest groups.
    pub fn finish(self, limit: usize) -> Largest {
        let mut groups: Vec<_> = self.groups.into_iter().collect();
        groups.sort_by_key(|(_, sums)| Reverse(sums.bytes()));
        let groups =
            groups.into_iter().take(limit).map(|(name, sums)| ([&self.prefix, &*name].concat(), sums));
        Largest { groups: groups.collect(), total: self.total, is_exact: !self.has_forgotten }
    }
}

/// The result of a [`Tally`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Largest {
    /// Largest first.
    pub groups: Vec<(Vec<u8>, Sums)>,
    pub total: Sums,
    /// False if groups may be missing, and their sums too small.
    pub is_exact: bool,
}

/// Tallies all rows up to a revision. Only the index knows which rows are live, and only the file their sizes. So
/// [`UsageWalk::read`] on a reader thread alternates with [`UsageWalk::judge`] on the main loop.
#[derive(Debug)]
pub struct UsageWalk {
    pub revision: i64,
    tally: Tally,
    limit: usize,
    /// The row at which the next slice starts. `None` after the last.
    next: Option<Revision>,
    slice: Vec<Version>,
    read_bytes: u64,
    result: Option<Largest>,
}

#[derive(Debug)]
struct Version {
    key: Bytes,
    at: Revision,
    bytes: usize,
    is_live: bool,
}

impl UsageWalk {
    /// The result has the `limit` largest groups of `tally`.
    pub fn new(revision: i64, tally: Tally, limit: usize) -> UsageWalk {
        let next = Some(Revision { main: 0, sub: 0 });
        UsageWalk { revision, tally, limit, next, slice: Vec::new(), read_bytes: 0, result: None }
    }

    /// Tallies the slice that was judged, and reads the next.
    pub fn read(&mut self, view: &View) -> Result<(), Error> {
        for Version { key, bytes, is_live, .. } in self.slice.drain(..) {
            self.tally.add(&key, Sums::of(bytes, is_live));
        }

        let Some(next) = self.next.take() else {
            self.result = Some(std::mem::take(&mut self.tally).finish(self.limit));
            return Ok(());
        };

        if self.read_bytes == 0 {
            view.read_tx.begin_pass();
        }
        let mut rows = view.rows(next.main, next.sub)?;
        let end = self.read_bytes + SLICE_BYTES_MAX as u64;
        while let Some((at, row)) = rows.next()?.filter(|(at, _)| at.main <= self.revision) {
            if self.read_bytes >= end || self.slice.len() == SLICE_KEYS_MAX {
                self.next = Some(at.into());
                break;
            }

            self.read_bytes += (backend::row_key::PUT_BYTES + row.len()) as u64;
            let KeyValueRef { key, value, .. } = KeyValueRef::decode(&row)?;
            if self.tally.covers(key) {
                let bytes = key.len() + value.len();
                self.slice.push(Version { key: row.slice_ref(key), at: at.into(), bytes, is_live: false });
            }
        }
        Ok(())
    }

    /// Marks the slice's live rows. The walk's revision must be neither compacted nor in the future.
    pub fn judge(&mut self, mvcc: &Mvcc) {
        for version in &mut self.slice {
            version.is_live = mvcc.row(&version.key, self.revision) == Some(version.at);
        }
    }

    pub fn read_bytes(&self) -> u64 {
        self.read_bytes
    }

    /// Returns `None` until the last slice is tallied.
    pub fn take_result(&mut self) -> Option<Largest> {
        self.result.take()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leading_slash_is_no_level() {
        for (key, depth, group) in [
            ("/a/b/c", 1, "/a/"),
            ("a/b/c", 2, "a/b/"),
            ("/a/b", 2, "/a/b"),
            ("/", 1, "/"),
            ("", 1, ""),
            ("//a", 1, "//"),
        ] {
            assert_eq!(group_of(key.as_bytes(), depth), group.as_bytes());
        }
        assert_eq!(group_of(&[b'k'; 9999], 1).len(), NAME_BYTES_MAX);
    }

    #[test]
    fn a_flood_of_keys_leaves_the_folders_the_largest_key_and_the_total() {
        let mut tally = Tally::new(b"/p/", 1, 100 * GROUP_BYTES);
        for n in 0..10_000 {
            tally.add(format!("/p/{n}").as_bytes(), Sums::of(if n == 77 { 5000 } else { 10 }, true));
            tally.add(format!("/p/folder/{n}").as_bytes(), Sums::of(1, false));
            tally.add(b"/other", Sums::of(1, true));
            assert!(tally.groups.len() <= 100);
        }
        let Largest { groups, total, is_exact } = tally.finish(2);
        let history = Sums { history_versions: 10_000, history_bytes: 10_000, ..Sums::default() };
        assert_eq!(groups, [(b"/p/folder/".into(), history), (b"/p/77".into(), Sums::of(5000, true))]);
        assert_eq!((total, is_exact), (Sums { keys: 10_000, live_bytes: 104_990, ..history }, false));
    }
}
