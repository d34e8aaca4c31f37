//! Runs the reader-thread jobs of the limits on key prefixes, one of each kind at a time: the count for a new rule, and
//! the check whether a compaction would give a nearly full prefix useful room.

use super::Member;
use crate::{outputs::Outputs, reader::ReadJob};
use state::limits::{Count, Gain, GainStep};

/// A snapshot may have replaced the database since a job began, so this is not part of the state.
#[derive(Debug, Default)]
pub(super) struct LimitJobs {
    is_counting: bool,
    is_measuring_gain: bool,
    /// Set when the check has found that a compaction is useful, until [`Member::take_useful_compaction`] is called.
    is_compaction_useful: bool,
}

impl Member {
    #[inline]
    pub(super) fn count_for_limits(&mut self, out: &mut Outputs) {
        if self.state.limits().is_count_due() && !self.limit_jobs.is_counting {
            self.limit_jobs.is_counting = true;
            out.reads.push(ReadJob::Count(Box::new(self.state.begin_count())));
        }
    }

    pub(super) fn counted_for_limits(&mut self, count: Count) {
        self.limit_jobs.is_counting = false;
        self.state.limits_mut().end_count(count);
    }

    /// Begins to check whether a compaction at `revision` would give useful room to a prefix that nears its limit.
    /// Returns the first job for a reader thread, or `None` if there is no such prefix or a check is running.
    pub fn measure_gain(&mut self, revision: i64) -> Option<ReadJob> {
        if self.limit_jobs.is_measuring_gain {
            return None;
        }
        let gain = self.state.begin_gain(revision)?;
        self.advance_gain(gain)
    }

    pub(super) fn advance_gain(&mut self, gain: Gain) -> Option<ReadJob> {
        let step = self.state.advance_gain(gain);
        self.limit_jobs.is_measuring_gain = matches!(step, GainStep::Read(_));
        match step {
            GainStep::Read(read) => Some(ReadJob::Gain(read)),
            GainStep::Done { is_useful } => {
                self.limit_jobs.is_compaction_useful = is_useful;
                None
            }
        }
    }

    /// Returns true once after [`Member::measure_gain`] has found that the compaction is useful.
    pub fn take_useful_compaction(&mut self) -> bool {
        std::mem::take(&mut self.limit_jobs.is_compaction_useful)
    }
}
