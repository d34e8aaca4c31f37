//! Starts the reader-thread jobs that sum the bytes already stored under key prefixes with size limits, one job at a time.

use super::Member;
use crate::{outputs::Outputs, reader::ReadJob};
use state::limits::Count;

impl Member {
    #[inline]
    pub(super) fn count_for_limits(&mut self, out: &mut Outputs) {
        if self.is_counting {
            return;
        }

        if self.state.limits().is_count_due() {
            self.is_counting = true;
            out.reads.push(ReadJob::Count(Box::new(self.state.begin_count())));
        } else if self.is_published() {
            // This member has applied an entry that it proposed after its start, so it knows all prefix limits that
            // were set before the start, and their sizes are counted. From now on, writes need not wait while a new
            // limit's size is counted.
            self.state.limits_mut().settle();
        }
    }

    pub(super) fn counted_for_limits(&mut self, count: Count) {
        self.is_counting = false;
        self.state.limits_mut().end_count(count);
    }
}
