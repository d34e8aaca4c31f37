//! Leaves out messages that the raft crate would send but that tell their receiver nothing. Go members need no change
//! for either shortcut.

use super::Node;
use raft::{
    StateRole,
    eraftpb::{Message, MessageType},
};

impl Node {
    /// Passes a validated message to raft.
    pub(super) fn step_with_shortcuts(&mut self, message: Message) {
        if message.msg_type == MessageType::MsgReadIndex && self.leads_quorum_with(message.from) {
            return self.confirm_read(message);
        }
        let is_empty_append = message.msg_type == MessageType::MsgAppend && message.entries.is_empty();
        let committed = self.raw.raft.raft_log.committed;
        // Ignore errors, which mean an unknown peer or a dropped proposal. The sender simply gets no response.
        let _ = self.raw.step(message);
        // An append that only raises the commit index needs no response. If an earlier acknowledgement was lost, the
        // leader repeats the append after each heartbeat. The commit index cannot rise past the append's position, so
        // a repetition is answered.
        if is_empty_append && self.raw.raft.raft_log.committed > committed {
            self.raw.raft.msgs.pop_if(|response| response.msg_type == MessageType::MsgAppendResponse);
        }
    }

    /// True if this member is the leader and the only voter, so that no other leader can exist.
    pub fn leads_alone(&self) -> bool {
        let raft = &self.raw.raft;
        raft.state == StateRole::Leader && raft.prs().is_singleton() && !self.leads_as_removed()
    }

    /// True if this member is a leader that can serve reads, and forms a majority of the voters together with `peer`.
    fn leads_quorum_with(&self, peer: u64) -> bool {
        let raft = &self.raw.raft;
        raft.state == StateRole::Leader
            && peer != raft.id
            && raft.commit_to_current_term()
            && raft.prs().has_quorum(&[raft.id, peer].into_iter().collect())
    }

    /// Answers a follower's ReadIndex request without a round of heartbeats.
    ///
    /// That round would show that a majority was in no later term after the read began. The leader knows this of
    /// itself. The follower checks it when the response arrives, because raft ignores messages of earlier terms.
    fn confirm_read(&mut self, request: Message) {
        let raft = &mut self.raw.raft;
        let response = Message {
            msg_type: MessageType::MsgReadIndexResp,
            from: raft.id,
            to: request.from,
            term: raft.term,
            index: raft.raft_log.committed,
            entries: request.entries,
            ..Message::default()
        };
        raft.msgs.push(response);
    }
}
