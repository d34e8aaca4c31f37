//! Passes queued proposals to raft, and queues those again that a change of leader has lost.
//!
//! `tests/models/proposals.pml` checks these rules.

use super::{
    Turn,
    in_flight::InFlight,
    queue::{Proposal, Queue},
};
use crate::raft::{Node, Output, Refused, Role};
use proto::raftpb;
use std::collections::BTreeMap;
use units::MemberId;

/// Maximum bytes of proposals in one message to the leader, because a large message delays the messages behind it. A
/// single proposal above this size is sent in a message of its own.
pub(super) const FORWARD_BYTES_MAX: usize = 1 << 20;

#[derive(Debug, Default)]
pub(super) struct Proposals {
    pub queue: Queue,
    pub in_flight: InFlight,
    /// Whether each peer honors the term tag of a forwarded proposal: it appends it only as the leader of that term. This
    /// is as last reported by the transport.
    pub honoring: BTreeMap<MemberId, bool>,
    /// The number of proposals that were passed to raft again after a leader change had lost them.
    pub repeated: u64,
}

impl Proposals {
    /// True if the current leader honors term tags: it appends a proposal that is tagged with a term only in that term.
    /// A proposal made now then cannot be appended in a later term.
    pub fn can_tag(&self, node: &Node) -> bool {
        let status = node.status();
        status.role == Role::Leader || self.honoring.get(&status.leader) == Some(&true)
    }

    /// Passes the whole queue to raft.
    pub fn submit(&mut self, node: &mut Node, bytes_max: u64, turn: &mut Turn) {
        let status = node.status();
        let is_tagged = self.can_tag(node);
        let led_term = (status.role == Role::Leader).then_some(status.term);

        // Keep a copy of each proposal, to retry it if a leader change loses it. That is safe only for a proposal that
        // is tagged with its term. A sole voter needs no copies, since it commits its entries alone.
        let keeps_copies = is_tagged && !node.leads_alone();
        if !keeps_copies {
            // The new proposals are not tracked, so one of them could commit unnoticed before the retry of an older
            // proposal. To keep the writes in order, give up retrying the older ones.
            self.in_flight.clear();
        }

        let (forwarded, mut own) = self.queue.drain();
        for message in forwarded {
            // Invalid messages are dropped silently.
            let _ = step_forwarded(node, &message);
        }

        let is_outdated = |proposal: &Proposal| proposal.term.is_some() && proposal.term != led_term;
        while own.len() > 0 {
            // A leader appends the batch itself, so the limit on a forwarded message does not apply.
            let count = if led_term.is_some() { own.len() } else { one_message(own.as_slice()) };
            let mut batch = Vec::with_capacity(count);
            let current = own.as_slice()[..count].iter().filter(|proposal| !is_outdated(proposal));
            batch.extend(current.map(|proposal| proposal.data.clone()));
            let is_accepted =
                !batch.is_empty() && if is_tagged { node.propose_tagged(batch) } else { node.propose(batch) };

            for proposal in own.by_ref().take(count) {
                if !is_accepted || is_outdated(&proposal) {
                    turn.dropped.push(proposal.request_id);
                    continue;
                }

                self.repeated += u64::from(proposal.is_repeat);
                // A proposal that is valid only in this leader's term is never retried, so no copy of it is kept.
                if keeps_copies && proposal.term.is_none() {
                    self.in_flight.keep(proposal, status.term, bytes_max);
                }
            }
        }
    }

    /// Queues again the proposals that a leader change has lost. Call this with every output of raft, in order.
    pub fn observe(&mut self, output: &Output) {
        if output.persist.as_ref().is_some_and(|job| job.snapshot.is_some()) {
            // The proposals in flight may be among the entries that the snapshot covers, so retrying them is not safe.
            self.in_flight.clear();
        }

        let lost = self.in_flight.observe(&output.committed);
        if !lost.is_empty() {
            self.queue.put_back(lost);
        }
    }
}

/// True if the proposal is tagged with a term in which this member is not the leader. It must be neither appended nor forwarded.
pub(super) fn is_misdirected(node: &Node, proposal: &raftpb::Message) -> bool {
    let status = node.status();
    proposal.term_tag().is_some_and(|term| status.role != Role::Leader || status.term != term)
}

/// Passes a peer's proposal to raft, unless it is tagged with a term that this member does not lead. Every proposal
/// from a peer must go through this function, because raft on a follower would forward a tagged proposal to the leader.
pub(super) fn step_forwarded(node: &mut Node, proposal: &raftpb::Message) -> Result<(), Refused> {
    if is_misdirected(node, proposal) { Ok(()) } else { node.step(proposal) }
}

/// Returns how many proposals from the front of the list fit into one message to the leader; always at least 1.
pub(super) fn one_message(proposals: &[Proposal]) -> usize {
    let mut bytes = 0;
    let fits = proposals.iter().take_while(|proposal| {
        bytes += proposal.data.len();
        bytes <= FORWARD_BYTES_MAX
    });
    fits.count().max(1)
}
