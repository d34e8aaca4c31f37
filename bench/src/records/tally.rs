//! Counts the calls and events of a row, in total and since the last progress line.

use crate::histogram::Histogram;
use crate::report::{Better, Figure, Figures};
use std::{mem, time::Duration};

#[derive(Debug, Default)]
pub struct Period {
    /// The acknowledged writes.
    writes: u64,
    pub failures: u64,
    /// The time from a write's scheduled time to its response, also if that is an error.
    pub latency: Histogram,
    /// The time from a write's scheduled time to its event.
    lag: Histogram,
}

#[derive(Debug, Default)]
pub struct Tally {
    pub all: Period,
    recent: Period,
    /// The time at which `recent` began.
    recent_start: Duration,
    /// The time of the generator's last turn, from the start of the row.
    pub elapsed: Duration,
    pub wrong_events: u64,
    /// The compactions that the cluster has accepted.
    pub compactions: u64,
}

impl Tally {
    pub fn record_write(&mut self, latency: Duration, is_acknowledged: bool) {
        for period in [&mut self.all, &mut self.recent] {
            period.latency.record(latency, 1);
            period.writes += u64::from(is_acknowledged);
        }
        self.record_failures(u64::from(!is_acknowledged));
    }

    pub fn record_failures(&mut self, calls: u64) {
        self.all.failures += calls;
        self.recent.failures += calls;
    }

    pub fn record_event(&mut self, lag: Duration) {
        self.all.lag.record(lag, 1);
        self.recent.lag.record(lag, 1);
    }

    /// Describes the time since the last call.
    pub fn take_progress(&mut self) -> String {
        let Period { writes, failures, latency, lag } = mem::take(&mut self.recent);
        let length = self.elapsed - mem::replace(&mut self.recent_start, self.elapsed);
        let rate = writes as f64 / length.as_secs_f64();
        format!("{rate:.0} writes/s, {failures} failed; {latency}; watchers: {lag}")
    }

    pub fn figures(&self) -> Figures {
        let mut figures = vec![
            Figure::new(
                "acknowledged writes/s",
                self.all.writes as f64 / self.elapsed.as_secs_f64(),
                Better::Higher,
            ),
            Figure::new("failed or unanswered calls", self.all.failures as f64, Better::Neither),
            Figure::new("wrong or missing events", self.wrong_events as f64, Better::Neither),
            Figure::new("compactions requested", self.compactions as f64, Better::Neither),
        ];
        for (name, times) in [("write", &self.all.latency), ("write to watcher", &self.all.lag)] {
            for (label, quantile) in [("p50", 0.5), ("p99", 0.99), ("max", 1.0)] {
                figures.push(Figure::new(
                    format!("{name}, {label} ms"),
                    times.quantile_us(quantile) / 1e3,
                    Better::Lower,
                ));
            }
        }
        figures
    }
}
