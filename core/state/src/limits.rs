//! Counts the bytes stored under each key prefix that has a size limit. A *rule* is a key that sets such a limit. The counts
//! never affect how an entry is applied. Instead, the member that receives a write checks them before proposing the write.
//!
//! A count is the sum of [`cost`] over the prefix's rows in the database, so old revisions are included. Tombstones are not:
//! each follows a put that was counted, and deleting keys must not use up the room that is left for updates.
//! A write adds its rows. A compaction subtracts the rows that it removes, once their removal is committed. So a count
//! always describes exactly the rows that a snapshot of the database would show.
//!
//! After a start or a snapshot, the counts come from the index and the sizes that its scan has recorded, so they are ready
//! with the state. For a rule that is set later, a [`Count`] job sums the existing rows from one snapshot of the database
//! on another thread. The changes after that snapshot are summed meanwhile, and the two sums are added at the end. No write
//! waits for a count.

mod claims;
mod count;
mod forecast;
mod gain;
mod patterns;
mod prefixes;
mod refusals;
mod report;
mod table;

pub(crate) use claims::covers;
pub use claims::{Claim, Write};
pub use count::Count;
pub use forecast::Forecast;
pub use gain::{Gain, GainRead, GainStep};

use crate::{Error, rows};
use backend::{Buffer, Ticket};
use bytes::Bytes;
use messages::limits::{Invalid, Pattern, REVISION_BYTES, RULES, Setting};
use mvcc::{KeyRange, KeyValueRef, Mvcc, PutWalk, ValueSizes};
use refusals::Refusals;
use std::collections::{BTreeMap, VecDeque};
use table::Table;
use units::Time;

/// The bytes that one revision of a key counts against the size limit of its prefix.
#[inline]
pub fn cost(key: &[u8], value_bytes: usize) -> u64 {
    REVISION_BYTES + key.len() as u64 + value_bytes as u64
}

/// The size limits on key prefixes, and the bytes stored under each limited prefix. Each limit is defined by a *rule*:
/// a key under the reserved prefix `quorate/limits/` ([`RULES`]).
#[derive(Debug, Default)]
pub struct Limits {
    table: Table,
    /// The keys under `quorate/limits/` that do not define a valid size limit, each without that prefix and with the reason.
    ignored: BTreeMap<Box<[u8]>, Invalid>,
    /// The rows that a compaction has deleted, grouped by the backend batch that holds the deletes. They still count
    /// against their prefixes' size limits until that batch is committed.
    removed: VecDeque<(Ticket, Vec<Bytes>)>,
    refusals: Refusals,
}

impl Limits {
    /// Loads the size limits of key prefixes from a store that has just been restored, and sums the bytes under them.
    pub(crate) fn restore(mvcc: &Mvcc, buffer: &Buffer, sizes: &ValueSizes) -> Result<Limits, Error> {
        let mut limits = Limits::default();
        for row in rows::under(mvcc, buffer, RULES) {
            let row = row?;
            // The error can be dropped: `put_rule` records an invalid limit in `ignored`, from where it is reported.
            let _ = limits.put_rule(KeyValueRef::decode(&row)?, |_| false);
        }

        // After sorting, the prefixes that another one encloses directly follow it.
        let mut bases: Vec<_> =
            limits.table.rules().iter().map(|(pattern, _)| pattern.base.to_vec()).collect();
        bases.sort_unstable();
        bases.dedup_by(|inner, outer| inner.starts_with(outer));
        for base in bases {
            PutWalk::new(KeyRange::prefix(&base), mvcc.revision()).step(mvcc, usize::MAX, |put| {
                if let Some(value_bytes) = sizes.get(put.at).filter(|_| !put.key.starts_with(RULES)) {
                    limits.table.add(put.key, cost(put.key, value_bytes) as i64);
                }
            });
        }
        Ok(limits)
    }

    /// True if no key exists under `quorate/limits/`, so that no size limit is defined, not even an invalid one.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.table.is_empty() && self.ignored.is_empty()
    }

    /// Adds the rows that the last applied entry has written to the sizes of the limited prefixes. Also sets or removes
    /// the limits whose keys the entry has changed.
    #[inline]
    pub(crate) fn observe(&mut self, mvcc: &Mvcc) {
        for change in mvcc.changes() {
            let key = change.key();
            if key.starts_with(RULES) {
                self.change_rule(change, mvcc);
            } else if !self.table.is_empty() && !change.tombstone {
                self.table.add(key, cost(key, change.value_bytes as usize) as i64);
            }
        }
    }

    #[cold]
    fn change_rule(&mut self, change: &mvcc::Change, mvcc: &Mvcc) {
        let Ok(rule) = KeyValueRef::decode(&change.kv) else { return };
        let text = &rule.key[RULES.len()..];
        let (prefix, revision) = (report::show(text), change.revision.main);
        // A prefix without keys in the index stores nothing, so it needs no scan to count its bytes. That does not hold
        // during a compaction, which may have dropped keys from the index whose rows are still stored.
        let has_rows =
            |base: &[u8]| mvcc.compactions_queued() > 0 || mvcc.keys_within(&KeyRange::prefix(base), 1) > 0;
        if change.tombstone {
            self.remove_rule(text, has_rows);
            log::info!(prefix, revision; "removed the limit of a prefix");
            return;
        }

        match self.put_rule(rule, has_rows) {
            Ok(setting) => log::info!(prefix, limit:% = setting, revision; "set the limit of a prefix"),
            Err(reason) => log::warn!(
                prefix, reason:%, revision, see = "docs/share.md#limit-each-tenant"; "ignoring an invalid limit of a prefix"
            ),
        }
    }

    /// `has_rows` says whether rows may be stored under a prefix.
    fn put_rule(
        &mut self,
        rule: KeyValueRef<'_>,
        has_rows: impl Fn(&[u8]) -> bool,
    ) -> Result<Setting, Invalid> {
        let text = &rule.key[RULES.len()..];
        let (pattern, setting) = parse(text, rule.value, rule.lease).inspect_err(|reason| {
            self.remove_rule(text, &has_rows);
            self.ignored.insert(text.into(), *reason);
        })?;
        self.ignored.remove(text);
        self.table.set(pattern, Some(setting), has_rows(pattern.base));
        Ok(setting)
    }

    fn remove_rule(&mut self, text: &[u8], has_rows: impl Fn(&[u8]) -> bool) {
        self.ignored.remove(text);
        if let Ok(pattern) = Pattern::parse(text) {
            self.table.set(pattern, None, has_rows(pattern.base));
        }
    }

    /// Records rows that a compaction has deleted. Their bytes are subtracted from the sizes of the limited prefixes
    /// once the backend batch `ticket` is committed.
    pub(crate) fn on_removed(&mut self, ticket: Ticket, rows: Vec<Bytes>) {
        if !rows.is_empty() {
            self.removed.push_back((ticket, rows));
        }
    }

    pub(crate) fn on_committed(&mut self, buffer: &Buffer) {
        while self.removed.front().is_some_and(|(ticket, _)| buffer.is_committed(*ticket)) {
            let rows = self.removed.pop_front().filter(|_| !self.table.is_empty());
            for row in rows.iter().flat_map(|(_, rows)| rows) {
                self.table.add_row(row, -1);
            }
        }
    }

    #[inline]
    pub fn is_count_due(&self) -> bool {
        self.table.is_count_due()
    }

    /// Returns the job that sums the stored bytes of all limited prefixes whose size is not known yet. Only one such
    /// job may run at a time.
    pub(crate) fn begin_count(&mut self, buffer: &mut Buffer) -> Count {
        Count::new(self.table.begin_count(), buffer.view())
    }

    /// Adds the bytes that a finished [`Count`] job has found to the sizes of the limited prefixes. The result has no
    /// effect on limits that were removed meanwhile, or if a snapshot has replaced the state.
    pub fn end_count(&mut self, count: Count) {
        self.table.end_count(count.into_table());
    }

    /// The approximate bytes of memory that the limits take, including the sizes tracked for each sub-prefix of a
    /// wildcard limit.
    pub fn bytes(&self) -> usize {
        self.table.bytes()
    }

    /// Records that the limit of the claim's prefix has refused a write.
    pub fn count_refusal(&mut self, claim: &Claim<'_>, now: Time) {
        self.refusals.add(claim.prefix, claim.limit_bytes, now);
    }
}

/// Parses the key and value that define a size limit. `text` is the key without its prefix `quorate/limits/`. A key
/// with a lease is invalid.
fn parse<'a>(text: &'a [u8], value: &[u8], lease: i64) -> Result<(Pattern<'a>, Setting), Invalid> {
    let rule = (Pattern::parse(text)?, Setting::of_value(value)?);
    if lease == 0 { Ok(rule) } else { Err(Invalid::Lease) }
}
