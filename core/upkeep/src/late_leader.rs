//! Transfers leadership away from a leader whose heartbeats a majority keeps answering late, to a voter with faster links.
//!
//! Raft notices only silence, so such a *late* leader would slow down every request indefinitely. The leader tells its
//! followers that it is late. Each follower then tests whether it reaches a majority quickly without the leader. If all
//! links are slow, none does, and the leader stays.

use crate::{Context, Outputs, Response, poll::Poll, status};
use member::raft::Reluctance;
use notation::hex;
use units::Time;

/// Election timeouts for which a majority must keep answering heartbeats late before the leader transfers leadership.
const LATE_TIMEOUTS: u64 = 2;
/// Minimum election timeouts between two leadership transfers by the same member.
const PAUSE_TIMEOUTS_MIN: u64 = 4;
/// The upper limit of the growing pause between two leadership transfers, in election timeouts. After twice this time
/// without a transfer, the pause returns to its minimum.
const PAUSE_TIMEOUTS_MAX: u64 = 256;

/// The pause between two leadership transfers that are caused by late heartbeat responses. It doubles each time, because
/// the responses may be late due to load that moves with the leadership, which no transfer cures.
#[derive(Debug, Default)]
struct Backoff {
    last_attempt_at: Option<Time>,
    pause_timeouts: u64,
}

impl Backoff {
    fn is_over(&self, now: Time, election_ms: u64) -> bool {
        self.last_attempt_at.is_none_or(|at| now - at >= self.pause_timeouts * election_ms)
    }

    fn on_attempt(&mut self, now: Time, election_ms: u64) {
        let reset_ms = 2 * PAUSE_TIMEOUTS_MAX * election_ms;
        self.pause_timeouts = match self.last_attempt_at {
            Some(at) if now - at < reset_ms => PAUSE_TIMEOUTS_MAX.min(2 * self.pause_timeouts),
            _ => PAUSE_TIMEOUTS_MIN,
        };
        self.last_attempt_at = Some(now);
    }
}

#[derive(Debug, Default)]
pub struct LateLeader {
    /// True if this member, as the leader, never transfers leadership because of slow network links. As a follower, it
    /// still tests its links to the other voters, to tell a slow leader whether it could take over.
    keeps_leading: bool,
    late_since: Option<Time>,
    attempts: u64,
    backoff: Backoff,
    /// The requests in flight by which a follower tests its links to the other voters. `answered` counts the timely responses.
    in_flight: Poll<()>,
    answered: usize,
    next_test_at: Time,
}

impl LateLeader {
    pub fn new(keeps_leading: bool) -> LateLeader {
        LateLeader { keeps_leading, ..LateLeader::default() }
    }

    pub fn attempts(&self) -> u64 {
        self.attempts
    }

    pub fn tick(&mut self, cx: &mut Context<'_>, out: &mut Outputs) {
        if !self.keeps_leading {
            self.lead(cx);
        }

        let node = cx.member.consensus().node();
        if !node.is_leader_late() {
            cx.member.node_mut().set_well_connected(false);
        } else if self.in_flight.is_complete() && cx.now >= self.next_test_at {
            let leader = node.status().leader;
            let member::Settings { member_id, election_ms, .. } = cx.member.settings();
            let voters = cx.member.state().members().voters();
            let others = voters.filter(|voter| voter.id != leader && voter.id != *member_id);

            // Test the links to the other voters with a `/version` request each. Each request also opens a connection, so
            // its timeout must cover at least two round trips.
            for voter in others {
                self.in_flight.add((), status::get(&voter.peer_urls, "/version", election_ms / 2, cx, out));
            }
            self.answered = 0;
            self.next_test_at = cx.now + *election_ms;
        }
    }

    pub fn on_response(&mut self, token: u64, response: &Response, cx: &mut Context<'_>) {
        if self.in_flight.take(token).is_some() {
            self.answered += usize::from(response.as_ref().is_ok_and(|response| response.status == 200));
            let has_majority = self.answered + 1 >= crate::members::quorum(cx.member);
            if has_majority || self.in_flight.is_complete() {
                cx.member.node_mut().set_well_connected(has_majority);
            }
        }
    }

    fn lead(&mut self, cx: &mut Context<'_>) {
        let election_ms = cx.member.settings().election_ms;
        let node = cx.member.node_mut();
        let delay = node.majority_delay();
        let ticks = node.election_ticks() as u64;
        // The leader counts as late if a majority takes half an election timeout to answer its heartbeats. `delay` is in
        // ticks, and even an instant response can arrive one tick later, so a delay of 1 never counts.
        let is_late = delay > 1 && 2 * delay >= ticks;
        node.set_late(is_late);
        self.late_since = is_late.then(|| self.late_since.unwrap_or(cx.now));

        let has_lasted = self.late_since.is_some_and(|since| cx.now - since >= LATE_TIMEOUTS * election_ms);
        if !has_lasted || !self.backoff.is_over(cx.now, election_ms) {
            return;
        }
        let Some(successor) =
            node.successors(Reluctance::None).into_iter().find(|id| node.is_well_connected(*id))
        else {
            return;
        };

        log::warn!(
            "transferee-member-id":% = hex(successor), "delay-ms" = delay * election_ms / ticks,
            action = "check this host's network and load",
            see = "docs/tuning.md#keep-a-distant-member-from-leading";
            "handing over the leadership because this member hears its majority late"
        );
        node.transfer_leader_at_once(successor);

        self.backoff.on_attempt(cx.now, election_ms);
        self.attempts += 1;
    }
}
