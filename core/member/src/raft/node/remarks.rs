//! Makes the [`Remarks`] that a follower adds to its append responses.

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

    /// Ends [`Remarks::absorbs_snapshot`] once all is applied that the leader had committed at its previous append. Under
    /// load, each append commits something new.
    #[inline]
    pub(super) fn observe_leaders_commit(&mut self, commit: Index) {
        if let Some(previous) = self.returns.absorbs_until {
            let has_caught_up = !self.awaits_snapshot() && self.applied >= previous.min(commit);
            self.returns.absorbs_until = (!has_caught_up).then_some(commit);
        }
    }
}
