//! Bootstraps and repairs a cluster under `--initial-cluster-state=auto`, and decides whether a member is safe to stop.
//!
//! A host without data is a [`Newcomer`]. It bootstraps (*founds*) a cluster with the other listed hosts, or asks to
//! join a running one. A running member has an [`Autopilot`], which answers newcomers and, on the leader, changes the
//! membership. Both are deterministic, and talk through one JSON request on the peer port ([`protocol`]).
//!
//! The *driver* is the code that runs these state machines and does their I/O. Under `auto`, it must:
//!
//! 1. If the start (crate `start`) asks for it, run a [`Newcomer`] until it returns a [`Beginning`].
//! 2. If the server exits with a [`Rejoin`], close its files, call [`set_aside`], and start again.

mod autopilot;
mod lineage;
mod lineage_file;
mod newcomer;
mod old_data;
pub mod protocol;
mod round;

pub use autopilot::{Autopilot, Event, KeepRefusal, Rejoin, StartCheck, Step, StepKind};
pub use lineage::Lineage;
pub use newcomer::{Action, Beginning, Newcomer, WaitKind};
pub use old_data::set_aside;
pub use protocol::Verdict;

/// The peer URLs of one host.
pub type Urls = Vec<String>;

/// The peer URLs of all hosts, as the configured discovery source (a list, DNS, a file or a command) has returned them.
pub type Addresses = Result<Vec<Urls>, LookupError>;

/// The error of a failed lookup of the hosts' addresses. This crate only reports it, and repeats the lookup.
pub type LookupError = std::sync::Arc<dyn std::error::Error + Send + Sync>;

/// Election timeouts between two lookups of the hosts' addresses. A lookup may call a cloud API that has a rate limit.
const LOOKUP_TIMEOUTS: u64 = 3;

/// The settings of an [`Autopilot`].
#[derive(Clone, Debug)]
pub struct Config {
    /// `None` unless the member was started with `--initial-cluster-state=auto`.
    pub auto: Option<Auto>,
    /// How long a member's permission to stop stays valid once the leader has granted it. During that time, the leader
    /// permits no other member to stop.
    pub stop_reservation_ms: u64,
    /// How long a member that gets a stop signal waits for the leader's permission to stop. With 0, it stops without asking.
    pub stop_wait_ms: u64,
    /// The stored record of the clusters from which this one was restored, as [`Lineage::read`] returns it.
    pub lineage: Lineage,
}

impl Default for Config {
    fn default() -> Config {
        Config { auto: None, stop_reservation_ms: 600_000, stop_wait_ms: 0, lineage: Lineage::default() }
    }
}

/// The settings of a host that runs with `--initial-cluster-state=auto`.
#[derive(Clone, Debug)]
pub struct Auto {
    pub name: String,
    /// The advertised peer URLs, normalized and sorted.
    pub peer_urls: Urls,
    /// `--initial-cluster-token`. Hosts with different tokens never form a cluster.
    pub cluster_token: String,
    /// True if the peer port requires a trusted client certificate. Otherwise the leader admits only hosts on its host list.
    pub verifies_peers: bool,
    /// The number of voters that the cluster should have.
    pub size: usize,
    /// How long a voter must be unreachable before it is replaced. `None` means never.
    pub replace_after_ms: Option<u64>,
    pub election_ms: u64,
    /// The etcd version that this host reports. The host cannot join a cluster with a higher cluster version.
    pub release: state::Version,
    /// `--quota-backend-bytes`; `None` for no quota.
    pub quota_bytes: Option<u64>,
}
