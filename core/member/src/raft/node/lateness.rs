//! Measures how long a leader's heartbeats take to be answered by a majority, and finds the voters that are better
//! connected. A leader is *late* if that takes too long.

use super::{
    Node,
    extension::{Echo, Extension, Ping},
};
use raft::{
    StateRole,
    eraftpb::{Message, MessageType},
};
use std::collections::BTreeMap;
use units::{MemberId, Term};

#[derive(Clone, Copy, Debug)]
struct Follower {
    /// Ticks from a heartbeat to its response.
    delay: u64,
    is_well_connected: bool,
}

#[derive(Debug, Default)]
pub struct Lateness {
    now: u64,
    /// The followers whose heartbeat round trip was measured in `term`.
    followers: BTreeMap<MemberId, Follower>,
    term: Term,
    is_late: bool,
    /// The leader's tick and its slowness flag, from the last heartbeat that this node has received.
    last_ping: Ping,
    is_well_connected: bool,
}

impl Lateness {
    pub fn tick(&mut self) {
        self.now += 1;
    }

    pub fn ping(&self) -> Ping {
        Ping { tick: self.now, is_late: self.is_late }
    }

    pub fn echo(&self) -> Echo {
        Echo {
            tick: self.last_ping.tick,
            is_well_connected: self.last_ping.is_late && self.is_well_connected,
        }
    }
}

impl Node {
    pub(super) fn observe_lateness(&mut self, message: &Message) {
        let term = self.term();
        let raft = &self.raw.raft;
        let lateness = &mut self.lateness;
        match Extension::read(message) {
            Some(Extension::Heartbeat(ping)) if message.term >= raft.term => lateness.last_ping = ping,
            Some(Extension::HeartbeatResponse { echo: Echo { tick, is_well_connected }, .. })
                if message.term == raft.term && tick > 0 && raft.prs().get(message.from).is_some() =>
            {
                if lateness.term != term {
                    lateness.term = term;
                    lateness.followers.clear();
                }

                let delay = lateness.now.saturating_sub(tick);
                lateness.followers.insert(MemberId(message.from), Follower { delay, is_well_connected });
            }
            _ => {}
        }
    }

    fn follower(&self, id: MemberId) -> Option<&Follower> {
        let is_current = self.raw.raft.state == StateRole::Leader && self.lateness.term == self.term();
        if is_current { self.lateness.followers.get(&id) } else { None }
    }

    /// The ticks that a majority takes to answer this leader's heartbeats. A voter without a measurement, such as Go
    /// etcd, counts as 0.
    pub fn majority_delay(&self) -> u64 {
        let voters = self.raw.raft.prs().conf().voters().ids();
        let mut delays: Vec<u64> = voters
            .iter()
            .map(|id| self.follower(MemberId(id)).map_or(0, |follower| follower.delay))
            .collect();
        delays.sort_unstable();
        delays.get(delays.len() / 2).copied().unwrap_or(0)
    }

    /// Sets the flag by which this leader's heartbeats tell the followers that it is slow to reach a majority.
    pub fn set_late(&mut self, is_late: bool) {
        self.lateness.is_late = is_late;
    }

    pub fn is_leader_late(&self) -> bool {
        self.lateness.last_ping.is_late && self.hears_leader()
    }

    /// Sets whether this follower has fast connections to a majority. It reports this in its heartbeat responses, but only
    /// while the leader says that it is itself slow to reach a majority.
    pub fn set_well_connected(&mut self, is_well_connected: bool) {
        self.lateness.is_well_connected = is_well_connected;
    }

    pub fn is_well_connected(&self, peer: MemberId) -> bool {
        self.follower(peer).is_some_and(|follower| follower.is_well_connected)
    }

    /// Like [`Node::transfer_leader`], but does not wait until `to` has acknowledged all entries, which could time out
    /// on a leader with a slow network. The entries are on their way, and `to` loses the election if it lacks too many.
    pub fn transfer_leader_at_once(&mut self, to: MemberId) {
        self.raw.transfer_leader(to.0);

        let is_sent = |message: &Message| message.msg_type == MessageType::MsgTimeoutNow;
        if self.transferee() == Some(to) && !self.raw.raft.msgs.iter().any(is_sent) {
            self.raw.raft.send_timeout_now(to.0);
        }
    }
}
