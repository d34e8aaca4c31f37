//! Keeps a leader from filling a link with appends that its peer does not need.
//!
//! While a leader does not know where a peer's log ends, it sends one append at a time: a *probe*. Raft repeats it at every
//! response to a heartbeat. On a narrow link, many copies of a megabyte would queue before the first is answered.

use super::{Node, conflict::OVERLAP_ENTRIES};
use raft::{
    ProgressState,
    eraftpb::{Message, MessageType},
};

/// Raft resends an unanswered append (a probe) after each heartbeat response. Each resend is cut to this many bytes of
/// entries, unless the peer needs more of them to make progress.
const REPEATED_BYTES_MAX: usize = 32 << 10;

impl Node {
    /// Switches peers that have not responded for an election timeout to probing. Otherwise hundreds of messages of a
    /// megabyte each could be in flight to them.
    pub(super) fn probe_inactive_peers(&mut self) {
        let raft = &self.raw.raft;
        // Act only in the last tick of an election timeout, just before the raft crate resets the peers' `recent_active` flags.
        if raft.election_elapsed + 1 < self.election_ticks() {
            return;
        }

        let silent = raft.prs().iter().filter(|(id, peer)| **id != raft.id && !peer.recent_active);
        let silent: Vec<u64> = silent.map(|(id, _)| *id).collect();
        for id in silent {
            self.raw.report_unreachable(id);
        }
    }

    /// True if the response is a stale rejection of an entry that the peer has acknowledged since. The raft crate would
    /// rewind to before that entry, and perhaps send a snapshot (raft-rs#557).
    pub(super) fn is_late_rejection(&self, response: &Message) -> bool {
        let raft = &self.raw.raft;
        response.reject
            && response.term == raft.term
            && raft.prs().get(response.from).is_some_and(|peer| response.index <= peer.matched)
    }

    /// True if this is a heartbeat response from a peer in the probe state, to which raft will react by resending an
    /// unanswered append.
    pub(super) fn repeats_probe(&self, message: &Message) -> bool {
        let peer = || self.raw.raft.prs().get(message.from);
        message.msg_type == MessageType::MsgHeartbeatResponse
            && peer().is_some_and(|peer| peer.state == ProgressState::Probe && peer.paused)
    }

    /// Cuts the append that raft is resending to a peer in the probe state to about [`REPEATED_BYTES_MAX`]. `position` is
    /// its place in raft's outgoing messages. This is safe, because the peer acknowledges only the entries that it
    /// receives.
    ///
    /// The append keeps the committed entries that the peer compares with its own to detect a diverged log; see
    /// [`Node::overlap_next_append`]. It also keeps the first entry that the peer has not acknowledged, because only a new
    /// acknowledgement ends the probe state.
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
