//! The size limits of key prefixes (*rules*), and the bytes stored under each prefix. A wildcard rule such as
//! `/tenants/*/` limits each matching sub-prefix (*folder*) separately.
//!
//! A wildcard rule also tracks the size of a folder that has a rule of its own, so that removing the folder's rule
//! needs no new scan of the database.

use super::{cost, prefixes::Prefixes};
use foldhash::HashMap;
use messages::limits::{Pattern, RULES, Size};
use mvcc::KeyValueRef;
use std::mem;

/// Under a wildcard limit such as `/tenants/*/`, the path segment that matches `*` is cut to this many bytes. Segments
/// that are equal up to there share one limit. That bounds the length of the names in errors and metrics.
const FOLDER_NAME_BYTES_MAX: usize = 256;
/// The estimated bytes of memory for one size limit, or for one tracked sub-prefix of a wildcard limit, excluding its name.
const ENTRY_BYTES: usize = 96;

/// The progress of summing the bytes that a key prefix already stored when its size limit was set or loaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    /// The database scan that sums the prefix's bytes has not started. It will find all rows written until then, so
    /// writes are not added to the prefix's size yet.
    Due,
    /// A snapshot of the database is being scanned. Until that ends, the sizes recorded for this limit hold only the
    /// changes since the snapshot.
    Counting,
    Counted,
}

/// The stored bytes and refused writes of one limited key prefix, or of one sub-prefix of a wildcard limit.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Account {
    /// May be negative while the prefix's existing rows are still being summed ([`Progress::Counting`]), because it
    /// then holds only the changes since that scan began.
    bytes: i64,
    pub refusals: u64,
}

impl Account {
    pub fn used_bytes(self) -> u64 {
        self.bytes.max(0).unsigned_abs()
    }
}

#[derive(Debug)]
pub(super) struct Rule {
    pub size: Size,
    pub progress: Progress,
    /// The stored bytes and refused writes of the prefix. Used only if the limit has no wildcard.
    pub whole: Account,
    /// For a wildcard limit such as `/tenants/*/`: the stored bytes and refused writes of each non-empty sub-prefix,
    /// keyed by the path segment that matches `*`, with its final slash.
    pub folders: Folders,
}

#[derive(Debug, Default)]
pub(super) struct Folders {
    pub accounts: HashMap<Box<[u8]>, Account>,
    memory_bytes: usize,
}

impl Folders {
    #[inline]
    fn add(&mut self, name: &[u8], bytes: i64) {
        let Some(account) = self.accounts.get_mut(name) else {
            self.accounts.insert(name.into(), Account { bytes, refusals: 0 });
            self.memory_bytes += ENTRY_BYTES + name.len();
            return;
        };

        account.bytes += bytes;
        if account.bytes == 0 {
            self.accounts.remove(name);
            self.memory_bytes -= ENTRY_BYTES + name.len();
        }
    }
}

/// Returns the path segment that matches the `*` of a wildcard limit, with its final slash. `rest` is the part of a key
/// after the prefix that precedes `*`. The segment is cut to [`FOLDER_NAME_BYTES_MAX`] bytes. Returns `None` if `rest`
/// is shorter than that and has no slash.
#[inline]
fn folder(rest: &[u8]) -> Option<&[u8]> {
    let slash = rest.iter().take(FOLDER_NAME_BYTES_MAX).position(|byte| *byte == b'/');
    rest.get(..slash.map_or(FOLDER_NAME_BYTES_MAX, |at| at + 1))
}

#[derive(Debug, Default)]
pub(super) struct Table {
    plain: Prefixes<Rule>,
    /// The wildcard limits, such as `/tenants/*/`, keyed by the prefix that precedes `*/`.
    wildcards: Prefixes<Rule>,
    /// The estimated bytes of memory of all limits, including the sub-prefixes that the wildcard limits track.
    memory_bytes: usize,
}

impl Table {
    #[inline]
    pub fn len(&self) -> usize {
        self.plain.len() + self.wildcards.len()
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn bytes(&self) -> usize {
        self.memory_bytes
    }

    fn rules_like(&mut self, pattern: Pattern<'_>) -> &mut Prefixes<Rule> {
        if pattern.is_wildcard { &mut self.wildcards } else { &mut self.plain }
    }

    pub fn get(&self, pattern: Pattern<'_>) -> Option<&Rule> {
        if pattern.is_wildcard { self.wildcards.get(pattern.base) } else { self.plain.get(pattern.base) }
    }

    /// Sets the size limit for `pattern`. If the limit is new, `progress` says whether the bytes already stored under
    /// it still have to be counted.
    pub fn set(&mut self, pattern: Pattern<'_>, size: Size, progress: impl FnOnce() -> Progress) {
        if let Some(rule) = self.rules_like(pattern).get_mut(pattern.base) {
            rule.size = size;
            return;
        }

        let rule =
            Rule { size, progress: progress(), whole: Account::default(), folders: Folders::default() };
        self.rules_like(pattern).insert(pattern.base, rule);
        self.memory_bytes += ENTRY_BYTES + pattern.base.len();
    }

    pub fn remove(&mut self, pattern: Pattern<'_>) {
        if let Some(rule) = self.rules_like(pattern).remove(pattern.base) {
            self.memory_bytes -= ENTRY_BYTES + pattern.base.len() + rule.folders.memory_bytes;
        }
    }

    /// Yields all size limits with their prefix patterns, in no particular order.
    pub fn rules(&self) -> impl Iterator<Item = (Pattern<'_>, &Rule)> {
        let of_kind = |rules, is_wildcard| {
            Prefixes::iter(rules).map(move |(base, rule)| (Pattern { base, is_wildcard }, rule))
        };
        of_kind(&self.plain, false).chain(of_kind(&self.wildcards, true))
    }

    /// True if `prefix` has a size limit of its own, which takes precedence over a wildcard limit that matches it.
    #[inline]
    pub fn is_overridden(&self, prefix: &[u8]) -> bool {
        self.plain.get(prefix).is_some()
    }

    /// Calls `visit` for each size limit that applies to `key`. It passes the limited prefix (for a wildcard limit, the
    /// matching sub-prefix), the limit, and the prefix's current usage. The usage is `None` for a wildcard's sub-prefix
    /// that stores nothing.
    #[inline]
    pub fn each_of_key<'k>(&self, key: &'k [u8], mut visit: impl FnMut(&'k [u8], &Rule, Option<Account>)) {
        for (prefix, rule) in self.plain.of_key(key) {
            visit(prefix, rule, Some(rule.whole));
        }
        for (base, rule) in self.wildcards.of_key(key) {
            let Some(name) = folder(&key[base.len()..]) else { continue };
            let prefix = &key[..base.len() + name.len()];
            if !self.is_overridden(prefix) {
                visit(prefix, rule, rule.folders.accounts.get(name).copied());
            }
        }
    }

    /// Adds a database row's bytes to the size of every limited prefix that covers its key, or subtracts them if `sign` is -1.
    pub fn add_row(&mut self, row: &[u8], sign: i64) {
        // Version 0 marks a tombstone, or the empty row that `snapshot restore --bump-revision` writes.
        if let Ok(KeyValueRef { key, value, version: 1.., .. }) = KeyValueRef::decode(row)
            && !key.starts_with(RULES)
        {
            self.add(key, sign * cost(key, value.len()) as i64);
        }
    }

    #[inline]
    pub fn add(&mut self, key: &[u8], bytes: i64) {
        self.plain.update(key, |_, rule| {
            if rule.progress != Progress::Due {
                rule.whole.bytes += bytes;
            }
        });
        self.wildcards.update(key, |base, rule| {
            if let Some(name) = folder(&key[base.len()..]).filter(|_| rule.progress != Progress::Due) {
                self.memory_bytes -= rule.folders.memory_bytes;
                rule.folders.add(name, bytes);
                self.memory_bytes += rule.folders.memory_bytes;
            }
        });
    }

    pub fn count_refusal(&mut self, prefix: &[u8]) {
        if let Some(rule) = self.plain.get_mut(prefix) {
            rule.whole.refusals += 1;
            return;
        }
        self.wildcards.update(prefix, |base, rule| {
            if let Some(account) = rule.folders.accounts.get_mut(&prefix[base.len()..]) {
                account.refusals += 1;
            }
        });
    }

    /// Begins counting for the limits whose stored bytes are not known yet: from now on, this table sums the changes
    /// under them. Returns an empty table with the same limits, to which the caller adds the rows that are stored now.
    pub fn begin_count(&mut self) -> Table {
        let mut stored = Table::default();
        for (rules, is_wildcard) in [(&mut self.plain, false), (&mut self.wildcards, true)] {
            for (base, rule) in rules.iter_mut().filter(|(_, rule)| rule.progress == Progress::Due) {
                rule.progress = Progress::Counting;
                stored.set(Pattern { base, is_wildcard }, rule.size, || Progress::Counting);
            }
        }
        stored
    }

    /// Completes the sizes of the prefixes that were being counted. `stored` is the table from [`Table::begin_count`],
    /// filled with the rows that existed then. Its sums are added to the changes that this table has recorded since.
    pub fn end_count(&mut self, mut stored: Table) {
        for (rules, counted) in
            [(&mut self.plain, &mut stored.plain), (&mut self.wildcards, &mut stored.wildcards)]
        {
            for (base, counted) in counted.iter_mut() {
                let Some(rule) = rules.get_mut(base).filter(|rule| rule.progress == Progress::Counting)
                else {
                    continue;
                };
                rule.progress = Progress::Counted;
                rule.whole.bytes += counted.whole.bytes;

                // The database scan may have found many sub-prefixes of a wildcard limit, but few have changed
                // meanwhile. So keep the scan's map, and add the changes to it.
                let changes = mem::replace(&mut rule.folders, mem::take(&mut counted.folders));
                for (name, change) in &changes.accounts {
                    rule.folders.add(name, change.bytes);
                }
                self.memory_bytes = self.memory_bytes + rule.folders.memory_bytes - changes.memory_bytes;
            }
        }
    }
}
