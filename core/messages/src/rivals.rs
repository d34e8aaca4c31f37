//! The HTTP route that describes the clusters of a split brain, that is, separate clusters that descend from the same
//! data after a restore.

use serde::{Deserialize, Serialize};

/// `GET` returns a list of [`Side`]: the member's own cluster first, and then each other cluster of the split brain.
pub const PATH: &str = "/quorate/rivals";

/// One cluster of a split brain, as `quorate cluster keep` shows it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Side {
    pub cluster_id: u64,
    /// False if no member of this cluster is reachable. The other fields, except `cluster_id`, are empty then.
    pub answers: bool,
    pub has_leader: bool,
    pub is_recovered: bool,
    /// True if there is no record of a restore that links this cluster to the cluster of the member that sends this
    /// report. `quorate cluster keep` then cannot choose between the two.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_stranger: bool,
    /// The names of this cluster's reachable members. `client_urls` has their client URLs.
    pub names: Vec<String>,
    pub client_urls: Vec<String>,
    /// The number of revisions that this cluster has and the other cluster of the split brain lacks, if it is known.
    pub own_revisions: Option<i64>,
}
