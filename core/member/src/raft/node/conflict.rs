//! Detects a leader whose log contradicts an entry that this node has committed.
//!
//! Raft rules that out, unless a majority has forgotten entries, as after volumes were restored from different moments.
//! Raft would then acknowledge the leader's entries without comparing them. Instead the node ignores that leader. If
//! the leader needs this node for its quorum, it steps down, and a member with this node's log can be elected. If it
//! keeps leading, this node's log is in the minority, and only then does the member stop. The server treats a snapshot
//! whose keys differ from the member's in the same way.

use super::Node;
use raft::eraftpb::{Entry, Message, MessageType};
use units::{Index, MemberId, Term};

/// If a leader whose log conflicts with this node's still sends heartbeats after being ignored for this many election
/// timeouts, it has a quorum without this node. A leader without a quorum steps down within two timeouts.
const OUTLASTED_TIMEOUTS: usize = 3;
/// Election timeouts for which the node refuses its vote to a leader whose log conflicts, so that another member can win.
const NO_VOTE_TIMEOUTS: usize = 10;
/// The number of committed entries that a leader resends, so that a follower can compare them with its own. One would
/// not be enough, since each term begins with an empty entry.
pub(super) const OVERLAP_ENTRIES: u64 = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Conflict {
    pub leader: MemberId,
    /// The index at which this node has committed a different entry than the leader has.
    pub index: Index,
    term: Term,
    /// Ticks since the conflict was detected, and the value of that count at the leader's last heartbeat.
    age: usize,
    age_at_heartbeat: usize,
}

impl Conflict {
    pub(super) fn tick(&mut self) {
        self.age += 1;
    }
}

impl Node {
    /// Returns the conflict between this node's log and the leader's, if that leader has stayed in office while this node
    /// ignored it. The leader then has a majority without this node.
    #[inline]
    pub fn lasting_conflict(&self) -> Option<Conflict> {
        self.doubts
            .conflict
            .filter(|conflict| conflict.age_at_heartbeat > OUTLASTED_TIMEOUTS * self.election_ticks())
    }

    /// Returns true if the message must be hidden from raft, because its sender's log contradicts an entry that this
    /// node has committed. Also detects such a conflict in an append.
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
            "leader-member-id":% = notation::hex(leader), term, index = committed,
            see = "docs/split-brain.md#the-members-logs-have-diverged";
            "the leader's log contradicts a committed entry of this member; ignoring that leader"
        );
        self.doubts.conflict = Some(Conflict { leader, index: committed, term, age: 0, age_at_heartbeat: 0 });
    }

    /// On the leader, lowers `reject_hint` in a follower's first rejection of an append, so that raft resends the
    /// follower's last committed entries. The follower then compares their data with its own, because diverged logs often
    /// have the same terms. A Go etcd follower compares nothing and sends no commit index, so its hint is left unchanged.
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

    /// True if this node could detect a diverged log when a leader resends its last [`OVERLAP_ENTRIES`] committed entries.
    /// For that, one of those entries must be in memory, have data, and be of a term above 1.
    pub(super) fn can_compare(&self) -> bool {
        let committed = self.raw.raft.raft_log.committed;
        let overlap = committed.saturating_sub(OVERLAP_ENTRIES) + 1..=committed;
        overlap
            .filter_map(|index| self.own_entry(Index(index)))
            .any(|own| own.term > 1 && !own.data.is_empty())
    }

    /// Returns the entry at `index` of the in-memory log, including raft's unstable entries, which are not in the store yet.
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
            // The local entry is compacted, but its term cannot have exceeded that of the last committed entry.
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
