//! Refuses proposals while the member cannot apply as fast as they arrive.
//!
//! The *backlog* consists of committed but unapplied entries, and of proposals that wait for the backend to catch up. A large
//! one need not mean overload: after one slow sync, a busy cluster commits thousands of entries at once, and applies them
//! in a moment. So such a *burst* gets an election timeout to shrink.

use super::Member;
use crate::proposal::Payload;

/// The limit on the backlog, in entries. The value is etcd's.
const BACKLOG_MAX: u64 = 5000;
/// The limit for lease revocations if `revokes_go_first` is set. It is higher because revocations free resources.
const REVOKE_BACKLOG_MAX: u64 = 10_000;
const BURST_MAX: u64 = 50_000;

impl Member {
    #[inline]
    fn backlog(&self) -> u64 {
        self.consensus.status().commit.saturating_sub(self.queue.applied_index)
            + self.consensus.held_back() as u64
    }

    /// Refusals hold the backlog near its limit. That must not count as the end of an overload.
    pub(super) fn tick_backlog(&mut self) {
        self.queue.backlog_ticks =
            if self.backlog() > BACKLOG_MAX / 2 { self.queue.backlog_ticks + 1 } else { 0 };
    }

    #[inline]
    pub(super) fn is_overloaded(&self, payload: &Payload<'_>) -> bool {
        let goes_first = self.settings.revokes_go_first && matches!(payload, Payload::LeaseRevoke(_));
        let backlog_max = if goes_first { REVOKE_BACKLOG_MAX } else { BACKLOG_MAX };
        self.backlog() > backlog_max && !self.is_burst()
    }

    fn is_burst(&self) -> bool {
        self.backlog() <= BURST_MAX
            && self.queue.backlog_ticks < self.consensus.node().election_ticks()
            && !self.batches.is_backlogged()
    }
}
