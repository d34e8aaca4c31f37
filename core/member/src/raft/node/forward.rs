//! Sends a follower's proposals to the leader with a term tag ([`raftpb::Message::term_tag`]).

use super::Node;
use crate::raft::convert;
use bytes::Bytes;
use proto::raftpb;
use raft::eraftpb;

impl Node {
    /// Like [`Node::propose`], but only the leader of the current term may append the entries.
    pub fn propose_tagged(&mut self, batch: Vec<Bytes>) -> bool {
        self.step_tagged(
            batch.into_iter().map(|data| eraftpb::Entry { data, ..Default::default() }).collect(),
        )
    }

    /// Like [`Node::propose_conf_change`], but only the leader of the current term may append the change.
    pub fn propose_conf_change_tagged(&mut self, change: &raftpb::ConfChange) -> bool {
        let data = proto::Message::encode_to_vec(change).into();
        let entry = raftpb::Entry::new(raftpb::EntryType::EntryConfChange, 0, 0, data);
        convert::entry_in(&entry).is_ok_and(|entry| self.step_tagged(vec![entry]))
    }

    /// A leader appends the entries at once. A follower passes the message on with all its fields.
    fn step_tagged(&mut self, entries: Vec<eraftpb::Entry>) -> bool {
        let raft = &mut self.raw.raft;
        let message = eraftpb::Message {
            msg_type: eraftpb::MessageType::MsgPropose,
            from: raft.id,
            log_term: raft.term,
            entries: entries.into(),
            ..Default::default()
        };
        raft.step(message).is_ok()
    }
}
