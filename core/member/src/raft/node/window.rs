//! The member's access to the log in memory: its entries, their sizes, and trimming.

use super::{Node, convert};
use messages::log::EntryId;
use proto::raftpb;

impl Node {
    /// Forgets the durable log entries up to `index`. Raft asks to send `snapshot` to peers behind that.
    pub fn compact(&mut self, index: u64, snapshot: &raftpb::Snapshot) {
        let index = index.min(self.persisted_index());
        self.raw.mut_store().set_snapshot(snapshot);
        self.raw.mut_store().compact(index);
    }

    /// Last index of the log.
    pub fn last_index(&self) -> u64 {
        self.raw.raft.raft_log.last_index()
    }

    pub(super) fn last_entry(&self) -> EntryId {
        EntryId { term: self.raw.raft.raft_log.last_term(), index: self.last_index() }
    }

    /// An entry that is still in memory.
    pub fn entry(&self, index: u64) -> Option<raftpb::Entry> {
        self.raw.store().entry(index).cloned().map(convert::entry_out)
    }

    pub fn term_of(&self, index: u64) -> Option<u64> {
        self.raw.store().term_of(index)
    }

    /// Cumulative log bytes through this entry, counted since the process started.
    pub fn log_bytes(&self, index: u64) -> u64 {
        self.raw.store().end_of(index)
    }

    /// Returns the lowest index `i` for which the entries `i + 1..=last` total at most `bytes`.
    pub fn within(&self, bytes: u64, last: u64) -> u64 {
        self.raw.store().within(bytes, last)
    }

    pub fn unapplied_bytes(&self) -> u64 {
        self.log_bytes(u64::MAX) - self.log_bytes(self.raw.raft.raft_log.applied)
    }

    /// The bytes of the entries that are not committed, or not durable here.
    pub fn uncommitted_bytes(&self) -> u64 {
        self.log_bytes(u64::MAX)
            - self.log_bytes(self.raw.raft.raft_log.committed.min(self.persisted_index()))
    }

    pub fn unpersisted_bytes(&self) -> u64 {
        self.log_bytes(u64::MAX) - self.log_bytes(self.persisted_index())
    }
}
