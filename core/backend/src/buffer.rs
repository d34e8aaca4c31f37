//! Buffers the changes of applied entries until the committer has made them durable.
//!
//! A row is encoded once, into the buffer. Changes collect in the *open* batch until the member *seals* it, together
//! with the consistent index, and hands it to the committer.

use crate::{
    Batch, Bucket, Op, ReadTx, Result, View,
    row_key::{RowKey, TOMBSTONE_BYTES},
    rows::Rows,
};
use bytes::Bytes;
use std::collections::VecDeque;

/// The bytes that a row of the `key` bucket takes in its leaf besides its value: its key, and bolt's element header.
const ROW_OVERHEAD_BYTES: u64 = TOMBSTONE_BYTES as u64 + 16;

/// Marks a point in the sequence of buffered changes. [`Buffer::is_committed`] tells whether all changes before it are committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket(u64);

/// Uncommitted changes on top of a read transaction of the last commit. The state machine owns the buffer,
/// and reads and writes the backend only through it.
///
/// Rows of the `key` bucket stay readable here until they are committed. The other buckets are write-only here, because
/// their owners keep the contents in memory.
#[derive(Debug)]
pub struct Buffer {
    /// A read transaction of the last commit.
    read_tx: ReadTx,
    /// The batch that is being filled: new changes are added to it.
    open: Batch,
    is_urgent: bool,
    /// For each key of the `meta` bucket that the current batch puts, the index of that put in `open.ops`. Another put of
    /// the same key overwrites it there, so the consistent index, for example, is written only once per batch.
    meta_ops: Vec<usize>,
    /// The rows of the `key` bucket that are not committed yet.
    rows: Rows,
    /// The batches that were handed to the committer and are not committed yet, oldest first.
    sealed: VecDeque<Sealed>,
    committed_batches: u64,
    written_bytes: u64,
    /// The total bytes of `key` rows that were put into this buffer and have been committed.
    committed_bytes: u64,
}

/// Describes a batch that was handed to the commit thread and is not committed yet.
#[derive(Debug)]
struct Sealed {
    /// The number of row vectors (segments) that this batch has in the buffer's [`Rows`]. They are dropped when the batch
    /// is committed.
    segments: usize,
    /// The total bytes of `key` rows ever buffered ([`Buffer::written_bytes`]) at the time this batch was handed to the
    /// committer.
    written_bytes: u64,
}

impl Buffer {
    pub fn new(read_tx: ReadTx) -> Buffer {
        Buffer {
            read_tx,
            open: Batch::default(),
            is_urgent: false,
            meta_ops: Vec::new(),
            rows: Rows::default(),
            sealed: VecDeque::new(),
            committed_batches: 0,
            written_bytes: 0,
            committed_bytes: 0,
        }
    }

    /// Adds a row to the `key` bucket. Panics unless row keys ascend.
    pub fn put_row(&mut self, at: RowKey, value: Bytes) {
        self.written_bytes += value.len() as u64 + ROW_OVERHEAD_BYTES;
        self.rows.push(at, value);
    }

    /// Puts a row into any bucket except `key`.
    pub fn put(&mut self, bucket: Bucket, key: Bytes, value: Bytes) {
        match bucket {
            Bucket::Key => panic!("rows of the key bucket are put by their revision"),
            Bucket::Meta => self.put_meta(key, value),
            _ => self.open.put(bucket, key, value),
        }
    }

    /// Deletes a row. Panics for a row of the `key` bucket that is not committed yet.
    pub fn delete(&mut self, bucket: Bucket, key: Bytes) {
        match bucket {
            Bucket::Key => {
                let uncommitted = RowKey::decode(&key).is_some_and(|at| self.rows.get(at).is_some());
                assert!(!uncommitted, "deletes a row that is not committed");
            }
            Bucket::Meta => self.forget_meta(&key),
            _ => {}
        }

        self.is_urgent |= bucket != Bucket::Lease;
        self.open.delete(bucket, key);
    }

    /// A row of the `key` bucket: from memory if it is not committed yet, else from the file.
    pub fn row(&self, at: RowKey) -> Result<Option<Bytes>> {
        match self.rows.get(at) {
            Some(value) => Ok(Some(value.clone())),
            None => self.read_tx.get(Bucket::Key.name(), at.encode(&mut [0; TOMBSTONE_BYTES])),
        }
    }

    /// Like [`Buffer::row`], without I/O. The outer `None` means that the file would have to be read.
    pub fn row_in_memory(&self, at: RowKey) -> Option<Option<Bytes>> {
        match self.rows.get(at) {
            Some(value) => Some(Some(value.clone())),
            None => self.read_tx.get_in_memory(Bucket::Key.name(), at.encode(&mut [0; TOMBSTONE_BYTES])),
        }
    }

    /// Like [`Buffer::row`], but returns `None` also if the read would wait for the disk or fail.
    pub fn row_without_waiting(&self, at: RowKey) -> Option<Bytes> {
        match self.rows.get(at) {
            Some(value) => Some(value.clone()),
            None => {
                self.read_tx.get_without_waiting(Bucket::Key.name(), at.encode(&mut [0; TOMBSTONE_BYTES]))?
            }
        }
    }

    /// Main revision of the oldest uncommitted row of the `key` bucket.
    pub fn first_uncommitted(&self) -> Option<i64> {
        self.rows.first_main()
    }

    /// Number of buffered changes that have not been handed to the committer yet.
    pub fn pending(&self) -> usize {
        self.open.ops.len() + self.rows.open()
    }

    /// The bytes of all rows of the `key` bucket that were ever put into this buffer.
    #[inline]
    pub fn written_bytes(&self) -> u64 {
        self.written_bytes
    }

    /// The bytes of the buffered rows of the `key` bucket that are not committed to the file yet.
    #[inline]
    pub fn uncommitted_bytes(&self) -> u64 {
        self.written_bytes - self.committed_bytes
    }

    /// The bytes of the buffered rows of the `key` bucket that have not been handed to the committer yet.
    #[inline]
    pub fn open_bytes(&self) -> u64 {
        self.written_bytes - self.sealed.back().map_or(self.committed_bytes, |batch| batch.written_bytes)
    }

    /// True if the buffered changes should be committed without waiting for the commit interval, because they delete
    /// something other than a lease. That is a member, a user, an alarm, or compacted rows; a compaction waits until its
    /// deletions are committed. Safety never depends on this, because the WAL makes every change durable.
    pub fn is_urgent(&self) -> bool {
        self.is_urgent
    }

    /// Number of batches that were handed to the committer and are not committed yet.
    pub fn sealed(&self) -> usize {
        self.sealed.len()
    }

    /// Returns a ticket for the changes made so far. [`Buffer::is_committed`] tells when they are committed.
    pub fn ticket(&self) -> Ticket {
        Ticket(self.committed_batches + self.sealed.len() as u64)
    }

    /// Whether every change that was made before `ticket` was obtained is committed.
    pub fn is_committed(&self, ticket: Ticket) -> bool {
        if self.committed_batches > ticket.0 {
            return true;
        }

        // The ticket refers to the batch that is being filled. If that batch is empty and all earlier ones are committed,
        // there is nothing to wait for: an empty batch is never committed.
        ticket == self.ticket() && self.sealed.is_empty() && self.pending() == 0
    }

    /// Ends the batch that is being filled, and returns it for the committer; `None` if it is empty. The returned batches
    /// must be committed in order.
    pub fn seal(&mut self) -> Option<Batch> {
        if self.pending() == 0 {
            return None;
        }

        let rows = self.rows.seal();
        self.sealed.push_back(Sealed { segments: rows.len(), written_bytes: self.written_bytes });
        self.meta_ops.clear();
        self.is_urgent = false;
        Some(Batch { rows, ..std::mem::take(&mut self.open) })
    }

    /// Records that the committer has finished the oldest of the batches that it was given. `read_tx` is a read transaction
    /// of that commit.
    pub fn committed(&mut self, read_tx: ReadTx) {
        let batch = self.sealed.pop_front().expect("every commit is of a sealed batch");
        self.rows.drop_front(batch.segments);
        self.committed_bytes = batch.written_bytes;
        self.committed_batches += 1;
        self.read_tx = read_tx;
    }

    /// Switches to a read transaction of the defragmented file, which has the same contents as the current one.
    pub fn defragmented(&mut self, read_tx: ReadTx) {
        self.read_tx = read_tx;
    }

    /// A read transaction of the last commit. It does not see the buffered changes.
    pub fn read_tx(&self) -> &ReadTx {
        &self.read_tx
    }

    /// An immutable view for reader threads: the last commit, plus the uncommitted rows of the `key` bucket.
    pub fn view(&mut self) -> View {
        View::new(self.read_tx.clone(), self.rows.segments())
    }

    fn put_meta(&mut self, key: Bytes, value: Bytes) {
        for &index in &self.meta_ops {
            if let Op::Put { key: known, value: last, .. } = &mut self.open.ops[index]
                && *known == key
            {
                *last = value;
                return;
            }
        }

        self.meta_ops.push(self.open.ops.len());
        self.open.put(Bucket::Meta, key, value);
    }

    /// Call this when `key` is deleted from the `meta` bucket, so that a later put of it is appended to the batch.
    /// Otherwise that put would overwrite the batch's earlier put in place, and so take effect before the delete.
    fn forget_meta(&mut self, key: &Bytes) {
        let ops = &self.open.ops;
        self.meta_ops.retain(|&index| !matches!(&ops[index], Op::Put { key: known, .. } if known == key));
    }
}
