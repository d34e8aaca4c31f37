//! The backlog of each streaming response: bytes that were handed to the network and are not yet reported as sent.
//!
//! This module only counts bytes. Each sender checks its stream's backlog before it produces more. The network reports
//! sent bytes only once `call::SENT_REPORT_BYTES` have accumulated, so an idle stream's backlog may stay above zero.

use crate::call_map::{CallMap, KeyedHash};
use call::CallId;

#[derive(Debug)]
pub struct Backlogs {
    bytes: CallMap<usize>,
    bytes_max: usize,
}

impl Backlogs {
    pub fn new(bytes_max: usize, hash: KeyedHash) -> Backlogs {
        Backlogs { bytes: CallMap::with_hasher(hash), bytes_max }
    }

    pub fn open(&mut self, id: CallId) {
        self.bytes.insert(id, 0);
    }

    pub fn close(&mut self, id: CallId) {
        self.bytes.remove(&id);
    }

    /// Returns the new value of [`Backlogs::has_room`].
    pub fn add(&mut self, id: CallId, bytes: usize) -> bool {
        let Some(backlog) = self.bytes.get_mut(&id) else { return true };
        *backlog += bytes;
        *backlog < self.bytes_max / 2
    }

    pub fn subtract(&mut self, id: CallId, bytes: usize) {
        if let Some(backlog) = self.bytes.get_mut(&id) {
            *backlog = backlog.saturating_sub(bytes);
        }
    }

    /// True if the stream's backlog is below half of `bytes_max`, the level at which a paused stream resumes.
    pub fn has_room(&self, id: CallId) -> bool {
        self.get(id) < self.bytes_max / 2
    }

    pub fn is_over_limit(&self, id: CallId) -> bool {
        self.get(id) > self.bytes_max
    }

    fn get(&self, id: CallId) -> usize {
        self.bytes.get(&id).copied().unwrap_or_default()
    }
}
