//! The write transaction of one log entry.

use crate::{
    Collect, Error, Hits, KeyInfo, KeyRange, Mvcc, Revision, Scan,
    row::{self, KeyValueRef},
};
use backend::{Buffer, row_key::RowKey};
use bytes::Bytes;
use std::{cell::Cell, ops::Add};

/// A change made by a [`Write`]: one row, and the event watchers see.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub revision: Revision,
    pub tombstone: bool,
    /// The encoded `mvccpb.KeyValue`, as stored. For a tombstone, only its key is set.
    pub kv: Bytes,
    /// True for a put that created the key (create revision = mod revision).
    pub created: bool,
    /// The length of the user's value in `kv`.
    pub value_bytes: u32,
}

impl Change {
    /// The user's key.
    pub fn key(&self) -> &[u8] {
        row::user_key(&self.kv)
    }
}

/// Operation counters since the store was opened, counted as for etcd's metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Operations {
    pub ranges: u64,
    pub puts: u64,
    /// Bytes of the keys and values put.
    pub put_bytes: u64,
    /// Delete operations, including those that matched no key.
    pub deletes: u64,
    /// Transactions of more than one operation.
    pub txns: u64,
}

impl Add for Operations {
    type Output = Operations;
    fn add(self, other: Operations) -> Operations {
        Operations {
            ranges: self.ranges + other.ranges,
            puts: self.puts + other.puts,
            put_bytes: self.put_bytes + other.put_bytes,
            deletes: self.deletes + other.deletes,
            txns: self.txns + other.txns,
        }
    }
}

impl Operations {
    pub(crate) fn count_read(&mut self, ranges: u64) {
        self.count(ranges, 0, 0);
    }

    /// Adds the operations of one transaction.
    fn count(&mut self, ranges: u64, puts: u64, deletes: u64) {
        self.ranges += ranges;
        self.puts += puts;
        self.deletes += deletes;
        self.txns += u64::from(ranges + puts + deletes > 1);
    }
}

/// Maximum capacity that the vector `Mvcc::changes` retains between log entries, in elements.
const CHANGES_KEPT_MAX: usize = 1024;

/// The write transaction of one entry. Its reads see its own changes, which [`Mvcc::changes`] returns afterwards.
///
/// There is no rollback, so validate everything first. A write that has made changes must be finished with
/// [`Write::end`]; dropping it panics.
#[derive(Debug)]
pub struct Write<'a> {
    mvcc: &'a mut Mvcc,
    buffer: &'a mut Buffer,
    /// Number of changes so far, which is also the next sub-revision.
    next_sub: i64,
    /// Number of range operations that [`Write::count`] has not yet added to the store's metrics.
    ranges: Cell<u64>,
    /// Number of puts that [`Write::count`] has not yet added to the store's metrics.
    puts: u64,
    /// Number of delete operations that [`Write::count`] has not yet added to the store's metrics.
    deletes: u64,
}

impl Mvcc {
    /// Begins the write transaction of a log entry.
    pub fn write<'a>(&'a mut self, buffer: &'a mut Buffer) -> Write<'a> {
        self.clear_changes();
        Write { mvcc: self, buffer, next_sub: 0, ranges: Cell::new(0), puts: 0, deletes: 0 }
    }

    /// Counts a read-only transaction of `ranges` range operations.
    pub fn count_read(&mut self, ranges: u64) {
        self.operations.count_read(ranges);
    }

    pub fn operations(&self) -> Operations {
        self.operations
    }

    /// The changes of the last write, in sub-revision order.
    pub fn changes(&self) -> &[Change] {
        &self.changes
    }

    /// Clears [`Mvcc::changes`]. Call it before applying an entry that might not write, so that the previous entry's
    /// changes are not reported again.
    pub fn clear_changes(&mut self) {
        self.changes.clear();
        self.changes.shrink_to(CHANGES_KEPT_MAX);
        self.replaced.clear();
        self.replaced.shrink_to(CHANGES_KEPT_MAX);
    }

    /// The row that the put at revision `change` has replaced, for `prev_kv`. Returns `None` unless that put belongs to
    /// the last write and the old row was in the row cache.
    pub(crate) fn replaced_row(&self, change: Revision) -> Option<&Bytes> {
        let (_, row) = &self.replaced[self.replaced.binary_search_by_key(&change, |(at, _)| *at).ok()?];
        // Nested transactions can put a key twice in one revision. The row of the first put is not a valid `prev_kv`
        // for the second.
        KeyValueRef::decode(row).is_ok_and(|old| old.mod_revision < change.main).then_some(row)
    }
}

impl Write<'_> {
    /// Raises the store's revision to `revision`, unless it is higher. A put must follow, because a start takes the
    /// revision from the last row.
    pub fn raise(&mut self, revision: i64) {
        assert!(!self.changed(), "all changes of a write share their revision");
        self.mvcc.current = self.mvcc.current.max(revision);
    }

    /// Puts a key at the next sub-revision. To get its previous state, call `find` first.
    pub fn put(&mut self, key: &[u8], value: &[u8], lease: i64) {
        self.puts += 1;
        self.mvcc.operations.put_bytes += (key.len() + value.len()) as u64;

        let at = self.next();
        let now = self.mvcc.index.put(key, at);
        let kv = self.mvcc.rows.put(&KeyValueRef {
            key,
            create_revision: now.created,
            mod_revision: at.main,
            version: now.version,
            value,
            lease,
        });

        // If the row cache has the key's previous row, save that row in `replaced`, so that a watcher with `prev_kv`
        // need not read it from the file.
        let Mvcc { row_cache, rows, replaced, .. } = self.mvcc;
        if let Some(old) = row_cache.replace(key, &kv, |old| rows.copy(old)) {
            replaced.push((at, old));
        }

        self.buffer.put_row(at.into(), kv.clone());
        self.mvcc.changes.push(Change {
            revision: at,
            tombstone: false,
            kv,
            created: now.created == at.main,
            value_bytes: value.len() as u32,
        });
        self.next_sub += 1;
    }

    /// Deletes every live key of the range in key order, and returns their number. `on_delete` receives each key and
    /// the revision of its last row.
    pub fn delete_range(&mut self, range: &KeyRange, mut on_delete: impl FnMut(&[u8], Revision)) -> usize {
        self.deletes += 1;
        let mut at = self.next();
        let Mvcc { index, rows, row_cache, changes, .. } = &mut *self.mvcc;
        let before = at.sub;

        index.delete_range(range, |key, last| {
            let kv = rows.tombstone(key);
            row_cache.evict(key);
            self.buffer.put_row(RowKey { tombstone: true, ..at.into() }, kv.clone());
            on_delete(key, last.modified);
            changes.push(Change { revision: at, tombstone: true, kv, created: false, value_bytes: 0 });

            let tombstone = at;
            at.sub += 1;
            tombstone
        });

        self.next_sub = at.sub;
        (at.sub - before) as usize
    }

    /// The revision that reads in this transaction see: the store's current revision, plus 1 once something has
    /// changed.
    pub fn revision(&self) -> i64 {
        self.mvcc.current + i64::from(self.changed())
    }

    pub fn changed(&self) -> bool {
        self.next_sub > 0
    }

    pub fn find(&self, key: &Bytes) -> Option<KeyInfo> {
        let found = self.mvcc.index.find(key, self.revision())?;
        Some(KeyInfo::new(key.clone(), found))
    }

    /// The revision of the row that holds the key's value. Cheaper than [`Write::find`].
    pub fn row(&self, key: &[u8]) -> Option<Revision> {
        self.mvcc.row(key, self.revision())
    }

    /// Scans the range at `revision`. If `revision <= 0`, scans the latest state, including this write's changes.
    pub fn range(&self, range: KeyRange, revision: i64, collect: Collect) -> Hits {
        let revision = if revision <= 0 { self.revision() } else { revision };
        self.count_range();
        let mut scan = Scan::new(range, revision, collect);
        while !scan.done {
            self.mvcc.step_scan(&mut scan, usize::MAX);
        }
        scan.hits
    }

    pub fn value(&self, revision: Revision) -> Result<Bytes, Error> {
        self.mvcc.value(self.buffer, revision)
    }

    /// Counts the index keys in a range, including deleted ones, up to `max`.
    pub fn keys_within(&self, range: &KeyRange, max: usize) -> usize {
        self.mvcc.keys_within(range, max)
    }

    /// Counts one range operation for the metrics. Call it for a read that does not use [`Write::range`].
    pub fn count_range(&self) {
        self.ranges.set(self.ranges.get() + 1);
    }

    /// Adds the operations that this write has made since the last call of this method to the store's metrics, where
    /// they count as one transaction.
    pub fn count(&mut self) {
        let puts = std::mem::take(&mut self.puts);
        let deletes = std::mem::take(&mut self.deletes);
        self.mvcc.operations.count(self.ranges.take(), puts, deletes);
    }

    /// Ends the write: raises the current revision if anything changed.
    pub fn end(mut self) {
        self.count();
        self.mvcc.current += i64::from(self.changed());
        // Mark the write as unchanged, because `drop` panics for a write that has changes.
        self.next_sub = 0;
    }

    /// The revision that the next change will get.
    pub fn next(&self) -> Revision {
        Revision { main: self.mvcc.current + 1, sub: self.next_sub }
    }
}

impl Drop for Write<'_> {
    fn drop(&mut self) {
        // Skip the check while unwinding, because a second panic would hide the first.
        assert!(!self.changed() || std::thread::panicking(), "a write is ended, not dropped");
    }
}
