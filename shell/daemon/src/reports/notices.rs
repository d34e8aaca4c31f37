//! Writes etcd's log lines for startup, shutdown and the events ([`Notice`]) that a member reports.

use crate::os::signals;
use ::rpc::Protocols;
use bolt::ReadTx;
use config::Config;
use member::{Member, Notice, consensus::READ_RETRY_MS, raft::RaftStatus, restart::Opened};
use notation::{GoDuration, Url, hex, si_size};
use proto::raftpb::{ConfChange, ConfChangeType};
use startup::Listener;
use std::time::Duration;
use units::MemberId;

/// A WAL sync that takes at least this long is logged.
const SLOW_SYNC: Duration = Duration::from_secs(1);

pub fn listening(config: &Config) {
    if config.http.pprof_enabled {
        log::info!(path = "/debug/pprof"; "pprof is enabled");
    }

    let address = config.listen.reuse_address;
    let port = config.listen.reuse_port;
    if address || port {
        log::info!("reuse-address" = address, "reuse-port" = port; "configuring socket options");
    }

    log::info!("listen-peer-urls":serde = config.listen.peer_urls; "configuring peer listeners");
    log::info!("listen-client-urls":serde = config.listen.client_urls; "configuring client listeners");
    if config.tracing.is_some() {
        log::info!("distributed tracing setup enabled");
    }
}

pub fn opened(config: &Config, opened: &Opened) {
    let read_tx = opened.state.read_tx();
    log::info!(path:% = config.member.layout().backend().display(); "opened backend db");

    if let Some(forced) = opened.forced {
        if forced.discarded > 0 {
            log::info!(
                "commit-index-from-wal" = forced.commit, "number-of-discarded-entries" = forced.discarded;
                "discarding uncommitted WAL entries"
            );
        }
        log::info!(
            "cluster-id":% = hex(opened.cluster_id), "local-member-id":% = hex(opened.member_id),
            "wal-commit-index" = forced.commit, "commit-index" = opened.log.hard_state.commit();
            "forcing restart member"
        );
    } else if opened.restarted {
        log::info!(
            "cluster-id":% = hex(opened.cluster_id), "local-member-id":% = hex(opened.member_id),
            "commit-index" = opened.log.hard_state.commit(); "restarting local member"
        );
    } else {
        log::info!(
            "local-member-id":% = hex(opened.member_id), "cluster-id":% = hex(opened.cluster_id);
            "starting local member"
        );
    }

    if opened.restarted {
        recovered(opened, read_tx);
    }
    log::info!("current-rev" = opened.state.revision(); "kvstore restored");

    let id = hex(opened.member_id);
    let release = config.cluster.release;
    match opened.state.members().version() {
        Some(version) => log::info!(
            "local-member-id":% = id, "local-server-version":% = release,
            "cluster-id":% = hex(opened.cluster_id), "cluster-version" = short(&version.to_string());
            "starting etcd server"
        ),
        None => log::info!(
            "local-member-id":% = id, "local-server-version":% = release, "cluster-version" = "to_be_decided";
            "starting etcd server"
        ),
    }
}

/// Logs the backend and the membership that a restarted member has recovered.
fn recovered(opened: &Opened, read_tx: &ReadTx) {
    if let Some((snapshot, backend)) = opened.snapshot {
        let message =
            if snapshot > backend { "Recovering from snapshot backend" } else { "Skipping snapshot backend" };
        log::info!("consistent-index" = backend, "snapshot-index" = snapshot; "{message}");
    }
    log::info!(
        "backend-size-bytes" = read_tx.size(), "backend-size":% = si_size(read_tx.size()),
        "backend-size-in-use-bytes" = read_tx.size_in_use(), "backend-size-in-use":% = si_size(read_tx.size_in_use());
        "recovered v3 backend"
    );

    let version = opened.state.members().version().map(|version| version.to_string());
    if let Some(version) = &version {
        log::info!("cluster-version" = short(version); "enabled capabilities for version");
    }
    for member in opened.state.members().iter() {
        log::info!(
            "cluster-id":% = hex(opened.cluster_id), "local-member-id":% = hex(opened.member_id),
            "recovered-remote-peer-id":% = hex(member.id), "recovered-remote-peer-urls":serde = member.peer_urls,
            "recovered-remote-peer-is-learner" = member.is_learner; "recovered/added member from store"
        );
    }
    if let Some(version) = &version {
        log::info!("cluster-version" = short(version); "set cluster version from store");
    }
}

/// Logs that the member serves peers. It does not serve clients yet.
pub fn started(config: &Config, member_id: MemberId, alone: bool) {
    let ticks = config.timing.election_ticks;
    if alone {
        log::info!(
            "local-member-id":% = hex(member_id), "forward-ticks" = ticks - 1,
            "forward-duration":% = GoDuration::from(config.timing.heartbeat * (ticks - 1)),
            "election-ticks" = ticks, "election-timeout":% = GoDuration::from(config.timing.election_timeout());
            "started as single-node; fast-forwarding election ticks"
        );
    }

    log::info!(
        "local-member-id":% = hex(member_id),
        "initial-advertise-peer-urls":serde = texts(&config.advertise.peer_urls),
        "listen-peer-urls":serde = texts(&config.listen.peer_urls),
        "advertise-client-urls":serde = texts(&config.advertise.client_urls),
        "listen-client-urls":serde = texts(&config.listen.client_urls),
        "listen-metrics-urls":serde = texts(&config.listen.metrics_urls);
        "now serving peer/client/metrics"
    );
    for address in peer_addresses(config) {
        log::info!(address; "serving peer traffic");
    }
}

/// The peer addresses in log format. They are already bound, so parsing cannot fail.
fn peer_addresses(config: &Config) -> Vec<String> {
    let listeners = startup::peer_listeners(&config.listen).unwrap_or_default();
    listeners.iter().map(Listener::shown).collect()
}

pub fn write(notice: &Notice, member: &Member, config: &Config) {
    let id = hex(member.settings().member_id);
    let cluster = hex(member.settings().cluster_id);

    match notice {
        Notice::RaftStatusChanged { before, now } => leader(&id, before, now),
        Notice::Published => log::info!(
            "local-member-id":% = id,
            "local-member-attributes":% = format!("{{Name:{} ClientURLs:[{}]}}", config.member.name, member.settings().client_urls.join(" ")),
            "cluster-id":% = cluster,
            "publish-timeout":% = GoDuration::from(config.timing.request_timeout());
            "published local member to cluster through raft"
        ),
        Notice::ClusterVersion { from, to } => {
            match from {
                None => log::info!(
                    "cluster-id":% = cluster, "local-member-id":% = id, "cluster-version" = short(to);
                    "set initial cluster version"
                ),
                Some(from) => log::info!(
                    "cluster-id":% = cluster, "local-member-id":% = id, from = short(from), to = short(to);
                    "updated cluster version"
                ),
            }
            log::info!("cluster-version" = short(to); "enabled capabilities for version");
            log::info!("cluster-version" = short(to); "cluster version is updated");
        }
        Notice::StorageVersion(version) => {
            log::info!("new-storage-version" = version.as_str(); "updated storage version");
        }
        Notice::MembersChanged(change) => {
            members(&cluster, &id, change, member);
            log::info!(
                "local-member-id":% = id, "raft-conf-change" = change.r#type().as_str_name(),
                "raft-conf-change-node-id":% = hex(change.node_id());
                "applied a configuration change through raft"
            );
        }
        Notice::SnapshotTriggered { applied, last, forced } => log::info!(
            "local-member-id":% = id, "local-member-applied-index" = applied, "local-member-snapshot-index" = last,
            "local-member-snapshot-count" = config.storage.snapshot_count, "snapshot-forced" = forced;
            "triggering snapshot"
        ),
        Notice::SnapshotSaved { index } => log::info!("snapshot-index" = index; "saved snapshot to disk"),
        Notice::SnapshotInstalled { index } => {
            log::info!("incoming-leader-snapshot-index" = index; "applied snapshot")
        }
        Notice::CompactionScheduled { revision } => log::info!(revision; "compact tree index"),
        Notice::CompactionFinished { revision, removed, hash, took_ms } => log::info!(
            "compact-revision" = revision, took:% = GoDuration::from(Duration::from_millis(*took_ms)),
            "number-of-keys-compacted" = removed, hash = hash.unwrap_or(0);
            "finished scheduled compaction"
        ),
        Notice::AutoCompaction { revision } => log::info!(revision; "starting auto compaction"),
        Notice::ReadRetried { round } => log::warn!(
            "sent-request-id" = round, "retry-timeout":% = GoDuration::from(Duration::from_millis(READ_RETRY_MS));
            "waiting for ReadIndex response took too long, retrying"
        ),
        Notice::QuotaExceeded => log::warn!("message exceeded backend quota; raising alarm"),
        Notice::BackupEnded { took_ms } => {
            log::debug!("took-ms" = took_ms; "closed a client's database snapshot")
        }
        Notice::LeasesExpired { count } => log::debug!(count; "revoking expired leases"),
    }
}

/// Logs an added, promoted or updated member. Logs nothing for a rejected change, whose node ID is 0.
fn members(cluster: &str, own: &str, change: &ConfChange, member: &Member) {
    let Some(changed) = member.state().members().get(change.member_id()) else { return };
    let id = hex(changed.id);
    let urls = &changed.peer_urls;

    match change.r#type() {
        ConfChangeType::ConfChangeUpdateNode => log::info!(
            "cluster-id":% = cluster, "local-member-id":% = own, "updated-remote-peer-id":% = id,
            "updated-remote-peer-urls":serde = urls, "updated-remote-peer-is-learner" = changed.is_learner;
            "updated member"
        ),
        ConfChangeType::ConfChangeAddNode if is_promotion(change) => log::info!(
            "cluster-id":% = cluster, "local-member-id":% = own, "promoted-member-id":% = id; "promote member"
        ),
        ConfChangeType::ConfChangeAddNode | ConfChangeType::ConfChangeAddLearnerNode => log::info!(
            "cluster-id":% = cluster, "local-member-id":% = own, "added-peer-id":% = id,
            "added-peer-peer-urls":serde = urls, "added-peer-is-learner" = changed.is_learner; "added member"
        ),
        ConfChangeType::ConfChangeRemoveNode => {}
    }
}

fn is_promotion(change: &ConfChange) -> bool {
    let context: Option<serde_json::Value> = serde_json::from_slice(change.context()).ok();
    context.is_some_and(|context| context["isPromote"] == true)
}

/// Logs a leader change in the wording of etcd's raft. Raft itself logs role changes.
fn leader(id: &str, before: &RaftStatus, now: &RaftStatus) {
    let term = now.term;
    match (before.leader, now.leader) {
        (old, new) if old == new => {}
        (MemberId::NONE, new) => {
            log::info!(target: "raft", "raft.node: {id} elected leader {new:x} at term {term}")
        }
        (old, MemberId::NONE) => {
            log::info!(target: "raft", "raft.node: {id} lost leader {old:x} at term {term}")
        }
        (old, new) => {
            log::info!(target: "raft", "raft.node: {id} changed leader from {old:x} to {new:x} at term {term}");
        }
    }
}

/// Shortens `3.7.0` to `3.7`.
fn short(version: &str) -> &str {
    version.rsplit_once('.').map_or(version, |(short, _)| short)
}

/// Logs a WAL sync if it was slow.
pub fn synced(took: Duration) {
    if took >= SLOW_SYNC {
        log::warn!(
            took:% = GoDuration::from(took), "expected-duration":% = GoDuration::from(SLOW_SYNC);
            "slow fdatasync"
        );
    }
}

pub fn purged(names: &[String]) {
    for name in names {
        log::info!(path = name.as_str(); "purged");
    }
}

/// Logs the start of a defragmentation that a client requested.
pub fn defragmenting(config: &Config, read_tx: &ReadTx) {
    log::info!("starting defragment");
    if config.features.stop_grpc_service_on_defrag {
        log::warn!(
            service = "", status = "NOT_SERVING", reason = "defrag is active"; "grpc service status changed"
        );
    }
    defragment_started(config, read_tx);
}

/// Logs the outcome of a defragmentation. `requested` is true if a client asked for it.
pub fn defragmented(outcome: &Result<ReadTx, member::Abandoned>, took: Duration, requested: bool) {
    match outcome {
        Ok(read_tx) if !requested => {
            defragment_finished(read_tx, took);
            return;
        }
        Err(error) if !requested => {
            log::debug!(error:%; "free space is not returned");
            return;
        }
        Ok(read_tx) => {
            defragment_finished(read_tx, took);
            log::info!("finished defragment");
        }
        Err(error) => log::warn!(
            error:%,
            action = "the member keeps its old database file. Remove the cause in `error`; on an SMB share, stop \
                      the member and run `etcdutl defrag`";
            "failed to defragment"
        ),
    }

    log::info!(service = "", status = "SERVING"; "grpc service status changed");
}

pub fn defragment_started(config: &Config, read_tx: &ReadTx) {
    log::info!(
        path:% = config.member.layout().backend().display(), "current-db-size-bytes" = read_tx.size(),
        "current-db-size-in-use-bytes" = read_tx.size_in_use(); "defragmenting"
    );
}

pub fn defragment_finished(read_tx: &ReadTx, took: Duration) {
    log::info!(
        "current-db-size-bytes" = read_tx.size(), "current-db-size-in-use-bytes" = read_tx.size_in_use(),
        took:% = GoDuration::from(took); "finished defragmenting directory"
    );
}

pub fn serving(config: &Config) {
    for _ in &config.listen.client_urls {
        log::info!("ready to serve client requests");
    }
    log::info!(service = "", status = "SERVING"; "grpc service status changed");

    for listener in startup::client_listeners(&config.listen).unwrap_or_default() {
        let traffic = match listener.protocols {
            Protocols::Both => "grpc+http",
            Protocols::Grpc => "grpc",
            Protocols::Http => "http",
        };
        if listener.plain {
            log::info!(
                traffic, address = listener.shown();
                "serving client traffic insecurely; this is strongly discouraged!"
            );
        }
        if listener.secure {
            log::info!(traffic, address = listener.shown(); "serving client traffic securely");
        }
    }
}

pub fn stopping(signal: i32, config: &Config) {
    log::info!(signal = signals::name(signal); "received signal; shutting down");
    closing(config, "closing etcd server");
}

pub fn removed() {
    log::warn!(error = "the member has been permanently removed from the cluster"; "server error");
    log::warn!("data-dir used by this member must be removed");
}

/// Calls `end`, which stops the peer transport, and logs before and after.
pub fn stopping_peers(config: &Config, end: impl FnOnce()) {
    let addresses = peer_addresses(config);
    for address in &addresses {
        log::info!(address = address.as_str(); "stopping serving peer traffic");
    }
    end();
    for address in &addresses {
        log::info!(address = address.as_str(); "stopped serving peer traffic");
    }
}

pub fn stopped(config: &Config) {
    closing(config, "closed etcd server");
}

fn closing(config: &Config, message: &str) {
    log::info!(
        name = config.member.name.as_str(), "data-dir":% = config.member.data_dir.display(),
        "advertise-peer-urls":serde = texts(&config.advertise.peer_urls),
        "advertise-client-urls":serde = texts(&config.advertise.client_urls); "{message}"
    );
}

fn texts(urls: &[Url]) -> Vec<String> {
    urls.iter().map(|url| url.as_str().to_owned()).collect()
}
