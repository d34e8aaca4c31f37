//! The proposals that raft does not have yet, bounded in number and in bytes.

use bytes::Bytes;
use proto::raftpb;
use units::{Term, Time};

/// Maximum number of queued proposals. Further ones are dropped, as raft drops proposals that it cannot accept.
pub const PROPOSALS_QUEUED_MAX: usize = 20_000;

#[derive(Clone, Debug, Default)]
pub(super) struct Proposal {
    pub request_id: u64,
    pub data: Bytes,
    /// If set, the proposal is dropped unless this member appends it as the leader of this term.
    pub term: Option<Term>,
    /// The time at which the proposal was first queued.
    pub since: Time,
    /// True if the proposal is a retry of one that a leader change has lost.
    pub is_repeat: bool,
}

/// A proposal that another member has forwarded to this one.
#[derive(Debug)]
struct Forwarded {
    arrived_at: Time,
    message: raftpb::Message,
}

#[derive(Debug, Default)]
pub(super) struct Queue {
    own: Vec<Proposal>,
    /// The proposals that other members have forwarded, in the order of arrival.
    forwarded: Vec<Forwarded>,
    /// Total size of `own` and `forwarded`.
    bytes: u64,
}

impl Queue {
    pub fn len(&self) -> usize {
        self.own.len() + self.forwarded.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn own(&self) -> &[Proposal] {
        &self.own
    }

    /// Queues a proposal of this member. Returns false if the queue is full.
    pub fn push(&mut self, proposal: Proposal, bytes_max: u64) -> bool {
        let fits = self.reserve(proposal.data.len() as u64, bytes_max);
        if fits {
            self.own.push(proposal);
        }
        fits
    }

    /// Queues a proposal that a peer has forwarded, or drops it if the queue is full.
    pub fn push_forwarded(&mut self, message: &raftpb::Message, now: Time, bytes_max: u64) {
        if self.reserve(message.entry_bytes() as u64, bytes_max) {
            self.forwarded.push(Forwarded { arrived_at: now, message: message.clone() });
        }
    }

    /// Reserves space, or returns false if there is none. An empty queue accepts a proposal of any size.
    fn reserve(&mut self, bytes: u64, bytes_max: u64) -> bool {
        let fits = self.is_empty() || self.len() < PROPOSALS_QUEUED_MAX && self.bytes + bytes <= bytes_max;
        if fits {
            self.bytes += bytes;
        }
        fits
    }

    /// Puts proposals that a leader change has lost at the front of the queue. They may exceed the queue's limits,
    /// because they already occupy their memory.
    pub fn put_back(&mut self, lost: Vec<Proposal>) {
        self.bytes += lost.iter().map(|proposal| proposal.data.len() as u64).sum::<u64>();
        self.own.splice(..0, lost.into_iter().map(|proposal| Proposal { is_repeat: true, ..proposal }));
    }

    /// Empties the queue. Returns the proposals that peers have forwarded, and this member's own.
    pub fn drain(&mut self) -> (impl Iterator<Item = raftpb::Message>, std::vec::Drain<'_, Proposal>) {
        self.bytes = 0;
        (self.forwarded.drain(..).map(|forwarded| forwarded.message), self.own.drain(..))
    }

    pub fn forget(&mut self, gone: impl Fn(u64) -> bool) {
        let gone = self.own.extract_if(.., |proposal| gone(proposal.request_id));
        self.bytes -= gone.map(|proposal| proposal.data.len() as u64).sum::<u64>();
    }

    /// Drops the forwarded proposals that arrived before `cutoff`.
    pub fn expire_forwarded(&mut self, cutoff: Time) {
        let count = self.forwarded.partition_point(|forwarded| forwarded.arrived_at < cutoff);
        for expired in self.forwarded.drain(..count) {
            self.bytes -= expired.message.entry_bytes() as u64;
        }
    }
}
