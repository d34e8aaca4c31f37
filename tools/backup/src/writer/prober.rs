//! Asks the member for its progress every second, and keeps the responses as marks.

use std::{collections::VecDeque, time::Duration};

use follow::Probe;

use super::{context::Context, election::WRITER_TIMEOUT, reports::Activity};
use crate::format::payload::TimeMark;

const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// A standby keeps this many marks, so that it can give times to the entries that it finds unshipped.
const MARKS_KEPT: usize = 3600;

#[derive(Default)]
pub struct Prober {
    marks: VecDeque<TimeMark>,
    due: Duration,
    last_success: Duration,
}

impl Prober {
    pub fn marks(&self) -> &VecDeque<TimeMark> {
        &self.marks
    }

    pub fn is_due(&self, now: Duration) -> bool {
        now >= self.due
    }

    /// True if the member has been silent for so long that the other hosts take this one's branch for stale.
    pub fn has_lost_member(&self, now: Duration) -> bool {
        now > self.last_success + WRITER_TIMEOUT
    }

    pub fn probe(&mut self, cx: &Context) -> Option<Probe> {
        self.due = cx.host.uptime() + PROBE_INTERVAL;
        let probe = cx.member.probe();

        // The marks of a member that has restarted may be of another history.
        let has_restarted = match &probe {
            Ok(probe) => self.marks.back().is_some_and(|last| last.index > probe.commit),
            Err(error) => !matches!(error, follow::Error::Refused { .. }),
        };
        if has_restarted {
            self.marks.clear();
        }

        let probe = cx.check(Activity::Member, probe)?;
        self.last_success = cx.host.uptime();

        if self.marks.len() == MARKS_KEPT {
            self.marks.pop_front();
        }
        // A restart can go unnoticed, so these marks claim no revision.
        self.marks.push_back(TimeMark::new(probe.time, probe.commit, 0));
        Some(probe)
    }
}
