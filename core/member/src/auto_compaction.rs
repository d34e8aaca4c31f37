//! Automatic compaction: when the leader should compact, and at which revision.
//!
//! This module only decides. The caller passes in the time and proposes the compaction.

use std::collections::VecDeque;
use units::Time;

/// The parsed values of `--auto-compaction-mode` and `--auto-compaction-retention`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Policy {
    /// Keep this much history, in milliseconds.
    Periodic { retention_ms: u64 },
    /// Keep this many revisions.
    Revision { retention: i64 },
}

const HOUR_MS: u64 = 3_600_000;

/// Interval between checks of the revision policy.
const REVISION_INTERVAL_MS: u64 = 5 * 60_000;

/// How often the periodic policy samples the revision between two compactions.
const SAMPLES_PER_INTERVAL: u64 = 10;

/// One member's schedule of automatic compactions, driven by [`AutoCompaction::poll`].
#[derive(Debug)]
pub struct AutoCompaction {
    policy: Policy,
    /// Periodic samples of the revision, oldest first. Once the queue is full, the first sample is one retention period
    /// old.
    samples: VecDeque<i64>,
    next_sample_at: Time,
    last_success_at: Time,
    last_revision: i64,
    first_done: bool,
}

impl AutoCompaction {
    pub fn new(policy: Policy, now: Time) -> Self {
        AutoCompaction {
            policy,
            samples: VecDeque::new(),
            next_sample_at: match policy {
                Policy::Periodic { .. } => now,
                Policy::Revision { .. } => now + REVISION_INTERVAL_MS,
            },
            last_success_at: now,
            last_revision: 0,
            first_done: false,
        }
    }

    pub fn policy(&self) -> Policy {
        self.policy
    }

    /// Returns the revision to compact at, if a compaction is due. Call this again at [`AutoCompaction::wake_at`].
    pub fn poll(&mut self, now: Time, current_revision: i64, leader: bool) -> Option<i64> {
        if now < self.next_sample_at {
            return None;
        }

        match self.policy {
            Policy::Revision { retention } => {
                self.next_sample_at = now + REVISION_INTERVAL_MS;
                let revision = current_revision - retention;
                (leader && revision > 0 && revision != self.last_revision).then_some(revision)
            }
            Policy::Periodic { retention_ms } => {
                let interval = retention_ms.min(HOUR_MS);
                let step = (interval / SAMPLES_PER_INTERVAL).max(1);
                self.next_sample_at = now + step;

                if self.samples.is_empty() {
                    // Count the retention period from the first sample of the revision, so that a slow startup does not
                    // shorten that period.
                    self.last_success_at = now;
                }
                self.samples.push_back(current_revision);
                let window = (retention_ms / step + 1) as usize;
                while self.samples.len() > window {
                    self.samples.pop_front();
                }

                let wait = if self.first_done { interval } else { retention_ms };
                let revision = *self.samples.front()?;
                let due = now.since(self.last_success_at) >= wait;
                (leader && due && revision != self.last_revision).then_some(revision)
            }
        }
    }

    /// Records that the compaction at `revision` succeeded, or that the store was already compacted there.
    pub fn done(&mut self, revision: i64, now: Time) {
        self.last_revision = revision;
        self.last_success_at = now;
        self.first_done = true;
    }

    /// The time at which to call [`AutoCompaction::poll`] next.
    pub fn wake_at(&self) -> Time {
        self.next_sample_at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Polls for `hours` while the revision grows by one per minute. Returns each compaction's minute and revision.
    fn run(policy: Policy, hours: u64) -> Vec<(u64, i64)> {
        let mut auto = AutoCompaction::new(policy, Time::ZERO);
        let mut compacted = Vec::new();
        for minute in 0..=hours * 60 {
            let now = Time(minute * 60_000);
            if let Some(revision) = auto.poll(now, minute as i64 + 1, true) {
                auto.done(revision, now);
                compacted.push((minute, revision));
            }
        }
        compacted
    }

    #[test]
    fn periodic_waits_one_retention_and_then_compacts_hourly() {
        let compacted = run(Policy::Periodic { retention_ms: 2 * HOUR_MS }, 5);
        assert_eq!(compacted, [(120, 1), (180, 61), (240, 121), (300, 181)]);
    }

    #[test]
    fn short_periods_compact_every_period() {
        let compacted = run(Policy::Periodic { retention_ms: HOUR_MS / 2 }, 2);
        assert_eq!(compacted, [(30, 1), (60, 31), (90, 61), (120, 91)]);
    }

    #[test]
    fn revision_mode_keeps_the_given_number() {
        let compacted = run(Policy::Revision { retention: 10 }, 1);
        assert_eq!(compacted.first(), Some(&(10, 1)));
        assert_eq!(compacted.last(), Some(&(60, 51)));
    }

    /// A caller that sleeps until `wake_at` misses no compaction.
    #[test]
    fn wake_time_misses_no_sample() {
        for policy in [Policy::Periodic { retention_ms: HOUR_MS }, Policy::Revision { retention: 10 }] {
            let mut auto = AutoCompaction::new(policy, Time::ZERO);
            let mut now = Time::ZERO;
            let mut looks = 0;
            while now < Time(HOUR_MS) {
                now = now.max(auto.wake_at());
                auto.poll(now, 1000, true);
                assert!(auto.wake_at() > now);
                looks += 1;
            }
            assert_eq!(looks, if matches!(policy, Policy::Revision { .. }) { 12 } else { 11 });
        }
        let mut auto = AutoCompaction::new(Policy::Revision { retention: 10 }, Time::ZERO);
        assert_eq!(auto.poll(Time(REVISION_INTERVAL_MS), 10, true), None, "there is no revision 0");
    }

    #[test]
    fn a_follower_only_samples() {
        let mut auto = AutoCompaction::new(Policy::Periodic { retention_ms: HOUR_MS }, Time::ZERO);
        for minute in 0..300 {
            assert_eq!(auto.poll(Time(minute * 60_000), 5, false), None);
        }
        assert_eq!(auto.poll(Time(301 * 60_000), 5, true), Some(5));
    }

    #[test]
    fn a_late_first_sample_is_kept_for_a_whole_retention() {
        let mut auto = AutoCompaction::new(Policy::Periodic { retention_ms: HOUR_MS }, Time::ZERO);
        assert_eq!(auto.poll(Time(5 * HOUR_MS), 7, true), None);
        assert_eq!(auto.poll(Time(6 * HOUR_MS), 9, true), Some(7));
    }
}
