//! The backlog of each streaming response: bytes that were handed to the network and are not yet reported as sent.
//!
//! The code that produces a response checks its stream's backlog before it produces more. While memory is short, a stream is
//! *paced*: its backlog may be only as large as what it has sent lately. A slow or frozen client then holds little memory,
//! and a fast one keeps its speed.
//!
//! The network layer reports sent bytes in batches of at least [`SENT_REPORT_BYTES`]. A stream is never paused with a
//! smaller backlog than that, so a report always arrives to resume it when its client reads.

use crate::call_map::{CallMap, KeyedHash};
use call::{CallId, SENT_REPORT_BYTES};
use std::collections::BTreeSet;
use units::Time;

/// Length in milliseconds of the periods in which each stream's sent bytes are counted. A stream's send rate is estimated
/// from the current and the previous period, which together cover a network round trip.
const PERIOD_MS: u64 = 100;

#[derive(Debug, Default)]
struct Backlog {
    bytes: usize,
    /// The number of the 100 ms period in which the network last reported sent bytes for this stream. Before the first
    /// report, it is the period in which the stream was opened.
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
    /// The IDs of the connections that have too many unsent bytes. See [`call::Event::Congestion`].
    congested: BTreeSet<u64>,
    is_memory_short: bool,
    /// The current time, counted in periods of [`PERIOD_MS`] milliseconds. It starts at 1, so that `period - 1` cannot
    /// underflow.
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

    /// Adds `bytes` to the stream's unsent bytes. Returns true if they are still below half of the stream's limit, so that
    /// more may be produced.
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

    /// The limit on the stream's unsent bytes while memory is short: as many as it has sent in the current and the previous
    /// 100 ms period, within a fixed minimum and maximum.
    pub fn pace(&self, id: CallId) -> usize {
        let Some(backlog) = self.streams.get(&id) else { return self.bytes_max };
        let sent = backlog.sent_in(self.period) + backlog.sent_in(self.period - 1);
        // A paused stream resumes when its unsent bytes fall below half of this limit. The network reports progress only
        // every `SENT_REPORT_BYTES`, so that half must be at least as large, or the stream might never resume.
        sent.max(2 * SENT_REPORT_BYTES).min(self.bytes_max)
    }

    /// The bytes that the stream's next chunk should have: half of its backlog limit.
    pub fn chunk_bytes(&self, id: CallId) -> usize {
        self.limit(id) / 2
    }

    /// Milliseconds since the network last reported sent bytes for the stream, or since it was opened.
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

    /// True if the read requests on this connection must wait: memory is short, and the connection is congested because
    /// its client asks for responses faster than it reads them.
    #[inline]
    pub fn must_wait(&self, connection: u64) -> bool {
        self.is_memory_short && self.congested.contains(&connection)
    }

    /// True if some response is held back for lack of memory: memory is short, and a stream is paused or a connection has
    /// too many unsent bytes.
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
