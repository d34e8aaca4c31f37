//! Reads facts from a WAL that is not opened yet. Each function except [`DataDir::has_log`] reads the whole WAL.

use crate::DataDir;
use messages::log::EntryId;
use proto::{Message, raftpb, walpb};
use state::member::{Change, Member};
use std::io;
use units::{Index, Term};
use wal::{Replay, Wal};

impl DataDir {
    pub fn has_log(&self) -> io::Result<bool> {
        Ok(!wal::segment_names(&*self.disk, &self.layout.wal_dir)?.is_empty())
    }

    fn newest_snapshot(&self) -> wal::Result<walpb::Snapshot> {
        Ok(Wal::newest_snapshot(&*self.disk, &self.layout.wal_dir)?.unwrap_or_default())
    }

    /// Returns the whole log, if it is readable and has no snapshot.
    fn log_from_first_entry(&self) -> Option<Replay> {
        let snapshot = self.newest_snapshot().ok().filter(|it| it.raft_index() == Index::ZERO)?;
        Wal::read(&*self.disk, &self.layout.wal_dir, &snapshot).ok()
    }

    /// True if the WAL has a snapshot, so that the database cannot be rebuilt from it.
    pub(crate) fn needs_database(&self) -> bool {
        self.newest_snapshot().is_ok_and(|snapshot| snapshot.raft_index() > Index::ZERO)
    }

    /// True if the WAL has neither a snapshot nor a term. Its member has then never voted or acknowledged an entry.
    pub(crate) fn is_log_unused(&self) -> bool {
        self.log_from_first_entry().is_some_and(|log| log.hard_state.raft_term() == Term::ZERO)
    }

    /// True if the WAL is proven to hold no more than the entries that a bootstrap writes. Each initial member writes those itself.
    pub fn has_only_bootstrap_entries(&self) -> bool {
        let is_of_bootstrap = |entry: &raftpb::Entry| entry.raft_term() == EntryId::FIRST.term;
        self.log_from_first_entry().is_some_and(|log| log.entries.iter().all(is_of_bootstrap))
    }

    /// True if the WAL shows that its member began empty, and not from a restore, which leaves a snapshot record in term 1.
    /// Returns false if the beginning of the WAL has been purged.
    pub(crate) fn began_empty(&self) -> wal::Result<bool> {
        let snapshots = Wal::valid_snapshots(&*self.disk, &self.layout.wal_dir)?;
        let has_beginning = snapshots.iter().any(|snapshot| snapshot.raft_index() == Index::ZERO);
        Ok(has_beginning && snapshots.iter().all(|snapshot| snapshot.raft_term() != EntryId::FIRST.term))
    }

    /// Returns the members that vote, or that a change in the log may have made voters. A removal counts only once it is applied.
    /// `members` are those of the database, as of the index `applied`. Returns `None` if the WAL cannot tell.
    pub(crate) fn possible_voters(&self, mut members: Vec<Member>, applied: Index) -> Option<Vec<Member>> {
        let snapshot = self.newest_snapshot().ok().filter(|snapshot| snapshot.raft_index() <= applied)?;
        let entries = Wal::read(&*self.disk, &self.layout.wal_dir, &snapshot).ok()?.entries;
        let is_pending = |entry: &&raftpb::Entry| {
            entry.raft_index() > applied && entry.r#type() == raftpb::EntryType::EntryConfChange
        };

        for entry in entries.iter().filter(is_pending) {
            let change = raftpb::ConfChange::decode(entry.data()).ok()?;
            let changed = members.iter_mut().find(|member| member.id == change.member_id());
            match (Change::read(&change), changed) {
                (Ok(Change::Add(member)), None) => members.push(member),
                (Ok(Change::Promote(_)), Some(member)) => member.is_learner = false,
                // The update of the peer URLs may not be committed, so list both the old and the new URLs.
                (Ok(Change::Update { peer_urls, .. }), Some(member)) => member.peer_urls.extend(peer_urls),
                _ => {}
            }
        }

        members.retain(|member| !member.is_learner);
        Some(members)
    }
}
