//! Counters, gauges and histograms. They use relaxed atomics, because a scrape needs no consistent snapshot.

use crate::text::sample;
use notation::float_text;
use std::{
    sync::{
        Arc,
        atomic::{AtomicI64, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

/// The value of one series.
pub trait Value {
    /// The parameters of a new value, such as bucket bounds.
    type Shape: Clone;
    const KIND: &'static str;
    fn new(shape: &Self::Shape) -> Self;
    /// Appends the value's lines. `labels` is the label text without braces.
    fn write(&self, name: &str, labels: &str, out: &mut String);
}

#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    pub fn increment(&self) {
        self.add(1);
    }

    pub fn add(&self, count: u64) {
        self.0.fetch_add(count, Relaxed);
    }

    /// Raises the counter to a total that is kept elsewhere.
    pub fn raise(&self, total: u64) {
        self.0.fetch_max(total, Relaxed);
    }

    pub fn value(&self) -> u64 {
        self.0.load(Relaxed)
    }
}

impl Value for Counter {
    type Shape = ();
    const KIND: &'static str = "counter";

    fn new((): &()) -> Counter {
        Counter::default()
    }

    fn write(&self, name: &str, labels: &str, out: &mut String) {
        sample(out, name, labels, self.value() as f64);
    }
}

#[derive(Debug, Default)]
pub struct Gauge(AtomicI64);

impl Gauge {
    pub fn set(&self, value: i64) {
        self.0.store(value, Relaxed);
    }

    pub fn add(&self, difference: i64) {
        self.0.fetch_add(difference, Relaxed);
    }

    pub fn value(&self) -> i64 {
        self.0.load(Relaxed)
    }
}

impl Value for Gauge {
    type Shape = ();
    const KIND: &'static str = "gauge";

    fn new((): &()) -> Gauge {
        Gauge::default()
    }

    fn write(&self, name: &str, labels: &str, out: &mut String) {
        sample(out, name, labels, self.value() as f64);
    }
}

/// Counts observed values in buckets.
#[derive(Debug)]
pub struct Histogram {
    /// Upper bounds, inclusive, ascending.
    bounds: Arc<[f64]>,
    /// Non-cumulative counts. The last bucket is `+Inf`.
    counts: Box<[AtomicU64]>,
    /// The sum of all observed values, stored as the bits of an `f64`.
    sum: AtomicU64,
}

impl Histogram {
    pub fn observe(&self, value: f64) {
        self.observe_times(value, 1);
    }

    /// Records `count` observations of `value`.
    pub fn observe_times(&self, value: f64, count: u64) {
        let bucket = self.bounds.partition_point(|bound| *bound < value);
        self.counts[bucket].fetch_add(count, Relaxed);
        let add = |bits: u64| Some((f64::from_bits(bits) + value * count as f64).to_bits());
        // This cannot fail, because the closure always returns `Some`.
        _ = self.sum.try_update(Relaxed, Relaxed, add);
    }

    /// Records a duration in seconds.
    pub fn observe_time(&self, took: Duration) {
        self.observe(took.as_secs_f64());
    }

    /// Copies a histogram that is counted elsewhere: raises each bucket to its count in `totals`, and sets the sum.
    pub fn raise(&self, totals: &[u64], sum: f64) {
        for (count, total) in self.counts.iter().zip(totals) {
            count.fetch_max(*total, Relaxed);
        }
        self.sum.store(sum.to_bits(), Relaxed);
    }

    pub fn count(&self) -> u64 {
        self.counts.iter().map(|count| count.load(Relaxed)).sum()
    }
}

impl Value for Histogram {
    type Shape = Arc<[f64]>;
    const KIND: &'static str = "histogram";

    fn new(bounds: &Arc<[f64]>) -> Histogram {
        let counts = (0..=bounds.len()).map(|_| AtomicU64::new(0)).collect();
        Histogram { bounds: bounds.clone(), counts, sum: AtomicU64::new(0f64.to_bits()) }
    }

    fn write(&self, name: &str, labels: &str, out: &mut String) {
        let comma = if labels.is_empty() { "" } else { "," };
        let bounds = self.bounds.iter().copied().chain([f64::INFINITY]);
        // Prometheus' buckets are cumulative.
        let mut total = 0;
        for (bound, count) in bounds.zip(&self.counts) {
            total += count.load(Relaxed);
            let labels = format!("{labels}{comma}le=\"{}\"", float_text(bound));
            sample(out, &format!("{name}_bucket"), &labels, total as f64);
        }

        sample(out, &format!("{name}_sum"), labels, f64::from_bits(self.sum.load(Relaxed)));
        sample(out, &format!("{name}_count"), labels, total as f64);
    }
}

/// Returns `count` bucket bounds. The first is `start`, and each further bound is `factor` times the previous one.
pub fn exponential(start: f64, factor: f64, count: usize) -> Arc<[f64]> {
    let next = |bound: &f64| Some(bound * factor);
    std::iter::successors(Some(start), next).take(count).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounds_are_inclusive_and_buckets_add_up() {
        let histogram = Histogram::new(&exponential(0.001, 2.0, 3));
        for value in [0.0005, 0.001, 0.0011, 0.004, 9.0] {
            histogram.observe(value);
        }
        let mut text = String::new();
        histogram.write("x", "a=\"b\"", &mut text);
        assert_eq!(
            text,
            "x_bucket{a=\"b\",le=\"0.001\"} 2\nx_bucket{a=\"b\",le=\"0.002\"} 3\nx_bucket{a=\"b\",le=\"0.004\"} 4\n\
             x_bucket{a=\"b\",le=\"+Inf\"} 5\nx_sum{a=\"b\"} 9.0066\nx_count{a=\"b\"} 5\n"
        );
    }

    #[test]
    fn bounds_grow_as_gos_do() {
        let last =
            |start, factor, count| float_text(*exponential(start, factor, count).last().expect("some"));
        assert_eq!(last(0.001, 2.0, 14), "8.192");
        assert_eq!(last(0.0001, 2.0, 20), "52.4288");
        assert_eq!(last(1.0, 2.0, 24), "8.388608e+06");
        assert_eq!(last(100.0, 2.0, 14), "819200");
    }
}
