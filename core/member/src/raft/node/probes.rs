//! Keeps a leader from filling a link with appends that its peer does not need.
//!
//! While a leader does not know where a peer's log ends, it sends one append at a time: a *probe*. Raft repeats it at every
//! response to a heartbeat. On a narrow link, many copies of a megabyte would queue before the first is answered.

use super::Node;
use raft::{
    ProgressState,
    eraftpb::{Message, MessageType},
};

/// Maximum bytes of entries in a repeated probe. It keeps some, which the peer compares with its own.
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
        silent.into_iter().for_each(|id| self.raw.report_unreachable(id));
    }

    /// True if raft will answer this message with a probe that it has sent before.
    pub(super) fn repeats_probe(&self, message: &Message) -> bool {
        let peer = || self.raw.raft.prs().get(message.from);
        message.msg_type == MessageType::MsgHeartbeatResponse
            && peer().is_some_and(|peer| peer.state == ProgressState::Probe && peer.paused)
    }

    /// Shortens the probe at this position of raft's output. The peer acknowledges only what it gets.
    pub(super) fn shorten_probe(&mut self, position: usize) {
        let Some(probe) =
            self.raw.raft.msgs.get_mut(position).filter(|probe| probe.msg_type == MessageType::MsgAppend)
        else {
            return;
        };
        let mut bytes = 0;
        let fitting = probe.entries.iter().take_while(|entry| {
            bytes += entry.data.len();
            bytes <= REPEATED_BYTES_MAX
        });
        let count = fitting.count();
        probe.entries.truncate(count);
    }
}
