//! The clock by which leases expire. It leaves out the time in which renewals cannot be answered.
//!
//! A renewal needs a turn of the main loop, and may have to wait until the entries that were committed before it are
//! applied. Each such wait counts as at most one *step*, however long it takes. So a single stall expires no lease that
//! its client renews, and an endless series of stalls still expires the leases of dead clients.
//!
//! A wait for the ReadIndex round that confirms the leadership counts as at most two steps, so that the round trip to
//! distant members does not slow the clock. Renewals that queue at a follower meanwhile cannot extend their leases.

use std::mem::take;
use units::{Index, Time};

/// One stall of the member advances the lease clock by at most one *step*: the election timeout divided by this number.
/// With this value, a step is no shorter than a heartbeat interval, which is the longest pause of an idle main loop. Also,
/// the shortest TTL lasts for more steps than a forwarded renewal takes.
const STEPS_PER_ELECTION: u64 = 5;

#[derive(Debug, Default)]
pub(super) struct LeaseClock {
    step_ms: u64,
    /// The member's time at the last update, and the total time for which the lease clock has stood still.
    updated_at: Time,
    skipped_ms: u64,
    /// How far the lease clock may still advance. It is reset to `step_ms` whenever renewals can be answered.
    left_ms: u64,
    /// Lease renewals may be waiting until this index is applied. Until then, the lease clock gets no new allowance in `left_ms`.
    awaited_index: Index,
    /// Until this time, renewals may still wait at a follower that is applying a slow entry.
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

    /// Converts the lease clock's time `ms` to the member's time, assuming that the lease clock does not stop before then.
    pub fn member_time(&self, ms: Time) -> Time {
        ms.saturating_add(self.skipped_ms)
    }

    /// Advances the lease clock to match `member_time`, but by at most `step_ms` in total while renewals may be waiting.
    /// `unconfirmed_ms` is the age of the ReadIndex round that confirms the leadership, or 0 if none is in flight.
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

        // After each entry that was slow to apply, let the lease clock advance by another `step_ms`, even if followers may
        // still be applying that entry. Otherwise a series of slow entries would stop the clock.
        if take(&mut self.has_applied_long_entry) || member_time >= self.followers_busy_until {
            self.awaited_index = commit;
            self.left_ms = self.step_ms;
        }
    }

    /// Records that a slow entry has just been applied in `took_ms`. Followers do not report when they have applied it,
    /// so they are assumed to need twice as long as this member.
    pub fn wait_for_followers(&mut self, took_ms: u64) {
        self.followers_busy_until = self.followers_busy_until.max(self.updated_at + took_ms);
        self.has_applied_long_entry = true;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Updates the lease clock every 100 ms for `ms`, and returns how far it has advanced.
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
