//! Ranges of a transaction that writes: those that look at many keys are read after it, in turns, by the member that answers.
//!
//! All members apply the entry, and none of them waits for what one client wants to read. What is read is the same: keys as they
//! were when the range's turn came in the transaction.

use super::{
    KvStore,
    draft::Draft,
    task::{PendingRange, RangeTask},
};
use proto::etcdserverpb::RangeRequest;

/// A transaction that is done, and whose ranges are still to be read. It pins its revision until [`State::read_rest`] or
/// [`State::forget_rest`] takes it.
#[derive(Clone, Debug)]
pub struct Unread {
    draft: Draft,
    pinned: i64,
}

impl KvStore {
    /// Of a transaction that has just been done.
    pub(super) fn defer_ranges(&mut self, draft: Draft) -> Unread {
        let mut lowest = self.mvcc.revision();
        draft.each_deferred(&mut |request, before| lowest = lowest.min(revision(request, before)));
        let pinned = self.mvcc.pin(lowest).expect("it was readable when the transaction began");
        Unread { draft, pinned }
    }

    pub fn read_rest(&mut self, deferred: Unread) -> Box<RangeTask> {
        let mut ranges = Vec::new();
        deferred.draft.each_deferred(&mut |request, before| {
            ranges.push(PendingRange { request: request.clone(), before: Some(before) });
        });
        Box::new(RangeTask::of_deferred(self, deferred.pinned, ranges, deferred.draft))
    }

    pub fn forget_rest(&mut self, deferred: &Unread) {
        self.mvcc.unpin(deferred.pinned);
    }
}

/// Which a range reads at.
fn revision(request: &RangeRequest, before: mvcc::Revision) -> i64 {
    if request.revision > 0 { request.revision } else { before.main - 1 }
}
