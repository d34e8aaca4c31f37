//! The recoveries from which a cluster stems, and its disputes with *rivals*: clusters that continue the same data.
//!
//! The log cannot hold this record, because Go etcd applies the same entries. So each member keeps it in a file, and adopts
//! the additions of its peers. It only grows, so the order of those merges does not matter.

use member::restart::recover::RecoveryPoint;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of clusters of each kind that a member adopts from its peers. Each takes a recovery by an operator.
const CLUSTERS_MAX: usize = 64;
/// Maximum number of member IDs that it adopts for one ancestor, so that a full record fits a query of 64 KiB.
/// A shortened list can only keep an old member from yielding.
const MEMBERS_MAX: usize = 24;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Lineage {
    /// The clusters whose data a restore has kept, or has listed as given up. A recovery by an earlier release has no point.
    pub ancestors: BTreeMap<u64, Option<RecoveryPoint>>,
    /// The rivals with which only an operator can settle the dispute.
    pub rivals: BTreeSet<u64>,
    /// The clusters that must give up their data for this one, each with the number of that decision. If each of two
    /// clusters was kept, the higher number wins.
    pub defeated: BTreeMap<u64, u64>,
}

impl Lineage {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Lineage::default()
    }

    /// The number of the decision against this cluster; 0 if there is none.
    pub(crate) fn decision_against(&self, cluster_id: u64) -> u64 {
        self.defeated.get(&cluster_id).copied().unwrap_or(0)
    }

    /// True if the lineage of either cluster names the other, or both have a common ancestor.
    pub(crate) fn is_related(&self, own_id: u64, other_id: u64, other: &Lineage) -> bool {
        other.names(own_id)
            || self.names(other_id)
            || other.ancestors.keys().any(|id| self.ancestors.contains_key(id))
    }

    fn names(&self, id: u64) -> bool {
        self.ancestors.contains_key(&id) || self.rivals.contains(&id) || self.defeated.contains_key(&id)
    }

    /// Adds the record of another member of the same cluster.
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
        };

        let mut own = Lineage::default();
        own.merge(&long);

        // The other eight numbers of each point can have 20 digits too.
        let bytes = serde_json::to_vec(&own).unwrap().len() + CLUSTERS_MAX * 8 * 20;
        assert!(bytes < 64 << 10, "{bytes}");
    }
}
