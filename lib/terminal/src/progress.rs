//! A line of progress on standard error, if that is a terminal.

use std::{
    io::{IsTerminal as _, Write as _, stderr},
    time::{Duration, Instant},
};

use notation::si_size;

use crate::grouped;

/// The time between two updates, and before the first, so that short work shows nothing.
const INTERVAL: Duration = Duration::from_millis(250);
/// Returns to the start of the line and erases it.
const ERASE: &str = "\r\x1b[K";

/// The line disappears on drop.
pub struct Progress {
    label: &'static str,
    done: u64,
    /// 0 if it is unknown.
    total: u64,
    unit: fn(u64) -> String,
    /// `None` without a terminal.
    due: Option<Instant>,
    is_shown: bool,
}

impl Progress {
    #[must_use]
    pub fn bytes(label: &'static str, total: u64) -> Progress {
        let due = stderr().is_terminal().then(|| Instant::now() + INTERVAL);
        Progress { label, done: 0, total, unit: si_size, due, is_shown: false }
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

            let label = self.label;
            let done = (self.unit)(self.done);
            let _unseen = match (self.done * 100).checked_div(total) {
                Some(percent) => {
                    write!(stderr(), "{ERASE}{label}: {percent} % ({done} of {})", (self.unit)(total))
                }
                None => write!(stderr(), "{ERASE}{label}: {done}"),
            };
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.is_shown {
            let _unseen = write!(stderr(), "{ERASE}");
        }
    }
}
