//! The validated configuration: a struct of structs, each the business of one part of the server. Built once from the
//! flags, the environment or a file; binds nothing.
//!
//! Invariants: what is in a [`Config`] has passed etcd's validation and this build honours it; zeros that stand for
//! a default are resolved. What etcd checks only while it starts ([`Cluster::initial_members`],
//! [`Compaction::auto`]) is a method, so that it fails at the same moment. Start at [`configure`].

mod advertise;
mod build;
mod compaction;
mod discovery;
pub mod flags;
mod invalid;
mod security;
mod source;
mod summary;
mod validate;

pub use advertise::detect_default_host;
pub use compaction::AutoCompaction;
pub use discovery::{Discovery, Service};
pub use invalid::Invalid;
pub use security::{Security, TlsConfig};
pub use source::configure;
pub use summary::log_summary;

use crate::{
    config::flags::{Flags, gates::Gates},
    logging,
};
use initial_cluster::InitialMembers;
use notation::{GoDuration, Url, si_size};
use std::{collections::BTreeSet, net::IpAddr, path::PathBuf, time::Duration};

const SNAPSHOT_COUNT_DEFAULT: u64 = 10_000;
const CATCHUP_ENTRIES_DEFAULT: u64 = 5_000;
const QUOTA_BYTES_DEFAULT: u64 = 2 << 30;
const QUOTA_BYTES_RECOMMENDED_MAX: i64 = 8 << 30;
const REQUEST_BYTES_RECOMMENDED_MAX: u64 = 10 << 20;
const BATCH_INTERVAL_DEFAULT: Duration = Duration::from_millis(100);
const COMPACTION_BATCH_DEFAULT: usize = 1_000;
const COMPACTION_SLEEP_DEFAULT: Duration = Duration::from_millis(10);
const PROGRESS_INTERVAL_DEFAULT: Duration = Duration::from_secs(600);
const PROGRESS_INTERVAL_MIN: Duration = Duration::from_millis(100);
const SLOW_REQUEST_DEFAULT: Duration = Duration::from_millis(300);
/// Base of the time a request may take; two election timeouts come on top.
const REQUEST_TIMEOUT_BASE: Duration = Duration::from_secs(5);

#[derive(Clone, Debug)]
pub struct Config {
    pub member: Member,
    pub listen: Listen,
    pub security: Security,
    pub advertise: Advertise,
    pub cluster: Cluster,
    pub timing: Timing,
    pub limits: Limits,
    pub keepalive: Keepalive,
    pub storage: Storage,
    pub compaction: Compaction,
    pub corruption: Corruption,
    pub observe: Observe,
    pub http: Http,
    /// Unless it is off.
    pub tracing: Option<Tracing>,
    pub logging: logging::Settings,
    pub auth: Auth,
    pub features: Features,
    /// The flags as given, for log lines. Private, so that the rest of the server uses the typed fields.
    flags: Flags,
}

/// Who this member is and where its data lies.
#[derive(Clone, Debug)]
pub struct Member {
    pub name: String,
    pub data_dir: PathBuf,
    pub data_dir_is_default: bool,
    /// `--wal-dir`, if the log shall lie apart.
    pub wal_dir: Option<PathBuf>,
}

impl Member {
    pub fn member_dir(&self) -> PathBuf {
        self.data_dir.join("member")
    }
    pub fn snap_dir(&self) -> PathBuf {
        self.member_dir().join("snap")
    }
    pub fn backend_path(&self) -> PathBuf {
        self.snap_dir().join("db")
    }
    /// Where the log lies, set apart or not.
    pub fn wal_dir(&self) -> PathBuf {
        self.wal_dir.clone().unwrap_or_else(|| self.member_dir().join("wal"))
    }
}

/// Sorted, no URL twice.
#[derive(Clone, Debug)]
pub struct Listen {
    pub peer_urls: Vec<Url>,
    pub client_urls: Vec<Url>,
    /// For HTTP alone; if there are any, `client_urls` are for gRPC alone.
    pub client_http_urls: Vec<Url>,
    pub metrics_urls: Vec<Url>,
    pub reuse_port: bool,
    /// Only logged: like Go's standard library, `link` sets `SO_REUSEADDR` on every TCP listener.
    pub reuse_address: bool,
}

/// Sorted, no URL twice.
#[derive(Clone, Debug)]
pub struct Advertise {
    pub peer_urls: Vec<Url>,
    pub client_urls: Vec<Url>,
    /// The address to go to other members from, if it is to be an advertised one.
    pub local_address: Option<IpAddr>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterState {
    New,
    Existing,
}

impl ClusterState {
    pub fn as_str(self) -> &'static str {
        match self {
            ClusterState::New => "new",
            ClusterState::Existing => "existing",
        }
    }
}

#[derive(Clone, Debug)]
pub struct Cluster {
    /// `name=URL,…`, not yet parsed: it counts only while there is no log.
    pub initial: String,
    /// How the founders are found if `initial` does not name them.
    pub discovery: Discovery,
    pub state: ClusterState,
    pub token: String,
    pub strict_reconfig_check: bool,
    pub learners_max: i64,
    pub force_new: bool,
    /// The release this member says it is; the cluster version never rises above it.
    pub release: state::Version,
    /// How often a leader looks whether a downgrade is over; `None`: never.
    pub downgrade_check: Option<Duration>,
}

impl Cluster {
    /// The members to found a cluster with. Only for a member without a log; the error is that of etcd's start.
    pub fn initial_members(&self) -> Result<InitialMembers, String> {
        InitialMembers::parse(&self.initial)
            .map_err(|error| format!("error setting up initial cluster: {error}"))
    }
}

/// When a leader compares the members' data.
#[derive(Clone, Debug)]
pub struct Corruption {
    /// Zero: never.
    pub periodic: Duration,
    /// `None`: hashes of compactions are not compared.
    pub compaction: Option<Duration>,
}

#[derive(Clone, Debug)]
pub struct Timing {
    /// One raft tick.
    pub heartbeat: Duration,
    /// Election timeout in ticks, at least 5.
    pub election_ticks: u32,
    pub initial_election_tick_advance: bool,
    pub pre_vote: bool,
    /// After which a connection to another member is lost on which nothing moves.
    pub peer_read_timeout: Duration,
    pub peer_write_timeout: Duration,
}

impl Timing {
    /// The election timeout that is in force: whole ticks.
    pub fn election_timeout(&self) -> Duration {
        self.heartbeat * self.election_ticks
    }
    /// How long a request waits for consensus.
    pub fn request_timeout(&self) -> Duration {
        REQUEST_TIMEOUT_BASE + 2 * self.election_timeout()
    }
}

/// Limits on requests and on the resources that serve clients.
#[derive(Clone, Debug)]
pub struct Limits {
    pub txn_ops_max: usize,
    pub request_bytes_max: usize,
    /// Streams on one connection; `u32::MAX` for no limit.
    pub concurrent_streams_max: u32,
    /// Memory for pending requests and responses; 0 derives it from the available memory.
    pub client_memory_bytes: u64,
    /// Threads for client connections; 0 derives them from the number of cores.
    pub front_threads: u64,
}

/// Settings for logins. As in etcd, the options and the cost are checked when the token provider starts.
#[derive(Clone, Debug)]
pub struct Auth {
    /// The token type and its options, such as `jwt,sign-method=RS256`.
    pub token_options: String,
    /// The lifetime of a simple token.
    pub token_ttl: Duration,
    pub bcrypt_cost: u64,
}

/// The feature gates that the server reads, under etcd's names.
#[derive(Clone, Debug)]
pub struct Features {
    pub fast_lease_keep_alive: bool,
    pub initial_corrupt_check: bool,
    pub lease_checkpoint: bool,
    pub lease_checkpoint_persist: bool,
    pub priority_request: bool,
    pub stop_grpc_service_on_defrag: bool,
    /// All gates, for the metrics.
    pub gates: Gates,
}

/// Zero: switched off.
#[derive(Clone, Debug)]
pub struct Keepalive {
    pub ping_interval_min: Duration,
    pub interval: Duration,
    pub timeout: Duration,
}

#[derive(Clone, Debug)]
pub struct Storage {
    /// Applied entries between two snapshots on disk.
    pub snapshot_count: u64,
    /// Entries kept in memory behind the applied one.
    pub catchup_entries: u64,
    /// Files kept; 0 for all.
    pub snapshots_max: u64,
    /// Files kept; 0 for all.
    pub wals_max: u64,
    /// Bytes from which writes are refused; `None` for no quota.
    pub quota_bytes: Option<u64>,
    /// The quota in status responses and the log; negative for no quota.
    pub quota_reported: i64,
    pub no_fsync: bool,
    /// Changes stay uncommitted at most this long, and at most as many.
    pub batch_interval: Duration,
    pub batch_changes_max: usize,
    /// The database stays in memory, and memory out of the swap area.
    pub locked: bool,
    /// Free space from which the database is rewritten at start.
    pub defragment_from_bytes: Option<u64>,
}

#[derive(Clone, Debug)]
pub struct Compaction {
    mode: compaction::Mode,
    retention: String,
    /// Revisions removed at once.
    pub batch_limit: usize,
    pub sleep_interval: Duration,
}

#[derive(Clone, Debug)]
pub struct Observe {
    pub progress_notify_interval: Duration,
    /// An apply or a read that takes longer is logged.
    pub slow_apply: Duration,
    /// A unary request that takes longer is logged.
    pub slow_request: Duration,
    /// `--metrics=extensive`.
    pub extensive_metrics: bool,
}

/// What is allowed of HTTP/1.1 clients.
#[derive(Clone, Debug, Default)]
pub struct Http {
    /// Origins, `*` for all, empty for all.
    pub cors: BTreeSet<String>,
    /// Host names, `*` for all, empty for all.
    pub host_whitelist: BTreeSet<String>,
    /// The JSON gateway is there.
    pub gateway: bool,
    /// `--enable-pprof`.
    pub pprof_enabled: bool,
    /// Profiles are served, because of that flag or the debug log level.
    pub profiles: bool,
    /// The last requests are shown.
    pub requests: bool,
}

/// Where spans go, and which.
#[derive(Clone, Debug)]
pub struct Tracing {
    /// `host:port` of the collector.
    pub address: String,
    pub service_name: String,
    /// May be empty.
    pub instance_id: String,
    pub samples_per_million: u32,
}

impl Config {
    /// Validates the flags in etcd's order and logs its warnings on the way. `logging` is already in force.
    fn new(flags: Flags, logging: logging::Settings) -> Result<Config, Invalid> {
        validate::validate(flags, logging)
    }

    /// The warnings of [`Config::new`], which etcd repeats when it begins to start.
    pub fn repeat_warnings(&self) {
        validate::warn(&self.flags);
    }

    /// Lines on limits of our own choice or beyond what is recommended; etcd writes them first when it opens its data.
    pub fn log_limits(&self) {
        match self.flags.int("backend-batch-limit") {
            0 => {}
            limit => log::info!("batch limit" = limit; "setting backend batch limit"),
        }
        match self.flags.duration("backend-batch-interval") {
            GoDuration(0) => {}
            interval => log::info!("batch interval":% = interval; "setting backend batch interval"),
        }
        self.log_without_effect();
        let bytes = self.flags.uint("max-request-bytes");
        if bytes > REQUEST_BYTES_RECOMMENDED_MAX {
            log::warn!(
                "max-request-bytes" = bytes,
                "max-request-size":% = si_size(bytes),
                "recommended-request-bytes" = REQUEST_BYTES_RECOMMENDED_MAX,
                "recommended-request-size":% = si_size(REQUEST_BYTES_RECOMMENDED_MAX);
                "exceeded recommended request limit"
            );
        }
    }

    /// Lines on choices between two ways of etcd's to do a thing that this server does in one way of its own.
    fn log_without_effect(&self) {
        if self.flags.text("backend-bbolt-freelist-type") == "array" {
            log::info!("backend-bbolt-freelist-type has no effect: free pages are held in one way only");
        }
        if !self.flags.gates().is_on("TxnModeWriteWithSharedBuffer") {
            log::info!("TxnModeWriteWithSharedBuffer has no effect: transactions copy no buffer, on or off");
        }
    }

    /// Lines on values replaced by their default or bound; etcd writes them when its server starts.
    pub fn log_replacements(&self) {
        let given = self.flags.uint("snapshot-count");
        if given != self.storage.snapshot_count {
            log::info!(
                "given-snapshot-count" = given, "updated-snapshot-count" = self.storage.snapshot_count;
                "updating snapshot-count to default"
            );
        }
        let given = self.flags.uint("snapshot-catchup-entries");
        if given != self.storage.catchup_entries {
            log::info!(
                "given-snapshot-catchup-entries" = given,
                "updated-snapshot-catchup-entries" = self.storage.catchup_entries;
                "updating snapshot catch-up entries to default"
            );
        }
        let given = self.flags.duration("watch-progress-notify-interval");
        if given.0 > 0 && given.to_std() < PROGRESS_INTERVAL_MIN {
            log::warn!(
                "min-watch-progress-notify-interval":% = GoDuration::from(PROGRESS_INTERVAL_MIN);
                "adjusting watch progress notify interval to minimum period"
            );
        }
    }

    /// The line on the quota; etcd writes it when its applier starts.
    pub fn log_quota(&self) {
        const NAME: &str = "v3-applier";
        let given = self.flags.int("quota-backend-bytes");
        let Some(bytes) = self.storage.quota_bytes else {
            log::info!("quota-name" = NAME, "quota-size-bytes" = given; "disabled backend quota");
            return;
        };
        if given > QUOTA_BYTES_RECOMMENDED_MAX {
            log::warn!(
                "quota-name" = NAME,
                "quota-size-bytes" = bytes,
                "quota-size":% = si_size(bytes),
                "quota-maximum-size-bytes" = QUOTA_BYTES_RECOMMENDED_MAX,
                "quota-maximum-size":% = si_size(QUOTA_BYTES_RECOMMENDED_MAX.unsigned_abs());
                "quota exceeds the maximum value"
            );
        }
        let size = si_size(bytes);
        if given == 0 {
            log::info!(
                "quota-name" = NAME, "quota-size-bytes" = bytes, "quota-size":% = size;
                "enabled backend quota with default value"
            );
        } else {
            log::info!(
                "quota-name" = NAME, "quota-size-bytes" = bytes, "quota-size":% = size; "enabled backend quota"
            );
        }
    }
}

#[cfg(test)]
pub mod testing {
    use super::*;

    /// What becomes of a command line that can be read.
    pub fn outcome(line: &str) -> Result<Config, Invalid> {
        let arguments: Vec<String> = line.split_whitespace().map(Into::into).collect();
        let flags = flags::parse(&arguments).expect("readable").flags;
        configure(flags, &[]).expect("no variable is shadowed")
    }

    /// The configuration of a command line that is valid.
    pub fn config(line: &str) -> Config {
        outcome(line).expect("valid")
    }
}

#[cfg(test)]
mod tests;
