//! The writer's metrics, and its log lines about failures that it retries.

use std::{
    fmt::Display,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use ctl::TOOL_LOGGER as LOGGER;
use jiff::Timestamp;
use notation::prometheus::{head, label_text, sample};

use crate::{
    format::name::{Digest, Object, Stretch},
    moment::show,
};

/// A failure that lasts is logged again after this time.
const REMINDER: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug)]
pub enum Activity {
    Member,
    Log,
    Snapshot,
    Hash,
    Upload,
    Survey,
    Retention,
    Verification,
}

/// The label and the description of each [`Activity`], in its order.
const ACTIVITIES: [(&str, &str); 8] = [
    ("member", "asking the member"),
    ("log", "reading the member's log"),
    ("snapshot", "saving a snapshot"),
    ("hash", "asking for a hash"),
    ("upload", "writing to the store"),
    ("survey", "listing the store"),
    ("retention", "deleting an expired chain"),
    ("verification", "verifying a chain"),
];

#[derive(Default)]
pub struct Reports(Mutex<Figures>);

#[derive(Default)]
struct Figures {
    is_writing: bool,
    shipped: Option<Timestamp>,
    verified: Option<Timestamp>,
    entries: u64,
    stored_bytes: u64,
    gaps: u64,
    /// The tip before the last gap, which is reported once.
    gap_after: Option<Digest>,
    failures: [u64; ACTIVITIES.len()],
    /// For each activity that is failing, the time of its last log line.
    logged: [Option<Duration>; ACTIVITIES.len()],
}

impl Reports {
    fn figures(&self) -> MutexGuard<'_, Figures> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn set_writing(&self, is_writing: bool) {
        self.figures().is_writing = is_writing;
    }

    /// Records a time to which the cluster can be restored.
    pub(super) fn on_shipped(&self, time: Timestamp) {
        self.figures().shipped = Some(time);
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

    /// Reports that the line which ends with `tip` will not be continued.
    pub(super) fn on_gap(&self, tip: Object, reason: &str) {
        let Stretch { until, revision, .. } = tip.stretch();
        if self.figures().gap_after.replace(tip.digest) != Some(tip.digest) {
            self.figures().gaps += 1;
            log::warn!(
                target: LOGGER, chain:% = tip.chain, after:% = show(until), revision, reason;
                "the backup has a gap until the next base"
            );
        }
    }

    pub(super) fn on_success(&self, activity: Activity) {
        if self.figures().logged[activity as usize].take().is_some() {
            log::info!(target: LOGGER, "{} works again", ACTIVITIES[activity as usize].1);
        }
    }

    pub(super) fn on_failure(&self, activity: Activity, error: &dyn Display, now: Duration) {
        let (mut figures, at) = (self.figures(), activity as usize);
        figures.failures[at] += 1;
        if figures.logged[at].is_none_or(|last| now >= last + REMINDER) {
            figures.logged[at] = Some(now);
            drop(figures);
            log::warn!(target: LOGGER, error:% = error; "{} has failed; will try again", ACTIVITIES[at].1);
        }
    }

    /// Returns the page `/metrics`.
    pub fn metrics(&self, now: Timestamp) -> String {
        let (figures, mut page) = (self.figures(), String::new());
        let age = |time: Option<Timestamp>| match time {
            Some(time) => format!("{:.3}", now.duration_since(time).as_secs_f64().max(0.0)),
            None => "+Inf".to_owned(),
        };
        for (name, kind, help, value) in [
            (
                "last_shipped_age_seconds",
                "gauge",
                "Age of the newest moment that can be restored.",
                age(figures.shipped),
            ),
            (
                "last_verified_age_seconds",
                "gauge",
                "Time since a chain was restored and compared.",
                age(figures.verified),
            ),
            (
                "writing",
                "gauge",
                "1 if this host writes, and 0 if it stands by.",
                u8::from(figures.is_writing).to_string(),
            ),
            (
                "shipped_entries_total",
                "counter",
                "Log entries that this host has stored.",
                figures.entries.to_string(),
            ),
            (
                "stored_bytes_total",
                "counter",
                "Bytes that this host has stored.",
                figures.stored_bytes.to_string(),
            ),
            ("gaps_total", "counter", "Chains that this host could not continue.", figures.gaps.to_string()),
        ] {
            let name = format!("quorate_backup_{name}");
            head(&mut page, &name, help, kind);
            sample(&mut page, &name, "", value);
        }
        let name = "quorate_backup_failures_total";
        head(&mut page, name, "Failed attempts, by activity.", "counter");
        for ((label, _), count) in ACTIVITIES.iter().zip(figures.failures) {
            sample(&mut page, name, &label_text(&["activity"], &[label]), count);
        }
        page
    }
}
