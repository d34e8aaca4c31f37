//! Notices a leader whose log contradicts an entry that this node has committed.
//!
//! Raft rules that out, unless a majority has forgotten entries, as after volumes were restored from different moments.
//! Raft would then acknowledge the leader's entries without comparing them. Instead the node ignores that leader. If
//! the leader needs this node, it steps down, and the others elect one of their own history. If it goes on leading, this
//! node is the odd one. The member stops only in that last case. The server treats a snapshot that lacks the member's
//! newest write like such a log.

use super::Node;
use raft::eraftpb::{Entry, Message, MessageType};
use units::{Index, MemberId, Term};

/// Election timeouts for which a leader must outlast the conflict. One without a quorum steps down within two.
const OUTLASTED_TIMEOUTS: usize = 3;
/// Election timeouts for which the node gives the leader no new vote, so that another member can win.
const NO_VOTE_TIMEOUTS: usize = 10;
/// Committed entries that a leader sends again. One would not do, since each term begins with an empty entry.
pub(super) const OVERLAP_ENTRIES: u64 = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Conflict {
    pub leader: MemberId,
    /// The index of a committed entry in whose place the leader has another.
    pub index: Index,
    term: Term,
    /// Ticks since the conflict showed, and their number at the leader's last heartbeat.
    age: usize,
    age_at_heartbeat: usize,
}

impl Conflict {
    pub(super) fn tick(&mut self) {
        self.age += 1;
    }
}

impl Node {
    /// Returns the conflict with a leader that has shown a majority without this node.
    #[inline]
    pub fn lasting_conflict(&self) -> Option<Conflict> {
        self.doubts
            .conflict
            .filter(|conflict| conflict.age_at_heartbeat > OUTLASTED_TIMEOUTS * self.election_ticks())
    }

    /// Returns true if raft must not see this validated message.
    pub(super) fn ignores_for_conflict(&mut self, message: &Message) -> bool {
        let ticks = self.election_ticks();
        let leader = MemberId(message.from);
        let term = Term(message.term);

        if let Some(conflict) = self.doubts.conflict.as_mut().filter(|conflict| conflict.leader == leader) {
            match message.msg_type {
                MessageType::MsgRequestVote | MessageType::MsgRequestPreVote => {
                    return conflict.age < NO_VOTE_TIMEOUTS * ticks;
                }
                MessageType::MsgHeartbeat if term == conflict.term => {
                    conflict.age_at_heartbeat = conflict.age
                }
                _ => {}
            }
            if term == conflict.term {
                return true;
            }
        }

        if message.msg_type != MessageType::MsgAppend || term < self.term() {
            return false;
        }
        let Some(index) = self.contradicted_index(message) else { return false };
        self.ignore_leader(leader, term, index);
        true
    }

    /// Ignores the leader of this term from now on, because it contradicts this node's log up to the index `committed`.
    pub fn ignore_leader(&mut self, leader: MemberId, term: Term, committed: Index) {
        if self.doubts.conflict.is_some_and(|known| (known.leader, known.term) == (leader, term)) {
            return;
        }

        log::error!(
            "leader-member-id":% = notation::hex(leader), term, index = committed, see = "docs/recovery.md";
            "the leader's log contradicts a committed entry of this member; ignoring that leader"
        );
        self.doubts.conflict = Some(Conflict { leader, index: committed, term, age: 0, age_at_heartbeat: 0 });
    }

    /// Makes a leader go back a little further than a follower's first rejection asks for, so that the follower can compare
    /// its last committed entries. Diverged logs often have the same terms. Go etcd compares nothing, and sends no commit index.
    pub(super) fn overlap_next_append(&self, response: &mut Message) {
        if response.reject
            && response.msg_type == MessageType::MsgAppendResponse
            && response.commit > 0
            && self.raw.raft.prs().get(response.from).is_some_and(|peer| peer.matched == 0)
        {
            let earlier =
                Index(response.commit).saturating_sub(OVERLAP_ENTRIES).max(self.raw.store().compacted());
            response.reject_hint = response.reject_hint.min(earlier.0);
        }
    }

    /// True if an overlap would reach an entry that differs between any two diverged logs.
    pub(super) fn can_compare(&self) -> bool {
        let committed = self.raw.raft.raft_log.committed;
        let overlap = committed.saturating_sub(OVERLAP_ENTRIES) + 1..=committed;
        overlap
            .filter_map(|index| self.own_entry(Index(index)))
            .any(|own| own.term > 1 && !own.data.is_empty())
    }

    /// Also finds the entries that have arrived in this turn, which are not in the store yet.
    fn own_entry(&self, index: Index) -> Option<&Entry> {
        let unstable = &self.raw.raft.raft_log.unstable;
        match index.0.checked_sub(unstable.offset) {
            Some(slot) => unstable.entries.get(slot as usize),
            None => self.raw.store().entry(index),
        }
    }

    fn contradicted_index(&self, append: &Message) -> Option<Index> {
        let log = &self.raw.raft.raft_log;
        if append.index > log.committed {
            return None;
        }

        let has_other_term = |index: u64, term: u64| match log.term(index) {
            Ok(own @ 1..) => own != term,
            // The entry has left the memory, but its term was at most that of a later one.
            _ => log.term(log.committed).is_ok_and(|last| last > 0 && term > last),
        };
        // Each initial member writes the entries of term 1 itself, so their data may differ.
        let has_other_data = |entry: &Entry| {
            let own = self.own_entry(Index(entry.index)).filter(|own| own.term == entry.term && own.term > 1);
            own.is_some_and(|own| own.data != entry.data)
        };

        if has_other_term(append.index, append.log_term) {
            return Some(Index(append.index));
        }
        let mut committed = append.entries.iter().take_while(|entry| entry.index <= log.committed);
        committed
            .find(|entry| has_other_term(entry.index, entry.term) || has_other_data(entry))
            .map(|entry| Index(entry.index))
    }
}
