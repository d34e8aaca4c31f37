//! Per-method counters for the gRPC metrics. Each worker has its own, and they are summed when read.

use call::code;
use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::{Duration, Instant},
};

/// Upper bounds, in seconds, of the buckets of [`MethodTotals::times`]. The last bucket is unbounded.
pub const TIME_BOUNDS: [f64; 11] = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0];

/// One method's totals.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MethodTotals {
    pub started: u64,
    /// The number of request messages received.
    pub received: u64,
    /// The number of response messages sent.
    pub sent: u64,
    /// Total size of the received messages, uncompressed and without framing.
    pub received_bytes: u64,
    /// Total size of the sent messages, uncompressed and without framing.
    pub sent_bytes: u64,
    /// Finished calls by status code; codes above 16 count as Unknown (2).
    pub handled: [u64; code::COUNT],
    /// The number of calls in each duration bucket of [`TIME_BOUNDS`]. All zero unless [`crate::Limits::timed`] is set.
    pub times: [u64; TIME_BOUNDS.len() + 1],
    /// The sum of the durations of all timed calls.
    pub time: Duration,
}

#[derive(Debug, Default)]
struct MethodCounters {
    started: AtomicU64,
    received: AtomicU64,
    sent: AtomicU64,
    received_bytes: AtomicU64,
    sent_bytes: AtomicU64,
    handled: [AtomicU64; code::COUNT],
    times: [AtomicU64; TIME_BOUNDS.len() + 1],
    /// The sum of all call durations, in nanoseconds.
    time: AtomicU64,
}

/// Adds one to a counter. Each counter has a single writer, so a load and a store can replace an atomic
/// read-modify-write.
fn count(total: &AtomicU64) {
    add(total, 1);
}

fn add(total: &AtomicU64, more: usize) {
    total.store(total.load(Relaxed) + more as u64, Relaxed);
}

/// The counters of one worker. Only that worker's thread may update them.
#[derive(Debug)]
pub struct Counts {
    methods: Box<[MethodCounters]>,
}

impl Counts {
    pub fn new(methods: usize) -> Counts {
        Counts { methods: (0..methods).map(|_| MethodCounters::default()).collect() }
    }

    pub fn started(&self, method: usize) {
        count(&self.methods[method].started);
    }

    pub fn received(&self, method: usize, bytes: usize) {
        let counters = &self.methods[method];
        count(&counters.received);
        add(&counters.received_bytes, bytes);
    }

    pub fn sent(&self, method: usize, bytes: usize) {
        let counters = &self.methods[method];
        count(&counters.sent);
        add(&counters.sent_bytes, bytes);
    }

    /// Counts a finished call. `began` is `None` unless calls are timed.
    pub fn handled(&self, method: usize, code: u8, began: Option<Instant>) {
        let counters = &self.methods[method];
        count(
            counters.handled.get(usize::from(code)).unwrap_or(&counters.handled[usize::from(code::UNKNOWN)]),
        );
        if let Some(took) = began.map(|began| began.elapsed()) {
            count(&counters.times[TIME_BOUNDS.partition_point(|bound| *bound < took.as_secs_f64())]);
            counters.time.store(counters.time.load(Relaxed) + took.as_nanos() as u64, Relaxed);
        }
    }

    pub(crate) fn add_to(&self, totals: &mut MethodTotals, method: usize) {
        let counters = &self.methods[method];
        totals.started += counters.started.load(Relaxed);
        totals.received += counters.received.load(Relaxed);
        totals.sent += counters.sent.load(Relaxed);
        totals.received_bytes += counters.received_bytes.load(Relaxed);
        totals.sent_bytes += counters.sent_bytes.load(Relaxed);

        for (total, count) in totals.handled.iter_mut().zip(&counters.handled) {
            *total += count.load(Relaxed);
        }
        for (total, count) in totals.times.iter_mut().zip(&counters.times) {
            *total += count.load(Relaxed);
        }
        totals.time += Duration::from_nanos(counters.time.load(Relaxed));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_timed_calls_have_times() {
        let counts = Counts::new(1);
        counts.handled(0, 0, None);
        counts.handled(0, 99, Instant::now().checked_sub(Duration::from_secs(3)));
        let mut totals = MethodTotals::default();
        counts.add_to(&mut totals, 0);
        assert_eq!((totals.handled[0], totals.handled[2]), (1, 1));
        assert_eq!(totals.times.iter().position(|calls| *calls == 1), Some(9), "up to 5 s");
        assert_eq!(totals.times.iter().sum::<u64>(), 1);
        assert!(totals.time >= Duration::from_secs(3));
    }
}
