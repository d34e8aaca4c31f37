//! Range requests on the applied state.
//!
//! A short range whose rows are in memory is served at once. A longer one walks the index over several turns of the
//! main loop ([`RangeTask`]). If the values are not in memory or exceed half a megabyte, a reader thread builds the
//! response from an immutable [`backend::View`], which compaction does not affect.
//!
//! The revision is fixed when the range begins, so the response is consistent however long it takes.

use super::{
    KvStore, ResponseView,
    draft::{Draft, Part},
    fetch::{RangeFetch, SMALL_BYTES},
    forecast::{Forecast, SHORT_BYTES_MAX},
    reply::{CachedRow, EncodeError, KvReply},
    select,
    task::{RangeStep, RangeTask},
    txn::is_read_only,
    writer,
};
use crate::{Error, Failure};
use bytes::Bytes;
use mvcc::{Revision, Scan};
use proto::etcdserverpb::{RangeRequest, TxnRequest};
use std::cell::Cell;

/// Maximum number of keys and rows in a response that is encoded inline, on the calling thread. Larger ones go to a
/// reader thread.
pub const INLINE_ROWS_MAX: usize = 1000;

/// The result of starting a read: its response, or a task that will produce it.
#[derive(Debug)]
pub enum RangeStart {
    Reply(KvReply),
    /// The read needs more work. Pass the task to [`crate::State::step_range`] until it finishes.
    Task(Box<RangeTask>),
}

/// The response to an executed KV request.
#[derive(Clone, Debug)]
pub enum KvResponse {
    Reply(KvReply),
    /// The values are large or not in memory; run this on a reader thread to get the response.
    Fetch(Box<RangeFetch>),
}

impl From<KvResponse> for RangeStep {
    fn from(response: KvResponse) -> RangeStep {
        match response {
            KvResponse::Reply(reply) => RangeStep::Reply(reply),
            KvResponse::Fetch(fetch) => RangeStep::Fetch(fetch),
        }
    }
}

impl KvStore {
    pub fn range_cached(&mut self, request: &RangeRequest) -> Option<CachedRow<'_>> {
        let revision = self.mvcc.revision();
        if !select::is_one_row(request) || (request.revision > 0 && request.revision != revision) {
            return None;
        }
        Some(CachedRow { revision, row: self.mvcc.read_cached(&request.key)? })
    }

    pub fn range(&mut self, request: RangeRequest) -> Result<RangeStart, Failure> {
        if let Some(reply) = self.range_one(&request)? {
            self.mvcc.count_read(1);
            return Ok(RangeStart::Reply(reply));
        }

        let task = RangeTask::of_range(self, request)?;
        self.begin(task)
    }

    pub fn txn_read(&mut self, request: TxnRequest) -> Result<RangeStart, Failure> {
        assert!(is_read_only(&request), "a transaction that writes goes through the log");
        let task = RangeTask::of_txn(self, request)?;
        self.begin(task)
    }

    fn begin(&mut self, mut task: RangeTask) -> Result<RangeStart, Failure> {
        match self.step_range(&mut task)? {
            RangeStep::Reply(reply) => return Ok(RangeStart::Reply(reply)),
            RangeStep::Again => {}
            // The values must be fetched on a reader thread. `RangeStart` has no variant for that, so store the job in the
            // task, whose next step returns it.
            RangeStep::Fetch(fetch) => task.fetch_later(fetch),
        }
        Ok(RangeStart::Task(Box::new(task)))
    }

    /// The fast path for a plain read of one key. Returns `None` for any other request, if the row must be read from
    /// the disk, or if it is large while memory is short.
    fn range_one(&mut self, request: &RangeRequest) -> Result<Option<KvReply>, Failure> {
        if !select::is_one_row(request) {
            return Ok(None);
        }

        let revision = self.mvcc.revision();
        let at = self.mvcc.readable(request.revision)?;
        let Some(row) = self.mvcc.row(&request.key, at) else {
            return Ok(Some(KvReply::new(revision, Vec::new())));
        };

        let Some(row) = self.buffer.row_without_waiting(row.into()) else { return Ok(None) };
        if self.is_memory_short && row.len() > SMALL_BYTES {
            return Ok(None);
        }

        // The row cache holds only the current version of a key.
        if at == revision {
            self.mvcc.cache_row(&row);
        }
        Ok(Some(KvReply::one(revision, row)))
    }

    /// Scans up to `keys_max` more keys for `request`, and returns how many it walked.
    ///
    /// For a keys-only request, also fills in each key's lease from the lease table, which saves reading the row. This
    /// works only for keys that have not changed since the scan's revision.
    pub(super) fn scan_for(&mut self, request: &RangeRequest, scan: &mut Scan, keys_max: usize) -> usize {
        let found_before = scan.hits.keys.len();
        let walked = self.mvcc.step_scan(scan, keys_max);
        if scan.done {
            self.mvcc.remember_count(scan);
        }
        if !select::needs_rows(request) {
            for info in scan.hits.keys[found_before..].iter_mut().filter(|info| info.is_latest) {
                info.lease = Some(self.leases.of_key(&info.key).unwrap_or(0));
            }
        }
        walked
    }

    /// Builds the response to a put, delete or transaction, or a reader job that will build it. Its `prev_kv` values come
    /// from the revision before the write, so that revision counts among those that the response reads.
    #[inline]
    pub(super) fn respond_to_write(&mut self, draft: Draft) -> Result<KvResponse, Error> {
        // The response to a plain put is only a header.
        if let Part::Put { previous: None } = draft.part {
            return Ok(KvResponse::Reply(KvReply::new(draft.revision, Vec::new())));
        }

        let oldest_revision = draft.oldest_revision_found().unwrap_or(i64::MAX).min(draft.revision - 1);
        self.respond(draft, oldest_revision)
    }

    /// Encodes the response if it is small and its values are in memory; otherwise returns a job for a reader thread.
    /// `oldest_revision` is the lowest revision that the response reads: a compaction up to it removes none of the
    /// response's rows.
    pub(super) fn respond(&mut self, draft: Draft, oldest_revision: i64) -> Result<KvResponse, Error> {
        self.respond_within(draft, oldest_revision, SHORT_BYTES_MAX)
    }

    /// Like [`KvStore::respond`], but leaves a response of more than `inline_bytes_max` to a reader thread.
    #[inline]
    pub(super) fn respond_within(
        &mut self,
        mut draft: Draft,
        oldest_revision: i64,
        inline_bytes_max: usize,
    ) -> Result<KvResponse, Error> {
        let is_long = draft.len() > INLINE_ROWS_MAX;
        if !is_long {
            draft.select();
            let bytes_max = if self.is_memory_short { SMALL_BYTES } else { SHORT_BYTES_MAX };
            match self.encode_inline(&draft, bytes_max.min(inline_bytes_max)) {
                Ok(reply) => return Ok(KvResponse::Reply(reply)),
                Err(EncodeError::Fault(fault)) => return Err(fault),
                Err(EncodeError::TooLarge(_) | EncodeError::Cold) => {}
            }
        }

        let view = ResponseView::new(self.buffer.view(), oldest_revision, is_long);
        Ok(KvResponse::Fetch(Box::new(RangeFetch::new(draft, view))))
    }

    /// Encodes the response on the calling thread. Fails if a row is not in memory, or as soon as the first rows
    /// suggest that the response would exceed `bytes_max`.
    fn encode_inline(&self, draft: &Draft, bytes_max: usize) -> Result<KvReply, EncodeError> {
        let forecast = Forecast::new(draft.len(), bytes_max);
        let rows = Cell::new(0);
        let bytes = Cell::new(0);

        writer::encode(draft, bytes_max, &|at| {
            let row = self.row_in_memory(at)?.ok_or(EncodeError::Cold)?;
            rows.set(rows.get() + 1);
            bytes.set(bytes.get() + row.len());
            match forecast.is_too_large(rows.get(), bytes.get()) {
                true => Err(EncodeError::TooLarge(row.len())),
                false => Ok(row),
            }
        })
    }

    pub(super) fn row(&self, at: Revision) -> Result<Bytes, Error> {
        self.mvcc.value(&self.buffer, at).map_err(Error::from_mvcc)
    }

    /// The encoded KeyValue at a revision; `None` if it would have to be read from the database file.
    pub(super) fn row_in_memory(&self, at: Revision) -> Result<Option<Bytes>, Error> {
        self.mvcc.value_in_memory(&self.buffer, at).map_err(Error::from_mvcc)
    }
}
