//! Chooses the status with which an expired call ends.
//!
//! A call may end with `DEADLINE_EXCEEDED` only if repeating it is harmless, because clientv3 retries on that code
//! until the client's own deadline. Three kinds of calls qualify: reads, proposals withdrawn before they reached raft,
//! and lock or election calls that have written nothing.

use crate::{
    env::Env,
    status,
    waits::{Expired, Wait, WaitFor},
};
use call::Status;
use rustc_hash::FxHashSet;
use units::{MemberId, Time, quorum};

#[derive(Debug, Default)]
pub struct Timeouts {
    was_leader: bool,
    /// The last time at which this member became the leader.
    elected_at: Option<Time>,
    expired_reads: u64,
}

impl Timeouts {
    pub fn observe_leadership(&mut self, env: &Env<'_>) {
        let is_leader = env.is_leader();
        if is_leader && !self.was_leader {
            self.elected_at = Some(env.now);
        }
        self.was_leader = is_leader;
    }

    pub fn expired_reads(&self) -> u64 {
        self.expired_reads
    }

    /// Removes the waiting calls whose deadline has passed, and returns each with its error. Their proposals are withdrawn
    /// if they have not reached raft yet.
    pub fn take_expired(&mut self, env: &mut Env<'_>) -> Vec<(Wait, Status)> {
        let expired = env.waits.take_expired(env.now);
        if expired.is_empty() {
            return Vec::new();
        }

        // Record which proposals have not reached raft yet, before the next line withdraws the expired ones. A client can
        // safely retry such a call, so it gets `DEADLINE_EXCEEDED`.
        let unproposed: FxHashSet<u64> = env.member.consensus().unproposed().collect();
        env.member.forget(|_| false, |id| !env.waits.needs_proposal(id));

        let with_status = |Expired { ticket, wait, by_client }| {
            self.expired_reads += u64::from(wait.reason == WaitFor::Read);
            let status = match wait.reason {
                WaitFor::Proposal if unproposed.contains(&ticket) => status::deadline_exceeded(),
                WaitFor::Proposal => self.proposal_timeout(wait.since, env),
                WaitFor::Read | WaitFor::Room if by_client => status::deadline_exceeded(),
                WaitFor::Recipe => status::deadline_exceeded(),
                WaitFor::Transfer if by_client => status::transfer_timeout(),
                WaitFor::Applied(_) => status::timeout_applied(),
                WaitFor::Leader if env.member.state().members().get(env.leader_id()).is_none() => {
                    status::no_leader()
                }
                _ => status::timeout(),
            };
            (wait, status)
        };
        expired.into_iter().map(with_status).collect()
    }

    /// Returns the status for a proposal that has timed out. As in etcd, the text names the likely cause, if there is
    /// one: a leader change or a lost connection.
    fn proposal_timeout(&self, proposed_at: Time, env: &Env<'_>) -> Status {
        let settings = env.member.settings();
        if let Some(elected_at) = self.elected_at {
            let lost_at = elected_at.saturating_sub(2 * settings.election_ms);
            if lost_at < proposed_at && proposed_at < elected_at {
                return status::timeout_leader_lost();
            }
        }

        let was_connected = match env.leader_id() {
            MemberId::NONE => true,
            leader if leader == settings.member_id => {
                let members: Vec<MemberId> = env.member.state().members().iter().map(|m| m.id).collect();
                env.connected.connected_since(leader, &members, proposed_at) >= quorum(members.len())
            }
            leader => env.connected.is_connected_since(leader, proposed_at),
        };
        if was_connected { status::timeout() } else { status::timeout_connection_lost() }
    }
}
