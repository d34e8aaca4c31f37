//! Detects heartbeats that the leader sends late, which can lead to elections.

use notation::{GoDuration, hex};
use proto::raftpb::{Message, MessageType};
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};
use units::{MemberId, Term};

#[derive(Debug)]
pub struct Heartbeats {
    interval: Duration,
    term: Term,
    /// When each member was last sent a heartbeat of this term.
    sent: BTreeMap<MemberId, Instant>,
    /// The number of heartbeats that were sent more than two intervals after the previous one to the same member.
    pub late: u64,
}

impl Heartbeats {
    pub fn new(interval: Duration) -> Heartbeats {
        Heartbeats { interval, term: Term::ZERO, sent: BTreeMap::new(), late: 0 }
    }

    pub fn observe(&mut self, outgoing: &[Message]) {
        for message in outgoing.iter().filter(|message| message.r#type() == MessageType::MsgHeartbeat) {
            // The pause between two terms as the leader is no delay.
            if self.term != message.raft_term() {
                self.term = message.raft_term();
                self.sent.clear();
            }

            let now = Instant::now();
            let expected = 2 * self.interval;
            let previous = self.sent.insert(message.receiver(), now);
            if let Some(exceeded) = previous.and_then(|previous| (now - previous).checked_sub(expected)) {
                self.late += 1;
                log::warn!(
                    to:% = hex(message.to()), "heartbeat-interval":% = GoDuration::from(self.interval),
                    "expected-duration":% = GoDuration::from(expected), "exceeded-duration":% = GoDuration::from(exceeded);
                    "leader failed to send out heartbeat on time; took too long, leader is overloaded likely from slow disk"
                );
            }
        }
    }
}
