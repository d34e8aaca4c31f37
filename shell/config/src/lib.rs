//! The validated configuration, built once from flags, the environment or a file. Start reading at [`configure`].
//!
//! A [`Config`] has passed etcd's validation. For many flags, 0 means "use the default". The field then holds the
//! default instead of 0, unless the field's comment says otherwise.
//!
//! etcd makes two checks later in startup. They are separate methods here ([`Cluster::initial_members`],
//! [`Compaction::auto`]), so that startup fails at the same step as in etcd.

mod advertise;
mod audit;
mod auto;
mod build;
mod compaction;
mod discovery;
pub mod flags;
mod ignored;
mod invalid;
mod listed;
mod port;
mod protection;
mod root_password;
mod secret;
mod security;
mod source;
mod summary;
mod unusable;
mod validate;
pub mod version;
mod whereabouts;

pub use advertise::detect_default_host;
pub use audit::Audit;
pub use auto::{Auto, PeerSource, bracketed, is_wildcard, read_cluster_size};
pub use compaction::{AutoCompaction, Compaction};
pub use discovery::{Discovery, Service};
pub use invalid::{Invalid, Unprotected};
pub use port::Verification;
pub use root_password::{RootPassword, check_password_path, read_password_file};
pub use secret::{PlainPeer, Secret};
pub use security::{Security, TlsConfig};
pub use source::{Inspection, check_protections, configure, inspect};
pub use summary::{log_own_settings, log_summary};
pub use unusable::Unusable;
pub use whereabouts::{Whereabouts, whereabouts};

use crate::flags::{Flags, gates::Gates};
use initial_cluster::InitialMembers;
use notation::{GoDuration, Url, si_size};
use std::{collections::BTreeSet, net::IpAddr, path::PathBuf, time::Duration};

const SNAPSHOT_COUNT_DEFAULT: u64 = 10_000;
const CATCHUP_ENTRIES_DEFAULT: u64 = 5_000;
const QUOTA_BYTES_DEFAULT: u64 = 2 << 30;
const QUOTA_BYTES_RECOMMENDED_MAX: i64 = 8 << 30;
const REQUEST_BYTES_RECOMMENDED_MAX: u64 = 10 << 20;
const COMPACTION_BATCH_DEFAULT: usize = 1_000;
const COMPACTION_SLEEP_DEFAULT: Duration = Duration::from_millis(10);
const PROGRESS_INTERVAL_DEFAULT: Duration = Duration::from_secs(600);
const PROGRESS_INTERVAL_MIN: Duration = Duration::from_millis(100);
const SLOW_REQUEST_DEFAULT: Duration = Duration::from_millis(300);
/// The shortest interval that a flag may give: one millisecond, the resolution of the member's clock.
const INTERVAL_MIN: GoDuration = GoDuration(1_000_000);
/// The request timeout is this plus two election timeouts.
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
    /// `None` if tracing is disabled.
    pub tracing: Option<Tracing>,
    pub logging: logging::Settings,
    /// `None` without an audit log.
    pub audit: Option<Audit>,
    pub auth: Auth,
    pub features: Features,
    /// The flags as given, for log lines. Private, so that the rest of the server uses the typed fields.
    flags: Flags,
}

/// The member's name and directories.
#[derive(Clone, Debug)]
pub struct Member {
    pub name: String,
    pub data_dir: PathBuf,
    pub data_dir_is_default: bool,
    /// `--wal-dir`, if given.
    pub wal_dir: Option<PathBuf>,
}

impl Member {
    pub fn layout(&self) -> data_dir::Layout {
        data_dir::Layout::new(&self.data_dir, self.wal_dir.as_deref())
    }
}

/// The URLs to listen on. Each list is sorted; only a list from a configuration file can contain duplicates.
#[derive(Clone, Debug)]
pub struct Listen {
    pub peer_urls: Vec<Url>,
    pub client_urls: Vec<Url>,
    /// HTTP-only URLs. If there are any, `client_urls` serve only gRPC.
    pub client_http_urls: Vec<Url>,
    pub metrics_urls: Vec<Url>,
    pub reuse_port: bool,
    /// `--socket-reuse-address`. The value is only logged, because the `link` crate sets `SO_REUSEADDR` on every TCP
    /// listener anyway, like Go's standard library.
    pub reuse_address: bool,
}

/// The URLs to advertise. Each list is sorted; only a list from a configuration file can contain duplicates.
#[derive(Clone, Debug)]
pub struct Advertise {
    pub peer_urls: Vec<Url>,
    pub client_urls: Vec<Url>,
    /// The source address for dialing peers, chosen with the gate `SetMemberLocalAddr`.
    pub local_address: Option<IpAddr>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterState {
    New,
    Existing,
    Auto(Auto),
}

impl ClusterState {
    pub fn as_str(&self) -> &'static str {
        match self {
            ClusterState::New => "new",
            ClusterState::Existing => "existing",
            ClusterState::Auto(_) => "auto",
        }
    }
}

#[derive(Clone, Debug)]
pub struct Cluster {
    /// The text of `--initial-cluster` (`name=URL,…`), not yet parsed. An invalid text stops startup only if the member
    /// has no WAL.
    pub initial: String,
    /// How the initial members are found if `initial` does not list them.
    pub discovery: Discovery,
    pub state: ClusterState,
    pub token: String,
    pub strict_reconfig_check: bool,
    pub learners_max: i64,
    pub force_new: bool,
    /// The release that this member reports. The cluster version never rises above it.
    pub release: state::Version,
    /// How often the leader checks whether a downgrade has finished; `None` disables the check.
    pub downgrade_check: Option<Duration>,
    /// How long a member's permission to stop stays reserved.
    pub stop_reservation: Duration,
    /// How long a stop signal waits until the member is safe to stop.
    pub stop_wait: Duration,
    /// `--quorate-repairs-per-hour`, or 0 with `--quorate-repair=false`.
    pub repairs_max: u64,
}

impl Cluster {
    pub fn auto(&self) -> Option<&Auto> {
        match &self.state {
            ClusterState::Auto(auto) => Some(auto),
            ClusterState::New | ClusterState::Existing => None,
        }
    }

    /// Parses the initial cluster, for a member without a WAL. The error text matches etcd's.
    pub fn initial_members(&self) -> Result<InitialMembers, Unusable> {
        InitialMembers::parse(&self.initial).map_err(Unusable::InitialCluster)
    }
}

/// The intervals of the corruption checks.
#[derive(Clone, Debug)]
pub struct Corruption {
    /// Time between two comparisons of the members' data hashes. Zero disables the check.
    pub periodic: Duration,
    /// Time between two comparisons of the members' compaction hashes. `None` disables the check.
    pub compaction: Option<Duration>,
    /// Time between two of Quorate's comparisons of hashes, which every member runs. Zero disables them.
    pub hash_check: Duration,
}

#[derive(Clone, Debug)]
pub struct Timing {
    /// The heartbeat interval, which is also the length of one raft tick.
    pub heartbeat: Duration,
    /// Election timeout in ticks, at least 5.
    pub election_ticks: u32,
    pub initial_election_tick_advance: bool,
    pub pre_vote: bool,
    pub avoids_leading: bool,
    /// True if a leader with a poor disk or network hands over.
    pub hands_over: bool,
    /// A peer connection is closed when reading makes no progress for this long.
    pub peer_read_timeout: Duration,
    /// A peer connection is closed when writing makes no progress for this long.
    pub peer_write_timeout: Duration,
}

impl Timing {
    /// The effective election timeout, rounded down to whole ticks.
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
    /// Limit on the concurrent streams of one connection; `u32::MAX` for no limit.
    pub concurrent_streams_max: u32,
    /// Memory for pending requests and responses; 0 derives it from the available memory.
    pub client_memory_bytes: u64,
    /// The number of threads for client connections. With 0, it is derived from the number of cores; below 0 there are none.
    pub connection_workers: i64,
}

/// Settings for logins. As in etcd, `token_options` and `bcrypt_cost` are checked only when the token provider starts.
#[derive(Clone, Debug)]
pub struct Auth {
    /// The token type and its options, such as `jwt,sign-method=RS256`.
    pub token_options: String,
    /// The lifetime of a simple token.
    pub token_ttl: Duration,
    pub bcrypt_cost: u64,
    pub root_password: Option<RootPassword>,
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

/// gRPC keepalive settings. Zero selects gRPC's default.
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
    /// The number of applied entries kept in memory for slow followers.
    pub catchup_entries: u64,
    /// True if the operator has set `catchup_entries`. A follower that is further behind then gets a snapshot.
    pub is_catchup_given: bool,
    /// The number of snapshot files to keep; 0 keeps all.
    pub snapshots_max: u64,
    /// The number of WAL segment files to keep; 0 keeps all.
    pub wals_max: u64,
    /// True if the operator has set `wals_max`. No further segments then stay for an absent member.
    pub is_wals_max_given: bool,
    /// The database size beyond which writes are refused; `None` for no quota.
    pub quota_bytes: Option<u64>,
    /// The quota in status responses and the log; negative for no quota.
    pub quota_reported: i64,
    pub no_fsync: bool,
    /// The longest time that applied changes wait before they are committed to the database file.
    pub batch_interval: Duration,
    pub batch_changes_max: usize,
    /// `--memory-mlock`: cache the whole database and prevent swapping.
    pub locked: bool,
    /// The database is defragmented at startup if it has at least this much free space; `None` for never.
    pub defragment_from_bytes: Option<u64>,
    /// How often all pages of the database are verified; zero for never.
    pub scrub_interval: Duration,
    /// True if the running member defragments its database by itself.
    pub defragments: bool,
    /// True if NOSPACE alarms end by themselves.
    pub disarms: bool,
    /// History older than this is compacted when the database nears its quota; zero for never.
    pub reclaim: Duration,
}

#[derive(Clone, Debug)]
pub struct Observe {
    pub progress_notify_interval: Duration,
    /// An apply or a read that takes longer than this is logged.
    pub slow_apply: Duration,
    /// A unary request that takes longer than this is logged.
    pub slow_request: Duration,
    /// `--metrics=extensive`.
    pub extensive_metrics: bool,
}

/// Access rules and optional endpoints for plain HTTP.
#[derive(Clone, Debug, Default)]
pub struct Http {
    /// The origins of the web pages that may send requests. `*` allows every origin.
    pub cors: BTreeSet<String>,
    /// The hosts of the advertised client URLs.
    pub advertised_hosts: BTreeSet<String>,
    /// The `Host` names accepted in requests without TLS. An empty set or `*` accepts every name.
    pub host_whitelist: BTreeSet<String>,
    /// True if the JSON gateway is enabled.
    pub gateway: bool,
    /// `--enable-pprof`.
    pub pprof_enabled: bool,
    /// True if `/debug/pprof/` is served: with `--enable-pprof`, or at the log level `debug`.
    pub profiles: bool,
    /// True if `/debug/requests` is served.
    pub requests: bool,
}

/// Settings for sampling and exporting spans.
#[derive(Clone, Debug)]
pub struct Tracing {
    /// `host:port` of the collector.
    pub address: String,
    pub service_name: String,
    /// The `service.instance.id` attribute of exported spans. If empty, the attribute is omitted.
    pub instance_id: String,
    pub samples_per_million: u32,
}

impl Config {
    /// The value in force of a flag, as on a command line. `None` if it is empty.
    pub fn flag_text(&self, name: &str) -> Option<String> {
        use flags::Value;
        let text = match self.flags.value(name) {
            // A member with data keeps its registered URLs, so this default says nothing.
            _ if name == "initial-advertise-peer-urls" && !self.flags.is_given(name) => return None,
            Value::Bool(value) => value.to_string(),
            Value::Int(value) => value.to_string(),
            Value::Uint(value) => value.to_string(),
            Value::Duration(value) => value.to_string(),
            Value::Text(value) => value.clone(),
            Value::Texts(values) => values.join(","),
            Value::Urls(urls) => urls.iter().map(Url::as_str).collect::<Vec<_>>().join(","),
            Value::Gates(gates) => gates.to_string(),
            Value::Ignored => return None,
        };
        (!text.is_empty()).then_some(text)
    }

    /// Puts the `detected` host into the default advertised URLs. Returns the host if a URL now uses it.
    pub fn apply_default_host(&mut self, detected: &Result<String, String>) -> Option<String> {
        advertise::apply_default_host(self, detected)
    }

    /// Chooses the source address for connections to peers, under the feature gate `SetMemberLocalAddr`.
    pub fn choose_local_address(&mut self) {
        advertise::choose_local_address(self);
    }

    /// Validates the flags in etcd's order and logs etcd's warnings. The caller has already installed a logger with the
    /// `logging` settings.
    fn new(flags: Flags, logging: logging::Settings) -> Result<Config, Invalid> {
        validate::validate(flags, logging)
    }

    /// Logs a second time, as etcd does, that the member has the default name.
    pub fn repeat_warnings(&self) {
        validate::warn_default_name(&self.flags);
    }

    /// Logs custom batch limits and an oversized request limit, as etcd does before it opens its data.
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

    /// Logs the given settings that have no effect in this implementation.
    fn log_without_effect(&self) {
        if self.flags.text("backend-bbolt-freelist-type") == "array" {
            log::info!("backend-bbolt-freelist-type has no effect: free pages are held in one way only");
        }
        if !self.flags.gates().is_on("TxnModeWriteWithSharedBuffer") {
            log::info!("TxnModeWriteWithSharedBuffer has no effect: transactions copy no buffer, on or off");
        }
    }

    /// Logs the values that were replaced by a default or a bound, as etcd does when its server starts.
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

    /// Logs the quota, as etcd does when its applier starts.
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

    /// Writes where the test harness captures it, so that only a failing test shows its log.
    struct Captured;

    impl log::Log for Captured {
        fn enabled(&self, _: &log::Metadata<'_>) -> bool {
            true
        }

        #[expect(clippy::disallowed_macros, reason = "the harness captures only the macros")]
        fn log(&self, record: &log::Record<'_>) {
            eprintln!("{}", record.args());
        }

        fn flush(&self) {}
    }

    /// Validates a command line, which must parse.
    pub fn outcome(line: &str) -> Result<Config, Invalid> {
        // The first logger of a process stays, so `configure` cannot install the member's.
        _ = log::set_logger(&Captured);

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
