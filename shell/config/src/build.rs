//! Builds the typed [`Config`] from validated flags, resolving defaults and applying bounds.

use super::{compaction::Mode, security::path, *};
use logging::{Level, Settings};
use state::Version;

/// Shorter intervals between pings to a client are raised to this, as in grpc-go.
const PING_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// Upper bound on `--max-request-bytes`, so that the sizes derived from the flag cannot overflow. No request can be
/// larger anyway, because a gRPC message has a 32-bit length.
const REQUEST_BYTES_MAX: usize = u32::MAX as usize;
/// The time between two commits of the database. The value is etcd's.
const BATCH_INTERVAL: Duration = Duration::from_millis(100);
const TOKEN_TTL_SECONDS_DEFAULT: u64 = 300;
/// The longest token lifetime (136 years), so that a deadline cannot overflow.
const TOKEN_TTL_SECONDS_MAX: u64 = u32::MAX as u64;

pub(super) fn build(
    flags: Flags,
    logging: Settings,
    mode: Mode,
    release: Version,
    auto: Option<Auto>,
    audit: Option<Audit>,
) -> Config {
    Config {
        member: member(&flags),
        listen: listen(&flags),
        security: Security::new(&flags),
        advertise: advertise(&flags),
        cluster: cluster(&flags, release, auto),
        timing: timing(&flags),
        limits: limits(&flags),
        keepalive: keepalive(&flags),
        storage: storage(&flags),
        compaction: compaction(&flags, mode),
        corruption: corruption(&flags),
        observe: observe(&flags),
        http: http(&flags, &logging),
        tracing: flags.bool("enable-distributed-tracing").then(|| Tracing {
            address: flags.text("distributed-tracing-address").to_owned(),
            service_name: flags.text("distributed-tracing-service-name").to_owned(),
            instance_id: flags.text("distributed-tracing-instance-id").to_owned(),
            samples_per_million: flags.int("distributed-tracing-sampling-rate") as u32,
        }),
        auth: auth(&flags),
        features: features(flags.gates()),
        logging,
        audit,
        flags,
    }
}

fn member(flags: &Flags) -> Member {
    let name = flags.text("name").to_string();
    Member {
        data_dir: path(flags, "data-dir").unwrap_or_else(|| PathBuf::from(format!("{name}.etcd"))),
        wal_dir: path(flags, "wal-dir"),
        data_dir_is_default: flags.text("data-dir").is_empty(),
        name,
    }
}

fn listen(flags: &Flags) -> Listen {
    Listen {
        peer_urls: flags.urls("listen-peer-urls").to_vec(),
        client_urls: flags.urls("listen-client-urls").to_vec(),
        client_http_urls: flags.urls("listen-client-http-urls").to_vec(),
        metrics_urls: flags.urls("listen-metrics-urls").to_vec(),
        reuse_port: flags.bool("socket-reuse-port"),
        reuse_address: flags.bool("socket-reuse-address"),
    }
}

fn advertise(flags: &Flags) -> Advertise {
    Advertise {
        peer_urls: flags.urls("initial-advertise-peer-urls").to_vec(),
        client_urls: flags.urls("advertise-client-urls").to_vec(),
        local_address: None,
    }
}

fn cluster(flags: &Flags, release: Version, auto: Option<Auto>) -> Cluster {
    Cluster {
        initial: flags.text("initial-cluster").to_string(),
        discovery: Discovery::new(flags),
        state: match flags.text("initial-cluster-state") {
            "existing" => ClusterState::Existing,
            _ => auto.map_or(ClusterState::New, ClusterState::Auto),
        },
        token: flags.text("initial-cluster-token").to_string(),
        strict_reconfig_check: flags.bool("strict-reconfig-check"),
        learners_max: flags.int("max-learners"),
        force_new: flags.bool("force-new-cluster"),
        release,
        repairs_max: if flags.bool("quorate-repair") { flags.uint("quorate-repairs-per-hour") } else { 0 },
        stop_reservation: flags.duration("quorate-stop-reservation").to_std(),
        stop_wait: flags.duration("quorate-stop-wait").to_std(),
        downgrade_check: Some(flags.duration("downgrade-check-time"))
            .filter(|interval| interval.0 != 0)
            .map(GoDuration::to_std),
    }
}

fn timing(flags: &Flags) -> Timing {
    let heartbeat_ms = flags.uint("heartbeat-interval");
    let ticks = flags.uint("election-timeout") / heartbeat_ms;
    Timing {
        heartbeat: Duration::from_millis(heartbeat_ms),
        election_ticks: u32::try_from(ticks).expect("an election timeout of at most 50 s has few ticks"),
        initial_election_tick_advance: flags.bool("initial-election-tick-advance"),
        pre_vote: flags.bool("pre-vote"),
        avoids_leading: flags.bool("quorate-avoid-leading"),
        hands_over: flags.bool("quorate-handover"),
        peer_read_timeout: flags.duration("raft-read-timeout").to_std(),
        peer_write_timeout: flags.duration("raft-write-timeout").to_std(),
    }
}

fn limits(flags: &Flags) -> Limits {
    let size = |flag: &str| usize::try_from(flags.uint(flag)).unwrap_or(usize::MAX);
    Limits {
        client_memory_bytes: flags.uint("quorate-client-memory-bytes"),
        connection_workers: flags.int("quorate-front-threads"),
        txn_ops_max: size("max-txn-ops"),
        request_bytes_max: size("max-request-bytes").min(REQUEST_BYTES_MAX),
        concurrent_streams_max: u32::try_from(flags.uint("max-concurrent-streams"))
            .ok()
            .filter(|max| *max > 0)
            .unwrap_or(u32::MAX),
    }
}

fn keepalive(flags: &Flags) -> Keepalive {
    Keepalive {
        ping_interval_min: flags.duration("grpc-keepalive-min-time").to_std(),
        interval: match flags.duration("grpc-keepalive-interval") {
            GoDuration(..=0) => Duration::ZERO,
            given => given.to_std().max(PING_INTERVAL_MIN),
        },
        timeout: flags.duration("grpc-keepalive-timeout").to_std(),
    }
}

fn storage(flags: &Flags) -> Storage {
    let quota = match flags.int("quota-backend-bytes") {
        0 => QUOTA_BYTES_DEFAULT as i64,
        given => given,
    };

    Storage {
        snapshot_count: or_default(flags.uint("snapshot-count"), SNAPSHOT_COUNT_DEFAULT),
        catchup_entries: or_default(flags.uint("snapshot-catchup-entries"), CATCHUP_ENTRIES_DEFAULT),
        is_catchup_given: flags.is_given("snapshot-catchup-entries")
            && flags.uint("snapshot-catchup-entries") != 0,
        snapshots_max: flags.uint("max-snapshots"),
        wals_max: flags.uint("max-wals"),
        is_wals_max_given: flags.is_given("max-wals"),
        quota_bytes: u64::try_from(quota).ok(),
        quota_reported: quota,
        no_fsync: flags.bool("unsafe-no-fsync"),
        batch_interval: Some(flags.duration("backend-batch-interval"))
            .filter(|given| given.0 != 0)
            .map_or(BATCH_INTERVAL, |given| given.to_std()),
        batch_changes_max: match flags.int("backend-batch-limit") {
            0 => backend::BATCH_CHANGES_MAX,
            given => usize::try_from(given).unwrap_or(0).max(1),
        },
        locked: flags.bool("memory-mlock"),
        defragment_from_bytes: Some(flags.uint("bootstrap-defrag-threshold-megabytes"))
            .filter(|megabytes| *megabytes > 0)
            .map(|megabytes| megabytes.saturating_mul(1 << 20)),
        scrub_interval: flags.duration("quorate-scrub-interval").to_std(),
        defragments: flags.bool("quorate-defrag"),
        disarms: flags.bool("quorate-disarm"),
        reclaim: flags.duration("quorate-reclaim").to_std(),
    }
}

fn compaction(flags: &Flags, mode: Mode) -> Compaction {
    let batch = flags.int("compaction-batch-limit");
    Compaction::new(
        mode,
        flags.text("auto-compaction-retention"),
        usize::try_from(batch).ok().filter(|limit| *limit > 0).unwrap_or(COMPACTION_BATCH_DEFAULT),
        duration_or(flags, "compaction-sleep-interval", COMPACTION_SLEEP_DEFAULT),
        batch > 0 || flags.duration("compaction-sleep-interval").0 != 0,
    )
}

fn corruption(flags: &Flags) -> Corruption {
    Corruption {
        periodic: flags.duration("corrupt-check-time").to_std(),
        hash_check: flags.duration("quorate-hash-check-interval").to_std(),
        compaction: flags
            .gates()
            .is_on("CompactHashCheck")
            .then(|| flags.duration("compact-hash-check-time").to_std()),
    }
}

fn observe(flags: &Flags) -> Observe {
    Observe {
        progress_notify_interval: match flags.duration("watch-progress-notify-interval") {
            GoDuration(..=0) => PROGRESS_INTERVAL_DEFAULT,
            given => given.to_std().max(PROGRESS_INTERVAL_MIN),
        },
        slow_apply: flags.duration("warning-apply-duration").to_std(),
        slow_request: duration_or(flags, "warning-unary-request-duration", SLOW_REQUEST_DEFAULT),
        extensive_metrics: flags.text("metrics") == "extensive",
    }
}

fn http(flags: &Flags, logging: &Settings) -> Http {
    Http {
        cors: flags.texts("cors").iter().cloned().collect(),
        advertised_hosts: flags
            .urls("advertise-client-urls")
            .iter()
            .map(|url| url.host().to_owned())
            .collect(),
        host_whitelist: flags.texts("host-whitelist").iter().cloned().collect(),
        gateway: flags.bool("enable-grpc-gateway"),
        pprof_enabled: flags.bool("enable-pprof"),
        profiles: flags.bool("enable-pprof") || logging.level == Level::Debug,
        requests: logging.level == Level::Debug,
    }
}

fn auth(flags: &Flags) -> Auth {
    let seconds = or_default(flags.uint("auth-token-ttl"), TOKEN_TTL_SECONDS_DEFAULT);
    Auth {
        token_options: flags.text("auth-token").to_owned(),
        token_ttl: Duration::from_secs(seconds.min(TOKEN_TTL_SECONDS_MAX)),
        bcrypt_cost: flags.uint("bcrypt-cost"),
        root_password: path(flags, "quorate-root-password-file").map(RootPassword::Flag),
    }
}

fn features(gates: &Gates) -> Features {
    Features {
        fast_lease_keep_alive: gates.is_on("FastLeaseKeepAlive"),
        initial_corrupt_check: gates.is_on("InitialCorruptCheck"),
        lease_checkpoint: gates.is_on("LeaseCheckpoint"),
        lease_checkpoint_persist: gates.is_on("LeaseCheckpointPersist"),
        priority_request: gates.is_on("PriorityRequest"),
        stop_grpc_service_on_defrag: gates.is_on("StopGRPCServiceOnDefrag"),
        gates: gates.clone(),
    }
}

fn or_default(value: u64, default: u64) -> u64 {
    if value == 0 { default } else { value }
}

/// The flag's duration, or `default` if it is zero. A negative duration becomes zero.
fn duration_or(flags: &Flags, flag: &str, default: Duration) -> Duration {
    match flags.duration(flag) {
        GoDuration(0) => default,
        given => given.to_std(),
    }
}
