//! Reads taken in turns, so that a long one never holds up applies: a range, or a transaction of ranges.
//!
//! Everything in one is read as the state was when it began. Filtering, sorting and encoding what is long is left to a
//! reader thread.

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

/// Index keys walked in one turn.
pub const KEYS_PER_TURN_MAX: usize = 1000;
/// Keys whose values a transaction compares in one turn.
const VALUES_PER_TURN_MAX: usize = 100;

/// A read that has begun and is not answered yet. It pins its revision; a task that is given up must be ended with
/// [`State::end_range`].
#[derive(Debug)]
pub struct RangeTask {
    /// A range alone, as it was asked for.
    request: Option<RangeRequest>,
    /// The store's when the task began: in the header, and read at unless a range names another.
    revision: i64,
    /// The lowest revision that is read; `None` when the task is over.
    pinned: Option<i64>,
    /// `None` for a range alone.
    txn: Option<Txn>,
    /// Of the chosen branch, still to be walked.
    ranges: VecDeque<PendingRange>,
    scan: Option<Scan>,
    found: Vec<Option<Draft>>,
    /// Ranges read, compares' too.
    walked: u64,
    /// All is found, and waits to be taken by the next step.
    fetch: Option<Box<RangeFetch>>,
    /// Of a transaction that has written, whose ranges these are.
    written: Option<Draft>,
}

/// A range to be walked.
#[derive(Debug)]
pub(super) struct PendingRange {
    pub request: RangeRequest,
    /// Unless it names a revision itself, it sees the keys as they were before this change; `None`: as when the task began.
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

/// What a turn achieved.
#[derive(Debug)]
pub enum RangeStep {
    /// Not through yet: step again.
    Again,
    Reply(KvReply),
    /// All keys are found: run this on a reader thread for the reply.
    Fetch(Box<RangeFetch>),
}

impl RangeTask {
    pub(super) fn of_range(store: &mut KvStore, request: RangeRequest) -> Result<RangeTask, Reject> {
        let pinned = store.mvcc.pin(request.revision)?;
        let pending = Some(request.clone());
        let ranges = VecDeque::from([PendingRange { request, before: None }]);
        Ok(RangeTask { request: pending, ..RangeTask::new(store, pinned, None, ranges) })
    }

    /// `request` has but ranges in both branches.
    pub(super) fn of_txn(store: &mut KvStore, request: TxnRequest) -> Result<RangeTask, Reject> {
        let (current, compacted) = (store.mvcc.revision(), store.mvcc.compact_revision());
        let TxnRequest { compare, success, failure } = request;
        let revisions = success.iter().chain(&failure).filter_map(|op| match &op.request {
            Some(Request::RequestRange(range)) => Some(range.revision),
            _ => None,
        });
        // What cannot be read is refused when its branch is chosen.
        let lowest = revisions.filter(|at| (compacted.max(1)..current).contains(at)).min();
        let pinned = store.mvcc.pin(lowest.unwrap_or(current))?;
        let txn = Txn { compacted, compares: compare.into(), success, failure, succeeded: None };
        Ok(RangeTask::new(store, pinned, Some(txn), VecDeque::new()))
    }

    /// What a transaction has left to be read.
    pub(super) fn of_deferred(
        store: &KvStore,
        pinned: i64,
        ranges: Vec<PendingRange>,
        written: Draft,
    ) -> RangeTask {
        RangeTask { written: Some(written), ..RangeTask::new(store, pinned, None, ranges.into()) }
    }

    fn new(store: &KvStore, pinned: i64, txn: Option<Txn>, ranges: VecDeque<PendingRange>) -> RangeTask {
        let revision = store.mvcc.revision();
        RangeTask {
            request: None,
            revision,
            pinned: Some(pinned),
            txn,
            ranges,
            scan: None,
            found: Vec::new(),
            walked: 0,
            fetch: None,
            written: None,
        }
    }

    pub(super) fn fetch_later(&mut self, fetch: Box<RangeFetch>) {
        self.fetch = Some(fetch);
    }

    /// What a range was asked for, for whoever tells of it when it is over; `None` for a transaction.
    pub fn take_request(&mut self) -> Option<RangeRequest> {
        self.request.take()
    }

    /// Memory it holds, about.
    pub fn bytes(&self) -> usize {
        let found: usize = self.found.iter().flatten().map(Draft::bytes).sum();
        let waiting = self.fetch.as_ref().map_or(0, |fetch| fetch.bytes());
        found + waiting + self.scan.as_ref().map_or(0, |scan| scan.hits.bytes())
    }

    /// The compares have decided: the ranges of this branch are walked next, or one of them refuses all.
    fn choose(&mut self, succeeded: bool) -> Result<(), Reject> {
        let Some(txn) = &mut self.txn else { return Ok(()) };
        txn.succeeded = Some(succeeded);
        self.scan = None;
        let branch = std::mem::take(if succeeded { &mut txn.success } else { &mut txn.failure });
        for op in branch {
            if let Some(Request::RequestRange(range)) = op.request {
                check_revision(&range, self.revision, txn.compacted)?;
                self.ranges.push_back(PendingRange { request: range, before: None });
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
            } else if !task.ranges.is_empty() {
                self.walk(task, left)
            } else {
                let draft = task.draft();
                self.mvcc.count_read(task.walked);
                return Ok(self.respond(draft)?.into());
            };
            left = left.saturating_sub(cost);
        }
        Ok(RangeStep::Again)
    }

    /// Walks some keys of the first range; what it cost in keys.
    fn walk(&mut self, task: &mut RangeTask, keys: usize) -> usize {
        let Some(PendingRange { request, before }) = task.ranges.front() else { return 0 };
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
            let pending = task.ranges.pop_front();
            task.found
                .extend(pending.map(|pending| Some(Draft::range(task.revision, pending.request, hits))));
            task.scan = None;
            // Those of a transaction that writes are counted with it.
            task.walked += u64::from(task.written.is_none());
        }
        walked + 1
    }

    /// Looks at some keys of the first compare that is left; what it cost in keys.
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
        task.walked += u64::from(!holds || scan.done);
        if !holds {
            task.choose(false)?;
        } else if scan.done {
            task.scan = None;
            task.txn.as_mut().and_then(|txn| txn.compares.pop_front());
        }
        Ok((walked + 1) * price)
    }
}
