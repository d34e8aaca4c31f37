//! The server's timers: for raft ticks, for shortening the first election timeout, for ending streams that require a
//! leader while there is none, and for deleting old WAL and snapshot files.

use crate::config::Config;
use units::Time;

/// Maximum number of missed raft ticks that are made up for after the process has stalled. More would start needless elections.
const MISSED_TICKS_MAX: u64 = 1;

/// As in etcd, the first election timeout is shortened (*advanced*) once this many peers are connected.
const ADVANCE_PEERS_MIN: usize = 2;
/// As in etcd, the first election timeout is shortened only within this many milliseconds of the member's start.
const ADVANCE_WINDOW_MS: u64 = 5000;

/// The first election timeout after startup is shortened by fast-forwarding raft's ticks. This many ticks are left, so
/// that a heartbeat from an existing leader can still arrive before the member campaigns.
const TICKS_LEFT_AFTER_ADVANCE: usize = 2;

/// Streams that require a leader end after this many election timeouts without one, as in etcd.
const LEADERLESS_TIMEOUTS_MAX: u64 = 3;

#[derive(Debug)]
pub struct Timers {
    heartbeat_ms: u64,
    election_ms: u64,
    election_ticks: usize,
    next_tick_at: Time,
    advance_until: Option<Time>,
    leaderless_since: Option<Time>,
    purge_interval_ms: u64,
    next_purge_at: Time,
}

impl Timers {
    pub fn new(config: &Config, now: Time) -> Timers {
        Timers {
            heartbeat_ms: config.api.heartbeat_ms,
            election_ms: config.member.election_ms,
            election_ticks: config.raft.election_ticks,
            next_tick_at: now,
            advance_until: config.advance_first_election.then_some(now + ADVANCE_WINDOW_MS),
            leaderless_since: None,
            purge_interval_ms: config.purge_interval_ms,
            next_purge_at: now,
        }
    }

    pub fn next_tick_at(&self) -> Time {
        self.next_tick_at
    }

    /// Returns the number of raft ticks that are due.
    pub fn take_ticks(&mut self, now: Time) -> u64 {
        let Some(late_ms) = now.checked_since(self.next_tick_at) else { return 0 };
        let missed = late_ms / self.heartbeat_ms;
        // Move the deadline by whole heartbeat intervals, so that the ticks do not drift when the main loop runs late.
        self.next_tick_at += (missed + 1) * self.heartbeat_ms;
        1 + missed.min(MISSED_TICKS_MAX)
    }

    /// Returns how many extra raft ticks to run now, to shorten the first election timeout after startup. At most one
    /// call returns more than 0.
    pub fn take_advance(&mut self, connected_peers: usize, has_leader: bool, now: Time) -> usize {
        if connected_peers < ADVANCE_PEERS_MIN {
            return 0;
        }

        let until = self.advance_until.take();
        let advances = until.is_some_and(|until| now < until) && !has_leader;
        if advances { self.election_ticks.saturating_sub(TICKS_LEFT_AFTER_ADVANCE) } else { 0 }
    }

    /// Returns true when the streams that require a leader must be ended: once every three election timeouts
    /// ([`LEADERLESS_TIMEOUTS_MAX`]) while the member has no leader.
    pub fn take_leaderless_timeout(&mut self, has_leader: bool, now: Time) -> bool {
        if has_leader {
            self.leaderless_since = None;
            return false;
        }

        let since = self.leaderless_since.get_or_insert(now);
        let due = now - *since >= LEADERLESS_TIMEOUTS_MAX * self.election_ms;
        if due {
            *since = now;
        }
        due
    }

    /// Makes the next deletion of old WAL segments and snapshot files due at once.
    pub fn hasten_purge(&mut self) {
        self.next_purge_at = Time::ZERO;
    }

    /// Returns true once in each purge interval, when old WAL segments and snapshot files should be deleted. The first
    /// purge is due at startup, because a member that keeps crashing may never run for a whole interval.
    pub fn take_purge(&mut self, now: Time) -> bool {
        let due = now >= self.next_purge_at;
        if due {
            self.next_purge_at = now + self.purge_interval_ms;
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use units::MemberId;

    fn timers() -> Timers {
        Timers::new(&Config::for_tests(MemberId(1), 1), Time::ZERO)
    }

    #[test]
    fn a_stall_adds_one_tick_and_keeps_the_rhythm() {
        let mut timers = timers();
        assert_eq!(
            [0, 99, 100, 5050, 5099, 5100].map(|now| timers.take_ticks(Time(now))),
            [1, 0, 1, 2, 0, 1]
        );
    }

    #[test]
    fn the_first_election_is_advanced_once_and_only_soon_after_the_start() {
        let mut early = timers();
        assert_eq!([1, 2, 2].map(|peers| early.take_advance(peers, false, Time(100))), [0, 8, 0]);
        assert_eq!(timers().take_advance(2, true, Time(100)), 0);
        assert_eq!(timers().take_advance(2, false, Time(5000)), 0);
    }

    #[test]
    fn the_first_purge_does_not_wait() {
        let mut timers = timers();
        assert_eq!([0, 29_999, 30_000].map(|now| timers.take_purge(Time(now))), [true, false, true]);
    }

    #[test]
    fn a_leader_restarts_the_leaderless_timeout() {
        let mut timers = timers();
        let steps = [(false, 0), (true, 2000), (false, 3000), (false, 5999), (false, 6000), (false, 6100)];
        let due = steps.map(|(has_leader, now)| timers.take_leaderless_timeout(has_leader, Time(now)));
        assert_eq!(due, [false, false, false, false, true, false]);
    }
}
