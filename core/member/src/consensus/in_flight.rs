//! Keeps copies of this member's uncommitted proposals, and returns those that a leader change has lost for good.
//!
//! A returned proposal is proposed again, and must not take effect twice. The proof, for a proposal made in term T:
//!
//! 1. It is appended at most once, and only as an entry of term T. Either this member appended it as the leader of T,
//!    or sent it once with the term tag T. The transport never repeats a proposal, and delivers a tagged one only to a
//!    process that honors the tag. Such a process appends it as the leader of T or drops it, and never forwards it
//!    (`step_forwarded`). No copy is kept of a proposal that leaves without a tag.
//! 2. Terms never decrease along the log. Once an entry of a later term is committed, every entry of term T that will
//!    ever be committed lies before it.
//! 3. [`InFlight::observe`] has seen every entry that was committed since the proposal was made, and none had its request
//!    ID. A snapshot hides entries, so it discards all copies. The entries are examined when raft commits them, so the
//!    proof does not depend on the database or on what applying them does.
//!
//! Discarding a copy is always safe: its write succeeds or times out. A copy is discarded when there are too many, when
//! its caller has gone, and after the request timeout.
//!
//! Proposing again never reorders a member's writes. A committed proposal discards the copies of all earlier ones, and
//! no proposal is made in a new term while copies of an earlier term remain.
//!
//! `tests/models/proposals.pml` checks these rules.

use super::queue::{PROPOSALS_QUEUED_MAX, Proposal};
use proto::raftpb;
use state::command::request_id;
use std::collections::VecDeque;
use units::{Term, Time};

#[derive(Debug, Default)]
pub(super) struct InFlight {
    /// The term in which all of `copies` were proposed.
    term: Term,
    /// Copies of the uncommitted proposals, in the order in which they were proposed. Their request IDs ascend.
    copies: VecDeque<Proposal>,
    /// Total size of `copies`.
    bytes: u64,
    /// The request ID of the newest proposal that was added to `copies`.
    newest_id: u64,
}

impl InFlight {
    /// True while the outcome of proposals from a term before `term` is unknown.
    pub fn has_earlier_than(&self, term: Term) -> bool {
        self.term < term && !self.copies.is_empty()
    }

    /// Keeps a copy of a proposal that only the leader of `term` can append. The copy serves to retry it if a leader
    /// change loses it. The proposal's data must contain its request ID. The oldest copies are discarded if there are
    /// more than [`PROPOSALS_QUEUED_MAX`], or more than `bytes_max` bytes.
    pub fn keep(&mut self, proposal: Proposal, term: Term, bytes_max: u64) {
        debug_assert_eq!(request_id(&proposal.data), Some(proposal.request_id));

        // All proposals in `copies` must share one term and have ascending request IDs. So discard them if the term has
        // changed or the IDs have wrapped around.
        if term != self.term || proposal.request_id <= self.newest_id {
            self.clear();
        }

        self.term = term;
        self.newest_id = proposal.request_id;
        self.bytes += proposal.data.len() as u64;
        self.copies.push_back(proposal);

        // A single proposal is kept even if it exceeds `bytes_max`, as in the proposal queue.
        while self.copies.len() > PROPOSALS_QUEUED_MAX || self.bytes > bytes_max && self.copies.len() > 1 {
            self.discard_oldest();
        }
    }

    /// Examines newly committed entries. Returns the proposals that can never be committed any more, oldest first.
    pub fn observe(&mut self, committed: &[raftpb::Entry]) -> Vec<Proposal> {
        for entry in committed {
            if self.copies.is_empty() {
                break;
            }
            if entry.raft_term() > self.term {
                self.bytes = 0;
                return std::mem::take(&mut self.copies).into();
            }

            // Discard the copies of this member's proposals up to the committed entry's request ID, since they must not
            // be retried. If another member proposed the entry, its ID lies below or above all of those, unless the ID
            // ranges of the two members overlap. Copies are then discarded needlessly, which is safe.
            let id = request_id(entry.data()).filter(|id| *id <= self.newest_id);
            while self.copies.front().is_some_and(|oldest| Some(oldest.request_id) <= id) {
                self.discard_oldest();
            }
        }
        Vec::new()
    }

    pub fn clear(&mut self) {
        self.copies.clear();
        self.bytes = 0;
    }

    pub fn forget(&mut self, gone: impl Fn(u64) -> bool) {
        self.copies.retain(|copy| !gone(copy.request_id));
        self.bytes = self.copies.iter().map(|copy| copy.data.len() as u64).sum();
    }

    /// Discards the copies of proposals that were first queued before `cutoff`. Those proposals are then never retried.
    pub fn expire(&mut self, cutoff: Time) {
        while self.copies.front().is_some_and(|oldest| oldest.since < cutoff) {
            self.discard_oldest();
        }
    }

    fn discard_oldest(&mut self) {
        if let Some(oldest) = self.copies.pop_front() {
            self.bytes -= oldest.data.len() as u64;
        }
    }
}
