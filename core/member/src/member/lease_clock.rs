//! The clock by which leases expire. It leaves out the time in which renewals cannot be answered.
//!
//! A renewal needs a turn of the main loop, and may have to wait until the entries that were committed before it are
//! applied. Each such wait counts as at most one *step*, however long it takes. So a single stall expires no lease that
//! its client renews, and an endless series of stalls still expires the leases of dead clients.
//!
//! A wait for a confirmation of the leadership counts as at most two steps, so that the round trip to distant members does
//! not slow the clock. Renewals that queue at a follower meanwhile cannot extend their leases.

use std::mem::take;
use units::{Index, Time};

/// The number of steps in an election timeout. A step is then no shorter than a heartbeat interval, which is the longest
/// pause of an idle main loop, and the shortest TTL lasts for more steps than a forwarded renewal takes.
const STEPS_PER_ELECTION: u64 = 5;

#[derive(Debug, Default)]
pub(super) struct LeaseClock {
    step_ms: u64,
    /// The member's time at the last update, and how much of it has not counted.
    updated_at: Time,
    skipped_ms: u64,
    /// The time that may still count in the current step.
    left_ms: u64,
    /// The next step begins when this index is applied.
    awaited_index: Index,
    /// Until this time, renewals may still wait at a follower that applies a long entry.
    followers_busy_until: Time,
    has_applied_long_entry: bool,
}

impl LeaseClock {
    pub fn new(election_ms: u64) -> LeaseClock {
        LeaseClock { step_ms: election_ms.div_ceil(STEPS_PER_ELECTION), ..LeaseClock::default() }
    }

    pub fn now(&self) -> Time {
        self.updated_at - self.skipped_ms
    }

    /// The member's time at which this clock reads `ms`, unless it stops before.
    pub fn member_time(&self, ms: Time) -> Time {
        ms.saturating_add(self.skipped_ms)
    }

    /// `unconfirmed_ms` is the age of the confirmation in flight.
    pub fn update(&mut self, member_time: Time, applied_index: Index, commit: Index, unconfirmed_ms: u64) {
        let elapsed_ms = member_time.since(self.updated_at);
        let counted_ms = elapsed_ms.min(self.left_ms);
        self.updated_at += elapsed_ms;
        self.skipped_ms += elapsed_ms - counted_ms;
        self.left_ms -= counted_ms;

        let may_renewals_wait = applied_index < self.awaited_index || unconfirmed_ms > self.step_ms;
        if may_renewals_wait {
            return;
        }

        // Each long entry begins a step even while followers are busy, or a series of them would stop the clock.
        if take(&mut self.has_applied_long_entry) || member_time >= self.followers_busy_until {
            self.awaited_index = commit;
            self.left_ms = self.step_ms;
        }
    }

    /// Records a long entry that has just ended. Followers do not say when they have applied it, so they get twice the
    /// time that it took here.
    pub fn wait_for_followers(&mut self, took_ms: u64) {
        self.followers_busy_until = self.followers_busy_until.max(self.updated_at + took_ms);
        self.has_applied_long_entry = true;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Updates the clock every 100 ms for `ms`, and returns how much has counted.
    fn run(clock: &mut LeaseClock, ms: u64, applied_index: u64, commit: u64) -> u64 {
        let before = clock.now();
        (0..ms / 100)
            .for_each(|_| clock.update(clock.updated_at + 100, Index(applied_index), Index(commit), 0));
        clock.now() - before
    }

    #[test]
    fn only_a_wait_for_the_same_entries_stops_the_clock() {
        let mut clock = LeaseClock::new(1000);
        clock.update(Time::ZERO, Index::ZERO, Index::ZERO, 0);
        assert_eq!(run(&mut clock, 5000, 0, 0), 5000);
        assert_eq!((0..50).map(|index| run(&mut clock, 100, index, index + 1)).sum::<u64>(), 5000);
        assert_eq!(run(&mut clock, 60_000, 49, 50), 200);
        assert_eq!(run(&mut clock, 5000, 50, 50), 4900);
        assert_eq!(clock.member_time(clock.now() + 1), clock.updated_at + 1);
    }
}
