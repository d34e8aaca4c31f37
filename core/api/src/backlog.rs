//! The backlog of each streaming response: bytes that were handed to the network and are not yet reported as sent.
//!
//! Each sender checks its stream's backlog before it produces more. While memory is short, a stream is *paced*: its limit
//! is what it has sent lately. A slow or frozen client then holds little, and a fast one keeps its speed.
//!
//! The network reports sent bytes only once [`SENT_REPORT_BYTES`] have accumulated. No stream pauses below that, so a
//! report always follows when its client reads.

use crate::call_map::{CallMap, KeyedHash};
use call::{CallId, SENT_REPORT_BYTES};
use std::collections::BTreeSet;
use units::Time;

/// A stream's pace counts the current period of this many milliseconds, and the one before. That spans a round trip.
const PERIOD_MS: u64 = 100;

#[derive(Debug, Default)]
struct Backlog {
    bytes: usize,
    /// The period of the last report, or else of the stream's start.
    period: u64,
    sent_in_period: usize,
    sent_in_period_before: usize,
}

impl Backlog {
    fn sent_in(&self, period: u64) -> usize {
        match self.period.checked_sub(period) {
            Some(0) => self.sent_in_period,
            Some(1) => self.sent_in_period_before,
            _ => 0,
        }
    }
}

#[derive(Debug)]
pub struct Backlogs {
    streams: CallMap<Backlog>,
    bytes_max: usize,
    /// See [`call::Event::Congestion`].
    congested: BTreeSet<u64>,
    is_memory_short: bool,
    /// Counts from 1, so that there is always a period before it.
    period: u64,
}

impl Backlogs {
    pub fn new(bytes_max: usize, hash: KeyedHash) -> Backlogs {
        Backlogs {
            streams: CallMap::with_hasher(hash),
            bytes_max,
            congested: BTreeSet::new(),
            is_memory_short: false,
            period: 1,
        }
    }

    pub fn set_memory_short(&mut self, is_short: bool) {
        self.is_memory_short = is_short;
    }

    pub fn tick(&mut self, now: Time) {
        self.period = 1 + now.0 / PERIOD_MS;
    }

    pub fn open(&mut self, id: CallId) {
        self.streams.insert(id, Backlog { period: self.period, ..Backlog::default() });
    }

    pub fn close(&mut self, id: CallId) {
        self.streams.remove(&id);
    }

    /// Returns the new value of [`Backlogs::has_room`].
    #[inline]
    pub fn add(&mut self, id: CallId, bytes: usize) -> bool {
        let Some(backlog) = self.streams.get_mut(&id) else { return true };
        backlog.bytes += bytes;
        backlog.bytes < self.limit(id) / 2
    }

    pub fn subtract(&mut self, id: CallId, bytes: usize) {
        if let Some(backlog) = self.streams.get_mut(&id) {
            *backlog = Backlog {
                bytes: backlog.bytes.saturating_sub(bytes),
                period: self.period,
                sent_in_period: backlog.sent_in(self.period) + bytes,
                sent_in_period_before: backlog.sent_in(self.period - 1),
            };
        }
    }

    /// True if the stream's backlog is below half of its limit, the level at which a paused stream resumes.
    pub fn has_room(&self, id: CallId) -> bool {
        self.get(id) < self.limit(id) / 2
    }

    pub fn is_over_limit(&self, id: CallId) -> bool {
        self.get(id) > self.limit(id)
    }

    #[inline]
    pub fn limit(&self, id: CallId) -> usize {
        if self.is_memory_short { self.pace(id) } else { self.bytes_max }
    }

    /// The stream's limit while memory is short.
    pub fn pace(&self, id: CallId) -> usize {
        let Some(backlog) = self.streams.get(&id) else { return self.bytes_max };
        let sent = backlog.sent_in(self.period) + backlog.sent_in(self.period - 1);
        // A stream resumes below half of its limit, so that half must suffice for a report.
        sent.max(2 * SENT_REPORT_BYTES).min(self.bytes_max)
    }

    /// The size for the stream's next chunk.
    pub fn chunk_bytes(&self, id: CallId) -> usize {
        self.limit(id) / 2
    }

    /// The time since the stream's last report.
    pub fn silent_ms(&self, id: CallId) -> u64 {
        self.streams.get(&id).map_or(0, |backlog| (self.period - backlog.period) * PERIOD_MS)
    }

    fn get(&self, id: CallId) -> usize {
        self.streams.get(&id).map_or(0, |backlog| backlog.bytes)
    }

    pub fn set_congested(&mut self, connection: u64, is_congested: bool) {
        match is_congested {
            true => self.congested.insert(connection),
            false => self.congested.remove(&connection),
        };
    }

    /// True if the connection's reads must wait until its congestion ends, because its client asks faster than it reads.
    #[inline]
    pub fn must_wait(&self, connection: u64) -> bool {
        self.is_memory_short && self.congested.contains(&connection)
    }

    /// True if a slow client waits while memory is short.
    pub fn has_waiting(&self) -> bool {
        let is_paused =
            |(id, backlog): (&CallId, &Backlog)| backlog.bytes >= SENT_REPORT_BYTES && !self.has_room(*id);
        self.is_memory_short && (!self.congested.is_empty() || self.streams.iter().any(is_paused))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn while_memory_is_short_a_stream_may_queue_what_it_has_sent_lately() {
        let id = CallId { connection: 1, stream: 1 };
        let mut backlogs = Backlogs::new(500_000, KeyedHash::default());
        backlogs.open(id);
        assert!(backlogs.add(id, 200_000));

        backlogs.set_memory_short(true);
        assert!(backlogs.is_over_limit(id));
        assert!(backlogs.has_waiting());

        backlogs.subtract(id, 100_000);
        backlogs.tick(Time(PERIOD_MS));
        backlogs.subtract(id, 90_000);
        assert_eq!(backlogs.limit(id), 190_000);

        backlogs.tick(Time(3 * PERIOD_MS));
        assert_eq!(backlogs.limit(id), 2 * SENT_REPORT_BYTES);
        assert!(backlogs.has_room(id), "no report would come for the rest");
    }
}
