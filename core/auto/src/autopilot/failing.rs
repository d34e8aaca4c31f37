//! Recognizes members that are reachable but do not work: the disk hangs, or the process restarts again and again.
//!
//! Lag is no evidence, so a member that catches up, receives a snapshot or repairs itself never counts as failing. The evidence
//! is the member's own report of a hung disk while a majority's disks are fast, or restarts that a majority has seen.

use member::Member;
use std::collections::BTreeMap;
use units::{MemberId, Time};

/// A disk is slow while a write has waited for this many election timeouts.
const SLOW_TIMEOUTS: u64 = 2;
/// A disk counts as hung once a write has waited for this many election timeouts. No working cluster has disks that slow.
pub(super) const HUNG_TIMEOUTS: u64 = 10;
/// A peer has recovered from a crash loop once it has stayed connected for this many election timeouts.
const STEADY_TIMEOUTS: u64 = 60;
/// The number of lost connections from which a peer counts as crash-looping. A single restart or repair causes fewer.
const LOSSES_MIN: u32 = 3;

/// How long the member's WAL or database has had pending writes without completing any.
pub(super) fn disk_wait_ms(member: &Member) -> u64 {
    let node = member.consensus().node();
    node.log_wait_ticks().max(member.database_wait_ticks()) * member.settings().election_ms
        / node.election_ticks() as u64
}

/// A series of lost connections to one peer, without a steady connection in between.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Losses {
    count: u32,
    first_at: Time,
    pub last_at: Time,
    connected_at: Option<Time>,
}

impl Losses {
    pub fn on_connected(&mut self, now: Time) {
        self.connected_at.get_or_insert(now);
    }

    pub fn on_disconnected(&mut self, now: Time) {
        if self.connected_at.take().is_some() {
            if self.count == 0 {
                self.first_at = now;
            }
            self.count = self.count.saturating_add(1);
            self.last_at = now;
        }
    }

    pub fn tick(&mut self, now: Time, election_ms: u64) {
        if self.connected_at.is_some_and(|since| now >= since + STEADY_TIMEOUTS * election_ms) {
            self.count = 0;
        }
    }

    /// The time from the first lost connection to the last; 0 if too few were lost to indicate a crash loop.
    pub fn span_ms(&self) -> u64 {
        if self.count >= LOSSES_MIN { self.last_at - self.first_at } else { 0 }
    }
}

/// The leader's record of which members have slow disks. The time for which a member's disk hangs counts toward its
/// replacement only while a majority of the voters has fast disks.
#[derive(Debug, Default)]
pub(super) struct Disks {
    /// For each member, the time since which its disk has been fast: its last report of a slow disk, or else its first report.
    fast_since: BTreeMap<MemberId, Time>,
    /// True if any member reported a slow disk in the leader's last poll.
    pub has_slow: bool,
}

impl Disks {
    /// Records how long each member's writes have been waiting, as reported in one poll. Forgets the members not in `waits_ms`.
    pub fn record(&mut self, waits_ms: &BTreeMap<MemberId, u64>, now: Time, election_ms: u64) {
        self.fast_since.retain(|id, _| waits_ms.contains_key(id));

        self.has_slow = false;
        for (id, wait_ms) in waits_ms {
            let since = self.fast_since.entry(*id).or_insert(now);
            if *wait_ms >= SLOW_TIMEOUTS * election_ms {
                *since = now;
                self.has_slow = true;
            }
        }
    }

    pub fn fast_ms(&self, id: MemberId, now: Time) -> u64 {
        self.fast_since.get(&id).map_or(0, |since| now - *since)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crash_loop_takes_three_losses_and_ends_with_a_steady_connection() {
        let mut losses = Losses::default();
        let mut now = 0;
        // Seconds for which the peer is up, and then down.
        let spans = [(900, 1), (5, 1), (5, 300), (59, 1), (60, 1)].map(|(up, down)| {
            losses.on_connected(Time(now));
            now += up * 1000;
            losses.tick(Time(now), 1000);
            losses.on_disconnected(Time(now));
            now += down * 1000;
            losses.on_disconnected(Time(now));
            losses.span_ms() / 1000
        });
        assert_eq!(spans, [0, 0, 12, 371, 0]);
    }
}
