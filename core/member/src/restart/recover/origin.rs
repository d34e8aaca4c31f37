//! The record that a restore leaves: which data it has kept, and which data the operator was shown and chose to discard.
//!
//! The record is a row of the database, so it reaches every later member and snapshot, even through Go etcd. Each restore
//! also copies the records that earlier restores left in its sources. A member of the old cluster compares its data with
//! the record before it discards that data.

use messages::log::{EntryId, Peer, Survivor};
use serde::{Deserialize, Serialize};
use units::MemberId;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Origin {
    /// The IDs, last entry and revision of the data that was restored.
    pub point: RecoveryPoint,
    /// The members of the old cluster.
    pub members: Vec<Peer>,
    /// The other sources of data that this restore has examined, and the sources recorded by earlier restores. The oldest
    /// come first.
    #[serde(default)]
    pub others: Vec<RecoveryPoint>,
    /// False if the restore may have been a deliberate rollback, which discarded newer writes.
    #[serde(default)]
    pub is_newest: bool,
    /// True if no member has confirmed that the restored data is the cluster's latest history, so it may be from before a
    /// rollback. An old member with a shorter log is then not necessarily just behind.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unconfirmed: bool,
}

impl Origin {
    pub fn points(&self) -> impl Iterator<Item = &RecoveryPoint> {
        self.others.iter().chain([&self.point])
    }
}

/// What a restore has done with the writes of one of its sources: a member's data or a backup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Fate {
    #[default]
    Kept,
    /// The source contains the restored data and later writes. The restore has discarded those later writes.
    Later,
    /// The source's history has diverged from the restored data, or could not be compared with it. The restore has discarded it.
    Other,
}

/// Where the history of one restore source (a member's data or a backup) ends. Stored JSON may have only the first five fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RecoveryPoint {
    /// The cluster ID and member ID of the restore source; 0 if the source does not record them.
    pub cluster_id: u64,
    pub member_id: MemberId,
    pub last: EntryId,
    /// `old_revision` is the source's revision after its last entry. `revision` is the one at which the restored cluster began.
    pub old_revision: i64,
    pub revision: i64,
    /// If this data itself comes from an earlier restore, the revision to which that restore bumped it; otherwise 0.
    pub first_revision: i64,
    pub member_ids: Vec<MemberId>,
    /// The IDs of the members that were removed from the cluster. They are not serialized, because the list can grow
    /// without bound.
    #[serde(skip)]
    pub removed_ids: Vec<MemberId>,
    /// A hash of the current keys, lease IDs and auth state, which compaction does not change. `None` for a member that was
    /// running, since it reports no hash.
    pub digest: Option<u64>,
    pub fate: Fate,
}

impl RecoveryPoint {
    pub fn of_log(survivor: &Survivor) -> RecoveryPoint {
        RecoveryPoint {
            cluster_id: survivor.cluster_id,
            member_id: survivor.member_id,
            last: survivor.last,
            old_revision: survivor.revision,
            member_ids: survivor.members.iter().map(|peer| peer.id).collect(),
            ..RecoveryPoint::default()
        }
    }

    /// True if more than half of the given `member_ids` are in this record's member list. One shared member would not prove
    /// a common history: after `--force-new-cluster`, or a second `etcdutl snapshot restore` with the same flags, two
    /// different histories share the cluster ID and one member ID.
    pub fn knows(&self, member_ids: &[MemberId]) -> bool {
        2 * member_ids.iter().filter(|id| self.member_ids.contains(id)).count() > member_ids.len()
    }

    /// True if `revision` lies between this data's last restore and its end. Lower revisions do not count, because a
    /// restore skips revisions, which a different history may have used.
    pub fn spans(&self, revision: i64) -> bool {
        (self.first_revision..=self.old_revision).contains(&revision)
    }
}

#[cfg(test)]
mod tests;
