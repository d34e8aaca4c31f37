//! The member's part in the return of a follower: when the WAL may serve it, and how much WAL stays for it.
//! `raft/node/returns.rs` has the mechanism.

use super::Member;
use crate::{outputs::Outputs, raft::WalPolicy, reader::ReadJob, retention::Retention};
use units::{Index, MemberId};

/// One read of the WAL takes this fraction of the limit on the log in memory, within the following bounds.
const CHUNK_FRACTION: u64 = 64;
const CHUNK_BYTES_MIN: u64 = 8 << 10;
const CHUNK_BYTES_MAX: u64 = 1 << 20;

/// The room that the deletion of a key takes in the database, if the key has up to about 190 bytes.
const TOMBSTONE_BYTES: u64 = 256;

impl Member {
    /// Handles raft's wish to send a snapshot to `peer`.
    pub(super) fn begin_return(&mut self, peer: MemberId) {
        // Without its state, the member cannot tell which entries are safe to replay either.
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
        // One short entry can delete all keys, so the size of the missed entries says nothing about their tombstones.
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

    /// The files that a purge must spare now. Followers keep the WAL for an absent member too, since they may lead when it returns.
    pub fn retention(&self, is_connected: impl Fn(MemberId) -> bool) -> Retention {
        let may_keep = self.settings.sends_from_wal && self.settings.keeps_wal_for_absent;
        Retention {
            installing: self.installing_index(),
            // A scratch database skips entries, so its applied index says nothing about the database that it waits for.
            obsolete_below: if self.lacks_database() { Index::ZERO } else { self.applied_index() },
            for_receiver: self.consensus.node().needed_by_receivers(),
            for_absent: may_keep && self.has_absent_member(is_connected),
            database_bytes: self.state.read_tx().size(),
        }
    }
}
