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
use std::collections::BTreeSet;
use units::MemberId;

/// Maximum bytes of proposals in one message to the leader, because a large message delays the messages behind it. A
/// single proposal above this size is sent in a message of its own.
pub(super) const FORWARD_BYTES_MAX: usize = 1 << 20;

#[derive(Debug, Default)]
pub(super) struct Proposals {
    pub queue: Queue,
    pub in_flight: InFlight,
    /// The peers that honored term tags when the transport last heard from them.
    pub honoring: BTreeSet<MemberId>,
    /// The number of proposals that were passed to raft again.
    pub repeated: u64,
}

impl Proposals {
    /// True if the current leader honors term tags, so that a proposal made now cannot be appended in a later term.
    pub fn can_tag(&self, node: &Node) -> bool {
        let status = node.status();
        status.role == Role::Leader || self.honoring.contains(&status.leader)
    }

    /// Passes the whole queue to raft.
    pub fn submit(&mut self, node: &mut Node, bytes_max: u64, turn: &mut Turn) {
        let status = node.status();
        let is_tagged = self.can_tag(node);
        let led_term = (status.role == Role::Leader).then_some(status.term);

        // A sole voter's entries need no other member to be committed.
        let keeps_copies = is_tagged && !node.leads_alone();
        if !keeps_copies {
            // The following proposals could overtake a copy unnoticed.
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
                // A proposal that is tied to this term is never made again.
                if keeps_copies && proposal.term.is_none() {
                    self.in_flight.keep(proposal, status.term, bytes_max);
                }
            }
        }
    }

    /// Must see every output of raft, in order.
    pub fn observe(&mut self, output: &Output) {
        if output.persist.as_ref().is_some_and(|job| job.snapshot.is_some()) {
            // The snapshot hides committed entries, among which the proposals in flight may be.
            self.in_flight.clear();
        }

        let lost = self.in_flight.observe(&output.committed);
        if !lost.is_empty() {
            self.queue.put_back(lost);
        }
    }
}

/// True for a tagged proposal that this member must neither append nor forward, because it does not lead that term.
pub(super) fn is_misdirected(node: &Node, proposal: &raftpb::Message) -> bool {
    let status = node.status();
    proposal.term_tag().is_some_and(|term| status.role != Role::Leader || status.term != term)
}

/// The only way by which a peer's proposal may reach raft. A follower's raft forwards it to the leader.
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
