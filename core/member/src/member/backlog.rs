//! Refuses proposals while the member cannot apply as fast as they arrive.
//!
//! The *backlog* consists of committed but unapplied entries, and of proposals that wait for the backend to catch up. A
//! large one need not mean overload: a busy member applies thousands of entries in a moment, after a slow sync or when
//! it finishes catching up. So the backlog may be as large as the number of entries applied recently. At that pace, a
//! new write still meets its timeout.

use super::Member;
use crate::proposal::Payload;

/// The member always tolerates this many entries that wait to be applied before it refuses proposals, even if it has
/// applied few entries recently. The value is etcd's.
const BACKLOG_MAX: u64 = 5000;
/// The member refuses proposals once more than this many entries wait to be applied, however fast it applies them.
const FAST_BACKLOG_MAX: u64 = 50_000;
/// The period, in election timeouts, over which recently applied entries are counted. The member tolerates as many
/// unapplied entries as it has applied in this period. By default, a request times out after seven election timeouts.
const RECENT_TIMEOUTS: usize = 3;
/// Lease revocations may exceed the backlog limit by this many entries if `revokes_go_first` is set, because they free resources.
const REVOKE_EXTRA: u64 = 5000;

impl Member {
    pub(super) fn tick_backlog(&mut self) {
        let recent = &mut self.queue.recently_applied;
        recent.push_front(self.queue.applied_index);
        recent.truncate(RECENT_TIMEOUTS * self.consensus.node().election_ticks());
    }

    #[inline]
    pub(super) fn is_overloaded(&self, payload: &Payload<'_>) -> bool {
        let backlog = self.consensus.status().commit.since(self.queue.applied_index)
            + self.consensus.held_back() as u64;
        backlog > BACKLOG_MAX && backlog > self.backlog_max(payload)
    }

    fn backlog_max(&self, payload: &Payload<'_>) -> u64 {
        let earlier = self.queue.recently_applied.back();
        let applied = earlier.map_or(0, |earlier| self.queue.applied_index.since(*earlier));

        let goes_first = self.settings.revokes_go_first && matches!(payload, Payload::LeaseRevoke(_));
        let extra = if goes_first { REVOKE_EXTRA } else { 0 };
        applied.clamp(BACKLOG_MAX, FAST_BACKLOG_MAX) + extra
    }
}
