//! The reasons why a member without a WAL can neither found a cluster nor join one. The texts are etcd's where it has one.

use crate::discovery;
use initial_cluster::Mismatch;
use member::restart;
use peer::bootstrap::Cluster;
use state::space::QuotaTooLow;
use units::MemberId;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Refusal {
    #[error(transparent)]
    Setting(#[from] config::Unusable),
    #[error(transparent)]
    InitialCluster(#[from] initial_cluster::Error),
    #[error(transparent)]
    Discovery(#[from] discovery::Error),
    #[error(transparent)]
    Membership(#[from] restart::Error),
    #[error("the WAL has disappeared during the start")]
    WalGone,
    /// With the message of `net/peer`.
    #[error("cannot fetch cluster info from peer urls: {0}")]
    NoAnswer(String),
    #[error("error validating peerURLs {}: {difference}", show(.cluster))]
    OtherMembers { cluster: Cluster, difference: Box<Difference> },
    #[error("incompatible with current running cluster")]
    Incompatible,
    #[error(transparent)]
    Quota(#[from] QuotaTooLow),
}

/// How a running cluster differs from `--initial-cluster`.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Difference {
    #[error("member count is unequal")]
    Count,
    #[error(
        "PeerURLs: no match found for existing member ({id:x}, [{}]), last resolver error ({})",
        .urls.join(" "),
        .last.as_ref().map(ToString::to_string).unwrap_or_default()
    )]
    Unmatched { id: MemberId, urls: Vec<String>, last: Option<Mismatch> },
}

/// Formats the cluster as Go prints its struct.
pub(crate) fn show(cluster: &Cluster) -> String {
    let members: Vec<String> = cluster
        .members
        .iter()
        .map(|m| {
            format!(
                "&{{ID:{:x} RaftAttributes:{{PeerURLs:[{}] IsLearner:{}}} Attributes:{{Name:{} ClientURLs:[{}]}}}}",
                m.id,
                m.peer_urls.join(" "),
                m.is_learner,
                m.name,
                m.client_urls.join(" ")
            )
        })
        .collect();
    format!("{{ClusterID:{:x} Members:[{}] RemovedMemberIDs:[]}}", cluster.id, members.join(" "))
}
