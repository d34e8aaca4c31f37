//! Counts the bytes stored under each key prefix that has a size limit. A *rule* is a key that sets such a limit. The counts
//! never affect how an entry is applied. Instead, the member that receives a write checks them before proposing the write.
//!
//! A count is the sum of [`cost`] over the prefix's rows in the database, so old revisions are included. Tombstones are not:
//! each follows a put that was counted, and deleting keys must not use up the room that is left for updates.
//! A write adds its rows. A compaction subtracts the rows that it removes, once their removal is committed. So a count
//! always describes exactly the rows that a snapshot of the database would show.
//!
//! The rows that existed before a limit was set are summed by a [`Count`] job, which reads one snapshot of the database on
//! another thread. The changes after that snapshot are summed separately meanwhile, and the two sums are added at the end.

mod claims;
mod count;
mod forecast;
mod prefixes;
mod report;
mod table;

pub use claims::{Claim, Write};
pub use count::Count;
pub use forecast::Forecast;

use crate::Error;
use backend::{Buffer, Ticket};
use bytes::Bytes;
use messages::limits::{Invalid, Pattern, REVISION_BYTES, RULES, Size};
use mvcc::{Collect, KeyRange, KeyValueRef, Mvcc, Scan};
use std::collections::{BTreeMap, VecDeque};
use table::{Progress, Table};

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
    /// True if the existing rows of some limited prefix have yet to be summed, so that a [`Count`] job must be started.
    is_count_due: bool,
    /// While false, as after a restart or a snapshot, writes to a limited prefix wait until its stored bytes have been
    /// counted. [`Limits::settle`] sets it.
    is_settled: bool,
}

impl Limits {
    /// Loads the size limits of key prefixes from the store. The bytes under each prefix remain to be counted, unless
    /// the prefix has no keys.
    pub(crate) fn restore(mvcc: &Mvcc, buffer: &Buffer) -> Result<Limits, Error> {
        let mut scan = Scan::new(KeyRange::prefix(RULES), mvcc.revision(), Collect::Rows(usize::MAX));
        while !scan.done {
            mvcc.step_scan(&mut scan, usize::MAX);
        }

        let mut limits = Limits::default();
        for at in scan.hits.rows {
            let row = mvcc.value(buffer, at).map_err(Error::from_mvcc)?;
            // The error can be dropped: `put_rule` records an invalid limit in `ignored`, from where it is reported.
            let _ = limits.put_rule(KeyValueRef::decode(&row)?, mvcc);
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
        if change.tombstone {
            self.remove_rule(text);
            log::info!(prefix, revision; "removed the limit of a prefix");
            return;
        }

        match self.put_rule(rule, mvcc) {
            Ok(size) => log::info!(prefix, limit:% = size, revision; "set the limit of a prefix"),
            Err(reason) => log::warn!(
                prefix, reason:%, revision, see = "docs/share.md#limit-each-tenant"; "ignoring an invalid limit of a prefix"
            ),
        }
    }

    fn put_rule(&mut self, rule: KeyValueRef<'_>, mvcc: &Mvcc) -> Result<Size, Invalid> {
        let text = &rule.key[RULES.len()..];
        let (pattern, size) = parse(text, rule.value, rule.lease).inspect_err(|reason| {
            self.remove_rule(text);
            self.ignored.insert(text.into(), *reason);
        })?;
        self.ignored.remove(text);

        self.table.set(pattern, size, || {
            // A prefix without keys in the index stores nothing, so it needs no scan to count its bytes. That does not
            // hold during a compaction, which may have dropped keys from the index whose rows are still stored.
            let is_empty =
                mvcc.compactions_queued() == 0 && mvcc.keys_within(&KeyRange::prefix(pattern.base), 1) == 0;
            self.is_count_due |= !is_empty;
            if is_empty { Progress::Counted } else { Progress::Due }
        });
        Ok(size)
    }

    fn remove_rule(&mut self, text: &[u8]) {
        self.ignored.remove(text);
        if let Ok(pattern) = Pattern::parse(text) {
            self.table.remove(pattern);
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
        self.is_count_due
    }

    /// Returns the job that sums the stored bytes of all limited prefixes whose size is not known yet. Only one such
    /// job may run at a time.
    pub(crate) fn begin_count(&mut self, buffer: &mut Buffer) -> Count {
        self.is_count_due = false;
        Count::new(self.table.begin_count(), buffer.view())
    }

    /// Adds the bytes that a finished [`Count`] job has found to the sizes of the limited prefixes. The result has no
    /// effect on limits that were removed meanwhile, or if a snapshot has replaced the state.
    pub fn end_count(&mut self, count: Count) {
        self.table.end_count(count.into_table());
    }

    /// From now on, lets writes to a newly limited prefix proceed while its stored bytes are still being counted, so
    /// that setting a limit stalls no application. Until this is called, such writes wait, so that a prefix cannot
    /// exceed its limit after a restart or a snapshot. Call it once the member has caught up with the cluster, and
    /// knows the sizes of all limited prefixes.
    pub fn settle(&mut self) {
        self.is_settled = true;
    }

    /// The approximate bytes of memory that the limits take, including the sizes tracked for each sub-prefix of a
    /// wildcard limit.
    pub fn bytes(&self) -> usize {
        self.table.bytes()
    }

    /// Counts a write that the size limit of `prefix` has refused. For a wildcard limit, `prefix` is the matching
    /// sub-prefix, as in [`Claim::prefix`].
    pub fn count_refusal(&mut self, prefix: &[u8]) {
        self.table.count_refusal(prefix);
    }
}

/// Parses the key and value that define a size limit. `text` is the key without its prefix `quorate/limits/`. A key
/// with a lease is invalid.
fn parse<'a>(text: &'a [u8], value: &[u8], lease: i64) -> Result<(Pattern<'a>, Size), Invalid> {
    let rule = (Pattern::parse(text)?, Size::of_value(value)?);
    if lease == 0 { Ok(rule) } else { Err(Invalid::Lease) }
}
