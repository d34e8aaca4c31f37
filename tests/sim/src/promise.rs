//! The facts that raft expects a member to remember, as the simulation has seen them reach the log.

use member::{log_writer::LogJob, raft::NodeLog};
use messages::log::EntryId;
use units::Term;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Promise {
    pub last: EntryId,
    pub term: Term,
    pub has_voted: bool,
}

impl Promise {
    pub fn of_log(log: &NodeLog) -> Promise {
        let (term, index) =
            log.entries.last().map_or((log.term, log.index), |entry| (entry.raft_term(), entry.raft_index()));
        Promise {
            last: EntryId { term, index },
            term: log.hard_state.raft_term(),
            has_voted: log.hard_state.vote() != 0,
        }
    }

    /// Returns the promise while these jobs are being written, and the promise once they are durable.
    pub fn around(self, jobs: &[LogJob]) -> (Promise, Promise) {
        let mut during = self;
        let mut after = self;
        for job in jobs {
            let LogJob::Persist(job) = job else { continue };
            if let Some(metadata) = job.snapshot.as_ref().and_then(|snapshot| snapshot.metadata.as_ref()) {
                after.last = EntryId { term: metadata.raft_term(), index: metadata.raft_index() };
            }
            // A write that replaces entries may be torn after its first one.
            if job.entries.first().is_some_and(|first| first.raft_index() <= self.last.index) {
                during.last = EntryId::default();
            }
            if let Some(entry) = job.entries.last() {
                after.last = EntryId { term: entry.raft_term(), index: entry.raft_index() };
            }
            if let Some(state) = job.hard_state {
                after.term = state.raft_term();
                after.has_voted = state.vote() != 0;
            }
        }
        (during, after)
    }

    pub fn lacks_entries_of(&self, earlier: &Promise) -> bool {
        self.last < earlier.last
    }

    pub fn lacks_vote_of(&self, earlier: &Promise) -> bool {
        (self.term, self.has_voted) < (earlier.term, earlier.has_voted)
    }

    /// The least promise that includes both.
    pub fn join(self, other: Promise) -> Promise {
        let (term, has_voted) = (self.term, self.has_voted).max((other.term, other.has_voted));
        Promise { last: self.last.max(other.last), term, has_voted }
    }
}
