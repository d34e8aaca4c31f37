//! Takes disk snapshots. A disk snapshot is a *marker* in the log, which says that the backend is durable up to an
//! index. A restart replays only the entries after the marker.
//!
//! A snapshot is due after a configured number of entries or bytes. It is also forced when the cluster version drops,
//! because an older release refuses to replay an entry that names the higher version, and after each step of a move. The
//! open backend batch is committed first. Then the log writer saves the `.snap` file and the marker.
//!
//! Once the cluster has had a user or a role, a new member gets a snapshot instead of the whole log. Permission checks differ
//! between etcd releases, and nothing records with which checks the old entries were applied, so a replay could produce different
//! keys. For the same reason, a lagging follower gets entries from the WAL only after the index [`Member::replay_floor`].

use super::Member;
use crate::{
    log_writer::LogJob,
    outputs::{Notice, Outputs},
};
use backend::meta;
use proto::raftpb;
use units::Index;

/// A disk snapshot that waits until the backend is durable up to it.
#[derive(Debug)]
struct Pending {
    /// The snapshot is written once the backend has committed this many batches in total.
    after_batch: u64,
    snapshot: raftpb::Snapshot,
}

#[derive(Debug)]
pub(super) struct Markers {
    /// The index of the last disk snapshot, written or pending.
    index: Index,
    /// The cumulative size of the log up to `index`; see [`crate::raft::Node::log_bytes`].
    bytes: u64,
    pending: Option<Pending>,
    /// True if a snapshot is needed now, for example because the log may name a cluster version that an older release refuses.
    forced: bool,
    /// While disk snapshots are suspended, the index of the last one. See [`Member::hold_disk_snapshots`].
    held_at: Option<Index>,
    /// The applied index when the in-memory log was last trimmed.
    trimmed_at: Index,
    /// The index after the last entry that was applied before any user or role existed, or at a cluster version below
    /// 3.7. Replaying earlier entries could use other permission checks than the cluster did.
    unsettled_at: Index,
}

impl Markers {
    /// `index` is the index of the WAL's last snapshot record. `forced` requests a disk snapshot as soon as possible.
    pub fn new(index: Index, forced: bool) -> Markers {
        Markers {
            index,
            bytes: 0,
            pending: None,
            forced,
            held_at: None,
            trimmed_at: index,
            unsettled_at: Index::ZERO,
        }
    }

    pub fn index(&self) -> Index {
        self.index
    }

    /// True if a snapshot at `index` or later has been handed to the log writer.
    pub fn has_written(&self, index: Index) -> bool {
        index == Index::ZERO || self.index >= index && self.pending.is_none()
    }

    pub fn force(&mut self) {
        self.forced = true;
    }

    /// Drops the local snapshot that waits to be written, because a newer snapshot has arrived from the leader. If the
    /// local snapshot's WAL record came after the received one's, a restart would begin at the older index and miss
    /// entries.
    pub fn received(&mut self) {
        self.pending = None;
    }

    /// Records that a received snapshot has been installed.
    pub fn installed(&mut self, index: Index, bytes: u64) {
        self.index = index;
        self.bytes = bytes;
        self.trimmed_at = index;
    }
}

impl Member {
    /// Suspends disk snapshots, so that a restart begins at the same snapshot as this process did. A restored member
    /// uses this until a majority has confirmed its data.
    pub fn hold_disk_snapshots(&mut self) {
        self.markers.held_at = Some(self.markers.index);
    }

    /// Resumes disk snapshots after [`Member::hold_disk_snapshots`], and takes one at once.
    pub fn release_disk_snapshots(&mut self) {
        self.markers.held_at = None;
        self.markers.forced = true;
    }

    /// False while the durable log ends with the entries of a bootstrap or a restore, which the member has written itself.
    pub fn has_logged_leader_entry(&self) -> bool {
        let node = self.consensus.node();
        node.term_of(node.persisted_index()) != Some(messages::log::EntryId::FIRST.term)
    }

    /// True while the member runs on data restored from a backup, and has not yet written any entry from a leader to its WAL.
    pub fn is_as_restored(&self) -> bool {
        let node = self.consensus.node();
        self.markers.held_at.is_some_and(|index| node.persisted_index() <= index)
    }

    /// Makes raft send a snapshot to a member with an empty log, once the cluster has had a user or a role. Old entries may have
    /// been applied with the permission checks of another etcd release, so a replay could produce different keys. So
    /// could a replay of a move's entries by Go etcd.
    fn prevent_replay(&mut self) {
        let index = self.queue.applied_index;
        if !self.state.auth().was_changed() || self.state.may_have_older_go() {
            self.markers.unsettled_at = index + 1;
        }

        // Index 0 has a term only while the log in memory still begins with the first entry.
        if (self.state.auth().was_changed() || self.has_moved())
            && index > Index::ZERO
            && self.consensus.node().term_of(Index::ZERO).is_some()
        {
            let snapshot = self.snapshot_at(index);
            self.consensus.node_mut().compact(Index(1), &snapshot);
        }
    }

    /// The index up to which a lagging follower must not replay entries from the WAL, because it might apply them with
    /// other permission checks than the cluster did. From cluster version 3.7 on, all members have the same checks.
    pub(super) fn replay_floor(&self) -> Index {
        // A move ends only when all members are past its entries, so only a new member could lack them.
        let after_moves = Index(self.has_moved().into());
        if !self.state.auth().was_changed() {
            return after_moves;
        }
        // Both indexes mark where the current permission checks began to apply. `unsettled_at` is lost in a restart,
        // whereas `seen_at` is stored on disk.
        self.markers.unsettled_at.max(self.queue.apply_rule.choice.seen_at).max(after_moves)
    }

    /// Trims the in-memory log and starts a disk snapshot, if either is due.
    pub(super) fn maybe_snapshot(&mut self, out: &mut Outputs) {
        if self.snapshots.installing() {
            return;
        }

        self.prevent_replay();

        let index = self.queue.applied_index;
        let bytes = self.consensus.node().log_bytes(index);
        let bytes_max = self.settings.log_bytes_max;
        if self.kept_bytes() > bytes_max || index.since(self.markers.trimmed_at) >= self.settings.trim_entries
        {
            self.trim_window();
        }

        // A snapshot that was forced by a lower cluster version waits until the WAL replay at startup has finished. The
        // snapshot must cover the replayed entries too, because they may name the higher version.
        let is_wanted = self.markers.forced || self.markers.index < self.moves.index;
        let forced = is_wanted && index >= self.state.consistent_index() && index != self.markers.index;
        let due = index.since(self.markers.index) > self.settings.snapshot_entries
            || bytes.saturating_sub(self.markers.bytes) > bytes_max;
        let is_blocked = self.markers.held_at.is_some() || self.markers.pending.is_some();
        if is_blocked || !(due || forced) {
            return;
        }

        out.notices.push(Notice::SnapshotTriggered { applied: index, last: self.markers.index, forced });
        if forced {
            self.markers.forced = false;
        }

        let snapshot = self.snapshot_at(index);
        let after_batch = self.force_commit(out);
        self.markers.index = index;
        self.markers.bytes = bytes;
        self.markers.pending = Some(Pending { after_batch, snapshot });
        // The snapshot's WAL record is normally written after a backend commit. If no batch is in flight, no commit will
        // follow, so try at once.
        self.write_marker(out);
    }

    /// Writes the pending snapshot record to the WAL once the backend is durable up to its index.
    pub(super) fn write_marker(&mut self, out: &mut Outputs) {
        let committed = self.batches.committed();
        let ready = self.markers.pending.take_if(|pending| pending.after_batch <= committed);
        let Some(Pending { snapshot, .. }) = ready else { return };

        // The snapshot record allows the WAL before it to be purged, so check that the database has those entries. If
        // the consistent index cannot be read, the background checksum scrub reports that.
        let index = snapshot.metadata.as_ref().map_or(0, raftpb::SnapshotMetadata::index);
        if let Ok(stored) = meta::number(self.state.read_tx(), meta::CONSISTENT_INDEX) {
            assert!(
                stored >= index,
                "the database ends at entry {stored}, so the WAL up to {index} must stay"
            );
        }

        out.log.push(LogJob::Snapshot(snapshot));
    }

    /// Builds the raft snapshot (metadata and v2 store) of the current state. `index` must be the applied index.
    pub(super) fn snapshot_at(&self, index: Index) -> raftpb::Snapshot {
        let term = self.consensus.node().term_of(index).expect("an applied entry is in the window");
        raftpb::Snapshot {
            data: Some(self.state.members().to_v2()),
            metadata: Some(raftpb::SnapshotMetadata {
                conf_state: Some(self.state.members().conf_state()),
                index: Some(index.0),
                term: Some(term.0),
            }),
        }
    }

    /// Bytes of applied entries in the in-memory log. `log_bytes(0)` is the offset at which that log begins.
    fn kept_bytes(&self) -> u64 {
        let node = self.consensus.node();
        node.log_bytes(self.queue.applied_index) - node.log_bytes(Index::ZERO)
    }

    fn trim_window(&mut self) {
        let node = self.consensus.node();
        let by_count = self.queue.applied_index.saturating_sub(self.settings.catchup_entries);
        // Trim the in-memory log to half its size limit, so that the next trim is not due immediately.
        let by_size = node.within(self.settings.log_bytes_max / 2, self.queue.applied_index);
        // If the WAL is being read for a lagging follower, keep the entries after that read in memory, so that there is no
        // gap between the two. The size limit of the in-memory log takes precedence.
        let keep_from = by_count.min(node.read_limit().unwrap_or(Index::MAX)).max(by_size);

        self.markers.trimmed_at = self.queue.applied_index;
        let snapshot = self.snapshot_at(self.queue.applied_index);
        self.consensus.node_mut().compact(keep_from, &snapshot);
    }
}
