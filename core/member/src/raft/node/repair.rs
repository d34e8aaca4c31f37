//! Raft's part in the repair of a member that has lost entries, a term or a vote.
//!
//! `tests/models/barrier.pml` checks these rules.

use super::Node;
use messages::log::EntryId;
use raft::eraftpb::{Message, MessageType};
use units::{Index, MemberId, Term};

/// Proof that this member's log has lost entries: a heartbeat whose commit index is beyond the log's end. A leader
/// never sends a follower a commit index above what that follower has acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LostEntries {
    pub leader: MemberId,
    pub term: Term,
    pub commit: Index,
    pub last_index: Index,
}

impl Node {
    /// Stops or resumes voting and campaigning. A node that abstains still takes and acknowledges entries.
    pub fn set_abstaining(&mut self, abstains: bool) {
        self.doubts.abstains = abstains;
    }

    /// Lets the node vote only for a candidate whose last entry is at least `floor`, by term and then index. The node
    /// does not campaign either until its own log reaches `floor`.
    pub fn set_vote_floor(&mut self, floor: EntryId) {
        self.doubts.vote_floor = floor;
    }

    /// True if the node must not campaign during its repair: it abstains from elections, or its log has not yet reached the
    /// entry `vote_floor`.
    pub(super) fn is_barred(&self) -> bool {
        let has_floor = self.doubts.vote_floor != EntryId::default();
        self.doubts.abstains || has_floor && self.last_entry() < self.doubts.vote_floor
    }

    /// True if this vote or pre-vote request must be hidden from raft, because the node abstains or the candidate's log
    /// is too short.
    pub(super) fn withholds_vote(&self, request: &Message) -> bool {
        let last_entry = EntryId { term: Term(request.log_term), index: Index(request.index) };
        self.doubts.abstains || last_entry < self.doubts.vote_floor
    }

    #[inline]
    pub fn has_lost_entries(&self) -> bool {
        self.doubts.lost_entries.is_some()
    }

    /// Takes the latest proof that the log has lost entries. The node stops voting and campaigning as soon as it sees
    /// such a proof.
    pub fn take_lost_entries(&mut self) -> Option<LostEntries> {
        self.doubts.lost_entries.take()
    }

    /// Returns true if a validated message proves that the log has lost entries. Raft must not see such a message.
    pub(super) fn notice_lost_entries(&mut self, message: &Message) -> bool {
        let last_index = self.last_index();
        let term = Term(message.term);
        let commit = Index(message.commit);
        let is_proof =
            message.msg_type == MessageType::MsgHeartbeat && term >= self.term() && commit > last_index;

        if is_proof {
            let leader = MemberId(message.from);
            self.doubts.abstains = true;
            self.doubts.lost_entries = Some(LostEntries { leader, term, commit, last_index });
        }
        is_proof
    }

    /// Makes a leader forget which entries `peer` has acknowledged, as a new term would.
    pub fn forget_progress(&mut self, peer: MemberId) {
        let next = self.last_index() + 1;
        let is_returning = self.restart_return(peer);

        if peer != self.id()
            && let Some(progress) = self.raw.raft.mut_prs().get_mut(peer.0)
        {
            // Raft must stay paused for a follower that is catching up from the WAL or a snapshot; see `returns.rs`.
            if !is_returning {
                progress.become_probe();
            }
            progress.matched = 0;
            progress.next_idx = next.0;
        }
    }
}
