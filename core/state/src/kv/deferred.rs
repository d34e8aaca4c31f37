//! Deferred ranges: long ranges in a write transaction are read after the apply, over several turns of the main loop,
//! and only by the member that responds.
//!
//! This keeps one client's read from delaying the apply on every member. Deferring does not change the result, because
//! each range reads the state as of its position in the transaction.

use super::{
    KvStore,
    draft::Draft,
    task::{PendingRange, RangeTask},
};
use proto::etcdserverpb::RangeRequest;

/// An applied transaction whose long ranges are still to be read. The revision that they read is pinned against
/// compaction. To release the pin, pass this value to [`crate::State::read_deferred`] or
/// [`crate::State::discard_deferred`].
#[derive(Clone, Debug)]
pub struct DeferredRanges {
    draft: Draft,
    pinned: i64,
}

impl KvStore {
    /// Prepares an applied transaction whose long ranges are read later. Pins the lowest revision that any of its ranges
    /// reads, so that compaction keeps those rows. That includes ranges whose keys were already found during the apply,
    /// because their values are also read later.
    pub(super) fn defer_ranges(&mut self, draft: Draft) -> DeferredRanges {
        let mut lowest = draft.oldest_revision_found().unwrap_or(i64::MAX).min(self.mvcc.revision());
        draft.each_deferred(&mut |request, before| lowest = lowest.min(revision(request, before)));
        let pinned = self.mvcc.pin(lowest).expect("it was readable when the transaction began");
        DeferredRanges { draft, pinned }
    }

    pub fn read_deferred(&mut self, deferred: DeferredRanges) -> Box<RangeTask> {
        let mut ranges = Vec::new();
        deferred.draft.each_deferred(&mut |request, before| {
            ranges.push(PendingRange { request: request.clone(), before: Some(before) });
        });
        Box::new(RangeTask::of_deferred(self, deferred.pinned, ranges, deferred.draft))
    }

    pub fn discard_deferred(&mut self, deferred: &DeferredRanges) {
        self.mvcc.unpin(deferred.pinned);
    }
}

/// The revision to pin against compaction for a transaction's range that is read after the apply. It is the revision in the
/// request or, if there is none, the one before the transaction.
fn revision(request: &RangeRequest, before: mvcc::Revision) -> i64 {
    if request.revision > 0 { request.revision } else { before.main - 1 }
}
