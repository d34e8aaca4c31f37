//! Connects the member to [`crate::space`], which makes the decisions about the quota and defragmentation, and tracks
//! the long-running reads that keep freed database pages from being reused.

use super::Member;
use crate::{
    outputs::Outputs,
    space::{DefragOutcome, Observation, Sizes},
};
use backend::{Abandoned, ReadTx};
use proto::etcdserverpb::AlarmType;
use state::space::{NEARLY_FULL_PERCENT, PinnedSpace, reaches};
use units::MemberId;

impl Member {
    #[inline]
    fn sizes(&self) -> Sizes {
        Sizes::of(self.state.buffer())
    }

    #[inline]
    pub(super) fn counted_bytes(&self) -> u64 {
        self.space.counted_bytes(self.sizes())
    }

    /// True if a request that adds an estimated `cost` bytes fits into the database quota.
    pub fn has_room(&self, cost: u64) -> bool {
        self.space.has_room(cost, self.sizes())
    }

    /// True while the database is so close to its quota that this member's NOSPACE alarm must not be disarmed automatically.
    pub fn is_nearly_full(&self) -> bool {
        reaches(self.sizes().total(), NEARLY_FULL_PERCENT, self.settings.quota_bytes)
    }

    /// Reports a read transaction that an unfinished response still holds. Such transactions keep freed pages from being
    /// reused, and the result says how much of the remaining quota those pages take. Call this at each tick for each of them.
    pub fn report_view(&mut self, view: &ReadTx) -> PinnedSpace {
        self.space.views.report(view, self.state.read_tx())
    }

    pub(super) fn advance_space(&mut self, out: &mut Outputs) {
        if self.snapshots.installing() {
            return;
        }

        if self.is_settled_leader() {
            self.space.lead();
        }

        // The quota accounting may be waiting for this member to catch up with the cluster. Only a follower with a known leader
        // checks that by a ReadIndex round. For a leader, the wait ends once it has applied an entry of its own term.
        let follows = || ![MemberId::NONE, self.settings.member_id].contains(&self.consensus.status().leader);
        let has_caught_up = match self.space.awaited_round() {
            Some(round) if follows() => !self.awaits_catch_up(round),
            _ => false,
        };

        let seen = Observation {
            now: self.now,
            sizes: self.sizes(),
            written_bytes: self.state.buffer().written_bytes(),
            compact_revision: self.state.mvcc().compact_revision(),
            finished_revision: self.compaction.finished_revision(),
            next_round: self.next_confirmation(),
            has_caught_up,
            has_alarm: self.state.alarms().any(AlarmType::Nospace),
        };
        if let Some(job) = self.space.advance(&seen) {
            out.defragment = Some(job);
        }
    }

    /// Requests one defragmentation, which starts once the pause after the previous one is over.
    pub fn request_defrag(&mut self) {
        self.space.request_defrag();
    }

    /// Begins a defragmentation for a client. As in etcd, the new file has every change that has been applied so far.
    pub fn defragment(&mut self, out: &mut Outputs) {
        self.force_commit(out);
        out.defragment = Some(self.space.begin_client_defrag(self.compaction.finished_revision()));
    }

    /// Takes the result of a defragmentation job, and returns it without the read transaction.
    pub fn defragmentation_ended(&mut self, result: Result<ReadTx, Abandoned>) -> Result<(), Abandoned> {
        let outcome = DefragOutcome::of(&result, self.state.read_tx());
        self.space.end_defrag(outcome, self.state.mvcc().compact_revision());
        result.map(|read_tx| self.state.reopened(read_tx))
    }
}
