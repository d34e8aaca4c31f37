//! Refuses proposals while the member cannot apply as fast as they arrive.
//!
//! The *backlog* consists of committed but unapplied entries, and of proposals that wait for the backend to catch up. A large
//! one need not mean overload: 5,000 entries are a fraction of a second in a busy cluster. So it must also be old.

use super::Member;
use crate::proposal::Payload;

/// The limit on an old backlog, in entries. The value is etcd's.
const BACKLOG_MAX: u64 = 5000;
/// The limit for lease revocations if `revokes_go_first` is set. It is higher because revocations free resources.
const REVOKE_BACKLOG_MAX: u64 = 10_000;
/// The limit on a backlog of any age.
const YOUNG_BACKLOG_MAX: u64 = 50_000;

impl Member {
    pub(super) fn tick_backlog(&mut self) {
        let commits = &mut self.queue.recent_commits;
        commits.push_front(self.consensus.status().commit);
        commits.resize(self.consensus.node().election_ticks(), 0);
    }

    #[inline]
    pub(super) fn is_overloaded(&self, payload: &Payload<'_>) -> bool {
        let goes_first = self.settings.revokes_go_first && matches!(payload, Payload::LeaseRevoke(_));
        let backlog_max = if goes_first { REVOKE_BACKLOG_MAX } else { BACKLOG_MAX };

        let backlog = self.consensus.status().commit.saturating_sub(self.queue.applied_index)
            + self.consensus.held_back() as u64;
        backlog > backlog_max && (backlog > YOUNG_BACKLOG_MAX || self.is_backlog_old())
    }

    /// True if a committed entry has waited for an election timeout, or if the backend is many batches behind.
    fn is_backlog_old(&self) -> bool {
        self.queue.recent_commits.back().is_some_and(|commit| self.queue.applied_index < *commit)
            || self.batches.is_backlogged()
    }
}
