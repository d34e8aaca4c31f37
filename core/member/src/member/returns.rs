//! Decides when a lagging follower may catch up from the WAL instead of a snapshot, and how much WAL is kept for it.
//! Such a catch-up is called a *return*, and `raft/node/returns.rs` has the mechanism.

use super::Member;
use crate::{outputs::Outputs, raft::WalPolicy, reader::ReadJob, retention::Retention};
use units::{Index, MemberId};

/// When a follower catches up from the WAL, each read takes the size limit of the in-memory log (`log_bytes_max`) divided
/// by this number, clamped to the two bounds below.
const CHUNK_FRACTION: u64 = 64;
const CHUNK_BYTES_MIN: u64 = 8 << 10;
const CHUNK_BYTES_MAX: u64 = 1 << 20;

/// The bytes that a key's tombstone takes in the database, for a key of up to about 190 bytes.
const TOMBSTONE_BYTES: u64 = 256;

impl Member {
    /// Handles raft's request to send a snapshot to `peer`, by starting a catch-up that uses the WAL instead if it can.
    pub(super) fn begin_return(&mut self, peer: MemberId) {
        // A member without its database can neither send a snapshot nor tell which WAL entries are safe to replay.
        if self.lacks_database() {
            self.consensus.node_mut().report_snapshot(peer, false);
        } else {
            self.consensus.node_mut().begin_return(peer);
        }
    }

    pub(super) fn advance_returns(&mut self, out: &mut Outputs) {
        if !self.consensus.node().has_returns() {
            return;
        }

        let policy = WalPolicy {
            bytes_max: self.settings.sends_from_wal.then(|| self.state.read_tx().size()),
            floor: self.replay_floor(),
            chunk_bytes: (self.settings.log_bytes_max / CHUNK_FRACTION)
                .clamp(CHUNK_BYTES_MIN, CHUNK_BYTES_MAX) as usize,
        };
        let reads = self.consensus.node_mut().advance_returns(policy);
        out.reads.extend(reads.into_iter().map(|read| ReadJob::Log(Box::new(read))));
    }

    /// Tells the raft node by how many bytes the database may grow until it reaches its quota.
    pub(super) fn report_room(&mut self) {
        // Reserve room for a tombstone for every key. The leader judges by the size of the missed entries whether this
        // member can replay them within its quota, but one short entry can delete all keys.
        let read_tx = self.state.read_tx();
        let tombstones = (self.state.mvcc().keys_live() as u64 * TOMBSTONE_BYTES).min(read_tx.size());

        let room = self
            .settings
            .quota_bytes
            .map_or(u64::MAX, |quota| quota.saturating_sub(read_tx.size() + tombstones));
        self.consensus.node_mut().set_room(room);
    }

    fn has_absent_member(&self, is_connected: impl Fn(MemberId) -> bool) -> bool {
        let mut others = self.state.members().iter().filter(|member| member.id != self.settings.member_id);
        others.any(|member| !is_connected(member.id) || self.consensus.node().is_behind_memory(member.id))
    }

    /// Returns which old files a purge must keep. A follower also keeps WAL segments for an absent member, because it may
    /// be the leader by the time that member comes back.
    pub fn retention(&self, is_connected: impl Fn(MemberId) -> bool) -> Retention {
        let may_keep = self.settings.sends_from_wal && self.settings.keeps_wal_for_absent;
        Retention {
            installing: self.installing_index(),
            // A member that waits for a replacement database skips entries, so its applied index does not show which
            // received databases are obsolete.
            obsolete_below: if self.lacks_database() { Index::ZERO } else { self.applied_index() },
            for_receiver: self.consensus.node().needed_by_receivers(),
            for_absent: may_keep && self.has_absent_member(is_connected),
            database_bytes: self.state.read_tx().size(),
        }
    }
}
