//! A member whose database is corrupted while its log is intact, and the member that sends it a new database.
//!
//! Such a member has forgotten nothing, so it votes and acknowledges entries as usual. Its state is a scratch database that
//! holds only the membership. Any other member can *offer* it a database: a snapshot that raft never sees, and that
//! leaves the log as it is.
//!
//! Applying an entry to the scratch database discards its writes, so an offered database must include all entries applied
//! so far. The member therefore applies entries only when it must: up to the index of an offer, and while raft needs the
//! current membership to campaign or to lead.

use super::{APPLIED_PER_TURN, Member};
use crate::{log_writer::LogJob, outputs::Outputs};
use proto::raftpb::{self, MessageType};
use units::{Index, MemberId};

/// The `context` that marks a snapshot message as an *offer*: a replacement for a corrupted database, which raft never sees.
const OFFER: &[u8] = b"repair";

#[derive(Debug, Default)]
pub(super) struct Lack {
    /// The snapshot that a peer has sent to replace the corrupted database. Its database file is already durable here.
    pub offer: Option<raftpb::Snapshot>,
    /// True once the WAL record for the snapshot in `offer` has gone to the log writer.
    pub is_logging: bool,
}

impl Lack {
    pub fn offer_index(&self) -> Option<Index> {
        self.offer.as_ref().map(index_of)
    }
}

pub(super) fn is_offer(message: &raftpb::Message) -> bool {
    message.r#type() == MessageType::MsgSnap && message.context() == OFFER
}

fn index_of(snapshot: &raftpb::Snapshot) -> Index {
    snapshot.metadata.as_ref().map_or(Index::ZERO, raftpb::SnapshotMetadata::raft_index)
}

impl Member {
    /// Declares that the member's database is corrupted, and that its state holds only the membership, as returned by
    /// [`crate::restart::damaged::open_without_database`]. Call this before the first turn.
    pub fn begin_without_database(&mut self) {
        self.snapshots.lack = Some(Lack::default());
    }

    pub fn lacks_database(&self) -> bool {
        self.snapshots.lack.is_some()
    }

    /// True if the member's database is corrupted, and no peer has sent a replacement yet.
    pub fn needs_offer(&self) -> bool {
        self.snapshots.lack.as_ref().is_some_and(|lack| lack.offer.is_none()) && !self.snapshots.installing()
    }

    /// Sends the applied state to `peer` to replace its corrupted database, unless a snapshot is on its way there or
    /// has just failed.
    pub fn offer_database(&mut self, peer: MemberId) {
        if self.may_send_snapshot(peer) {
            self.queue_snapshot(peer, Some(OFFER.into()));
        }
    }

    pub(super) fn take_offer(&mut self, message: &raftpb::Message) {
        if let Some(snapshot) = message.snapshot.as_deref()
            && index_of(snapshot) >= self.queue.applied_index
            && self.needs_offer()
        {
            self.snapshots.lack = Some(Lack { offer: Some(snapshot.clone()), is_logging: false });
        }
    }

    pub(super) fn may_skip_entry(&self) -> bool {
        let Some(lack) = &self.snapshots.lack else { return false };
        if self.snapshots.installing() {
            return false;
        }

        let limit = match lack.offer_index() {
            Some(index) => index,
            None if self.consensus.node().hears_leader() => Index::ZERO,
            // No leader is heard, so process all committed entries: raft needs the current membership to campaign or to lead.
            None => Index::MAX,
        };
        self.queue.entries.front().is_some_and(|entry| entry.raft_index() <= limit)
    }

    pub(super) fn turn_without_database(&mut self, out: &mut Outputs) -> Result<(), state::Error> {
        // Hold proposals back. Without its database this member cannot check them, so they wait for a leader that can.
        self.consensus.hold(true);
        let turn = self.consensus.turn(self.now);
        self.take_turn(turn, out);

        let before = self.queue.applied_index;
        while self.queue.applied_index < before + APPLIED_PER_TURN as u64 && self.may_skip_entry() {
            let Some(entry) = self.queue.entries.pop_front() else { break };
            self.skip(entry, out)?;
        }
        if self.queue.applied_index > before {
            self.applied_to(out);
        }

        self.accept_offer(out);
        Ok(())
    }

    /// Applies a membership change, and any other entry as if it were empty.
    fn skip(&mut self, mut entry: raftpb::Entry, out: &mut Outputs) -> Result<(), state::Error> {
        if entry.r#type.unwrap_or(0) == raftpb::EntryType::EntryNormal as i32 {
            entry.data = None;
        }

        let applied = self.state.apply(&entry, &self.context())?;
        self.queue.advance(&entry);
        if let Some(state::Effect::ConfChange(change)) = applied.effect {
            self.changed_members(change, out);
        }
        Ok(())
    }

    /// Writes the WAL record of the snapshot that a peer has sent to replace the corrupted database, once the applied index
    /// has reached the snapshot's index. A restart then begins at that snapshot.
    fn accept_offer(&mut self, out: &mut Outputs) {
        let index = self.queue.applied_index;
        let Some(Lack { offer: Some(offer), is_logging }) = &mut self.snapshots.lack else { return };
        if *is_logging || index_of(offer) != index {
            return;
        }
        *is_logging = true;

        // If the WAL already has a snapshot record at this index, do not write a second one. A restart would not find the
        // entry at that index, would take the record for a snapshot from the leader, and would drop the entries after it.
        if index == self.markers.index() {
            self.marker_saved(index, out);
        } else {
            out.log.push(LogJob::Snapshot(offer.clone()));
        }
    }

    /// Installs the replacement database if the snapshot record that has become durable, at `index`, belongs to it.
    pub(super) fn marker_saved(&mut self, index: Index, out: &mut Outputs) {
        if let Some(Lack { offer, is_logging: true }) = &mut self.snapshots.lack
            && let Some(offer) = offer.take_if(|offer| index_of(offer) == index)
        {
            // The snapshot's WAL record is durable already. Pass job number 0, so that the installation waits for no WAL write.
            self.queue_install(0, &offer);
            self.open_received(0, out);
        }
    }
}
