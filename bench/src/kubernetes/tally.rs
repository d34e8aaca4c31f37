//! The latencies and faults that the API servers observe.

use super::model::Kind;
use super::slow::{self, Period};
use crate::histogram::Histogram;
use crate::report::{Better, Figure, Figures};
use std::{fmt, time::Duration};

/// The number of slow writes whose times are kept for each member (32 MB). Further ones count as unexplained.
const SLOW_WRITES_MAX: usize = 1_000_000;

const QUANTILES: [f64; 4] = [0.5, 0.99, 0.999, 1.0];

macro_rules! labels {
    ($($name:literal),*) => {
        [$([
            concat!($name, " p50 ms"),
            concat!($name, " p99 ms"),
            concat!($name, " p99.9 ms"),
            concat!($name, " worst ms"),
        ]),*]
    };
}

/// The labels of the [`QUANTILES`] for each [`Kind`], and then for all writes and for watch events.
const LABELS: [[&str; 4]; 8] = labels!(
    "lease update",
    "node status",
    "pod status",
    "new pod",
    "event",
    "get",
    "any write",
    "write to watcher"
);
const ANY_WRITE: usize = 6;

#[derive(Debug, Default)]
pub struct Tally {
    latencies: [Histogram; LABELS.len()],
    writes: u64,
    /// The writes that succeeded within [`slow::LIMIT`].
    fast_writes: u64,
    /// The writes that succeeded later, for each member.
    pub slow_writes: Vec<Vec<Period>>,
    /// When the last call ended that took [`slow::LIMIT`] or more.
    last_slow: Duration,
    gets: u64,
    events: u64,
    pub compactions: u64,
    pub progress_notifications: u64,
    /// Errors, failed comparisons, and gets without the value.
    pub failures: u64,
    unanswered: u64,
    pub watch_faults: u64,
}

impl Tally {
    pub fn new(members: usize) -> Tally {
        Tally { slow_writes: vec![Vec::new(); members], ..Tally::default() }
    }

    /// Records a call from its scheduled time to its response.
    pub fn record_call(&mut self, kind: Kind, member: usize, period: Period, succeeded: bool) {
        let took = period.end - period.start;
        self.count(kind);
        self.latencies[kind as usize].record(took, 1);
        self.latencies[ANY_WRITE].record(took, u64::from(kind != Kind::Get));
        self.failures += u64::from(!succeeded);
        if took >= slow::LIMIT {
            self.last_slow = period.end;
        }
        if kind == Kind::Get || !succeeded {
            return;
        }
        if took < slow::LIMIT {
            self.fast_writes += 1;
        } else if self.slow_writes[member].len() < SLOW_WRITES_MAX {
            self.slow_writes[member].push(period);
        }
    }

    /// Records a scheduled call that had no response when the run ended.
    pub fn record_unanswered(&mut self, kind: Kind) {
        self.count(kind);
        self.unanswered += 1;
    }

    fn count(&mut self, kind: Kind) {
        *if kind == Kind::Get { &mut self.gets } else { &mut self.writes } += 1;
    }

    pub fn record_event(&mut self, delay: Duration) {
        self.events += 1;
        self.latencies[LABELS.len() - 1].record(delay, 1);
    }

    /// For all writes, and for gets.
    pub fn p99_ms(&self) -> [f64; 2] {
        [ANY_WRITE, Kind::Get as usize].map(|index| self.latencies[index].quantile_us(0.99) / 1e3)
    }

    /// The writes that were slow, have failed or got no response.
    pub fn late_writes(&self) -> u64 {
        self.writes - self.fast_writes
    }

    pub fn answered(&self) -> u64 {
        self.writes + self.gets - self.unanswered
    }

    pub fn is_correct(&self) -> bool {
        self.failures + self.unanswered + self.watch_faults == 0
    }

    /// `explained` is the number of slow writes that mostly waited for the log's sync.
    pub fn figures(&self, explained: u64) -> Figures {
        let slow = self.late_writes();
        let counts = [
            ("writes", self.writes),
            ("  not done in 100 ms", slow),
            ("    over half in the log's sync", explained),
            ("    unexplained", slow - explained),
            ("gets", self.gets),
            ("watch events", self.events),
            ("progress notifications", self.progress_notifications),
            ("compactions", self.compactions),
            ("failed calls", self.failures),
            ("unanswered calls", self.unanswered),
            ("wrong or missing events", self.watch_faults),
        ];
        let mut figures = counts
            .map(|(name, count)| Figure { name, value: count as f64, better: Better::Neither })
            .to_vec();
        let value = self.last_slow.as_secs_f64();
        figures.push(Figure { name: "last slow call ended, s", value, better: Better::Lower });
        for (names, latency) in LABELS.into_iter().zip(&self.latencies) {
            for (name, quantile) in names.into_iter().zip(QUANTILES) {
                figures.push(Figure {
                    name,
                    value: latency.quantile_us(quantile) / 1e3,
                    better: Better::Lower,
                });
            }
        }
        figures
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Tally { writes, fast_writes, gets, failures, .. } = *self;
        let (percent, slow) = (100.0 * fast_writes as f64 / writes.max(1) as f64, writes - fast_writes);
        write!(
            f,
            "{writes} writes, {percent:.4} % under 100 ms ({slow} not), {gets} gets, {failures} failures"
        )
    }
}
