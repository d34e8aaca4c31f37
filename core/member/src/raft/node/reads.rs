//! Asks for read indexes, and answers such requests.
//!
//! A follower's read changes nothing in raft. So its usual request and response bypass the raft crate, which saves
//! converting each message twice and a `Ready` on both members. Every other case is left to the crate. Go members send and
//! accept the same messages.
//!
//! A follower's read needs no heartbeats if that follower and the leader are a majority. The leader's own read asks all
//! followers. Asking only one would save CPU time, but stall when that follower dies.
//!
//! `tests/models/reads.pml` checks these rules.

use super::{Node, ReadIndex, extension};
use bytes::Bytes;
use proto::raftpb::{Entry, Message, MessageType};
use raft::{StateRole, eraftpb};
use units::MemberId;

#[derive(Debug, Default)]
pub struct Reads {
    /// The confirmed read indexes that the next [`Node::poll`] returns.
    pub results: Vec<ReadIndex>,
    /// The number of peers' ReadIndex requests that this node has passed to the raft crate as the leader. It makes
    /// their contexts unique.
    numbered: u64,
}

impl Node {
    /// Requests a read index. The result carries `context`. No result arrives if the leader cannot serve reads yet.
    pub fn read_index(&mut self, context: u64) {
        let raft = &self.raw.raft;
        let context = context.to_be_bytes().to_vec();
        if raft.state == StateRole::Follower && self.leader() != MemberId::NONE {
            self.released.push(self.read_message(MessageType::MsgReadIndex, self.leader(), context.into()));
        } else if !self.mistakes_itself_for_sole_voter() {
            self.raw.read_index(context);
        }
    }

    /// Handles a well-formed ReadIndex request or response without the raft crate, if possible. Returns false for all
    /// other messages.
    pub(super) fn step_read(&mut self, message: &Message) -> bool {
        let [Entry { data: Some(context), .. }] = &message.entries[..] else { return false };
        match message.r#type() {
            MessageType::MsgReadIndex if message.term() == 0 && !context.is_empty() => {
                self.confirm_read(message.sender(), context)
            }
            MessageType::MsgReadIndexResp => self.accept_read_index(message, context),
            _ => false,
        }
    }

    /// Makes the context of a peer's validated ReadIndex request unique by appending a number, if this node leads.
    ///
    /// The heartbeats for a read carry its context, and a majority of responses also confirms all reads that arrived before it.
    /// Go etcd may repeat a request with the same context. Late responses for the first would then confirm newer reads.
    pub(super) fn number_read(&mut self, request: &mut eraftpb::Message) {
        let raft = &self.raw.raft;
        if request.msg_type == eraftpb::MessageType::MsgReadIndex
            && raft.state == StateRole::Leader
            && request.from != raft.id
        {
            self.reads.numbered += 1;
            extension::append_read_number(request, self.reads.numbered);
        }
    }

    /// Answers a follower's ReadIndex request without a round of heartbeats, if that follower and this leader are a majority.
    ///
    /// A round of heartbeats would prove that no majority had moved to a later term when the read began. Here the leader
    /// knows its own term, and the follower checks its own when the response arrives, because it ignores messages of
    /// earlier terms.
    fn confirm_read(&mut self, peer: MemberId, context: &Bytes) -> bool {
        // The response need not wait for a WAL sync: `is_majority_with` requires a committed entry of this term, so the
        // term is durable.
        let confirms = self.is_majority_with(peer);
        if confirms {
            self.released.push(Message {
                term: Some(self.term().0),
                index: Some(self.commit().0),
                ..self.read_message(MessageType::MsgReadIndexResp, peer, context.clone())
            });
        }
        confirms
    }

    /// True if this node leads, has committed an entry of its term, and is a majority together with `peer`.
    pub fn is_majority_with(&self, peer: MemberId) -> bool {
        let raft = &self.raw.raft;
        raft.state == StateRole::Leader
            && ![MemberId::NONE, self.id()].contains(&peer)
            && raft.commit_to_current_term()
            && !self.leads_as_removed()
            && raft.prs().has_quorum(&[raft.id, peer.0].into_iter().collect())
    }

    /// Accepts the current leader's ReadIndex response without the raft crate. Returns false if the crate must handle
    /// it, for example to learn a higher commit index from it.
    fn accept_read_index(&mut self, response: &Message, context: &[u8]) -> bool {
        let raft = &self.raw.raft;
        let index = response.raft_index();
        let Ok(context) = context.try_into().map(u64::from_be_bytes) else { return false };

        let accepts = raft.state == StateRole::Follower
            && self.leader() != MemberId::NONE
            && response.sender() == self.leader()
            && response.raft_term() == self.term()
            && index <= self.commit();
        if accepts {
            self.reads.results.push(ReadIndex { context, index });
        }
        accepts
    }

    fn read_message(&self, kind: MessageType, to: MemberId, context: Bytes) -> Message {
        Message {
            r#type: Some(kind as i32),
            to: Some(to.0),
            from: Some(self.raw.raft.id),
            entries: vec![Entry { data: Some(context), ..Entry::default() }],
            ..Message::default()
        }
    }
}
