//! The writer's metrics, and its log lines about failures that it retries.

use std::{
    fmt::Display,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use jiff::Timestamp;
use registry::{
    family::{Labelled, Render as _, labelled},
    text::measured,
    value::Counter,
};
use session::logging::TOOL as LOGGER;

use crate::{
    error::Error,
    format::name::{Digest, LogRange, Object},
    moment::show,
    store::Cause,
};

/// A failure that lasts is logged again after this time.
const REMINDER: Duration = Duration::from_secs(60);
/// The writer is stuck once an activity has needed a restart for this long.
const STUCK_TIMEOUT: Duration = Duration::from_secs(20);
/// A failed upload is recent for this long, which is longer than the pause before the next attempt.
const RECENT: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Activity {
    Member,
    Log,
    Snapshot,
    Hash,
    Upload,
    Listing,
    Retention,
    Verification,
    Note,
    Start,
}

struct ActivityText {
    /// The value of the metrics' label `activity`.
    label: &'static str,
    description: &'static str,
}

/// In the order of [`Activity`].
const ACTIVITIES: [ActivityText; 10] = [
    ActivityText { label: "member", description: "asking the member" },
    ActivityText { label: "log", description: "reading the member's WAL" },
    ActivityText { label: "snapshot", description: "saving a snapshot" },
    ActivityText { label: "hash", description: "asking for a hash" },
    ActivityText { label: "upload", description: "writing to the backup location" },
    ActivityText { label: "survey", description: "examining the backup location" },
    ActivityText { label: "retention", description: "deleting an expired chain" },
    ActivityText { label: "verification", description: "verifying a chain" },
    ActivityText { label: "note", description: "adding a note to a chain" },
    ActivityText { label: "start", description: "opening the member and the backup location" },
];

/// The reason for a failed upload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    Full,
    Other,
}

#[derive(Default)]
pub struct Reports(Mutex<Figures>);

#[derive(Default)]
struct Figures {
    is_writing: bool,
    /// True once the member has answered. Until then, it may only be waiting for its bootstrap.
    has_reached_member: bool,
    /// The moment, and the uptime at which it became known. So it ages even if the clock is set back.
    shipped: Option<(Timestamp, Duration)>,
    verified: Option<Timestamp>,
    entries: u64,
    stored_bytes: u64,
    gaps: u64,
    /// The tip before the last gap, which is reported once.
    gap_after: Option<Digest>,
    failures: [u64; ACTIVITIES.len()],
    /// For each activity that is failing, the time of its last log line.
    logged: [Option<Duration>; ACTIVITIES.len()],
    /// For each activity, the time since which its errors need a restart.
    needs_restart_since: [Option<Duration>; ACTIVITIES.len()],
    stuck: Option<String>,
    /// The time of the last failed upload, and its reason.
    refused: Option<(Duration, Refusal)>,
}

impl Reports {
    fn figures(&self) -> MutexGuard<'_, Figures> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn set_writing(&self, is_writing: bool) {
        self.figures().is_writing = is_writing;
    }

    /// Records the latest time to which the cluster can be restored, or that none is known.
    pub(super) fn on_shipped(&self, time: Option<Timestamp>, uptime: Duration) {
        let mut figures = self.figures();
        if figures.shipped.map(|(time, _)| time) != time {
            figures.shipped = time.map(|time| (time, uptime));
        }
    }

    /// Returns the error that only a restart can cure, once.
    pub fn take_stuck(&self) -> Option<String> {
        let mut figures = self.figures();
        let reason = figures.stuck.take()?;
        figures.needs_restart_since = Default::default();
        figures.shipped = None;
        Some(reason)
    }

    /// If an upload has just failed, returns the reason.
    pub(super) fn refusal(&self, now: Duration) -> Option<Refusal> {
        self.figures().refused.filter(|(time, _)| now < *time + RECENT).map(|(_, refusal)| refusal)
    }

    pub(super) fn on_verified(&self, time: Timestamp) {
        let mut figures = self.figures();
        figures.verified = figures.verified.max(Some(time));
    }

    pub(super) fn on_entries(&self, count: u64) {
        self.figures().entries += count;
    }

    pub(super) fn on_stored(&self, bytes: u64) {
        self.figures().stored_bytes += bytes;
    }

    /// Reports that the branch which ends with `tip` will not be continued.
    pub(super) fn on_gap(&self, tip: Object, reason: &str) {
        let LogRange { until, revision, .. } = tip.range();
        if self.figures().gap_after.replace(tip.digest) != Some(tip.digest) {
            self.figures().gaps += 1;
            log::warn!(
                target: LOGGER, chain:% = tip.chain, after:% = show(until), revision, reason;
                "the backup has a gap until the next base"
            );
        }
    }

    pub fn on_success(&self, activity: Activity) {
        let is_first_answer =
            activity == Activity::Member && !std::mem::replace(&mut self.figures().has_reached_member, true);
        self.figures().needs_restart_since[activity as usize] = None;
        if self.figures().logged[activity as usize].take().is_some() && !is_first_answer {
            log::info!(target: LOGGER, "{} works again", ACTIVITIES[activity as usize].description);
        }
    }

    pub(super) fn on_error(&self, activity: Activity, error: &Error, now: Duration) {
        let is_silent = matches!(error, Error::Follow(follow::Error::Unreachable { .. }));
        if !is_silent || self.figures().has_reached_member {
            self.on_failure(activity, error, now);
        } else if self.count_failure(activity, now) {
            log::info!(
                target: LOGGER, reason:% = error;
                "waiting for the local member, which answers once it runs in a bootstrapped cluster"
            );
        }

        let mut figures = self.figures();
        let at = activity as usize;
        if activity == Activity::Upload {
            let refusal = match error.store_cause() {
                Some(Cause::Full) => Refusal::Full,
                _ => Refusal::Other,
            };
            figures.refused = Some((now, refusal));
        }

        let stops_shipping = !matches!(activity, Activity::Hash | Activity::Retention | Activity::Note);
        figures.needs_restart_since[at] =
            (stops_shipping && error.needs_restart()).then(|| figures.needs_restart_since[at].unwrap_or(now));
        if figures.needs_restart_since[at].is_some_and(|since| now >= since + STUCK_TIMEOUT) {
            figures.stuck = Some(error.to_string());
        }
    }

    pub fn on_failure(&self, activity: Activity, error: &dyn Display, now: Duration) {
        if self.count_failure(activity, now) {
            let description = ACTIVITIES[activity as usize].description;
            log::warn!(target: LOGGER, error:% = error; "{description} has failed; will try again");
        }
    }

    /// Returns true if a log line is due.
    fn count_failure(&self, activity: Activity, now: Duration) -> bool {
        let mut figures = self.figures();
        let at = activity as usize;
        figures.failures[at] += 1;
        let is_due = figures.logged[at].is_none_or(|last| now >= last + REMINDER);
        if is_due {
            figures.logged[at] = Some(now);
        }
        is_due
    }

    /// Returns the page `/metrics`.
    pub fn metrics(&self, now: Timestamp, uptime: Duration) -> String {
        let figures = self.figures();
        let mut page = String::new();
        let age = |time: Option<(Timestamp, Duration)>| match time {
            Some((time, known)) => {
                now.duration_since(time).as_secs_f64().max(uptime.saturating_sub(known).as_secs_f64())
            }
            None => f64::INFINITY,
        };

        for (name, kind, help, value) in [
            (
                "last_shipped_age_seconds",
                "gauge",
                "The age of the latest state that can be restored. It is `+Inf` if this agent knows of none.",
                age(figures.shipped),
            ),
            (
                "last_verified_age_seconds",
                "gauge",
                "The time since a chain was last verified.",
                age(figures.verified.map(|time| (time, uptime))),
            ),
            (
                "writing",
                "gauge",
                "1 on the active agent, and 0 on a standby.",
                u8::from(figures.is_writing).into(),
            ),
            (
                "shipped_entries_total",
                "counter",
                "The raft log entries that this agent has uploaded.",
                figures.entries as f64,
            ),
            (
                "stored_bytes_total",
                "counter",
                "The bytes that this agent has uploaded.",
                figures.stored_bytes as f64,
            ),
            (
                "gaps_total",
                "counter",
                "The number of chains that this agent could not continue.",
                figures.gaps as f64,
            ),
        ] {
            page += &measured(&format!("quorate_backup_{name}"), kind, help, "", value);
        }

        let started = now.checked_sub(uptime).unwrap_or(now).as_second() as f64;
        page += &measured("process_start_time_seconds", "gauge", "Unix time of the start.", "", started);

        let help = "The failed attempts, by `activity`. The agent's log has the cause.";
        let failures: Labelled<Counter, 1> = labelled("quorate_backup_failures_total", help, ["activity"]);
        for (ActivityText { label, .. }, count) in ACTIVITIES.iter().zip(figures.failures) {
            failures.with([label]).raise(count);
        }
        failures.render(&mut page);
        page
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `QUORATE_REGENERATE=1 cargo test -p backup reference` writes the table.
    #[test]
    fn the_reference_in_the_manual_explains_each_metric() {
        let page = Reports::default().metrics(Timestamp::UNIX_EPOCH, Duration::ZERO);
        let helps = page.lines().filter_map(|line| line.strip_prefix("# HELP quorate_")?.split_once(' '));
        let rows = helps.map(|(name, help)| [format!("`quorate_{name}`"), help.to_owned()]);
        manual::check(
            "reference/backup-metrics.md",
            &[manual::Table::new("## Metrics", ["metric", "meaning"], rows)],
        );
    }
}
