//! The size limits of key prefixes (*rules*), and the bytes stored under each prefix. A wildcard rule such as
//! `/tenants/*/` limits each matching sub-prefix (*folder*) on its own.
//!
//! A key counts for each matching prefix, except for those that enclose its innermost *separate* prefix. A prefix is
//! separate if any rule that matches exactly that prefix says so. So all rules that match one prefix have the same count
//! for it. A wildcard rule also counts a folder whose limit another rule overrides, so that neither setting nor removing
//! the folder's own rule needs a scan of the database.

use super::{
    cost,
    patterns::{Match, Patterns},
};
use messages::limits::{Pattern, RULES, Setting, Size};
use mvcc::KeyValueRef;
use std::{collections::BTreeMap, mem};

/// The estimated bytes of memory for one rule, or for one tracked folder of a wildcard rule, excluding its name.
const ENTRY_BYTES: usize = 96;

/// The progress of summing the rows under a rule. Until that is done, the rule is enforced with the sums that it has.
#[derive(Debug)]
enum Progress {
    /// The scan of the database has not started.
    Due,
    /// A snapshot of the database is being scanned. These are the changes since that snapshot.
    Counting(Box<Sums>),
    Counted,
}

/// The bytes under one rule. A sum may be negative while it lacks the rows that existed before the rule.
#[derive(Debug, Default)]
struct Sums {
    /// The bytes under a rule without a wildcard.
    whole: i64,
    /// The bytes of each folder of a wildcard rule that stores something, by [`Match::folder`].
    folders: BTreeMap<Box<[u8]>, i64>,
    memory_bytes: usize,
}

impl Sums {
    #[inline]
    fn add(&mut self, folder: &[u8], bytes: i64) {
        if folder.is_empty() {
            self.whole += bytes;
        } else if let Some(sum) = self.folders.get_mut(folder) {
            *sum += bytes;
            if *sum == 0 {
                self.folders.remove(folder);
                self.memory_bytes -= ENTRY_BYTES + folder.len();
            }
        } else {
            self.folders.insert(folder.into(), bytes);
            self.memory_bytes += ENTRY_BYTES + folder.len();
        }
    }
}

#[derive(Debug)]
pub(super) struct Rule {
    pub size: Size,
    progress: Progress,
    sums: Sums,
}

impl Rule {
    pub fn is_counted(&self) -> bool {
        matches!(self.progress, Progress::Counted)
    }

    /// Returns the bytes of one of the rule's prefixes, or `None` for a wildcard's folder that stores nothing.
    #[inline]
    pub fn used_bytes(&self, folder: &[u8]) -> Option<u64> {
        let sum = if folder.is_empty() { &self.sums.whole } else { self.sums.folders.get(folder)? };
        Some((*sum).max(0).unsigned_abs())
    }

    /// Yields the folder and the bytes of each prefix that this rule for `pattern` counts.
    pub fn uses(&self, pattern: Pattern<'_>) -> impl Iterator<Item = (&[u8], u64)> {
        let whole = pattern.tail.is_none().then_some((&b""[..], self.sums.whole));
        let folders = self.sums.folders.iter().map(|(folder, sum)| (&**folder, *sum));
        whole.into_iter().chain(folders).map(|(folder, sum)| (folder, sum.max(0).unsigned_abs()))
    }
}

#[derive(Debug, Default)]
pub(super) struct Table {
    rules: Patterns<Rule>,
    /// The patterns of the separate rules.
    separate: Patterns<()>,
    /// The estimated bytes of memory of all rules and their folders.
    memory_bytes: usize,
    /// True if some rule may need a scan of the database that has not started.
    is_count_due: bool,
}

/// True if a key can begin with both prefixes, that is, if one of them is a prefix of the other.
pub(super) fn overlap(one: &[u8], other: &[u8]) -> bool {
    one.starts_with(other) || other.starts_with(one)
}

fn rule_bytes(pattern: Pattern<'_>) -> usize {
    ENTRY_BYTES + pattern.base.len() + pattern.tail.map_or(0, <[u8]>::len)
}

impl Table {
    #[inline]
    pub fn rules(&self) -> &Patterns<Rule> {
        &self.rules
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.rules.len() == 0
    }

    pub fn bytes(&self) -> usize {
        self.memory_bytes
    }

    #[inline]
    pub fn is_count_due(&self) -> bool {
        self.is_count_due
    }

    pub fn is_separate(&self, pattern: Pattern<'_>) -> bool {
        self.separate.get(pattern).is_some()
    }

    /// Sets or changes a rule, or removes it if `setting` is `None`. `has_rows` says whether any row may be stored under
    /// the pattern's base. If so, the sums that the change makes wrong are counted again.
    pub fn set(&mut self, pattern: Pattern<'_>, setting: Option<Setting>, has_rows: bool) {
        match (setting, self.rules.get_mut(pattern)) {
            (Some(Setting { size, .. }), Some(rule)) => rule.size = size,
            (Some(Setting { size, .. }), None) => self.insert(pattern, size, has_rows),
            (None, _) => {
                if let Some(rule) = self.rules.remove(pattern) {
                    self.memory_bytes -= rule_bytes(pattern) + rule.sums.memory_bytes;
                }
            }
        }

        match (self.is_separate(pattern), setting.is_some_and(|setting| setting.is_separate)) {
            (false, true) => self.separate.insert(pattern, ()),
            (true, false) => _ = self.separate.remove(pattern),
            _ => return,
        }
        if has_rows {
            for (_, rule) in self.rules.iter_mut().filter(|(other, _)| overlap(other.base, pattern.base)) {
                rule.progress = Progress::Due;
                self.is_count_due = true;
            }
        }
    }

    /// Adds a rule. A rule for one folder of a wildcard starts from that folder's count.
    fn insert(&mut self, pattern: Pattern<'_>, size: Size, has_rows: bool) {
        let mut sums = Sums::default();
        let mut is_counted = !has_rows;
        if has_rows && pattern.tail.is_none() {
            self.rules.each_of_key(pattern.base, |found, wildcard| {
                if found.prefix == pattern.base && !is_counted {
                    sums.whole = wildcard.used_bytes(found.folder).unwrap_or(0) as i64;
                    is_counted = wildcard.is_counted();
                }
            });
        }

        let progress = if is_counted { Progress::Counted } else { Progress::Due };
        self.rules.insert(pattern, Rule { size, progress, sums });
        self.memory_bytes += rule_bytes(pattern);
        self.is_count_due |= !is_counted;
    }

    /// Returns the length of the innermost separate prefix of `key`, or 0. The key counts for no shorter prefix.
    #[inline]
    pub fn separate_bytes(&self, key: &[u8]) -> usize {
        if self.separate.len() == 0 { 0 } else { self.find_separate(key) }
    }

    #[inline(never)]
    fn find_separate(&self, key: &[u8]) -> usize {
        let mut longest = 0;
        self.separate.each_of_key(key, |found, ()| longest = longest.max(found.prefix.len()));
        longest
    }

    /// Calls `visit` for each prefix whose limit applies to `key`, with the rule that sets this limit.
    #[inline]
    pub fn each_of_key<'a, 'k>(&'a self, key: &'k [u8], mut visit: impl FnMut(Match<'k>, &'a Rule)) {
        let shortest = self.separate_bytes(key);
        self.rules.each_of_key(key, |found, rule| {
            if found.prefix.len() >= shortest && !self.rules.is_overridden(found) {
                visit(found, rule);
            }
        });
    }

    /// Adds a database row's bytes to every prefix that its key counts for, or subtracts them if `sign` is -1.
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
        let shortest = self.separate_bytes(key);
        self.rules.update(key, |found, rule| {
            if found.prefix.len() < shortest {
                return;
            }
            self.memory_bytes -= rule.sums.memory_bytes;
            rule.sums.add(found.folder, bytes);
            self.memory_bytes += rule.sums.memory_bytes;
            if let Progress::Counting(changes) = &mut rule.progress {
                changes.add(found.folder, bytes);
            }
        });
    }

    /// Begins counting for the rules that are due: from now on, this table also records the changes under them. Returns
    /// an empty table with those rules, to which the caller adds the rows that are stored now.
    pub fn begin_count(&mut self) -> Table {
        self.is_count_due = false;
        let mut stored = Table::default();
        for (pattern, rule) in
            self.rules.iter_mut().filter(|(_, rule)| matches!(rule.progress, Progress::Due))
        {
            rule.progress = Progress::Counting(Box::default());
            stored.insert(pattern, rule.size, false);
        }
        self.separate.iter().for_each(|(pattern, ())| stored.separate.insert(pattern, ()));
        stored
    }

    /// Replaces the sums of the rules that are still being counted. `stored` is the table from [`Table::begin_count`],
    /// filled with the rows that existed then.
    pub fn end_count(&mut self, mut stored: Table) {
        for (pattern, counted) in stored.rules.iter_mut() {
            let Some(rule) = self.rules.get_mut(pattern) else { continue };
            let Progress::Counting(changes) = &rule.progress else { continue };

            // The scan may have found many folders, but few have changed meanwhile. So add the changes to the scan's map.
            let mut sums = mem::take(&mut counted.sums);
            sums.whole += changes.whole;
            changes.folders.iter().for_each(|(folder, bytes)| sums.add(folder, *bytes));
            self.memory_bytes = self.memory_bytes + sums.memory_bytes - rule.sums.memory_bytes;
            (rule.sums, rule.progress) = (sums, Progress::Counted);
        }
    }
}
