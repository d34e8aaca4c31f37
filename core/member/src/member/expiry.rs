//! The leader's lease duties: renewals, revocation of expired leases, and checkpoints of remaining TTLs.
//!
//! Revocations go through the raft log, a limited number at a time. Beside Go members, they also keep Go's rate, since Go
//! applies each of them much more slowly. Deadlines are times of the [`LeaseClock`].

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
use units::{MemberId, Time};

/// The leader looks for expired leases this often.
const INTERVAL_MS: u64 = 500;

/// This many revocations of expired leases may be in flight, however many keys they have.
const IN_FLIGHT_MIN: usize = 16;
/// Among Quorate members, more may be in flight until they delete this many rows, of leases and of keys.
const ROWS_IN_FLIGHT_MAX: usize = 2048;
/// Beside Go members, at most this many leases are revoked in each [`INTERVAL_MS`].
const REVOKED_BESIDE_GO_MAX: usize = 500;

#[derive(Debug)]
pub(super) struct Expiry {
    pub deadlines: Deadlines,
    pub clock: LeaseClock,
    pub confirmations: Confirmations,
    next_at: Time,
    /// True until the current search for expired leases has found them all.
    is_searching: bool,
    /// Beside Go members, how many more leases may be revoked before `next_at`.
    allowance: Option<usize>,
    in_flight: usize,
    rows_in_flight: usize,
}

impl Expiry {
    pub fn new(timing: Timing, election_ms: u64) -> Expiry {
        Expiry {
            deadlines: Deadlines::new(timing),
            clock: LeaseClock::new(election_ms),
            confirmations: Confirmations::default(),
            next_at: Time::ZERO,
            is_searching: false,
            allowance: None,
            in_flight: 0,
            rows_in_flight: 0,
        }
    }

    /// Records that a revocation was applied or dropped.
    pub fn revoked(&mut self, rows: usize) {
        self.in_flight -= 1;
        self.rows_in_flight -= rows;
    }

    /// Forgets deadlines and revocations after a loss of leadership.
    pub fn demote(&mut self) {
        self.deadlines.demote();
        self.is_searching = false;
        self.in_flight = 0;
        self.rows_in_flight = 0;
    }

    /// True if the next turn has expired leases to find or to revoke.
    #[inline]
    pub fn has_more(&self) -> bool {
        self.is_searching || self.may_revoke()
    }

    #[inline]
    fn may_revoke(&self) -> bool {
        self.deadlines.has_expired()
            && match self.allowance {
                Some(left) => left > 0 && self.in_flight < IN_FLIGHT_MIN,
                None => self.in_flight < IN_FLIGHT_MIN || self.rows_in_flight < ROWS_IN_FLIGHT_MAX,
            }
    }

    /// Returns when the next lease expiry or checkpoint is due, but no earlier than the next periodic scan for expired leases.
    pub fn wake_at(&self) -> Option<Time> {
        let waiting = self.deadlines.has_expired().then_some(Time::ZERO);
        waiting.or(self.deadlines.next_at()).map(|at| self.clock.member_time(at).max(self.next_at))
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
        let is_beside_go = self.is_beside_go();
        let Expiry { deadlines, clock, .. } = &mut self.expiry;
        deadlines.promote(self.state.leases(), clock.now(), timeouts * self.settings.election_ms);
        if is_beside_go {
            deadlines.spread(self.state.leases());
        }
    }

    /// True if a member has shown that it is Go etcd. One that is down does not count, as it catches up at its own pace.
    fn is_beside_go(&self) -> bool {
        self.state.members().iter().any(|member| self.consensus.ignores_tags(member.id))
    }

    pub fn may_have_go_voter(&self) -> bool {
        let may_be_go = |id: MemberId| id != self.settings.member_id && !self.consensus.honors_tags(id);
        self.state.members().voters().any(|voter| may_be_go(voter.id))
    }

    /// Handles a keep-alive for `lease`. The result says whether the lease was renewed, or what must happen first. The
    /// renewal is sure to survive a leader change only once this member's leadership is confirmed; see
    /// [`Member::awaits_confirmation`].
    pub fn renew(&mut self, lease: i64) -> Renewal {
        if let Err(reject) = self.state.moves().check_renewal(self.state.leases(), lease) {
            return Renewal::Refused(reject);
        }

        let renewal = self.expiry.deadlines.renew(lease, self.expiry.clock.now());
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
            self.expiry.is_searching = true;
            self.expiry.allowance = self.is_beside_go().then_some(REVOKED_BESIDE_GO_MAX);
            self.propose_checkpoints();
        }
        if self.expiry.has_more() {
            self.revoke_expired(out);
        }
    }

    fn revoke_expired(&mut self, out: &mut Outputs) {
        let now = self.expiry.clock.now();
        if self.expiry.is_searching {
            self.expiry.is_searching = !self.expiry.deadlines.find_expired(self.state.leases(), now);
        }

        let mut count = 0;
        while self.expiry.may_revoke()
            && let Some(id) = self.expiry.deadlines.take_expired(now)
        {
            if self.state.moves().freezing_lease(self.state.leases(), id).is_some() {
                continue;
            }

            count += 1;
            self.expiry.allowance = self.expiry.allowance.map(|left| left - 1);
            let rows = 1 + self.state.leases().get(id).map_or(0, |lease| lease.keys.len());
            let request = pb::LeaseRevokeRequest { id };
            if !self.propose_internal(InternalProposal::Revoke { rows }, Payload::LeaseRevoke(&request)) {
                break;
            }
            self.expiry.in_flight += 1;
            self.expiry.rows_in_flight += rows;
        }
        if count > 0 {
            out.notices.push(Notice::LeasesExpired { count });
        }
    }

    fn propose_checkpoints(&mut self) {
        let Expiry { deadlines, clock, .. } = &mut self.expiry;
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
