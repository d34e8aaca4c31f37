//! The reasons why an empty host can neither bootstrap nor join a cluster yet. Each message says what an operator can do.

use crate::{LookupError, Urls};
use data_dir::Marker;
use state::Version;
use std::path::{Path, PathBuf};
use units::quorum;

#[derive(Debug, thiserror::Error)]
pub(super) enum Wait {
    #[error("cannot find out where the other hosts are: {0}")]
    Lookup(LookupError),
    #[error(
        "{} is Go etcd, which admits and replaces no member; to join it, run `etcdctl member \
         add` and start with --initial-cluster-state=existing",
        .0.join(",")
    )]
    Go(Urls),
    #[error(
        "this host has seen a cluster, but none of its members answers; {}; to bootstrap an empty cluster \
         instead, delete {} on every host and restart them{}",
        lost_data_advice(.data_dir),
        .ticket.display(),
        if *.may_found { "" } else { ", and run `quorate cluster bootstrap`" }
    )]
    ClusterGone { data_dir: PathBuf, ticket: PathBuf, may_found: bool },
    #[error(
        "no listed host runs a cluster, and --quorate-founding=false forbids bootstrapping an empty one; for a new cluster, \
         run `quorate cluster bootstrap`; otherwise {}",
        lost_data_advice(.data_dir)
    )]
    FoundingForbidden { data_dir: PathBuf },

    #[error("a new cluster needs every listed host: {}", list_absent(.0))]
    HostsAbsent(Vec<(Urls, Absence)>),
    #[error("a new cluster needs {size} hosts, and the list has {listed}")]
    TooFewHosts { size: usize, listed: usize },
    #[error("this host ({}) is not in the list", .0.join(","))]
    NotListed(Urls),
    #[error("two hosts are named {0:?}; give each its own --name")]
    SharedName(String),
    #[error("two hosts advertise {0}; give each its own --initial-advertise-peer-urls")]
    SharedUrl(String),
    #[error("{name} has not confirmed the same {hosts} hosts yet; if this lasts, its log says why")]
    Unconfirmed { name: String, hosts: usize },
    #[error("{name} does not answer at its advertised URL {}", .urls.join(","))]
    WrongAdvertisement { name: String, urls: Urls },
    #[error(
        "this host agreed to bootstrap a cluster with {}, which are no longer listed and may be running it; if they are \
         gone for good, delete {} in the data directory and restart",
 Marker::Newcomer.name(),
        .0.join(" and ")
    )]
    FoundersUnlisted(Vec<String>),
    #[error("all listed hosts are present; agreeing with them on a new cluster")]
    Agreeing,

    #[error(
        "the listed hosts run two clusters, {low:x} and {high:x}; {}",
        if *.is_disputed {
            "both continue the same data after a recovery; choose one with `quorate cluster keep`"
        } else {
            "list the hosts of only one"
        }
    )]
    TwoClusters { low: u64, high: u64, is_disputed: bool },
    #[error("the cluster has version {version}, which release {release} cannot join")]
    ClusterNewer { version: Version, release: Version },
    #[error(
        "this host has a database without a WAL, which cluster {0:x} may lack; stop this host, and run \
         `quorate restore --join`, which compares the keys (docs/restore.md#restore-a-cluster)"
    )]
    OldDatabase(u64),
    #[error("cluster {0:x} is electing a leader")]
    Election(u64),
    #[error(
        "cluster {cluster_id:x} has data but no quorum (voters that answer: {answering} of {voters}, needed: {}), so this \
         host bootstraps nothing; bring the missing members back, or if they are gone for good, stop the member on a \
         surviving host, and run `quorate restore` there (docs/restore.md#restore-a-cluster)",
        quorum(*.voters)
    )]
    NoQuorum { cluster_id: u64, answering: usize, voters: usize },
    #[error("waiting for a place in cluster {cluster_id:x}: {delay}")]
    NoPlace { cluster_id: u64, delay: Delay },
}

impl Wait {
    /// The reason why this host cannot start yet, as shown on an unauthenticated status page. It omits file paths, and
    /// the output of the command that lists the hosts.
    pub(super) fn public_text(&self) -> String {
        let summary = match self {
            Wait::Lookup(_) => "cannot find out where the other hosts are",
            Wait::ClusterGone { .. } => "this host has seen a cluster, but none of its members answers",
            Wait::FoundingForbidden { .. } => {
                "no listed host runs a cluster, and --quorate-founding=false forbids bootstrapping an empty one"
            }
            other => return other.to_string(),
        };
        format!("{summary}; this host's log says more")
    }

    pub(super) fn is_spare(&self) -> bool {
        matches!(self, Wait::NoPlace { delay: Delay::Stated { is_full: true, .. }, .. })
    }
}

/// Why the host at one of the configured addresses cannot take part in bootstrapping a new cluster.
#[derive(Debug, thiserror::Error)]
pub(super) enum Absence {
    #[error("has another --initial-cluster-token")]
    OtherToken,
    #[error("expects {theirs} members, not {own}")]
    OtherSize { theirs: usize, own: usize },
    #[error("has bootstrapped a cluster that has no leader yet")]
    Founded,
    #[error("runs a cluster that has another --initial-cluster-token")]
    OtherCluster,
    #[error("does not support auto")]
    Go,
    #[error("is a web server, but no peer port of etcd; correct the list")]
    NotEtcd,
    #[error("does not answer ({0})")]
    Silent(String),
    #[error("has not been asked yet")]
    NotAsked,
}

/// Why a cluster with a leader has not admitted the local host.
#[derive(Debug, thiserror::Error)]
pub(super) enum Delay {
    /// The leader's own explanation of why it does not admit this host. `is_full` is true if the cluster has all its voters.
    #[error("{text}")]
    Stated { text: String, is_full: bool },
    #[error("it has another --initial-cluster-token")]
    OtherToken,
    #[error(
        "its leader {leader} is Go etcd, which admits and replaces no member; run `etcdctl \
         move-leader` to a member that was started with auto"
    )]
    Go { leader: String },
    #[error("a web server that is not etcd answers at the peer URL of its leader {leader}")]
    NotEtcd { leader: String },
    #[error("its leader {leader} does not answer ({error})")]
    Silent { leader: String, error: String },
    #[error("asking its leader")]
    Asking,
}

fn lost_data_advice(data_dir: &Path) -> String {
    format!(
        "start the members that have data; if the data of this host belongs in {}, mount its volume and restart; \
         if all data is lost, stop this host and restore a backup on it (docs/restore.md#restore-a-cluster)",
        data_dir.display()
    )
}

fn list_absent(hosts: &[(Urls, Absence)]) -> String {
    let mut texts: Vec<_> =
        hosts.iter().map(|(urls, absence)| format!("{} {absence}", urls.join(","))).collect();
    texts.sort();
    texts.join("; ")
}
