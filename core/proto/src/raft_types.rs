//! Constructors for proto2 raft messages with every scalar present, as etcd writes them, and the term tag of
//! a proposal.

use crate::raftpb::{ConfState, Entry, EntryType, HardState, Message, MessageType};
use bytes::Bytes;

impl Entry {
    /// An entry as etcd writes it: all scalars present, data absent when empty (a leader's no-op).
    #[inline]
    pub fn new(kind: EntryType, term: u64, index: u64, data: Bytes) -> Self {
        Entry {
            r#type: Some(kind as i32),
            term: Some(term),
            index: Some(index),
            data: if data.is_empty() { None } else { Some(data) },
        }
    }
}

impl Message {
    /// The size of the data in its entries.
    pub fn entry_bytes(&self) -> usize {
        self.entries.iter().map(|entry| entry.data().len()).sum()
    }

    /// The term tag of a proposal: the only term in which its entries may be appended.
    ///
    /// The tag is in `log_term`, which etcd leaves 0 in a proposal and never reads. It cannot be in `term`, because a Go
    /// member panics when it forwards a proposal that has one.
    pub fn term_tag(&self) -> Option<u64> {
        self.log_term.filter(|term| *term != 0 && self.r#type() == MessageType::MsgProp)
    }
}

impl HardState {
    /// A hard state with all three fields present.
    pub fn new(term: u64, vote: u64, commit: u64) -> Self {
        HardState { term: Some(term), vote: Some(vote), commit: Some(commit) }
    }

    /// True if term, vote and commit are all zero. etcd neither writes nor sends such a state.
    pub fn is_empty(&self) -> bool {
        self.term() == 0 && self.vote() == 0 && self.commit() == 0
    }
}

impl ConfState {
    /// A simple (non-joint) configuration.
    pub fn simple(voters: Vec<u64>, learners: Vec<u64>) -> Self {
        ConfState { voters, learners, auto_leave: Some(false), ..ConfState::default() }
    }
}
