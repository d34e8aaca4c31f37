//! Keeps a leader from filling a link with appends that its peer does not need.
//!
//! While a leader does not know where a peer's log ends, it sends one append at a time: a *probe*. Raft repeats it at every
//! response to a heartbeat. On a narrow link, many copies of a megabyte would queue before the first is answered.

use super::{Node, conflict::OVERLAP_ENTRIES};
use raft::{
    ProgressState,
    eraftpb::{Message, MessageType},
};

/// Maximum bytes of entries in a repeated probe, unless it needs more.
const REPEATED_BYTES_MAX: usize = 32 << 10;

impl Node {
    /// Switches peers that have not responded for an election timeout to probing. Otherwise hundreds of messages of a
    /// megabyte each could be in flight to them.
    pub(super) fn probe_inactive_peers(&mut self) {
        let raft = &self.raw.raft;
        // Run just before the raft crate resets `recent_active`.
        if raft.election_elapsed + 1 < self.election_ticks() {
            return;
        }

        let silent = raft.prs().iter().filter(|(id, peer)| **id != raft.id && !peer.recent_active);
        let silent: Vec<u64> = silent.map(|(id, _)| *id).collect();
        for id in silent {
            self.raw.report_unreachable(id);
        }
    }

    /// True for the rejection of an entry that the peer has acknowledged since. The raft crate would go back behind that
    /// entry, and perhaps to a snapshot (raft-rs#557).
    pub(super) fn is_late_rejection(&self, response: &Message) -> bool {
        let raft = &self.raw.raft;
        response.reject
            && response.term == raft.term
            && raft.prs().get(response.from).is_some_and(|peer| response.index <= peer.matched)
    }

    /// True if raft will answer this message with a probe that it has sent before.
    pub(super) fn repeats_probe(&self, message: &Message) -> bool {
        let peer = || self.raw.raft.prs().get(message.from);
        message.msg_type == MessageType::MsgHeartbeatResponse
            && peer().is_some_and(|peer| peer.state == ProgressState::Probe && peer.paused)
    }

    /// Shortens the probe at this position of raft's output. The peer acknowledges only what it gets.
    ///
    /// The probe keeps the entries of [`Node::overlap_next_append`], which the peer compares with its own. It also keeps the
    /// first entry that the peer has not acknowledged, because only a new acknowledgement ends the probing.
    pub(super) fn shorten_probe(&mut self, position: usize) {
        let raft = &mut self.raw.raft;
        let Some(probe) = raft.msgs.get(position).filter(|probe| probe.msg_type == MessageType::MsgAppend)
        else {
            return;
        };
        let Some(peer) = raft.prs().get(probe.to) else { return };

        let compared =
            if peer.matched == 0 { peer.committed_index.min(probe.index + OVERLAP_ENTRIES) } else { 0 };
        let needed = compared.max(peer.matched + 1);

        let mut bytes = 0;
        let kept = probe.entries.iter().take_while(|entry| {
            bytes += entry.data.len();
            bytes <= REPEATED_BYTES_MAX || entry.index <= needed
        });
        let count = kept.count();
        raft.msgs[position].entries.truncate(count);
    }
}
