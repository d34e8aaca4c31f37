//! The inputs of the decision, apart from the inspection of the data directory.

use auto::Beginning;
use call::peer::Cluster;
use data_dir::{Damage, Ids, Layout};
use member::restart::NewCluster;
use state::space::QuotaTooLow;
use std::path::PathBuf;
use units::MemberId;

/// `--initial-cluster-state`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InitialState {
    New,
    Existing,
    Auto,
}

/// The settings on which a start depends.
#[derive(Clone, Debug)]
pub struct Flags {
    pub layout: Layout,
    pub state: InitialState,
    /// `--force-new-cluster`.
    pub forces_new_cluster: bool,
    /// The number of repairs that may begin within an hour. With 0, a member with corrupt files exits.
    pub repairs_max: usize,
    /// `--max-learners`.
    pub learners_max: i64,
    /// The advertised peer URLs.
    pub peer_urls: Vec<String>,
    /// The peer URLs of each other member in `--initial-cluster`.
    pub seeds: Vec<Vec<String>>,
}

/// All that a start has found out since it began.
#[derive(Clone, Debug, Default)]
pub struct Learned {
    pub answers: Answers,
    /// The corruption or the failed read that has appeared while the data was being opened.
    pub damage: Option<Damage>,
    /// True once the start has read the files again after a failed read.
    pub has_read_again: bool,
    /// True if the WAL has shown that no other member votes, which a corrupt database could not tell.
    pub is_sole_voter: bool,
}

/// The driver's answers. Each field is `None` until the [`crate::Question`] of the same name has been answered.
#[derive(Clone, Debug, Default)]
pub struct Answers {
    pub other_data: Option<Option<OtherData>>,
    /// True if the other voter is certainly not running. A name lookup without an answer does not show that.
    pub partner: Option<bool>,
    /// The name and the version of each member that answers as Go etcd.
    pub go_versions: Option<Vec<(String, String)>>,
    pub assembly: Option<Beginning>,
    pub peers: Option<Peers>,
    pub founders: Option<NewCluster>,
    pub listing: Option<Listing>,
    pub fit: Option<Fit>,
    pub lists: Option<Vec<Cluster>>,
    pub identity: Option<Identity>,
}

/// A place that the operator has probably meant as the data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OtherData {
    /// A directory with nearly the same path, whose store has held a key or a user.
    Similar(PathBuf),
    /// The directory of Bitnami's image, which has data or a volume, while no `--data-dir` is set.
    Bitnami(&'static str),
}

/// What the other members of `--initial-cluster` tell a member that is about to bootstrap.
#[derive(Clone, Debug, Default)]
pub struct Peers {
    /// The ID that a bootstrap would give this member.
    pub own_id: MemberId,
    /// The member list of each peer that has answered. The first would not do, because that peer may be empty too.
    pub clusters: Vec<Cluster>,
    /// The member list of a peer that had just completed a linearizable read. Its cluster has a leader, and the list is current.
    pub led: Option<Cluster>,
}

/// What the running cluster tells a member that is about to join it.
#[derive(Clone, Debug)]
pub enum Listing {
    /// No peer has answered. The text is etcd's.
    Silent(String),
    /// The member list differs from `--initial-cluster`, and lacks the advertised peer URLs. The text is etcd's.
    Unlisted(String),
    Listed {
        cluster: Cluster,
        own_id: MemberId,
    },
}

/// Whether this member can hold the data of the cluster that it joins.
#[derive(Clone, Debug)]
pub enum Fit {
    Fits,
    /// No peer reports a cluster version that this release may join, or one reports another.
    Incompatible,
    Quota(QuotaTooLow),
}

/// What the peers tell a member whose corrupt files do not say which member it is.
#[derive(Clone, Copy, Debug)]
pub enum Identity {
    Known(Ids),
    /// This cluster has no member at the advertised peer URLs.
    Unlisted {
        cluster_id: u64,
    },
    Silent,
}
