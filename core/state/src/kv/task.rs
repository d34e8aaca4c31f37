//! Runs a range or a read-only transaction over several turns of the main loop, so that a long read does not delay applies.
//!
//! A task sees the state as of its start. Filtering, sorting and encoding a large result is left to a reader thread.

use super::{
    KvStore, compare,
    draft::{Draft, Part},
    fetch::RangeFetch,
    reply::KvReply,
    select,
    txn::check_revision,
};
use crate::{Failure, Reject};
use mvcc::{Collect, KeyRange, Revision, Scan};
use proto::etcdserverpb::{Compare, RangeRequest, RequestOp, TxnRequest, request_op::Request};
use std::collections::VecDeque;

/// Maximum number of index keys that a read walks in one turn of the main loop.
pub const KEYS_PER_TURN_MAX: usize = 1000;
/// Maximum number of rows that a read-only transaction's compares read in one turn of the main loop.
const VALUES_PER_TURN_MAX: usize = 100;

/// A read in progress. It pins its revision, so end an abandoned task with [`crate::State::end_range`].
#[derive(Debug)]
pub struct RangeTask {
    /// The original request if the task is a Range; `None` for a transaction.
    request: Option<RangeRequest>,
    /// The store's revision when the task began. The header reports it, and ranges that name no revision read at it.
    revision: i64,
    /// The lowest revision that the task reads, which is pinned against compaction. `None` once the task has ended.
    pinned: Option<i64>,
    /// The compares and branches if the task is a read-only transaction; otherwise `None`.
    txn: Option<Txn>,
    /// The ranges to walk; for a transaction, those of the chosen branch.
    ranges: Vec<PendingRange>,
    scan: Option<Scan>,
    /// The results of the ranges that are finished, in the order of `ranges`.
    found: Vec<Option<Draft>>,
    /// Number of compares evaluated so far. The metrics count each as a range operation.
    compared: u64,
    /// If all keys were found in the task's first step but their values need a reader thread, this is the job for that
    /// thread. The task's next step returns it.
    fetch: Option<Box<RangeFetch>>,
    /// Set if this task reads the long ranges of a write transaction after its apply. It is that transaction's response,
    /// into which the results are inserted.
    written: Option<Draft>,
}

/// A range to be walked.
#[derive(Debug)]
pub(super) struct PendingRange {
    pub request: RangeRequest,
    /// For a range in a write transaction that is read after the apply: the range sees the state just before this revision.
    /// With `None`, it sees the state at the task's start. A revision in the request overrides both.
    pub before: Option<Revision>,
}

#[derive(Debug)]
struct Txn {
    /// The compacted revision when the task began.
    compacted: i64,
    compares: VecDeque<Compare>,
    success: Vec<RequestOp>,
    failure: Vec<RequestOp>,
    succeeded: Option<bool>,
}

/// The result of one step of a read.
#[derive(Debug)]
pub enum RangeStep {
    /// Not finished; step again.
    Again,
    Reply(KvReply),
    /// All keys are found; run this on a reader thread to get the response.
    Fetch(Box<RangeFetch>),
}

impl RangeTask {
    pub(super) fn of_range(store: &mut KvStore, request: RangeRequest) -> Result<RangeTask, Reject> {
        let pinned = store.mvcc.pin(request.revision)?;
        let ranges = vec![PendingRange { request: request.clone(), before: None }];
        Ok(RangeTask { request: Some(request), ..RangeTask::new(store, pinned, None, ranges) })
    }

    /// Starts a task for a read-only transaction. Both branches of `request` must contain only ranges.
    pub(super) fn of_txn(store: &mut KvStore, request: TxnRequest) -> Result<RangeTask, Reject> {
        let current = store.mvcc.revision();
        let compacted = store.mvcc.compact_revision();
        let TxnRequest { compare, success, failure } = request;

        let revisions = success.iter().chain(&failure).filter_map(|op| match &op.request {
            Some(Request::RequestRange(range)) => Some(range.revision),
            _ => None,
        });
        // Pin the lowest readable revision that any range names. Compacted and future revisions are skipped here, because
        // they are an error only if their branch is chosen.
        let lowest = revisions.filter(|at| (compacted.max(1)..current).contains(at)).min();
        let pinned = store.mvcc.pin(lowest.unwrap_or(current))?;

        let txn = Txn { compacted, compares: compare.into(), success, failure, succeeded: None };
        Ok(RangeTask::new(store, pinned, Some(txn), Vec::new()))
    }

    /// Creates the task that reads the long ranges of a write transaction after the transaction has been applied.
    pub(super) fn of_deferred(
        store: &KvStore,
        pinned: i64,
        ranges: Vec<PendingRange>,
        written: Draft,
    ) -> RangeTask {
        RangeTask { written: Some(written), ..RangeTask::new(store, pinned, None, ranges) }
    }

    fn new(store: &KvStore, pinned: i64, txn: Option<Txn>, ranges: Vec<PendingRange>) -> RangeTask {
        RangeTask {
            request: None,
            revision: store.mvcc.revision(),
            pinned: Some(pinned),
            txn,
            ranges,
            scan: None,
            found: Vec::new(),
            compared: 0,
            fetch: None,
            written: None,
        }
    }

    pub(super) fn fetch_later(&mut self, fetch: Box<RangeFetch>) {
        self.fetch = Some(fetch);
    }

    /// Takes the original range request, so that it can be reported when the read ends; `None` for a transaction.
    pub fn take_request(&mut self) -> Option<RangeRequest> {
        self.request.take()
    }

    /// Approximate memory use in bytes.
    pub fn bytes(&self) -> usize {
        let found: usize = self.found.iter().flatten().map(Draft::bytes).sum();
        let waiting = self.fetch.as_ref().map_or(0, |fetch| fetch.bytes());
        found + waiting + self.scan.as_ref().map_or(0, |scan| scan.hits.bytes())
    }

    /// True once the task has finished walking the index, or was ended, and has released its pin against compaction.
    pub fn is_walked(&self) -> bool {
        self.pinned.is_none()
    }

    /// Frees the keys found so far, and restarts the scan. The next steps find the same keys again, because the
    /// revision stays pinned.
    pub fn rewind(&mut self) {
        assert!(!self.is_walked(), "its revision may be compacted");
        self.scan = None;
        self.found.clear();
    }

    /// Records the outcome of a read-only transaction's compares, and queues the ranges of the branch that it selects.
    /// Rejects the transaction if one of those ranges names a compacted or future revision.
    fn choose(&mut self, succeeded: bool) -> Result<(), Reject> {
        let Some(txn) = &mut self.txn else { return Ok(()) };
        txn.succeeded = Some(succeeded);
        self.scan = None;

        let branch = std::mem::take(if succeeded { &mut txn.success } else { &mut txn.failure });
        for op in branch {
            if let Some(Request::RequestRange(range)) = op.request {
                check_revision(&range, self.revision, txn.compacted)?;
                self.ranges.push(PendingRange { request: range, before: None });
            }
        }
        Ok(())
    }

    fn draft(&mut self) -> Draft {
        let found = std::mem::take(&mut self.found);
        if let Some(mut written) = self.written.take() {
            written.fill(&mut found.into_iter().flatten().map(|draft| draft.part));
            return written;
        }

        match &self.txn {
            Some(Txn { succeeded, .. }) => {
                let part = Part::Txn { succeeded: *succeeded == Some(true), responses: found };
                Draft { revision: self.revision, part }
            }
            None => found.into_iter().flatten().next().expect("the one range is walked"),
        }
    }
}

impl KvStore {
    pub fn step_range(&mut self, task: &mut RangeTask) -> Result<RangeStep, Failure> {
        if let Some(fetch) = task.fetch.take() {
            return Ok(RangeStep::Fetch(fetch));
        }

        let step = self.turn(task);
        if !matches!(step, Ok(RangeStep::Again)) {
            self.end_range(task);
        }
        step
    }

    /// Keeps a read that waits for memory from blocking a compaction: releases its pinned revision if that has been
    /// compacted. A Range then restarts at the current revision, or fails if it has asked for the compacted revision. A
    /// transaction cannot restart, so it is ended and the result is false.
    pub fn renew_range(&mut self, task: &mut RangeTask) -> Result<bool, Reject> {
        if task.pinned.is_none_or(|pinned| pinned >= self.mvcc.compact_revision()) {
            return Ok(true);
        }

        self.end_range(task);
        let Some(request) = task.request.take() else { return Ok(false) };
        *task = RangeTask::of_range(self, request)?;
        Ok(true)
    }

    pub fn end_range(&mut self, task: &mut RangeTask) {
        if let Some(pinned) = task.pinned.take() {
            self.mvcc.unpin(pinned);
        }
        task.fetch = None;
    }

    fn turn(&mut self, task: &mut RangeTask) -> Result<RangeStep, Failure> {
        let mut left = KEYS_PER_TURN_MAX;
        while left > 0 {
            let undecided = task.txn.as_ref().is_some_and(|txn| txn.succeeded.is_none());
            let cost = if undecided {
                self.compare(task, left)?
            } else if task.found.len() < task.ranges.len() {
                self.walk(task, left)
            } else {
                // The ranges of a write transaction were already counted in the metrics when it was applied, so do not count
                // them again.
                let ranges = if task.written.is_none() { task.ranges.len() as u64 } else { 0 };
                self.mvcc.count_read(task.compared + ranges);
                let draft = task.draft();
                let oldest_revision = task.pinned.expect("the task has not ended");
                return Ok(self.respond(draft, oldest_revision)?.into());
            };
            left = left.saturating_sub(cost);
        }

        Ok(RangeStep::Again)
    }

    /// Advances the first pending range by up to `keys` keys, and returns the cost in keys.
    fn walk(&mut self, task: &mut RangeTask, keys: usize) -> usize {
        let Some(PendingRange { request, before }) = task.ranges.get(task.found.len()) else { return 0 };
        let scan = task.scan.get_or_insert_with(|| {
            let range = KeyRange::new(request.key.clone(), request.range_end.clone());
            match before {
                Some(before) if request.revision <= 0 => {
                    Scan::before(range, *before, select::collect(request))
                }
                _ => {
                    let revision = if request.revision > 0 { request.revision } else { task.revision };
                    Scan::new(range, revision, select::collect(request))
                }
            }
        });

        let walked = self.scan_for(request, scan, keys);
        if scan.done {
            let hits = std::mem::take(&mut scan.hits);
            task.found.push(Some(Draft::range(task.revision, request.clone(), hits)));
            task.scan = None;
        } else {
            select::prune(request, &mut scan.hits);
        }

        // Add one for the range itself, so that a step handles a bounded number of ranges even if they are empty.
        walked + 1
    }

    /// Evaluates part of the first pending compare. `keys` is the work allowed and the result is the work done, both
    /// counted in index keys walked. Reading a row counts as several keys.
    fn compare(&mut self, task: &mut RangeTask, keys: usize) -> Result<usize, Failure> {
        let Some(compare) = task.txn.as_ref().and_then(|txn| txn.compares.front()) else {
            task.choose(true)?;
            return Ok(0);
        };

        let price = if compare::needs_rows(compare) { KEYS_PER_TURN_MAX / VALUES_PER_TURN_MAX } else { 1 };
        let scan = task.scan.get_or_insert_with(|| {
            Scan::new(compare::range(compare), task.revision, Collect::Keys(usize::MAX))
        });
        let walked = self.mvcc.step_scan(scan, keys.div_ceil(price));

        let found = std::mem::take(&mut scan.hits.keys);
        let holds = if scan.done && scan.hits.count == 0 {
            compare::absent_holds(compare)
        } else {
            compare::keys_hold(compare, &found, &|at| self.row(at))?
        };

        if !holds || scan.done {
            task.compared += 1;
        }
        if !holds {
            task.choose(false)?;
        } else if scan.done {
            task.scan = None;
            if let Some(txn) = &mut task.txn {
                txn.compares.pop_front();
            }
        }
        Ok((walked + 1) * price)
    }
}
