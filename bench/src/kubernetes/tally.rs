//! The latencies and faults that the API servers observe.

use super::gets::Get;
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

/// The labels of the [`QUANTILES`] for each [`Kind`], and then for the indexes below.
const LABELS: [[&str; 4]; 11] = labels!(
    "lease update",
    "node status",
    "pod status",
    "new pod",
    "pod deletion",
    "event",
    "get",
    "revision read",
    "get with all waits",
    "any write",
    "write to watcher"
);
const REVISION_READ: usize = 7;
const WHOLE_GET: usize = 8;
const ANY_WRITE: usize = 9;
const WATCH_EVENT: usize = 10;

#[derive(Debug, Default)]
pub struct Tally {
    latencies: [Histogram; LABELS.len()],
    /// The latencies of writes and of gets since [`Tally::take_recent_p99_ms`].
    recent: [Histogram; 2],
    writes: u64,
    /// The writes that succeeded within [`slow::LIMIT`].
    fast_writes: u64,
    /// The writes that succeeded later, for each member.
    pub slow_writes: Vec<Vec<Period>>,
    /// When the last call ended that took [`slow::LIMIT`] or more.
    last_slow: Duration,
    gets: u64,
    fast_gets: u64,
    events: u64,
    pub compactions: u64,
    pub progress_requests: u64,
    pub progress_notifications: u64,
    /// Errors, failed comparisons, and gets that read an outdated revision or timed out.
    pub failures: u64,
    unanswered: u64,
    pub watch_faults: u64,
}

impl Tally {
    pub fn new(members: usize) -> Tally {
        Tally { slow_writes: vec![Vec::new(); members], ..Tally::default() }
    }

    fn record(&mut self, kind: Kind, took: Duration, now: Duration, succeeded: bool) {
        self.count(kind);
        self.latencies[kind as usize].record(took, 1);
        self.recent[usize::from(kind == Kind::Get)].record(took, 1);
        self.failures += u64::from(!succeeded);
        if took >= slow::LIMIT {
            self.last_slow = now;
        }
    }

    pub fn record_get(&mut self, get: &Get, now: Duration, succeeded: bool) {
        let took = get.latency(now);
        self.record(Kind::Get, took, now, succeeded);
        self.latencies[REVISION_READ].record(get.read.end - get.read.start, 1);
        self.latencies[WHOLE_GET].record(now - get.read.start, 1);
        self.fast_gets += u64::from(succeeded && took < slow::LIMIT);
    }

    /// Records a write from its scheduled time to its response.
    pub fn record_write(&mut self, kind: Kind, member: usize, period: Period, succeeded: bool) {
        let took = period.end - period.start;
        self.record(kind, took, period.end, succeeded);
        self.latencies[ANY_WRITE].record(took, 1);
        if !succeeded {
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
        self.latencies[WATCH_EVENT].record(delay, 1);
    }

    /// For all writes, and for gets.
    pub fn p99_ms(&self) -> [f64; 2] {
        [ANY_WRITE, Kind::Get as usize].map(|index| self.latencies[index].quantile_us(0.99) / 1e3)
    }

    /// Like [`Tally::p99_ms`], for the time since this was last called.
    pub fn take_recent_p99_ms(&mut self) -> [f64; 2] {
        std::mem::take(&mut self.recent).map(|latency| latency.quantile_us(0.99) / 1e3)
    }

    /// The writes and the gets that were slow, have failed or got no response.
    pub fn late(&self) -> [u64; 2] {
        [self.writes - self.fast_writes, self.gets - self.fast_gets]
    }

    pub fn answered(&self) -> u64 {
        self.writes + self.gets - self.unanswered
    }

    pub fn is_correct(&self) -> bool {
        self.failures + self.unanswered + self.watch_faults == 0
    }

    /// `explained` is the number of slow writes that mostly waited for the log's sync.
    pub fn figures(&self, explained: u64) -> Figures {
        let [slow, slow_gets] = self.late();
        let counts = [
            ("writes", self.writes),
            ("  not done in 100 ms", slow),
            ("    over half in the log's sync", explained),
            ("    unexplained", slow - explained),
            ("gets", self.gets),
            ("  not served in 100 ms", slow_gets),
            ("watch events of puts", self.events),
            ("progress requests", self.progress_requests),
            ("progress notifications", self.progress_notifications),
            ("compactions", self.compactions),
            ("failed calls", self.failures),
            ("unanswered calls", self.unanswered),
            ("wrong or missing events", self.watch_faults),
        ];
        let mut figures =
            counts.map(|(name, count)| Figure::new(name, count as f64, Better::Neither)).to_vec();
        let value = self.last_slow.as_secs_f64();
        figures.push(Figure::new("last slow call ended, s", value, Better::Lower));
        for (names, latency) in LABELS.into_iter().zip(&self.latencies) {
            for (name, quantile) in names.into_iter().zip(QUANTILES) {
                figures.push(Figure::new(name, latency.quantile_us(quantile) / 1e3, Better::Lower));
            }
        }
        figures
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Tally { writes, gets, failures, .. } = *self;
        let [late_writes, late_gets] = self.late();
        write!(f, "{writes} writes ({late_writes} late), {gets} gets ({late_gets} late), {failures} failures")
    }
}
