//! The public interface for reading keys. The reads are implemented in [`crate::kv`].

use super::State;
use crate::{
    Failure,
    kv::{CachedRow, DeferredRanges, RangeStart, RangeStep, RangeStream, RangeTask, StreamStep},
};
use proto::etcdserverpb::{RangeRequest, TxnRequest};

impl State {
    /// Announces a [`State::range_cached`], so that the key's row can be prefetched.
    pub fn expect_read(&mut self, key: &[u8]) {
        self.store.mvcc.expect_read(key);
    }

    /// The hot path of a read: serves one key from the row cache. On `None`, use [`State::range`].
    pub fn range_cached(&mut self, request: &RangeRequest) -> Option<CachedRow<'_>> {
        self.store.range_cached(request)
    }

    /// Starts a range. It completes at once if it needs only one step and its values are in memory.
    pub fn range(&mut self, request: RangeRequest) -> Result<RangeStart, Failure> {
        self.store.range(request)
    }

    /// Starts a transaction on the current state, without a log entry. It must satisfy [`crate::kv::is_read_only`].
    pub fn txn_read(&mut self, request: TxnRequest) -> Result<RangeStart, Failure> {
        self.store.txn_read(request)
    }

    /// Does one turn's work. Any result other than [`RangeStep::Again`], including an error, ends the task.
    pub fn step_range(&mut self, task: &mut RangeTask) -> Result<RangeStep, Failure> {
        self.store.step_range(task)
    }

    /// Abandons a task and releases its pin. Does nothing if the task has ended.
    pub fn end_range(&mut self, task: &mut RangeTask) {
        self.store.end_range(task);
    }

    /// Call this regularly for a task that waits after [`RangeTask::rewind`]. The task has ended unless this returns true.
    pub fn renew_range(&mut self, task: &mut RangeTask) -> Result<bool, crate::Reject> {
        self.store.renew_range(task)
    }

    /// Starts a stream for a request that passed [`crate::kv::check::range_stream`].
    pub fn begin_stream(
        &mut self,
        request: RangeRequest,
        target_bytes: usize,
    ) -> Result<RangeStream, Failure> {
        self.store.begin_stream(request, target_bytes)
    }

    /// Does one turn's work towards the next message. Do not call it after the last message.
    pub fn step_stream(&mut self, stream: &mut RangeStream) -> Result<StreamStep, Failure> {
        self.store.step_stream(stream)
    }

    /// Releases a stream's pin, and drops the keys that it has found for its next message. A further step begins that message again.
    pub fn end_stream(&mut self, stream: &mut RangeStream) {
        self.store.end_stream(stream);
    }

    /// While memory is short, only a small response is encoded at once. Any other becomes a fetch, which can wait.
    pub fn set_memory_short(&mut self, is_short: bool) {
        self.store.is_memory_short = is_short;
    }

    /// Starts reading the deferred ranges of a transaction.
    pub fn read_deferred(&mut self, deferred: DeferredRanges) -> Box<RangeTask> {
        self.store.read_deferred(deferred)
    }

    /// Releases the pin of deferred ranges that no client is waiting for.
    pub fn discard_deferred(&mut self, deferred: &DeferredRanges) {
        self.store.discard_deferred(deferred);
    }
}
