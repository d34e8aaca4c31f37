//! The member's access to the log in memory: its entries, their sizes, and trimming.

use super::{Node, convert};
use messages::log::EntryId;
use proto::raftpb;
use units::{Index, Term};

impl Node {
    /// Drops the durable entries up to `index` from memory. For a peer that needs them, raft then asks to send `snapshot`.
    pub fn compact(&mut self, index: Index, snapshot: &raftpb::Snapshot) {
        let index = index.min(self.persisted_index());
        self.raw.mut_store().set_snapshot(snapshot);
        self.raw.mut_store().compact(index);
    }

    /// Last index of the log.
    pub fn last_index(&self) -> Index {
        Index(self.raw.raft.raft_log.last_index())
    }

    pub(super) fn last_entry(&self) -> EntryId {
        EntryId { term: Term(self.raw.raft.raft_log.last_term()), index: self.last_index() }
    }

    /// An entry that is still in memory.
    pub fn entry(&self, index: Index) -> Option<raftpb::Entry> {
        self.raw.store().entry(index).cloned().map(convert::entry_out)
    }

    pub fn term_of(&self, index: Index) -> Option<Term> {
        self.raw.store().term_of(index)
    }

    /// Cumulative log bytes through this entry, counted since the process started.
    pub fn log_bytes(&self, index: Index) -> u64 {
        self.raw.store().end_of(index)
    }

    /// Returns the lowest index `i` for which the entries `i + 1..=last` total at most `bytes`.
    pub fn within(&self, bytes: u64, last: Index) -> Index {
        self.raw.store().within(bytes, last)
    }

    pub fn unapplied_bytes(&self) -> u64 {
        self.log_bytes(Index::MAX) - self.log_bytes(self.applied_index())
    }

    /// The bytes of the entries that are not committed, or not durable here.
    pub fn uncommitted_bytes(&self) -> u64 {
        self.log_bytes(Index::MAX) - self.log_bytes(self.commit().min(self.persisted_index()))
    }

    pub fn unpersisted_bytes(&self) -> u64 {
        self.log_bytes(Index::MAX) - self.log_bytes(self.persisted_index())
    }
}
