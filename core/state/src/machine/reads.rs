//! The public interface for reading keys. The reads are implemented in [`crate::kv`].

use super::State;
use crate::{
    Failure,
    kv::{CachedRow, RangeAnswer, RangeStep, RangeStream, RangeTask, StreamStep, Unread},
};
use proto::etcdserverpb::{RangeRequest, TxnRequest};

impl State {
    /// The hot path of a read: one key, whose row was read lately. `None`: [`State::range`] answers.
    pub fn range_recent(&mut self, request: &RangeRequest) -> Option<CachedRow<'_>> {
        self.store.range_recent(request)
    }

    /// Begins a range. What needs but one turn and values in memory is answered at once.
    pub fn range(&mut self, request: RangeRequest) -> Result<RangeAnswer, Failure> {
        self.store.range(request)
    }

    /// Begins a transaction that [`is_read_only`] on the current state, outside the log.
    pub fn txn_read(&mut self, request: TxnRequest) -> Result<RangeAnswer, Failure> {
        self.store.txn_read(request)
    }

    /// One turn. After anything but [`RangeStep::Again`], a failure too, the task is over.
    pub fn step_range(&mut self, task: &mut RangeTask) -> Result<RangeStep, Failure> {
        self.store.step_range(task)
    }

    /// Gives a task up (its client is gone), or does nothing if it is over.
    pub fn end_range(&mut self, task: &mut RangeTask) {
        self.store.end_range(task);
    }

    /// Begins a stream of a request that [`super::check::range_stream`] let through.
    pub fn begin_stream(
        &mut self,
        request: RangeRequest,
        target_bytes: usize,
    ) -> Result<RangeStream, Failure> {
        self.store.begin_stream(request, target_bytes)
    }

    /// The next message, or a turn towards it. The last one says so.
    pub fn step_stream(&mut self, stream: &mut RangeStream) -> Result<StreamStep, Failure> {
        self.store.step_stream(stream)
    }

    /// Gives a stream up.
    pub fn end_stream(&mut self, stream: &mut RangeStream) {
        self.store.end_stream(stream);
    }

    /// Begins to read the ranges.
    pub fn read_rest(&mut self, deferred: Unread) -> Box<RangeTask> {
        self.store.read_rest(deferred)
    }

    /// Nobody asks for them.
    pub fn forget_rest(&mut self, deferred: &Unread) {
        self.store.forget_rest(deferred);
    }
}
