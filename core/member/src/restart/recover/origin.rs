//! The record of a restore: the data that it has kept, and the data that the operator has seen and given up.
//!
//! It is a row of the database, so it reaches every later member and snapshot, even through Go etcd. Each restore adds
//! the records of its sources to its own. Old members compare their data with it before they give that up.

use messages::log::{EntryId, Peer, Survivor};
use serde::{Deserialize, Serialize};
use units::MemberId;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Origin {
    /// The data that was restored.
    pub point: RecoveryPoint,
    /// The members of the old cluster.
    pub members: Vec<Peer>,
    /// The other sources, and the points of earlier restores. The oldest come first.
    #[serde(default)]
    pub others: Vec<RecoveryPoint>,
    /// False if the operator may have gone back on purpose.
    #[serde(default)]
    pub is_newest: bool,
    /// True if the data may be of an abandoned past. A member's shorter log then does not show that it is merely behind.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unconfirmed: bool,
}

impl Origin {
    pub fn points(&self) -> impl Iterator<Item = &RecoveryPoint> {
        self.others.iter().chain([&self.point])
    }
}

/// The part that a source has in the restored data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Fate {
    #[default]
    Kept,
    /// It has continued the restored data, and its later writes were given up.
    Later,
    /// It has another past, or one that could not be compared, and was given up.
    Other,
}

/// The end of one source's history. Earlier releases have stored only the first five fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RecoveryPoint {
    /// The IDs of the source's cluster and member; 0 if it does not tell them.
    pub cluster_id: u64,
    pub member_id: MemberId,
    pub last: EntryId,
    /// The revision after the last entry, and the revision at which the restored cluster began.
    pub old_revision: i64,
    pub revision: i64,
    /// The revision to which an earlier restore had raised the source, or 0.
    pub first_revision: i64,
    pub member_ids: Vec<MemberId>,
    /// Their number has no bound, so they are not stored.
    #[serde(skip)]
    pub removed_ids: Vec<MemberId>,
    /// A hash of the data that no compaction changes. A running member tells none.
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

    /// True if a majority of `member_ids` are members at this point. One is not enough: after `--force-new-cluster`, or a
    /// second `etcdutl snapshot restore` with the same flags, two histories share the IDs of the cluster and of one member.
    pub fn knows(&self, member_ids: &[MemberId]) -> bool {
        2 * member_ids.iter().filter(|id| self.member_ids.contains(id)).count() > member_ids.len()
    }

    /// True if the source has gone through this revision. A restore skips revisions, which another past may have used.
    pub fn spans(&self, revision: i64) -> bool {
        (self.first_revision..=self.old_revision).contains(&revision)
    }
}

#[cfg(test)]
mod tests;
