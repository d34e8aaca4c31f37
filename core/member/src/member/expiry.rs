//! The leader's lease duties: renewals, revocation of expired leases, and checkpoints of remaining TTLs.
//!
//! Revocations go through the raft log, a limited number at a time. Deadlines are times of the [`LeaseClock`].

use super::{Member, confirmation::Confirmations, internal::InternalProposal, lease_clock::LeaseClock};
use crate::{
    consensus::Consensus,
    outputs::{Notice, Outputs},
    proposal::{Payload, Refused},
};
use proto::etcdserverpb as pb;
use state::{
    Deadlines,
    auth::Caller,
    lease::{Renewal, Timing},
};
use std::collections::VecDeque;
use units::{MemberId, Time};

/// The leader looks for expired leases this often.
const INTERVAL_MS: u64 = 500;

/// Maximum revocations of expired leases in flight.
const IN_FLIGHT_MAX: usize = 16;

#[derive(Debug)]
pub(super) struct Expiry {
    pub deadlines: Deadlines,
    pub clock: LeaseClock,
    pub confirmations: Confirmations,
    next_at: Time,
    /// The expired leases whose revocation is not proposed yet. Newly expired leases are added only when this queue is empty.
    to_revoke: VecDeque<i64>,
    in_flight: usize,
}

impl Expiry {
    pub fn new(timing: Timing, election_ms: u64) -> Expiry {
        Expiry {
            deadlines: Deadlines::new(timing),
            clock: LeaseClock::new(election_ms),
            confirmations: Confirmations::default(),
            next_at: Time::ZERO,
            to_revoke: VecDeque::new(),
            in_flight: 0,
        }
    }

    /// Records that a revocation was applied or dropped.
    pub fn revoked(&mut self) {
        self.in_flight -= 1;
    }

    /// Forgets deadlines and revocations after a loss of leadership.
    pub fn demote(&mut self) {
        self.deadlines.demote();
        self.to_revoke.clear();
        self.in_flight = 0;
    }

    /// True if another revocation can be proposed now.
    pub fn has_more(&self) -> bool {
        !self.to_revoke.is_empty() && self.in_flight < IN_FLIGHT_MAX
    }

    /// Returns when the next lease expiry or checkpoint is due, but no earlier than the next periodic scan for expired leases.
    pub fn wake_at(&self) -> Option<Time> {
        self.deadlines.next_at().map(|at| self.clock.member_time(at).max(self.next_at))
    }
}

impl Member {
    pub(super) fn advance_clocks(&mut self, now: Time) {
        self.now = now;
        let unconfirmed_ms = self.expiry.confirmations.waited_ms(now);
        self.expiry.clock.update(
            now,
            self.queue.applied_index,
            self.consensus.status().commit,
            unconfirmed_ms,
        );
    }

    /// Gives every lease a deadline, on a new leader.
    ///
    /// A partitioned old leader takes up to two election timeouts to step down. Until then it still renews leases, if
    /// it or the forwarding follower is Go etcd. An election may take no time at all, so the deadlines are extended by
    /// two election timeouts if a voter may be Go etcd, and otherwise by one.
    pub(super) fn take_over_leases(&mut self) {
        let timeouts = if self.may_have_go_voter() { 2 } else { 1 };
        let Expiry { deadlines, clock, .. } = &mut self.expiry;
        deadlines.promote(self.state.leases(), clock.now(), timeouts * self.settings.election_ms);
    }

    pub fn may_have_go_voter(&self) -> bool {
        let may_be_go = |id: MemberId| id != self.settings.member_id && !self.consensus.honors_tags(id);
        self.state.members().voters().any(|voter| may_be_go(voter.id))
    }

    /// Handles a keep-alive for `lease`. The result says whether the lease was renewed, or what must happen first. The
    /// renewal is sure to survive a leader change only once this member's leadership is confirmed; see
    /// [`Member::awaits_confirmation`].
    pub fn renew(&mut self, lease: i64) -> Renewal {
        let renewal = self.expiry.deadlines.renew(self.state.leases(), lease, self.expiry.clock.now());
        if matches!(renewal, Renewal::Renewed { .. }) {
            self.stats.totals.leases_renewed += 1;
        }
        renewal
    }

    /// Keeps `lease` from expiring while its renewal waits. This promises nothing to a client, so the leadership need
    /// not be confirmed, and the lease's checkpoint need not be cleared.
    pub fn extend_lease(&mut self, lease: i64) {
        self.expiry.deadlines.extend(lease, self.expiry.clock.now());
    }

    /// The remaining TTL in seconds. `None` if this member is not the leader or the lease is unknown.
    pub fn remaining(&self, lease: i64) -> Option<i64> {
        self.expiry.deadlines.remaining(lease, self.expiry.clock.now())
    }

    /// Proposes to clear a lease's stored remaining TTL. Returns the request ID that the renewal must wait for.
    pub fn clear_checkpoint(&mut self, lease: i64) -> Result<u64, Refused> {
        let checkpoints = vec![pb::LeaseCheckpoint { id: lease, remaining_ttl: 0 }];
        let request = pb::LeaseCheckpointRequest { checkpoints };
        self.propose_with(
            Consensus::propose_as_leader,
            &Caller::default(),
            Payload::LeaseCheckpoint(&request),
        )
    }

    /// Proposes revocations of expired leases. If a proposal is refused, its lease shows up as expired again after a delay,
    /// and the revocation is retried.
    pub(super) fn expire_leases(&mut self, out: &mut Outputs) {
        if self.now >= self.expiry.next_at {
            self.expiry.next_at = self.now + INTERVAL_MS;
            self.check_deadlines(out);
        }

        while self.expiry.has_more()
            && let Some(id) = self.expiry.to_revoke.pop_front()
        {
            let request = pb::LeaseRevokeRequest { id };
            if self.propose_internal(InternalProposal::Revoke, Payload::LeaseRevoke(&request)) {
                self.expiry.in_flight += 1;
            }
        }
    }

    fn check_deadlines(&mut self, out: &mut Outputs) {
        let Expiry { deadlines, clock, to_revoke, .. } = &mut self.expiry;
        if to_revoke.is_empty() {
            to_revoke.extend(deadlines.expired(clock.now()));
            if !to_revoke.is_empty() {
                out.notices.push(Notice::LeasesExpired { count: to_revoke.len() });
            }
        }

        let due = deadlines.checkpoints_due(self.state.leases(), clock.now());
        if !due.is_empty() {
            let checkpoints = due
                .into_iter()
                .map(|(id, remaining_ttl)| pb::LeaseCheckpoint { id, remaining_ttl })
                .collect();
            let request = pb::LeaseCheckpointRequest { checkpoints };
            self.propose_internal(InternalProposal::Checkpoint, Payload::LeaseCheckpoint(&request));
        }
    }
}
