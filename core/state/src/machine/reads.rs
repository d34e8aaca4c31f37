//! The public interface for reading keys. The reads are implemented in [`crate::kv`].

use super::State;
use crate::{
    Failure,
    kv::{
        CachedRow, DeferredRanges, MessageSizes, RangeStart, RangeStep, RangeStream, RangeTask, StreamStep,
    },
};
use proto::etcdserverpb::{RangeRequest, TxnRequest};

impl State {
    /// Notes that [`State::range_cached`] will soon be called for `key`, so that its row can be prefetched into the CPU cache.
    pub fn expect_read(&mut self, key: &[u8]) {
        self.store.mvcc.expect_read(key);
    }

    /// The hot path of a read: serves one key from the row cache. On `None`, use [`State::range`].
    pub fn range_cached(&mut self, request: &RangeRequest) -> Option<CachedRow<'_>> {
        self.store.range_cached(request)
    }

    /// Starts a `Range` request. It completes at once if one bounded step of the index scan finds all its keys, and
    /// their values are in memory.
    pub fn range(&mut self, request: RangeRequest) -> Result<RangeStart, Failure> {
        self.store.range(request)
    }

    /// Starts a transaction on the current state, without a log entry. It must satisfy [`crate::kv::is_read_only`].
    pub fn txn_read(&mut self, request: TxnRequest) -> Result<RangeStart, Failure> {
        self.store.txn_read(request)
    }

    /// Advances a read by a bounded number of keys. Any result other than [`RangeStep::Again`], including an error,
    /// ends the task.
    pub fn step_range(&mut self, task: &mut RangeTask) -> Result<RangeStep, Failure> {
        self.store.step_range(task)
    }

    /// Abandons a read, and releases the revision that it has pinned against compaction. Does nothing if the task has ended.
    pub fn end_range(&mut self, task: &mut RangeTask) {
        self.store.end_range(task);
    }

    /// Keeps a paused range read (see [`RangeTask::rewind`]) from blocking a compaction; call it regularly. If the
    /// read's revision has been compacted, the read is either restarted or ended. Any result other than `Ok(true)`
    /// means that it has ended.
    pub fn renew_range(&mut self, task: &mut RangeTask) -> Result<bool, crate::Reject> {
        self.store.renew_range(task)
    }

    /// Starts a RangeStream for a request that passed [`crate::kv::check::range_stream`].
    pub fn begin_stream(
        &mut self,
        request: RangeRequest,
        sizes: MessageSizes,
    ) -> Result<RangeStream, Failure> {
        self.store.begin_stream(request, sizes)
    }

    /// Advances a RangeStream by a bounded number of keys towards its next message. Do not call it after the last message.
    pub fn step_stream(&mut self, stream: &mut RangeStream) -> Result<StreamStep, Failure> {
        self.store.step_stream(stream)
    }

    /// Releases the revision that a RangeStream has pinned against compaction, and drops the keys found for its next
    /// message. The stream can still be stepped, and then begins that message again.
    pub fn end_stream(&mut self, stream: &mut RangeStream) {
        self.store.end_stream(stream);
    }

    /// Sets whether the member is short of memory. If so, only small responses are encoded at once. Larger ones become
    /// jobs for a reader thread, which can wait until memory is free.
    pub fn set_memory_short(&mut self, is_short: bool) {
        self.store.is_memory_short = is_short;
    }

    /// Starts the long range reads of a write transaction, which were left for after its entry was applied.
    pub fn read_deferred(&mut self, deferred: DeferredRanges) -> Box<RangeTask> {
        self.store.read_deferred(deferred)
    }

    /// Abandons the range reads that a write transaction has left for after the apply, when no client waits for them.
    /// Releases the revision that they have pinned against compaction.
    pub fn discard_deferred(&mut self, deferred: &DeferredRanges) {
        self.store.discard_deferred(deferred);
    }
}
