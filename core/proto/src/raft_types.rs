//! Converts between raft's protobuf messages and the types of [`units`].
//!
//! The constructors set every scalar, as etcd does. The accessors have other names than their fields, because prost's
//! own accessors, which return a bare `u64`, have taken those.

use crate::{
    etcdserverpb::Metadata,
    raftpb::{ConfChange, ConfState, Entry, EntryType, HardState, Message, MessageType, SnapshotMetadata},
    walpb,
};
use bytes::Bytes;
use units::{Index, MemberId, Term};

impl Entry {
    /// An entry as etcd writes it: all scalars present, data absent when empty (a leader's no-op).
    #[inline]
    pub fn new(kind: EntryType, term: Term, index: Index, data: Bytes) -> Self {
        Entry {
            r#type: Some(kind as i32),
            term: Some(term.0),
            index: Some(index.0),
            data: if data.is_empty() { None } else { Some(data) },
        }
    }

    #[inline]
    pub fn raft_term(&self) -> Term {
        Term(self.term())
    }

    #[inline]
    pub fn raft_index(&self) -> Index {
        Index(self.index())
    }
}

impl Message {
    #[inline]
    pub fn sender(&self) -> MemberId {
        MemberId(self.from())
    }

    #[inline]
    pub fn receiver(&self) -> MemberId {
        MemberId(self.to())
    }

    #[inline]
    pub fn raft_term(&self) -> Term {
        Term(self.term())
    }

    #[inline]
    pub fn raft_index(&self) -> Index {
        Index(self.index())
    }

    /// The field `log_term`: the term of the log entry that the message's `index` refers to.
    #[inline]
    pub fn entry_term(&self) -> Term {
        Term(self.log_term())
    }

    #[inline]
    pub fn commit_index(&self) -> Index {
        Index(self.commit())
    }

    /// The total bytes of data in the message's entries.
    pub fn entry_bytes(&self) -> usize {
        self.entries.iter().map(|entry| entry.data().len()).sum()
    }

    /// For a proposal (`MsgProp`) that its sender has tagged with a term, returns that term: the entries may be appended
    /// only by the leader of that term. Returns `None` for an untagged proposal, and for other messages.
    ///
    /// The tag is in `log_term`, which etcd leaves 0 in a proposal and never reads. It cannot be in `term`, because a Go
    /// etcd member panics when it forwards a proposal whose `term` is set.
    pub fn term_tag(&self) -> Option<Term> {
        self.log_term.filter(|term| *term != 0 && self.r#type() == MessageType::MsgProp).map(Term)
    }
}

impl HardState {
    /// A hard state with all three fields present.
    pub fn new(term: Term, vote: MemberId, commit: Index) -> Self {
        HardState { term: Some(term.0), vote: Some(vote.0), commit: Some(commit.0) }
    }

    #[inline]
    pub fn raft_term(&self) -> Term {
        Term(self.term())
    }

    #[inline]
    pub fn voted_for(&self) -> MemberId {
        MemberId(self.vote())
    }

    #[inline]
    pub fn commit_index(&self) -> Index {
        Index(self.commit())
    }

    /// True if term, vote and commit are all zero. etcd neither writes nor sends such a state.
    pub fn is_empty(&self) -> bool {
        self.term() == 0 && self.vote() == 0 && self.commit() == 0
    }
}

impl ConfState {
    /// A simple (non-joint) configuration.
    pub fn simple(voters: Vec<MemberId>, learners: Vec<MemberId>) -> Self {
        let numbers = |ids: Vec<MemberId>| ids.into_iter().map(|id| id.0).collect();
        ConfState {
            voters: numbers(voters),
            learners: numbers(learners),
            auto_leave: Some(false),
            ..ConfState::default()
        }
    }

    pub fn voter_ids(&self) -> impl Iterator<Item = MemberId> + Clone {
        self.voters.iter().copied().map(MemberId)
    }
}

impl ConfChange {
    #[inline]
    pub fn member_id(&self) -> MemberId {
        MemberId(self.node_id())
    }
}

impl SnapshotMetadata {
    #[inline]
    pub fn raft_term(&self) -> Term {
        Term(self.term())
    }

    #[inline]
    pub fn raft_index(&self) -> Index {
        Index(self.index())
    }
}

impl walpb::Snapshot {
    #[inline]
    pub fn raft_term(&self) -> Term {
        Term(self.term())
    }

    #[inline]
    pub fn raft_index(&self) -> Index {
        Index(self.index())
    }
}

impl Metadata {
    pub fn member_id(&self) -> MemberId {
        MemberId(self.node_id())
    }
}
