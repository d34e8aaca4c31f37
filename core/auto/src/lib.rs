//! Founds and repairs a cluster under `--initial-cluster-state=auto`, and decides whether a member is safe to stop.
//!
//! A host without data is a [`Newcomer`]. It founds a cluster with the other listed hosts, or applies to a running one.
//! A running member has an [`Autopilot`], which answers newcomers and, on the leader, changes the membership. Both are
//! deterministic, and talk through one JSON request on the peer port ([`protocol`]).
//!
//! Under `auto`, a driver must:
//!
//! 1. Call [`has_data`]. If it returns false, run a [`Newcomer`] until it returns a [`Beginning`].
//! 2. Open the data with [`member::restart`], and call [`finish_start`] before the server's first turn.
//! 3. If the server exits with a [`Rejoin`], close its files, call [`set_aside`] and go back to step 1.

mod autopilot;
mod data_dir;
mod lineage;
mod newcomer;
pub mod protocol;
mod round;

pub use autopilot::{Autopilot, Event, KeepRefusal, Rejoin, Step, StepKind};
pub use data_dir::{DataDir, finish_start, has_data, set_aside};
pub use lineage::Lineage;
pub use newcomer::{Action, Beginning, Newcomer, WaitKind};
pub use protocol::Verdict;

/// The peer URLs of one host.
pub type Urls = Vec<String>;

/// The result of asking the configured source (a list, DNS, a file or a command) where the hosts are.
pub type Addresses = Result<Vec<Urls>, LookupError>;

/// The driver's own error for a failed lookup. It is only reported, and the lookup is repeated.
pub type LookupError = std::sync::Arc<dyn std::error::Error + Send + Sync>;

/// Election timeouts between two lookups in the source, which may be a cloud's API with a rate limit.
const LOOKUP_TIMEOUTS: u64 = 3;

/// The settings of an [`Autopilot`].
#[derive(Clone, Debug)]
pub struct Config {
    /// `None` unless the member was started with `auto`.
    pub auto: Option<Auto>,
    /// The lifetime of a reservation to stop.
    pub stop_reservation_ms: u64,
    /// How long a member that is told to stop waits until that is safe. With 0, it does not ask.
    pub stop_wait_ms: u64,
    /// The result of [`DataDir::read_lineage`].
    pub lineage: Lineage,
}

impl Default for Config {
    fn default() -> Config {
        Config { auto: None, stop_reservation_ms: 600_000, stop_wait_ms: 0, lineage: Lineage::default() }
    }
}

/// The settings of a host under `auto`.
#[derive(Clone, Debug)]
pub struct Auto {
    pub name: String,
    /// The advertised peer URLs, normalized and sorted.
    pub peer_urls: Urls,
    /// `--initial-cluster-token`. Hosts with different tokens never form a cluster.
    pub cluster_token: String,
    /// The number of voters that the cluster should have.
    pub size: usize,
    /// How long a voter must be unreachable before it is replaced. `None` means never.
    pub replace_after_ms: Option<u64>,
    pub election_ms: u64,
    /// The release that this host reports.
    pub release: state::Version,
    /// `--quota-backend-bytes`; `None` for no quota.
    pub quota_bytes: Option<u64>,
}
