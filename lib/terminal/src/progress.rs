//! A line of progress on standard error, if that is a terminal that can erase it.

use std::{
    io::{Write as _, stderr},
    time::{Duration, Instant},
};

use notation::{GoDuration, si_size};

use crate::{colour::understands_escapes, grouped};

/// The time between two updates, and before the first, so that short work shows nothing.
const INTERVAL: Duration = Duration::from_millis(250);
/// The time before a job's first line.
const JOB_DELAY: Duration = Duration::from_secs(5);
/// The time left is estimated only after this long.
const ESTIMATE_DELAY: Duration = Duration::from_secs(1);
/// Returns to the start of the line and erases it.
const ERASE: &str = "\r\x1b[K";

/// On drop, the line disappears, unless it is that of a [`Progress::job`].
pub struct Progress {
    label: &'static str,
    done: u64,
    /// 0 if it is unknown.
    total: u64,
    unit: fn(u64) -> String,
    /// `None` without a terminal.
    due: Option<Instant>,
    is_shown: bool,
    started: Instant,
    is_job: bool,
}

impl Progress {
    #[must_use]
    pub fn bytes(label: &'static str, total: u64) -> Progress {
        let due = understands_escapes(&stderr()).then(|| Instant::now() + INTERVAL);
        Progress {
            label,
            done: 0,
            total,
            unit: si_size,
            due,
            is_shown: false,
            started: Instant::now(),
            is_job: false,
        }
    }

    /// Counts the bytes of one of etcd's own commands. Scripts read these commands through terminals too. So the line
    /// appears only after a few seconds, and ends with a newline.
    #[must_use]
    pub fn job(label: &'static str, total: u64) -> Progress {
        let mut progress = Progress::bytes(label, total);
        progress.due = progress.due.and(Some(progress.started + JOB_DELAY));
        progress.is_job = true;
        progress
    }

    /// Counts things, such as keys. `total` is 0 if it is unknown.
    #[must_use]
    pub fn count(label: &'static str, total: u64) -> Progress {
        let mut progress = Progress::bytes(label, total);
        progress.unit = grouped;
        progress
    }

    pub fn add(&mut self, amount: u64) {
        self.set(self.done + amount, self.total);
    }

    pub fn set(&mut self, done: u64, total: u64) {
        self.done = if total == 0 { done } else { done.min(total) };
        self.total = total;
        if self.due.is_some_and(|due| Instant::now() >= due) {
            self.due = Some(Instant::now() + INTERVAL);
            self.is_shown = true;
            self.show();
        }
    }

    fn show(&self) {
        let took = Some(self.started.elapsed()).filter(|took| *took >= ESTIMATE_DELAY);
        let _unseen = write!(stderr(), "{ERASE}{}", self.line(took));
    }

    fn line(&self, took: Option<Duration>) -> String {
        let Progress { label, done, total, unit, .. } = *self;
        let Some(percent) = (done * 100).checked_div(total) else {
            return format!("{label}: {}", unit(done));
        };

        let line = format!("{label}: {percent} % ({} of {})", unit(done), unit(total));
        let (Some(took), true) = (took, (1..total).contains(&done)) else { return line };
        let seconds = took.as_secs_f64() * (total - done) as f64 / done as f64;
        format!("{line}, {} left", GoDuration::from(Duration::from_secs(seconds.ceil() as u64)))
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.is_shown && self.is_job {
            let _unseen = writeln!(stderr(), "{ERASE}{}", self.line(None));
        } else if self.is_shown {
            let _unseen = write!(stderr(), "{ERASE}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_shows_its_bytes_and_the_time_left() {
        let mut progress = Progress::job("saving", 4_000_000_000);
        let took = Some(Duration::from_secs(30));
        assert_eq!(progress.line(took), "saving: 0 % (0 B of 4.0 GB)");
        progress.add(1_000_000_000);
        assert_eq!(progress.line(took), "saving: 25 % (1.0 GB of 4.0 GB), 1m30s left");
        progress.add(3_000_000_000);
        assert_eq!(progress.line(took), "saving: 100 % (4.0 GB of 4.0 GB)");
    }
}
