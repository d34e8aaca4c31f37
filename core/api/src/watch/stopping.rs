//! Tells quiet watchers how far they have come, while the member stops.
//!
//! A client resumes a watcher after its last event. If that revision is compacted, the next member cancels the watcher,
//! although it has missed nothing. Only such a watcher gets a progress notification, since its client may have asked for none.

use super::Watches;
use crate::env::Env;
use mvcc::watch::{StreamId, WATCHERS_PER_SLICE};

#[derive(Debug, Default)]
pub struct Stopping {
    /// The compacted revision at which the last pass over all streams began.
    compacted: i64,
    /// The streams that this pass has yet to visit, each with the watch ID at which to continue.
    left: Vec<(StreamId, i64)>,
}

impl Stopping {
    #[inline]
    pub fn is_running(&self) -> bool {
        !self.left.is_empty()
    }
}

impl Watches {
    /// Visits the next slice of watchers. Starts over after each compaction.
    pub fn prepare_stop(&mut self, env: &mut Env<'_>) {
        let state = env.member.state();
        let (compacted, revision) = (state.mvcc().compact_revision(), state.revision());
        if compacted > self.stopping.compacted {
            let left = self.streams.keys().map(|id| (*id, i64::MIN)).collect();
            self.stopping = Stopping { compacted, left };
        }

        let hub = env.member.hub_mut();
        let mut visits = 0;
        while visits < WATCHERS_PER_SLICE
            && let Some((id, first)) = self.stopping.left.pop()
        {
            visits += 1 + hub.watcher_count_of(id);
            let next = hub.report_if_compacted(id, first, compacted, revision);
            self.stopping.left.extend(next.map(|next| (id, next)));
        }
    }
}
