//! The deadlines that clients have given their streams.
//!
//! The deadline of a pending unary call is kept with its entry in the table of waiting calls (`waits.rs`). A stream has no
//! such entry while it is idle or waits for its client, so its deadline is kept here.

use call::CallId;
use std::collections::{BTreeMap, BTreeSet};
use units::Time;

#[derive(Debug, Default)]
pub struct StreamDeadlines {
    by_call: BTreeMap<CallId, Time>,
    by_time: BTreeSet<(Time, CallId)>,
}

impl StreamDeadlines {
    pub fn insert(&mut self, id: CallId, at: Time) {
        self.by_call.insert(id, at);
        self.by_time.insert((at, id));
    }

    pub fn remove(&mut self, id: CallId) {
        if let Some(at) = self.by_call.remove(&id) {
            self.by_time.remove(&(at, id));
        }
    }

    pub fn first_expired(&self, now: Time) -> Option<CallId> {
        self.by_time.first().filter(|(at, _)| *at <= now).map(|(_, id)| *id)
    }
}
