//! The leader's part in leases: renewals, the revokes of those that have expired, checkpoints of what is left of others.
//!
//! It never ends a lease itself: a revoke goes through the log, a few at a time.

use super::{Member, internal::InternalProposal};
use crate::{
    outputs::{Notice, Outputs},
    proposal::{Payload, Refused},
};
use proto::etcdserverpb as pb;
use state::{
    Deadlines,
    lease::{Renewal, Timing},
};
use std::collections::VecDeque;

/// The leader looks for expired leases this often.
const INTERVAL_MS: u64 = 500;

/// Revokes of expired leases under way at a time.
const IN_FLIGHT_MAX: usize = 16;

#[derive(Debug)]
pub(super) struct Expiry {
    pub deadlines: Deadlines,
    next_ms: u64,
    /// Expired leases whose revoke is still to be proposed; at most what one look at the deadlines gives.
    to_revoke: VecDeque<i64>,
    in_flight: usize,
}

impl Expiry {
    pub fn new(timing: Timing) -> Expiry {
        Expiry { deadlines: Deadlines::new(timing), next_ms: 0, to_revoke: VecDeque::new(), in_flight: 0 }
    }

    /// One of the revokes is through, or lost.
    pub fn revoked(&mut self) {
        self.in_flight -= 1;
    }

    /// No longer the leader: nothing waits for what was proposed as one.
    pub fn demote(&mut self) {
        self.deadlines.demote();
        self.to_revoke.clear();
        self.in_flight = 0;
    }

    /// More can be proposed now.
    pub fn has_more(&self) -> bool {
        !self.to_revoke.is_empty() && self.in_flight < IN_FLIGHT_MAX
    }

    /// When a lease ends, but not before the next look.
    pub fn wake_ms(&self) -> Option<u64> {
        self.deadlines.next_ms().map(|at| at.max(self.next_ms))
    }
}

impl Member {
    /// A keep-alive; see [`Renewal`].
    pub fn renew(&mut self, lease: i64) -> Renewal {
        let renewal = self.expiry.deadlines.renew(self.state.leases(), lease, self.now_ms);
        self.stats.totals.leases_renewed += u64::from(matches!(renewal, Renewal::Renewed { .. }));
        renewal
    }

    /// Seconds left of a lease; `None` when this member is not its keeper or it is unknown.
    pub fn remaining(&self, lease: i64) -> Option<i64> {
        self.expiry.deadlines.remaining(lease, self.now_ms)
    }

    /// Clears a lease's stored remaining TTL; a renewal can then go on. The request ID to wait for.
    pub fn clear_checkpoint(&mut self, lease: i64) -> Result<u64, Refused> {
        let checkpoints = vec![pb::LeaseCheckpoint { id: lease, remaining_ttl: 0 }];
        self.propose(Payload::LeaseCheckpoint(&pb::LeaseCheckpointRequest { checkpoints }))
    }

    /// Looks for what has expired, and proposes revokes, a few at a time. One that cannot be proposed is given out again
    /// after the retry period.
    pub(super) fn expire_leases(&mut self, out: &mut Outputs) {
        if self.now_ms >= self.expiry.next_ms {
            self.expiry.next_ms = self.now_ms + INTERVAL_MS;
            self.check_deadlines(out);
        }
        while self.expiry.has_more()
            && let Some(id) = self.expiry.to_revoke.pop_front()
        {
            if self.propose_internal(
                InternalProposal::Revoke,
                Payload::LeaseRevoke(&pb::LeaseRevokeRequest { id }),
            ) {
                self.expiry.in_flight += 1;
            }
        }
    }

    fn check_deadlines(&mut self, out: &mut Outputs) {
        let Expiry { deadlines, to_revoke, .. } = &mut self.expiry;
        if to_revoke.is_empty() {
            to_revoke.extend(deadlines.expired(self.now_ms));
            if !to_revoke.is_empty() {
                out.notices.push(Notice::LeasesExpired { count: to_revoke.len() });
            }
        }
        let due = deadlines.checkpoints_due(self.state.leases(), self.now_ms);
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
