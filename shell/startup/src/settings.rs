//! Translates the configuration into the settings of each component.

use crate::{Error, memory::Sizes};
use api::auth::tokens::Kind;
use call::Budget;
use config::{AutoCompaction, Config};
use disk::{Disk, unsynced::UnsyncedDisk};
use member::{Settings, auto_compaction::Policy, raft::NodeConfig};
use rpc::Limits;
use std::{path::Path, sync::Arc, time::Duration};
use units::MemberId;

/// With the feature gate `LeaseCheckpoint`, how often the remaining TTL of long-lived leases is checkpointed.
const LEASE_CHECKPOINT_MS: u64 = 5 * 60 * 1000;

/// The number of entries between two trims of the in-memory raft log. A lower `--snapshot-catchup-entries` replaces it.
const LOG_TRIM_ENTRIES: u64 = 1000;

/// How long a peer must have been connected to count as healthy in a membership change: etcd's `HealthInterval`.
const HEALTHY_AFTER_MS: u64 = 5000;

/// When client memory is short, a client that has read nothing for this long is disconnected.
const CLIENT_STALL_TIMEOUT: Duration = Duration::from_secs(120);

/// A log entry that touches this many keys is applied on a separate thread, because it would block the main loop for
/// over a millisecond.
const ENTRY_KEYS_MAX: usize = 5000;

/// Limit on the unsent bytes of one watch stream, chunked response or backup, not counting the socket buffers (which
/// hold a similar amount). A stream beyond the limit is paused. The watchers of a paused watch stream later catch up
/// from history.
const BACKLOG_BYTES_MAX: usize = 512 << 10;

/// Limit on the threads that serve client connections. More would be idle, because the main loop saturates first.
const WORKER_THREADS_MAX: usize = 8;

/// When this many bytes of output are buffered for a connection, the server pauses reading from that connection.
const OUTPUT_BYTES_MAX: usize = 1 << 20;

/// Time between two purges of old log segments and snapshot files. The value is etcd's.
const PURGE_INTERVAL_MS: u64 = 30_000;
/// How long a database must have room before its NOSPACE alarm ends. The other members need time to make room too.
const DISARM_AFTER_MS: u64 = 60_000;

pub fn disk(config: &Config, real: Arc<dyn Disk>) -> Arc<dyn Disk> {
    if config.storage.no_fsync { Arc::new(UnsyncedDisk(real)) } else { real }
}

pub fn bolt_options(config: &Config) -> bolt::Options {
    let cache_bytes = if config.storage.locked { usize::MAX } else { Sizes::of(config).cache };
    bolt::Options {
        cache_bytes,
        places_bytes: Sizes::of(config).places,
        listed: Some(backend::LISTED),
        ..bolt::Options::default()
    }
}

pub(crate) fn state_options(config: &Config) -> state::Options {
    state::Options {
        release: config.cluster.release,
        checkpoint_persist: config.features.lease_checkpoint_persist,
        // One and a half election timeouts, rounded up to whole seconds.
        lease_ttl_min_s: (config.timing.election_timeout().as_millis() as i64 * 3 / 2 + 999) / 1000,
        learners_max: config.cluster.learners_max.max(0) as usize,
        spawn_thread: Some(spawn_index_thread),
        row_cache_bytes: Sizes::of(config).cache,
        compaction_batch_rows: config.compaction.batch_limit,
        compaction_hashed_bytes_max: config
            .corruption
            .compaction
            .map_or(mvcc::HASHED_BYTES_MAX, |_| u64::MAX),
        ..state::Options::default()
    }
}

pub fn server_config(
    config: &Config,
    member_id: MemberId,
    cluster_id: u64,
    api: api::Config,
    autopilot: auto::Config,
    budget: Budget,
    outbox_batches: usize,
) -> Result<server::Config, Error> {
    let positive_ms = |interval: Duration| Some(interval.as_millis() as u64).filter(|ms| *ms > 0);
    Ok(server::Config {
        autopilot,
        upkeep: upkeep::Config {
            process: process(config)?,
            hash_check_ms: positive_ms(config.corruption.hash_check),
            corruption_checks: upkeep::Intervals {
                periodic_ms: positive_ms(config.corruption.periodic),
                compaction_ms: config.corruption.compaction.and_then(positive_ms),
            },
            findings: Default::default(),
            avoids_leading: config.timing.avoids_leading,
            keeps_leading: !config.timing.hands_over,
            scrub: positive_ms(config.storage.scrub_interval).map(upkeep::ScrubConfig::every),
            space: upkeep::SpaceConfig {
                disarm_after_ms: config.storage.disarms.then_some(DISARM_AFTER_MS),
                reclaim_ms: positive_ms(config.storage.reclaim),
            },
        },
        member: member_settings(config, member_id, cluster_id),
        raft: NodeConfig {
            id: member_id,
            election_ticks: config.timing.election_ticks as usize,
            pre_vote: config.timing.pre_vote,
            seed: api.unix_origin_ms ^ member_id.0.rotate_left(17),
        },
        api,
        auto_compaction: match config.compaction.auto()? {
            AutoCompaction::Off => None,
            AutoCompaction::Periodic(retention) => {
                Some(Policy::Periodic { retention_ms: retention.as_millis() as u64 })
            }
            AutoCompaction::Revision(retention) => Some(Policy::Revision { retention }),
        },
        advance_first_election: config.timing.initial_election_tick_advance,
        purge_interval_ms: PURGE_INTERVAL_MS,
        budget,
        outbox_batches,
        hash_secret: random_number()?,
        root_password: None,
    })
}

fn random_number() -> Result<u64, Error> {
    let mut number = [0; 8];
    aws_lc_rs::rand::fill(&mut number).map_err(|_| Error::NoRandomNumbers)?;
    Ok(u64::from_le_bytes(number))
}

/// Lets members under `auto` compare their tokens without telling them to every caller.
pub fn token_digest(config: &Config) -> Option<u64> {
    config.cluster.auto().map(|_| state::member::member_id(&[], &config.cluster.token, None).0)
}

fn process(config: &Config) -> Result<upkeep::Process, Error> {
    let mut peer_urls: Vec<String> = config.advertise.peer_urls.iter().map(ToString::to_string).collect();
    peer_urls.dedup();
    let absolute = |dir: &Path| std::path::absolute(dir).ok().map(|dir| dir.display().to_string());

    Ok(upkeep::Process {
        number: random_number()?,
        peer_urls,
        is_auto: config.cluster.auto().is_some(),
        token_digest: token_digest(config),
        build: format!("{} {}", config::version::OWN, config::version::commit()),
        has_corruption_checks: !config.corruption.periodic.is_zero()
            || config.corruption.compaction.is_some(),
        data_dir: absolute(&config.member.data_dir),
        wal_dir: config.member.wal_dir.as_deref().and_then(absolute),
        settings: told_settings(config),
    })
}

fn told_settings(config: &Config) -> messages::settings::Settings {
    use messages::settings::{FLAGS, PeerTls, Settings};

    let config::Security { members, secret, .. } = &config.security;
    let has_files = members.settings.certificate.is_some() || members.settings.ca_file.is_some();
    let peer_tls = if config.security.guards_peers() || verifies_peers(config) {
        PeerTls::Required
    } else if has_files || members.automatic || secret.is_some() {
        PeerTls::Optional
    } else {
        PeerTls::Unset
    };

    let flags = FLAGS.iter().filter_map(|name| Some((name.to_string(), config.flag_text(name)?))).collect();
    Settings { flags, peer_tls, ..Settings::default() }
}

pub fn limits(config: &Config, connections_max: usize, budget: &Budget) -> Limits {
    let some = |d: Duration| if d.is_zero() { None } else { Some(d) };

    Limits {
        // A gRPC message may be 512 KiB larger than its request, as in etcd.
        message_bytes_max: config.limits.request_bytes_max + 512 * 1024,
        streams_max: config.limits.concurrent_streams_max,
        // For the three keepalive settings, zero selects gRPC's default.
        keepalive_interval: some(config.keepalive.interval).unwrap_or(Duration::from_secs(7200)),
        keepalive_timeout: some(config.keepalive.timeout).unwrap_or(Duration::from_secs(20)),
        stall_timeout: CLIENT_STALL_TIMEOUT,
        ping_interval_min: some(config.keepalive.ping_interval_min).unwrap_or(Duration::from_secs(300)),
        output_bytes_max: OUTPUT_BYTES_MAX,
        worker_threads: connection_workers(config.limits.connection_workers),
        budget: budget.clone(),
        connections_max,
        certificates_name_clients: config.security.clients.verification.names_users(),
        timed: config.observe.extensive_metrics,
        streaming_paths: if config.http.gateway { gateway::streaming_paths() } else { &[] },
    }
}

/// Returns the number of threads that serve client connections, at most [`WORKER_THREADS_MAX`]. If `given` is 0, uses a
/// quarter of the cores. On one or two cores, or if `given` is negative, the main loop serves the connections itself.
fn connection_workers(given: i64) -> usize {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    match (given, cores) {
        (..0, _) | (0, 0..=2) => 0,
        (0, _) => (cores / 4).clamp(1, WORKER_THREADS_MAX),
        _ => usize::try_from(given).map_or(WORKER_THREADS_MAX, |given| given.min(WORKER_THREADS_MAX)),
    }
}

fn member_settings(config: &Config, member_id: MemberId, cluster_id: u64) -> Settings {
    let sizes = Sizes::of(config);
    Settings {
        member_id,
        cluster_id,
        name: config.member.name.clone(),
        client_urls: config.advertise.client_urls.iter().map(|url| url.as_str().to_owned()).collect(),
        election_ms: config.timing.election_timeout().as_millis() as u64,
        request_timeout_ms: config.timing.request_timeout().as_millis() as u64,
        snapshot_entries: config.storage.snapshot_count,
        catchup_entries: config.storage.catchup_entries,
        trim_entries: LOG_TRIM_ENTRIES.min(config.storage.catchup_entries).max(1),
        log_bytes_max: sizes.log as u64,
        queued_bytes_max: sizes.clients as u64,
        sends_from_wal: !config.storage.is_catchup_given,
        keeps_wal_for_absent: !config.storage.is_wals_max_given,
        quota_bytes: config.storage.quota_bytes,
        request_bytes_max: config.limits.request_bytes_max,
        entry_keys_max: ENTRY_KEYS_MAX,
        compaction_pause_ms: config.compaction.sleep_interval.as_millis() as u64,
        is_compaction_pause_given: config.compaction.is_pause_given,
        batch_interval_ms: config.storage.batch_interval.as_millis() as u64,
        batch_changes_max: config.storage.batch_changes_max,
        batch_bytes_max: sizes.batch,
        downgrade_check_ms: config.cluster.downgrade_check.map(|interval| interval.as_millis() as u64),
        revokes_go_first: config.features.priority_request,
        release: config.cluster.release,
        lease_timing: state::lease::Timing {
            retry_ms: config.timing.request_timeout().as_millis() as u64,
            checkpoint_ms: config.features.lease_checkpoint.then_some(LEASE_CHECKPOINT_MS),
        },
        free_bytes_min: config.storage.defragments.then_some(state::space::FREE_BYTES_MIN),
    }
}

/// Builds the API's settings. `unix_origin_ms` is the wall-clock time at which the main loop's clock was 0.
pub fn api_config(config: &Config, tokens: Kind, unix_origin_ms: u64) -> api::Config {
    api::Config {
        tokens,
        unix_origin_ms,
        txn_ops_max: config.limits.txn_ops_max,
        request_bytes_max: config.limits.request_bytes_max,
        heartbeat_ms: config.timing.heartbeat.as_millis() as u64,
        slow_read_ms: config.observe.slow_apply.as_millis() as u64,
        slow_request_ms: config.observe.slow_request.as_millis() as u64,
        strict_reconfig_check: config.cluster.strict_reconfig_check,
        needs_peer_tls: config.security.guards_peers(),
        verifies_peers: verifies_peers(config),
        healthy_after_ms: HEALTHY_AFTER_MS,
        backlog_bytes_max: BACKLOG_BYTES_MAX,
        progress_interval_ms: config.observe.progress_notify_interval.as_millis() as u64,
        renews_before_apply: config.features.fast_lease_keep_alive,
        serves_while_defragmenting: !config.features.stop_grpc_service_on_defrag,
        reported_quota: config.storage.quota_reported,
        version: config.cluster.release.to_string(),
    }
}

/// True if every caller of the peer port has shown a certificate.
pub fn verifies_peers(config: &Config) -> bool {
    config.security.members.verification != config::Verification::Off
        && config.listen.peer_urls.iter().all(|url| url.scheme().is_tls())
}

/// Runs `work` on a new thread. At startup, that thread builds the key index while the caller reads the database.
fn spawn_index_thread(work: Box<dyn FnOnce() + Send>) {
    let thread = std::thread::Builder::new()
        .name("index".into())
        .spawn(work)
        .map_err(notation::os_context("start thread index"));
    if let Err(error) = thread {
        logging::fault::die(&error);
    }
}
