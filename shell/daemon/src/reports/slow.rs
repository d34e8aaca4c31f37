//! Times the phases of a turn (one iteration of the main loop), and logs slow requests with a breakdown of their time.
//!
//! The clock is read a few times per turn, not per request. The time between two readings is divided among the requests
//! handled between them.

use crate::{failpoints, os::clock::Clock, reports::requests};
use api::{
    Api,
    slow::{SlowCall, SlowRequest},
};
use config::Config;
use member::{Member, timeline::Steps};
use nix::time::{ClockId, clock_gettime};
use notation::GoDuration;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use telemetry::metrics::{Histogram, Metrics};

/// Times the phases of a turn.
#[derive(Debug)]
pub struct TurnTimer {
    /// When the current phase began.
    mark: Instant,
    /// The time that this turn has spent receiving calls and responding to them.
    serving: Duration,
    /// The number of calls handled during `serving`.
    calls: usize,
    /// The duration of the last apply phase.
    pub applying: Duration,
    /// The number of turns whose apply phase was slow.
    pub slow_applies: u64,
    /// The histogram of CPU time per turn, and the thread's total CPU time at the end of the last turn. `None` if the
    /// histogram is disabled.
    rounds: Option<(Arc<Histogram>, Duration)>,
}

impl TurnTimer {
    /// If the histogram `rounds` is given, the CPU time of each turn is recorded in it. That costs a system call per
    /// turn.
    pub fn new(rounds: Option<Arc<Histogram>>) -> TurnTimer {
        TurnTimer {
            mark: Instant::now(),
            serving: Duration::ZERO,
            calls: 0,
            applying: Duration::ZERO,
            slow_applies: 0,
            rounds: rounds.map(|rounds| (rounds, Duration::ZERO)),
        }
    }

    /// Records the CPU time of the turn that has just ended.
    pub fn round(&mut self) {
        if let Some((rounds, before)) = &mut self.rounds {
            let now = clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID).map_or(*before, Duration::from);
            // Skip the first reading, which includes startup.
            if !before.is_zero() {
                rounds.observe_time(now - *before);
            }
            *before = now;
        }
    }

    /// Starts timing a phase.
    pub fn begin(&mut self) {
        self.mark = Instant::now();
    }

    /// Returns the duration of the current phase, and starts the next phase.
    fn lap(&mut self) -> Duration {
        let now = Instant::now();
        now - std::mem::replace(&mut self.mark, now)
    }

    /// Ends the apply phase: records its duration, and logs it if it was slow.
    pub fn applied(&mut self, member: &mut Member, config: &Config, metrics: &Metrics) {
        let compacted = member.times_mut().take_compacted();
        if compacted {
            let points = [
                "compactAfterCommitScheduledCompact",
                "compactAfterAcquiredBatchTxLock",
                "compactBeforeCommitBatch",
                "compactAfterCommitBatch",
            ];
            points.into_iter().for_each(failpoints::pass);
        }

        let took = self.lap();
        self.applying = took;
        if compacted {
            metrics.compaction_pause.observe(took.as_millis() as f64);
        }

        let entries = member.times_mut().applying_took(took.as_micros() as u64);
        if entries > 0 && took > config.observe.slow_apply {
            self.slow_applies += 1;
            slow_apply(member, entries, took, config.observe.slow_apply);
        }
    }

    /// Ends a phase in which `calls` calls were received or responded to.
    pub fn served(&mut self, calls: usize) {
        let took = self.lap();
        self.serving += took;
        self.calls += calls;
    }

    /// Ends the last phase, which responded to `calls` calls, and records the turn's average time per call.
    pub fn end(&mut self, calls: usize, member: &mut Member) {
        self.served(calls);
        let serving = std::mem::take(&mut self.serving);
        let calls = std::mem::take(&mut self.calls);
        member.times_mut().serving_took(serving.as_micros() as u64 / calls.max(1) as u64);
    }
}

/// Logs a slow apply phase with the request that did the most work in it.
fn slow_apply(member: &Member, entries: u64, took: Duration, expected: Duration) {
    let request = member.heaviest_entry().map(|entry| requests::entry(&entry)).unwrap_or_default();
    log::warn!(
        took:% = GoDuration::from(took), "expected-duration":% = GoDuration::from(expected), prefix = "",
        request, response = "", "entries-applied" = entries; "apply request took too long"
    );
}

/// Logs the slow calls that the API has collected.
pub fn calls(api: &mut Api, clock: &Clock, config: &Config) {
    if !api.has_slow() {
        return;
    }

    let (slow, omitted) = api.take_slow();
    let unix_origin_ms = clock.unix_ms().saturating_sub(clock.now().0);
    for call in slow {
        let took = Duration::from_millis(call.took_ms);
        let reaches = |threshold: Duration| took.as_millis() >= threshold.as_millis();
        if reaches(config.observe.slow_apply) && !matches!(call.request, SlowRequest::Write { .. }) {
            slow_read(&call, took, config.observe.slow_apply);
        }
        if reaches(config.observe.slow_request) {
            request_stats(&call, took, unix_origin_ms);
        }
    }

    if omitted > 0 {
        log::warn!(count = omitted; "more requests took too long");
    }
}

fn slow_read(call: &SlowCall, took: Duration, expected: Duration) {
    let (prefix, read_index_ms) = match call.request {
        SlowRequest::Range { read_index_ms, .. } => ("read-only range ", read_index_ms),
        SlowRequest::Txn { read_index_ms } => ("read-only txn ", read_index_ms),
        SlowRequest::Write { .. } => return,
    };

    let mut request = String::new();
    let mut response = format!("size:{}", call.response_bytes);
    if let SlowRequest::Range { request: range, .. } = &call.request {
        request = range.as_ref().map(requests::range).unwrap_or_default();
        if let Some(rows) = call.response_rows {
            response = format!("range_response_count:{rows} {response}");
        }
    }

    log::warn!(
        took:% = GoDuration::from(took), "expected-duration":% = GoDuration::from(expected), prefix, request,
        response, steps = steps_text(&[("read-index", read_index_ms), ("read", call.took_ms - read_index_ms)]);
        "apply request took too long"
    );
}

fn request_stats(call: &SlowCall, took: Duration, unix_origin_ms: u64) {
    let start = logging::time_text(unix_origin_ms + call.since.0);
    let remote = call.remote.map_or_else(|| "No remote client info.".into(), |remote| remote.to_string());

    let mut request = String::new();
    let mut size = -1;
    let mut count = -1;
    let mut steps = String::new();
    match &call.request {
        SlowRequest::Write { entry, steps: timings } => {
            if let Some(Ok(read)) = entry.as_ref().and_then(|e| e.data.as_ref()).map(state::command::read) {
                request = requests::content(&read.command);
                (count, size) = requests::size(&read.command);
            }
            if let Some(Steps { queue_ms, sync_ms, commit_ms, apply_ms }) = *timings {
                let timings =
                    [("queue", queue_ms), ("wal-sync", sync_ms), ("commit", commit_ms), ("apply", apply_ms)];
                steps = steps_text(&timings);
            }
        }
        SlowRequest::Range { request: requested, read_index_ms } => {
            if let Some(requested) = requested {
                request = requests::range(requested);
                size = proto::Message::encoded_len(requested) as i64;
                count = 0;
            }
            steps = steps_text(&[("read-index", *read_index_ms), ("read", call.took_ms - read_index_ms)]);
        }
        SlowRequest::Txn { read_index_ms } => {
            steps = steps_text(&[("read-index", *read_index_ms), ("read", call.took_ms - read_index_ms)]);
        }
    }

    log::warn!(
        "start time" = start, "time spent":% = GoDuration::from(took), remote, "response type" = call.path,
        "request count" = count, "request size" = size, "response count" = call.response_rows.unwrap_or(0),
        "response size" = call.response_bytes, "request content" = request, steps; "request stats"
    );
}

/// Formats steps as `queue:1ms wal-sync:400ms`.
fn steps_text(steps: &[(&str, u64)]) -> String {
    let step = |(name, took): &(&str, u64)| format!("{name}:{}", ms(*took));
    steps.iter().map(step).collect::<Vec<_>>().join(" ")
}

fn ms(ms: u64) -> GoDuration {
    GoDuration::from(Duration::from_millis(ms))
}
