//! Collects the latencies and errors of a load, and rates them for `check perf`. Thresholds and messages are Go's.

use std::collections::BTreeMap;
use std::time::Duration;

/// To pass, the measured throughput must exceed this fraction of the requested rate.
const THROUGHPUT_MIN: f64 = 0.9;
/// To pass, no put may take longer than this many seconds.
const SLOWEST_SECONDS_MAX: f64 = 0.5;
/// To pass, the standard deviation of the latencies may not exceed this many seconds.
const DEVIATION_SECONDS_MAX: f64 = 0.1;

#[derive(Default)]
pub struct Stats {
    pub elapsed: Duration,
    /// Seconds that each successful put took.
    latencies: Vec<f64>,
    /// The number of failed puts for each error message.
    errors: BTreeMap<String, u64>,
}

impl Stats {
    pub fn record(&mut self, result: Result<Duration, String>) {
        match result {
            Ok(latency) => self.latencies.push(latency.as_secs_f64()),
            Err(error) => *self.errors.entry(error).or_default() += 1,
        }
    }

    pub fn merge(&mut self, other: Stats) {
        self.latencies.extend(other.latencies);
        for (error, count) in other.errors {
            *self.errors.entry(error).or_default() += count;
        }
    }

    pub fn error_lines(&self) -> Option<String> {
        let lines: String =
            self.errors.iter().map(|(error, count)| format!("\nFAIL: ERROR({error}) -> {count}")).collect();
        (!lines.is_empty()).then(|| format!("FAIL: too many errors{lines}"))
    }

    /// Returns the report to print, and whether the cluster passed. `puts_per_second` is the rate that was requested.
    pub fn verdict(&self, puts_per_second: u32) -> (String, bool) {
        let latencies = || self.latencies.iter().copied();
        let count = self.latencies.len() as f64;
        let mean = latencies().sum::<f64>() / count.max(1.0);
        let deviation = latencies().fold(0.0, |sum, latency| sum + (latency - mean).powi(2) / count).sqrt();
        let slowest = latencies().fold(0.0, f64::max);
        let rate = count / self.elapsed.as_secs_f64();

        let mut lines = Vec::from_iter(self.error_lines());
        let mut passed = self.errors.is_empty();
        let mut report = |good: bool, pass_text: &str, fail_text: &str, figure: String| {
            passed &= good;
            lines.push(if good {
                format!("PASS: {pass_text} {figure}")
            } else {
                format!("{fail_text}: {figure}")
            });
        };

        let fast = rate > THROUGHPUT_MIN * f64::from(puts_per_second);
        report(fast, "Throughput is", "FAIL: Throughput too low", format!("{} writes/s", rate as u64 + 1));
        report(
            slowest <= SLOWEST_SECONDS_MAX,
            "Slowest request took",
            "Slowest request took too long",
            format!("{slowest:.6}s"),
        );
        report(
            deviation <= DEVIATION_SECONDS_MAX,
            "Stddev is",
            "Stddev too high",
            format!("{deviation:.6}s"),
        );

        lines.push(if passed { "PASS" } else { "FAIL" }.to_owned());
        (lines.join("\n"), passed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn verdicts() {
        let stats = |latencies: [f64; 2]| Stats {
            elapsed: Duration::from_millis(1001),
            latencies: latencies.into(),
            ..Stats::default()
        };
        let good = "PASS: Throughput is 2 writes/s\nPASS: Slowest request took 0.030000s\nPASS: Stddev is 0.010000s\nPASS";
        assert_eq!(stats([0.01, 0.03]).verdict(2), (good.to_owned(), true));
        let mut slow = stats([0.2, 0.6]);
        slow.record(Err("x".into()));
        let bad = "FAIL: too many errors\nFAIL: ERROR(x) -> 1\nFAIL: Throughput too low: 2 writes/s\n\
                   Slowest request took too long: 0.600000s\nStddev too high: 0.200000s\nFAIL";
        assert_eq!(slow.verdict(3), (bad.to_owned(), false));
    }
}
