//! A cluster's *lineage*: the clusters from which it was restored, and its *rivals*. A rival is another cluster that
//! continues the same data after a restore, so that the two form a split brain.
//!
//! The raft log cannot hold the lineage, because Go etcd applies the same entries. So each member keeps it in a file,
//! and merges in the lineages of its peers. A lineage only grows, so the order of the merges does not matter.

use member::restart::recover::RecoveryPoint;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of cluster IDs in each field of a [`Lineage`] (a record of restores and split brains) when a peer's
/// record is merged into it. Only an operator's restore adds an ID, so real records are much shorter.
const CLUSTERS_MAX: usize = 64;
/// Maximum number of member IDs that are copied from a peer's restore record for each old cluster, so that the whole
/// record fits in a query of 64 KiB. Truncating is safe: at worst, a member of the old cluster keeps its data instead of
/// joining the restored cluster.
const MEMBERS_MAX: usize = 24;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Lineage {
    /// The earlier clusters whose data was kept or explicitly discarded by a restore that led to this cluster, by cluster
    /// ID. The value says where the earlier cluster's log ended at that restore; it is `None` if only the ID was
    /// recorded.
    pub ancestors: BTreeMap<u64, Option<RecoveryPoint>>,
    /// The IDs of the clusters that form a split brain with this one, which only an operator can resolve.
    pub rivals: BTreeSet<u64>,
    /// The clusters that must discard their data because an operator has chosen this one, each with the sequence number
    /// of that decision. If two clusters were each chosen over the other, the higher number wins.
    pub defeated: BTreeMap<u64, u64>,
    /// The latest decision for one of the `ancestors` that an operator has left with this cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub conceded: Option<Concession>,
}

/// An operator's decision against the cluster that records it. The winner copies it into [`Lineage::defeated`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Concession {
    /// The sequence number of the decision.
    pub number: u64,
    pub winner: u64,
}

impl Lineage {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Lineage::default()
    }

    /// The sequence number of the operator's decision that cluster `cluster_id` must discard its data; 0 if there is none.
    pub(crate) fn decision_against(&self, cluster_id: u64) -> u64 {
        self.defeated.get(&cluster_id).copied().unwrap_or(0)
    }

    /// The sequence number of the operator's decision for cluster `winner` that this cluster has recorded; 0 if there is none.
    pub(crate) fn concession_to(&self, winner: u64) -> u64 {
        self.conceded.filter(|it| it.winner == winner).map_or(0, |it| it.number)
    }

    /// True if restores link this cluster (`own_id`) to cluster `other_id`, whose record is `other`: either record names
    /// the other cluster, or both clusters stem from the same earlier one.
    pub(crate) fn is_related(&self, own_id: u64, other_id: u64, other: &Lineage) -> bool {
        other.names(own_id)
            || self.names(other_id)
            || other.ancestors.keys().any(|id| self.ancestors.contains_key(id))
    }

    /// True if this record links its cluster to cluster `id`.
    pub(crate) fn names(&self, id: u64) -> bool {
        self.ancestors.contains_key(&id) || self.rivals.contains(&id) || self.defeated.contains_key(&id)
    }

    /// Adds the entries of `other`, which is the record of restores and split brains of another member of the same cluster.
    pub(crate) fn merge(&mut self, other: &Lineage) {
        for (id, point) in &other.ancestors {
            if self.ancestors.len() < CLUSTERS_MAX {
                let own = self.ancestors.entry(*id).or_default();
                if own.is_none()
                    && let Some(point) = point
                {
                    let member_ids = point.member_ids.iter().copied().take(MEMBERS_MAX).collect();
                    *own = Some(RecoveryPoint { member_ids, ..point.clone() });
                }
            }
        }

        for id in &other.rivals {
            if self.rivals.len() < CLUSTERS_MAX {
                self.rivals.insert(*id);
            }
        }

        for (id, number) in &other.defeated {
            if self.defeated.len() < CLUSTERS_MAX {
                self.defeated.insert(*id, self.decision_against(*id).max(*number));
            }
        }
        self.conceded = self.conceded.max(other.conceded);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use units::MemberId;

    #[test]
    fn an_adopted_record_fits_a_query() {
        let ids = || u64::MAX - 200..u64::MAX;
        let point = RecoveryPoint { member_ids: ids().map(MemberId).collect(), ..RecoveryPoint::default() };
        let long = Lineage {
            ancestors: ids().map(|id| (id, Some(point.clone()))).collect(),
            rivals: ids().collect(),
            defeated: ids().zip(ids()).collect(),
            conceded: Some(Concession { number: u64::MAX, winner: u64::MAX }),
        };

        let mut own = Lineage::default();
        own.merge(&long);

        // Each `RecoveryPoint` has eight more numbers, which this test leaves at their defaults. Allow 20 digits for each
        // of them.
        let bytes = serde_json::to_vec(&own).unwrap().len() + CLUSTERS_MAX * 8 * 20;
        assert!(bytes < 64 << 10, "{bytes}");
    }
}
