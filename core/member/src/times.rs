//! Latency histograms with etcd's buckets.
//!
//! Reading the clock for every put would cost more than applying the put. So the driver times a whole turn, and each
//! operation gets an equal share. One slow entry makes the others of its turn look slow, but the sum is correct. Waits
//! across turns are measured in milliseconds of the main loop's clock.

use state::Op;

/// Bucket `n` has the inclusive upper bound `FIRST × 2ⁿ` microseconds. The last bucket is unbounded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Histogram<const FIRST: u64, const BUCKETS: usize> {
    pub counts: [u64; BUCKETS],
    pub sum_us: u64,
}

impl<const FIRST: u64, const BUCKETS: usize> Default for Histogram<FIRST, BUCKETS> {
    fn default() -> Self {
        Histogram { counts: [0; BUCKETS], sum_us: 0 }
    }
}

impl<const FIRST: u64, const BUCKETS: usize> Histogram<FIRST, BUCKETS> {
    /// Records `count` observations of `us` microseconds each.
    #[inline]
    pub fn observe(&mut self, us: u64, count: u64) {
        // Nearly all observations fall into the first bucket.
        let bucket = if us <= FIRST { 0 } else { us.div_ceil(FIRST).next_power_of_two().trailing_zeros() };
        self.counts[(bucket as usize).min(BUCKETS - 1)] += count;
        self.sum_us += us * count;
    }

    pub fn is_empty(&self) -> bool {
        self.counts.iter().all(|count| *count == 0)
    }
}

/// A histogram of processing times, with bucket bounds from 0.1 ms to 52 s.
pub type Work = Histogram<100, 21>;
/// A histogram of latencies, with bucket bounds from 1 ms to 8 s.
pub type Wait = Histogram<1000, 15>;

/// A table indexed by request kind, then by success.
type ByOp<T> = Box<[[T; 2]]>;

fn by_op<T: Default + Copy>() -> ByOp<T> {
    vec![[T::default(); 2]; Op::ALL.len()].into()
}

/// The number of applied entries of one kind and outcome.
#[derive(Debug)]
struct AppliedCount {
    op: Op,
    good: bool,
    entries: u64,
}

/// Counts of the range requests and watch responses served since their time was last recorded by [`Times::serving_took`].
#[derive(Clone, Copy, Debug, Default)]
struct Served {
    /// Counts of failed and of successful ranges.
    ranges: [u64; 2],
    /// Number of watch responses with events.
    responses: u64,
    /// Number of events in those watch responses.
    events: u64,
    /// Number of watch responses without events.
    controls: u64,
    /// Number of periodic checks for progress notifications.
    sweeps: u64,
}

/// Watch stream timings: responses with events, single events, control responses, and progress sweeps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WatchTimes {
    pub responses: Wait,
    pub events: Wait,
    pub controls: Wait,
    pub sweeps: Wait,
}

#[derive(Debug)]
pub struct Times {
    applies: ByOp<Work>,
    requests: ByOp<Wait>,
    ranges: [Work; 2],
    watches: WatchTimes,
    /// Counts of the entries that were applied since their time was last recorded in the histograms.
    applied: Vec<AppliedCount>,
    served: Served,
    compacted: bool,
}

impl Default for Times {
    fn default() -> Times {
        Times {
            applies: by_op(),
            requests: by_op(),
            ranges: Default::default(),
            watches: WatchTimes::default(),
            applied: Vec::new(),
            served: Served::default(),
            compacted: false,
        }
    }
}

impl Times {
    /// Counts an applied entry. `good` is true if it succeeded.
    pub(crate) fn applied(&mut self, op: Op, good: bool) {
        match self.applied.iter_mut().find(|row| row.op == op && row.good == good) {
            Some(row) => row.entries += 1,
            None => self.applied.push(AppliedCount { op, good, entries: 1 }),
        }
    }

    /// Divides `us` microseconds evenly among the entries applied since the last call. Returns the number of entries.
    pub fn applying_took(&mut self, us: u64) -> u64 {
        let count: u64 = self.applied.iter().map(|row| row.entries).sum();
        for AppliedCount { op, good, entries } in self.applied.drain(..) {
            self.applies[op as usize][usize::from(good)].observe(us / count, entries);
        }
        count
    }

    /// Counts a range request that completed within one turn of the main loop. `good` is true if it succeeded.
    #[inline]
    pub fn ranged(&mut self, good: bool) {
        self.served.ranges[usize::from(good)] += 1;
    }

    /// Records a successful range request that did not complete within one turn of the main loop, and took `ms`.
    pub fn ranged_in(&mut self, ms: u64) {
        self.ranges[1].observe(ms * 1000, 1);
    }

    /// Counts a watch response. One without events is a control response.
    pub fn watched(&mut self, events: usize) {
        self.served.events += events as u64;
        if events > 0 {
            self.served.responses += 1;
        } else {
            self.served.controls += 1;
        }
    }

    /// Counts a scan for watch streams that are due a progress notification.
    pub fn swept_watches(&mut self) {
        self.served.sweeps += 1;
    }

    /// Records a duration of `us_each` microseconds for every client operation counted since the last call.
    pub fn serving_took(&mut self, us_each: u64) {
        let Served { ranges, responses, events, controls, sweeps } = std::mem::take(&mut self.served);
        for (times, count) in self.ranges.iter_mut().zip(ranges) {
            times.observe(us_each, count);
        }

        self.watches.responses.observe(us_each, responses);
        self.watches.events.observe(us_each * responses / events.max(1), responses);
        self.watches.controls.observe(us_each, controls);
        self.watches.sweeps.observe(us_each, sweeps);
    }

    /// Records that a compaction step ran.
    pub(crate) fn compacted(&mut self) {
        self.compacted = true;
    }

    /// True if a compaction step ran since the last call.
    pub fn take_compacted(&mut self) -> bool {
        std::mem::take(&mut self.compacted)
    }

    /// Records a request's latency. `answered` is true if it got a result, even a rejection.
    #[inline]
    pub fn requested(&mut self, op: Op, answered: bool, ms: u64) {
        self.requests[op as usize][usize::from(answered)].observe(ms * 1000, 1);
    }

    /// The non-empty apply histograms, by kind and success.
    pub fn applies(&self) -> impl Iterator<Item = (Op, bool, &Work)> {
        used(&self.applies, Work::is_empty)
    }

    pub fn requests(&self) -> impl Iterator<Item = (Op, bool, &Wait)> {
        used(&self.requests, Wait::is_empty)
    }

    pub fn watches(&self) -> &WatchTimes {
        &self.watches
    }

    /// The histograms of failed and of successful ranges.
    pub fn ranges(&self) -> &[Work; 2] {
        &self.ranges
    }
}

fn used<'a, T>(
    table: &'a [[T; 2]],
    is_empty: impl Fn(&T) -> bool + 'a,
) -> impl Iterator<Item = (Op, bool, &'a T)> {
    let rows = Op::ALL.iter().zip(table).flat_map(|(op, [bad, good])| [(*op, false, bad), (*op, true, good)]);
    rows.filter(move |(_, _, times)| !is_empty(times))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounds_are_inclusive() {
        let mut times = Wait::default();
        for us in [0, 1000, 1001, 2000, 8_192_000, 8_192_001, u64::MAX / 2] {
            times.observe(us, 1);
        }
        assert_eq!(times.counts, [2, 2, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 2]);
    }

    #[test]
    fn what_was_done_for_clients_is_counted_by_kind() {
        let mut times = Times::default();
        times.ranged(true);
        times.ranged(true);
        times.ranged(false);
        times.watched(4);
        times.watched(0);
        times.swept_watches();
        times.serving_took(1000);
        times.serving_took(5000);
        times.ranged_in(7);
        times.requested(Op::Put, false, 3);
        let ranges = times.ranges().each_ref().map(|range| range.sum_us);
        assert_eq!(ranges, [1000, 2000 + 7000]);
        let WatchTimes { responses, events, controls, sweeps } = times.watches();
        assert_eq!([responses, events, controls, sweeps].map(|kind| kind.sum_us), [1000, 250, 1000, 1000]);
        let requests: Vec<_> = times.requests().map(|(op, good, wait)| (op, good, wait.sum_us)).collect();
        assert_eq!(requests, [(Op::Put, false, 3000)]);
    }

    #[test]
    fn entries_share_the_time_of_their_turn() {
        let mut times = Times::default();
        for op in [Op::Put, Op::Txn, Op::Put] {
            times.applied(op, true);
        }
        assert_eq!(times.applying_took(900), 3);
        assert_eq!(times.applying_took(900), 0, "nothing since");
        let seen: Vec<_> = times.applies().map(|(op, good, work)| (op, good, work.sum_us)).collect();
        assert_eq!(seen, [(Op::Put, true, 600), (Op::Txn, true, 300)]);
    }
}
