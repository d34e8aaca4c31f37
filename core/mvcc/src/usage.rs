//! Sums the number of keys and their bytes by key prefix, in bounded memory.
//!
//! The bytes are those of keys and values, as a client would count them. The database file needs more.
//!
//! [`UsageWalk`] reads the rows in revision order, and asks the index which of them are live. So it needs no memory per
//! key, and does not hold up compaction. For a prefix with few keys, it reads only the rows that the index lists.

use crate::{Error, KeyRange, KeyValueRef, Mvcc, PutWalk, Revision, store::scan::missing};
use backend::{View, row_key::RowKey};
use bytes::Bytes;
use messages::usage::Sums;
use std::{cmp::Reverse, collections::BTreeMap};

/// Space usage is summed by groups of keys that share a sub-prefix. This is the maximum length of such a sub-prefix in
/// bytes, not counting the prefix that the report covers. Longer keys are cut before grouping.
const NAME_BYTES_MAX: usize = 512;
/// Estimated bytes of memory that a [`Tally`] needs for the sums of one sub-prefix, excluding the sub-prefix itself.
const GROUP_BYTES: usize = 112;
/// Maximum number of keys that one step of a space usage scan ([`UsageWalk::read`]) collects. The main loop then looks
/// them up in the index, which takes under a millisecond.
const SLICE_KEYS_MAX: usize = 1024;
/// One step of a space usage scan ([`UsageWalk::read`]) stops after this many bytes of rows, so that other jobs get the
/// reader thread.
const SLICE_BYTES_MAX: usize = 2 << 20;
/// A prefix has few keys if it has less than this share of all, because a single row costs several times as much as a row
/// in a scan of the file.
const FEW_KEYS_DIVISOR: usize = 8;
/// It must also have fewer than this many, which the main loop counts in under a millisecond.
const FEW_KEYS_MAX: usize = 32 << 10;

/// Returns `key` up to and including its `depth`th slash, or all of it if it has fewer. A slash at the start
/// does not count, so that `/a/b` and `a/b` have the same levels.
pub fn group_of(key: &[u8], depth: usize) -> &[u8] {
    let key = &key[..key.len().min(NAME_BYTES_MAX)];
    let mut slashes = (1..key.len()).filter(|at| key[*at] == b'/');
    slashes.nth(depth.saturating_sub(1)).map_or(key, |at| &key[..=at])
}

/// Key counts and bytes under one prefix, grouped by the next `depth` path segments of each key. If the groups exceed
/// the memory limit, the smaller half is dropped, single keys before sub-prefixes. The total is always exact.
#[derive(Debug, Default)]
pub struct Tally {
    prefix: Vec<u8>,
    depth: usize,
    /// The key counts and bytes of each group of keys, by the group's sub-prefix (the part that follows `prefix`).
    groups: BTreeMap<Box<[u8]>, Sums>,
    bytes: usize,
    bytes_max: usize,
    total: Sums,
    has_forgotten: bool,
}

impl Tally {
    /// The usual memory limit for summing space usage by sub-prefix, in bytes. It is enough for over 100,000 sub-prefixes.
    pub const USUAL_BYTES: usize = 24 << 20;

    pub fn new(prefix: &[u8], depth: usize, bytes_max: usize) -> Tally {
        Tally { prefix: prefix.into(), depth, bytes_max, ..Tally::default() }
    }

    pub fn covers(&self, key: &[u8]) -> bool {
        key.starts_with(&self.prefix)
    }

    /// Adds a key's counts and bytes to the total, and to the sums of its sub-prefix. Ignores a key outside `self.prefix`.
    pub fn add(&mut self, key: &[u8], sums: Sums) {
        let Some(rest) = key.strip_prefix(&self.prefix[..]) else { return };
        self.total += sums;

        // A folder that has only keys is one group too, and not thousands of small ones.
        let levels = group_of(rest, self.depth);
        let name = levels
            .iter()
            .rposition(|byte| *byte == b'/')
            .filter(|at| *at > 0)
            .map_or(levels, |at| &levels[..=at]);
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

        // Many groups may be as large as the median. Drop only as many of those as lie in the lower half, plus the
        // median itself, so that about half of all groups remain.
        let mut ties = lower.iter().filter(|worth| **worth == median).count() + 1;
        self.groups.retain(|name, sums| {
            let is_tie = worth(name, sums) == median && ties > 0;
            ties -= usize::from(is_tie);
            worth(name, sums) >= median && !is_tie
        });

        self.bytes = self.groups.keys().map(|name| name.len() + GROUP_BYTES).sum();
        self.has_forgotten = true;
    }

    /// Ends the tally, and returns the total and the `limit` groups with the most bytes.
    pub fn finish(self, limit: usize) -> Largest {
        let mut groups: Vec<_> = self.groups.into_iter().collect();
        groups.sort_by_key(|(_, sums)| Reverse(sums.bytes()));
        let groups =
            groups.into_iter().take(limit).map(|(name, sums)| ([&self.prefix, &*name].concat(), sums));
        Largest { groups: groups.collect(), total: self.total, is_exact: !self.has_forgotten }
    }
}

/// The result of summing space usage by sub-prefix with a [`Tally`]: the largest groups of keys, and the total.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Largest {
    /// The name and the sums of each group, the one with the most bytes first.
    pub groups: Vec<(Vec<u8>, Sums)>,
    pub total: Sums,
    /// False if the sums of some sub-prefixes were dropped during the scan, to stay within its memory limit. `groups`
    /// may then lack entries, or have sums that are too small.
    pub is_exact: bool,
}

/// Sums the space usage of all rows up to a revision. Only the file has the rows' sizes, and only the index knows which
/// rows are live. So [`UsageWalk::read`] on a reader thread alternates with [`UsageWalk::judge`] on the main loop, one
/// slice of rows at a time.
#[derive(Debug)]
pub struct UsageWalk {
    pub revision: i64,
    tally: Tally,
    limit: usize,
    source: Source,
    slice: Vec<Version>,
    read_bytes: u64,
    result: Option<Largest>,
}

/// Where a walk finds its next rows.
#[derive(Debug)]
enum Source {
    Undecided,
    /// In the file, from this revision on.
    File(Revision),
    /// In the index. The walk is `None` once it has passed all keys.
    Index {
        walk: Option<PutWalk>,
        unread: Vec<Version>,
    },
    Exhausted,
}

#[derive(Debug)]
struct Version {
    key: Bytes,
    at: RowKey,
    bytes: usize,
    is_live: bool,
}

impl UsageWalk {
    /// Prepares a scan that sums the space usage of all rows up to `revision` in `tally`. Its result lists the `limit`
    /// largest groups of keys.
    pub fn new(revision: i64, tally: Tally, limit: usize) -> UsageWalk {
        let source = Source::Undecided;
        UsageWalk { revision, tally, limit, source, slice: Vec::new(), read_bytes: 0, result: None }
    }

    /// Adds the previous slice of rows to the usage sums, after [`UsageWalk::judge`] has marked which of them are live.
    /// Then reads the next slice, or completes the result if no rows are left.
    pub fn read(&mut self, view: &View) -> Result<(), Error> {
        for Version { key, bytes, is_live, .. } in self.slice.drain(..) {
            self.tally.add(&key, Sums::of(bytes, is_live));
        }

        match std::mem::replace(&mut self.source, Source::Exhausted) {
            Source::Undecided => self.read_file(view, Revision { main: 0, sub: 0 }),
            Source::File(next) => self.read_file(view, next),
            Source::Index { walk, unread } => self.read_listed(view, walk, unread),
            Source::Exhausted => {
                self.result = Some(std::mem::take(&mut self.tally).finish(self.limit));
                Ok(())
            }
        }
    }

    fn read_listed(
        &mut self,
        view: &View,
        walk: Option<PutWalk>,
        mut unread: Vec<Version>,
    ) -> Result<(), Error> {
        let mut reader = view.reader();
        reader.mark_long();
        let mut row = Vec::new();
        while reader.bytes_read() < SLICE_BYTES_MAX
            && let Some(Version { key, at, is_live, .. }) = unread.pop()
        {
            row.clear();
            if !reader.append(at, reader.place(at), &mut row, |_, _| {})? {
                return Err(missing(at.into()).into());
            }
            self.read_bytes += (backend::row_key::PUT_BYTES + row.len()) as u64;
            self.tally.add(&key, Sums::of(key.len() + KeyValueRef::decode(&row)?.value.len(), is_live));
        }

        if walk.is_some() || !unread.is_empty() {
            self.source = Source::Index { walk, unread };
        }
        Ok(())
    }

    fn read_file(&mut self, view: &View, next: Revision) -> Result<(), Error> {
        if self.read_bytes == 0 {
            view.read_tx.begin_pass();
        }
        let mut rows = view.rows(next.main, next.sub)?;
        let end = self.read_bytes + SLICE_BYTES_MAX as u64;
        while let Some((at, row)) = rows.next()?.filter(|(at, _)| at.main <= self.revision) {
            if self.read_bytes >= end || self.slice.len() == SLICE_KEYS_MAX {
                self.source = Source::File(at.into());
                break;
            }

            self.read_bytes += (backend::row_key::PUT_BYTES + row.len()) as u64;
            let KeyValueRef { key, value, .. } = KeyValueRef::decode(&row)?;
            if self.tally.covers(key) {
                let bytes = key.len() + value.len();
                self.slice.push(Version { key: row.slice_ref(key), at, bytes, is_live: false });
            }
        }
        Ok(())
    }

    /// Looks up in the index which of the rows just read are live, or which rows to read next. If this scan's revision has
    /// been compacted meanwhile, the lookup uses the compaction's revision instead, and the sums become an estimate. The
    /// next [`UsageWalk::read`] needs a view of this moment.
    pub fn judge(&mut self, mvcc: &Mvcc) {
        let revision = self.revision.max(mvcc.compact_revision()).min(mvcc.revision());
        for version in &mut self.slice {
            version.is_live = mvcc.row(&version.key, revision) == Some(version.at.into());
        }

        if matches!(self.source, Source::Undecided) && !self.tally.prefix.is_empty() {
            let range = KeyRange::prefix(&self.tally.prefix);
            let few = (mvcc.index().len() / FEW_KEYS_DIVISOR).min(FEW_KEYS_MAX);
            if mvcc.keys_within(&range, few) < few {
                self.source =
                    Source::Index { walk: Some(PutWalk::new(range, self.revision)), unread: Vec::new() };
            }
        }

        if let Source::Index { walk, unread } = &mut self.source {
            // A compaction may have removed rows that were left over from the last step.
            unread.retain(|it| {
                mvcc.index().rows_from(&it.key, it.at.main).find(|row| *row >= it.at) == Some(it.at)
            });
            let room = SLICE_KEYS_MAX.saturating_sub(unread.len());
            let mut list = |key: &[u8], at, is_live| {
                unread.push(Version { key: Bytes::copy_from_slice(key), at, bytes: 0, is_live });
            };
            walk.take_if(|walk| walk.step_rows(mvcc, room, &mut list));
        }
    }

    pub fn read_bytes(&self) -> u64 {
        self.read_bytes
    }

    /// Takes the result of the space usage scan; `None` until all rows are summed.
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
    fn a_key_above_the_depth_counts_for_its_folder() {
        let mut tally = Tally::new(b"", 2, Tally::USUAL_BYTES);
        for (key, bytes) in [("/big/1", 3), ("/big/2", 3), ("/a/b/c", 5), ("/top", 1)] {
            tally.add(key.as_bytes(), Sums::of(bytes, true));
        }
        let names: Vec<_> = tally.finish(9).groups.into_iter().map(|(name, _)| name).collect();
        assert_eq!(names, [&b"/big/"[..], b"/a/b/", b"/top"]);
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
