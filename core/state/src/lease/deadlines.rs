//! Lease expiry. Deadlines are not replicated: only the leader tracks them, and it proposes the revocations.
//!
//! Callers pass the time in milliseconds of any monotonic clock. A TTL may have begun at the very end of a millisecond, so a
//! lease expires only once the clock has passed its deadline.
//!
//! Invariants: on the leader every lease has a deadline; `by_time` has exactly one item per deadline, except for those
//! that wait in `expired`.

use super::{Event, Lease, Leases};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use units::Time;

/// Maximum number of leases that one call of [`Deadlines::find_expired`] examines, a millisecond or two of work.
const EXAMINED_MAX: usize = 2000;
/// Maximum number of leases in one checkpoint entry.
pub const CHECKPOINTS_PER_ENTRY_MAX: usize = 1000;
/// [`Deadlines::spread`] staggers the deadlines of at least this many leases.
const SPREAD_FROM_LEASES: usize = 1000;
/// Target number of lease expiries per second when a new leader staggers the deadlines.
const SPREAD_PER_S: u64 = 750;

/// The intervals for expiry retries and checkpoints, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// An expired lease that still exists is reported again after this long.
    pub retry_ms: u64,
    /// The checkpoint interval; `None` if the feature gate `LeaseCheckpoint` is off.
    pub checkpoint_ms: Option<u64>,
}

impl Default for Timing {
    /// No checkpoints, and a retry after 7 seconds: etcd's request timeout with the default election timeout.
    fn default() -> Self {
        Timing { retry_ms: 7000, checkpoint_ms: None }
    }
}

/// The result of a keep-alive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Renewal {
    /// The lease was renewed, and expires in `ttl` seconds.
    Renewed {
        ttl: i64,
    },
    NotFound,
    /// This member is not the leader; forward the request.
    NotPrimary,
    /// The lease has expired and its revocation is pending. Retry when that is applied or leadership is lost.
    Expired,
    /// The checkpointed TTL must first be cleared by proposing a checkpoint of 0. Retry afterwards.
    ClearCheckpoint,
    /// A move has closed the prefix of the lease's keys.
    Refused(crate::Reject),
}

/// Lease checkpoints to propose, as pairs of lease ID and remaining TTL in seconds.
pub type CheckpointPlan = Vec<(i64, i64)>;

#[derive(Clone, Copy, Debug)]
struct Deadline {
    /// The granted TTL in seconds, to which a keep-alive resets the lease.
    ttl: i64,
    /// The last millisecond in which the lease is valid.
    at: Time,
    /// When the lease is next checked for expiry; this is its key in `Deadlines::by_time`. After a renewal, it can be
    /// earlier than the real expiry, `at`. Once its revocation is proposed, it is the time of the next retry. It is `None` while
    /// the lease waits in `Deadlines::expired`.
    wake_at: Option<Time>,
    /// When the lease's next checkpoint is due; `None` if none is scheduled.
    checkpoint_at: Option<Time>,
    /// True if the lease has a checkpoint, perhaps from a leader that had the feature gate.
    has_checkpoint: bool,
}

#[derive(Clone, Debug, Default)]
pub struct Deadlines {
    timing: Timing,
    /// True while this member is the leader, and so tracks expiry.
    primary: bool,
    /// The deadline of each lease.
    by_id: BTreeMap<i64, Deadline>,
    /// For each lease, the time at which it is next checked for expiry, and its ID. The earliest is first.
    by_time: BTreeSet<(Time, i64)>,
    /// The expired leases whose revocation is yet to be proposed: those that have keys, and then the others. A lease that
    /// its client has revoked meanwhile is skipped.
    expired: [VecDeque<i64>; 2],
    /// For each lease with a scheduled checkpoint, the time at which that is due, and the lease's ID. The earliest is first.
    checkpoints: BTreeSet<(Time, i64)>,
}

impl Deadlines {
    pub fn new(timing: Timing) -> Deadlines {
        Deadlines { timing, ..Deadlines::default() }
    }

    pub fn is_primary(&self) -> bool {
        self.primary
    }

    /// Called on becoming leader. Every lease expires after its full or checkpointed TTL plus `extend_ms` (the election
    /// timeout).
    pub fn promote(&mut self, leases: &Leases, now: Time, extend_ms: u64) {
        self.demote();
        self.primary = true;

        for lease in leases.iter() {
            self.set(lease, now, end_of(lease, now.saturating_add(extend_ms)));
        }
    }

    /// Called on losing leadership. Drops all deadlines.
    pub fn demote(&mut self) {
        self.primary = false;
        self.by_id.clear();
        self.by_time.clear();
        self.expired = Default::default();
        self.checkpoints.clear();
    }

    /// Updates the deadlines for an applied grant, revocation or checkpoint. `leases` is the state after it.
    pub fn observe(&mut self, event: &Event, leases: &Leases, now: Time) {
        match event {
            Event::Granted { id, .. } => {
                if let Some(lease) = leases.get(*id)
                    && self.primary
                {
                    self.set(lease, now, end_of(lease, now));
                }
            }
            Event::Revoked { id } => self.remove(*id),
            Event::Checkpointed { ids } => {
                for id in ids {
                    if let Some(lease) = leases.get(*id)
                        && let Some(deadline) = self.by_id.get_mut(id)
                    {
                        deadline.has_checkpoint = lease.remaining_ttl > 0;
                        self.plan_checkpoint(lease, now);
                    }
                }
            }
        }
    }

    /// Handles a keep-alive.
    pub fn renew(&mut self, id: i64, now: Time) -> Renewal {
        if !self.primary {
            return Renewal::NotPrimary;
        }
        let Some(deadline) = self.by_id.get_mut(&id) else {
            return Renewal::NotFound;
        };
        if deadline.at < now {
            return Renewal::Expired;
        }
        // Clear the checkpointed TTL first. Otherwise a new leader would restart the lease from that checkpoint, and
        // cut this renewal short.
        if deadline.has_checkpoint {
            return Renewal::ClearCheckpoint;
        }

        let ttl = deadline.ttl;
        let at = now.saturating_add(ms(ttl));
        deadline.at = at;

        // Moving the lease in the expiry queue `by_time` is the main cost of a renewal. Skip that if its queued time is at
        // most half a TTL before the new expiry. When that time comes, `find_expired` sees that the lease is still alive and
        // requeues it.
        if deadline.wake_at.is_none_or(|wake_at| !(at - ms(ttl) / 2..=at).contains(&wake_at)) {
            self.move_end(id, at);
        }
        Renewal::Renewed { ttl }
    }

    /// Extends a lease to at least its full TTL from `now`. An expired lease is not extended, because its revocation
    /// may be in the log already.
    pub fn extend(&mut self, id: i64, now: Time) {
        if let Some(deadline) = self.by_id.get_mut(&id).filter(|deadline| deadline.at >= now) {
            // The lease keeps its old time in the expiry queue `by_time`. When that time comes, `find_expired` sees that the
            // lease is still alive and requeues it.
            deadline.at = deadline.at.max(now.saturating_add(ms(deadline.ttl)));
        }
    }

    /// Gives a lease its full TTL from `now`, even if it has expired. No revocation of it may be in flight.
    pub fn restart(&mut self, id: i64, now: Time) {
        if let Some(deadline) = self.by_id.get(&id) {
            self.move_end(id, deadline.at.max(now.saturating_add(ms(deadline.ttl))));
        }
    }

    /// Seconds left, truncated toward zero and negative after expiry. `None` for an unknown lease or on a non-leader.
    pub fn remaining(&self, id: i64, now: Time) -> Option<i64> {
        self.by_id.get(&id).map(|deadline| (deadline.at.0 as i64 - now.0 as i64) / 1000)
    }

    /// All lease IDs, ordered by expiry on the leader and by ID elsewhere.
    pub fn by_remaining(&self, leases: &Leases) -> Vec<i64> {
        let mut ids: Vec<i64> = leases.iter().map(|lease| lease.id).collect();
        ids.sort_by_key(|id| self.by_id.get(id).map_or(Time::MAX, |deadline| deadline.at));
        ids
    }

    /// Queues the leases that have expired for [`Deadlines::take_expired`]. Returns false if it must be called again,
    /// because there are too many for one call.
    pub fn find_expired(&mut self, leases: &Leases, now: Time) -> bool {
        for _ in 0..EXAMINED_MAX {
            let Some(&(wake_at, id)) = self.by_time.first().filter(|(at, _)| *at < now) else { return true };
            self.by_time.pop_first();

            let deadline = self.by_id.get_mut(&id).expect("only known leases are waited for");
            if wake_at < deadline.at {
                // The lease was renewed without updating `by_time`, and may not have expired. Requeue it at its actual expiry.
                deadline.wake_at = Some(deadline.at);
                self.by_time.insert((deadline.at, id));
            } else {
                deadline.wake_at = None;
                let is_empty = leases.get(id).is_none_or(|lease| lease.keys.is_empty());
                self.expired[usize::from(is_empty)].push_back(id);
            }
        }
        false
    }

    pub fn has_expired(&self) -> bool {
        self.expired.iter().any(|queue| !queue.is_empty())
    }

    /// Returns an expired lease for the caller to revoke. Those with keys come first, since only they have clients that wait.
    /// A lease that still exists after [`Timing::retry_ms`] is found again.
    pub fn take_expired(&mut self, now: Time) -> Option<i64> {
        loop {
            let id = self.expired.iter_mut().find_map(VecDeque::pop_front)?;
            if let Some(deadline) = self.by_id.get_mut(&id).filter(|deadline| deadline.wake_at.is_none()) {
                let retry_at = now.saturating_add(self.timing.retry_ms);
                deadline.wake_at = Some(retry_at);
                self.by_time.insert((retry_at, id));
                return Some(id);
            }
        }
    }

    /// Takes up to [`CHECKPOINTS_PER_ENTRY_MAX`] checkpoints that are due. A lease's next checkpoint is scheduled when
    /// the returned checkpoint is applied.
    pub fn checkpoints_due(&mut self, leases: &Leases, now: Time) -> CheckpointPlan {
        let mut plan = Vec::new();
        while plan.len() < CHECKPOINTS_PER_ENTRY_MAX {
            let Some(&(due_at, id)) = self.checkpoints.first() else { break };
            if due_at > now {
                break;
            }

            self.checkpoints.pop_first();
            let deadline = self.by_id.get_mut(&id).expect("only known leases have checkpoints");
            deadline.checkpoint_at = None;

            let left_ms = deadline.at.since(now);
            let remaining = left_ms.div_ceil(1000) as i64;
            let ttl = leases.get(id).map_or(0, |lease| lease.ttl);
            if left_ms > 0 && remaining < ttl {
                plan.push((id, remaining));
            }
        }
        plan
    }

    /// The next time at which [`Deadlines::find_expired`] or [`Deadlines::checkpoints_due`] has work, if any.
    pub fn next_at(&self) -> Option<Time> {
        let expiry = self.by_time.first().map(|(at, _)| at.saturating_add(1));
        let checkpoint = self.checkpoints.first().map(|(at, _)| *at);
        expiry.into_iter().chain(checkpoint).min()
    }

    fn set(&mut self, lease: &Lease, now: Time, at: Time) {
        let deadline = Deadline {
            ttl: lease.ttl,
            at,
            wake_at: Some(at),
            checkpoint_at: None,
            has_checkpoint: lease.remaining_ttl > 0,
        };
        assert!(self.by_id.insert(lease.id, deadline).is_none(), "a lease gets its deadline once");
        self.by_time.insert((at, lease.id));
        self.plan_checkpoint(lease, now);
    }

    fn move_end(&mut self, id: i64, at: Time) {
        let deadline = self.by_id.get_mut(&id).expect("only known leases are moved");
        if let Some(wake_at) = deadline.wake_at.replace(at) {
            self.by_time.remove(&(wake_at, id));
        }
        deadline.at = at;
        self.by_time.insert((at, id));
    }

    fn remove(&mut self, id: i64) {
        let Some(deadline) = self.by_id.remove(&id) else { return };
        if let Some(wake_at) = deadline.wake_at {
            assert!(self.by_time.remove(&(wake_at, id)), "a known lease was not waited for");
        }
        if let Some(due) = deadline.checkpoint_at {
            self.checkpoints.remove(&(due, id));
        }
    }

    /// Schedules the lease's next checkpoint, unless the lease would expire first.
    fn plan_checkpoint(&mut self, lease: &Lease, now: Time) {
        let Some(period_ms) = self.timing.checkpoint_ms else { return };
        let Some(deadline) = self.by_id.get_mut(&lease.id) else { return };

        if let Some(due) = deadline.checkpoint_at.take() {
            self.checkpoints.remove(&(due, lease.id));
        }

        if ms(lease.effective_ttl()) > period_ms {
            let due = now.saturating_add(period_ms);
            deadline.checkpoint_at = Some(due);
            self.checkpoints.insert((due, lease.id));
        }
    }

    /// Delays the deadlines from [`Deadlines::promote`] as Go etcd does, so that at most about [`SPREAD_PER_S`] leases expire
    /// per second. Leases without keys delay only each other.
    pub fn spread(&mut self, leases: &Leases) {
        let has_keys = |(_, id): &(Time, i64)| leases.get(*id).is_some_and(|lease| !lease.keys.is_empty());
        let groups: [Vec<_>; 2] = self.by_time.iter().copied().partition::<Vec<_>, _>(has_keys).into();
        for order in groups.into_iter().filter(|order| order.len() >= SPREAD_FROM_LEASES) {
            self.stagger(order);
        }
    }

    /// Deadlines are grouped into windows, each initially one second long. The first [`SPREAD_PER_S`] leases of a
    /// window keep their deadlines. After those, the n-th lease expires no earlier than n / [`SPREAD_PER_S`] seconds
    /// after the window's start.
    fn stagger(&mut self, order: Vec<(Time, i64)>) {
        let mut window_start = order.first().map_or(Time::ZERO, |(at, _)| *at);
        let mut window_end = window_start + 1000;
        let mut ends = 0;

        for (at, id) in order {
            if at > window_end {
                window_start = at;
                window_end = at + 1000;
                ends = 1;
                continue;
            }

            ends += 1;
            if ends <= SPREAD_PER_S {
                continue;
            }

            let delay_ms = (1000 * ends / SPREAD_PER_S).saturating_sub(at - window_start);
            window_end = window_start + delay_ms;
            self.move_end(id, at.saturating_add(delay_ms));
        }
    }
}

/// The expiry of a lease whose TTL starts at `start`.
fn end_of(lease: &Lease, start: Time) -> Time {
    start.saturating_add(ms(lease.effective_ttl()))
}

/// Seconds to milliseconds.
fn ms(seconds: i64) -> u64 {
    u64::try_from(seconds).unwrap_or(0).saturating_mul(1000)
}

#[cfg(test)]
mod tests;
