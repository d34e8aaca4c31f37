//! A line of progress on standard error, if that is a terminal.

use std::{
    io::{IsTerminal as _, Write as _, stderr},
    time::{Duration, Instant},
};

use notation::si_size;

/// The time between two updates, and before the first, so that short work shows nothing.
const INTERVAL: Duration = Duration::from_millis(250);
/// Returns to the start of the line and erases it.
const ERASE: &str = "\r\x1b[K";

/// The line disappears on drop.
pub struct Progress {
    label: &'static str,
    done_bytes: u64,
    total_bytes: u64,
    /// `None` without a terminal.
    due: Option<Instant>,
    is_shown: bool,
}

impl Progress {
    pub fn new(label: &'static str, total_bytes: u64) -> Progress {
        let due = stderr().is_terminal().then(|| Instant::now() + INTERVAL);
        Progress { label, done_bytes: 0, total_bytes, due, is_shown: false }
    }

    pub fn add(&mut self, bytes: u64) {
        self.done_bytes = (self.done_bytes + bytes).min(self.total_bytes);
        if self.due.is_some_and(|due| Instant::now() >= due) {
            (self.due, self.is_shown) = (Some(Instant::now() + INTERVAL), true);
            let percent = self.done_bytes * 100 / self.total_bytes.max(1);
            let (done, total) = (si_size(self.done_bytes), si_size(self.total_bytes));
            let _unseen = write!(stderr(), "{ERASE}{}: {percent} % ({done} of {total})", self.label);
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
