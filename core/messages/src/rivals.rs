//! The comparison of the clusters that continue the same data after a recovery.

use serde::{Deserialize, Serialize};

/// `GET` returns a list of [`Side`]: the member's own cluster, and then each rival.
pub const PATH: &str = "/quorate/rivals";

/// One cluster in a dispute, as `quorate cluster keep` shows it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Side {
    pub cluster_id: u64,
    /// False for a rival that is out of sight. The other fields are empty then.
    pub answers: bool,
    pub has_leader: bool,
    pub is_recovered: bool,
    /// True if no restore has recorded a common past with the member's own cluster. Neither can then be kept.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_stranger: bool,
    /// The names and client URLs of the members that answer.
    pub names: Vec<String>,
    pub client_urls: Vec<String>,
    /// The number of revisions that the other side lacks, if it is known.
    pub own_revisions: Option<i64>,
}
