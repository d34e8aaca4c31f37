//! Passes this member's proposals to raft. A proposal may carry a *term tag* ([`raftpb::Message::term_tag`]), which allows
//! only the leader of that term to append it.
//!
//! Each function returns false if raft drops the whole proposal, for example because there is no leader.

use super::{Node, extension::Extension};
use crate::raft::convert;
use bytes::Bytes;
use proto::raftpb;
use raft::eraftpb;
use units::{Index, Term};

impl Node {
    /// Proposes a batch of normal entries.
    pub fn propose(&mut self, batch: Vec<Bytes>) -> bool {
        self.step_proposal(normal_entries(batch), None)
    }

    /// Like [`Node::propose`], but only the leader of the current term may append the entries.
    pub fn propose_tagged(&mut self, batch: Vec<Bytes>) -> bool {
        self.step_proposal(normal_entries(batch), Some(self.term()))
    }

    pub fn propose_conf_change(&mut self, change: &raftpb::ConfChange) -> bool {
        change_entry(change).is_some_and(|entry| self.step_proposal(vec![entry], None))
    }

    /// Like [`Node::propose_conf_change`], but only the leader of the current term may append the change.
    pub fn propose_conf_change_tagged(&mut self, change: &raftpb::ConfChange) -> bool {
        change_entry(change).is_some_and(|entry| self.step_proposal(vec![entry], Some(self.term())))
    }

    /// Passes raft a `MsgPropose` with these entries. If `tag` is set, only the leader of that term may append them. A
    /// leader appends the entries at once, and a follower forwards the message with all its fields.
    fn step_proposal(&mut self, entries: Vec<eraftpb::Entry>, tag: Option<Term>) -> bool {
        let raft = &mut self.raw.raft;
        let mut message = eraftpb::Message {
            msg_type: eraftpb::MessageType::MsgPropose,
            from: raft.id,
            entries: entries.into(),
            ..Default::default()
        };
        if let Some(term) = tag {
            Extension::TermTag(term).write(&mut message);
        }

        raft.step(message).is_ok()
    }
}

fn normal_entries(batch: Vec<Bytes>) -> Vec<eraftpb::Entry> {
    batch.into_iter().map(|data| eraftpb::Entry { data, ..Default::default() }).collect()
}

fn change_entry(change: &raftpb::ConfChange) -> Option<eraftpb::Entry> {
    let data = proto::Message::encode_to_vec(change).into();
    convert::entry_in(&raftpb::Entry::new(raftpb::EntryType::EntryConfChange, Term::ZERO, Index::ZERO, data))
        .ok()
}
