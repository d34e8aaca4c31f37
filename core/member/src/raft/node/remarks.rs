//! Builds the [`Remarks`] that a follower adds to its append responses. The leader uses them to choose between sending WAL
//! entries and a snapshot.

use super::{
    Node,
    extension::{Extension, Remarks},
};
use raft::eraftpb::Message;
use units::Index;

impl Node {
    #[inline]
    pub(super) fn add_remarks(&self, response: &mut Message) {
        let remarks = Remarks {
            absorbs_snapshot: self.returns.absorbs_until.is_some(),
            cannot_compare: response.reject && !self.can_compare(),
            room: response.reject.then_some(self.returns.room),
        };
        Extension::AppendResponse(remarks).write(response);
    }

    /// Stops reporting that this follower is catching up after a snapshot, once it has applied up to the commit index of
    /// the leader's previous append. `commit`, from the current append, is not the target, because under load each append
    /// commits something new.
    #[inline]
    pub(super) fn observe_leaders_commit(&mut self, commit: Index) {
        if let Some(previous) = self.returns.absorbs_until {
            let has_caught_up = !self.awaits_snapshot() && self.applied >= previous.min(commit);
            self.returns.absorbs_until = (!has_caught_up).then_some(commit);
        }
    }
}
