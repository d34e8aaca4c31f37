//! Updates the metrics. Values that other components keep are copied when a plain HTTP request, such as a scrape,
//! arrives. The rest are recorded when the member reports an event or a job finishes.

use crate::workers::stages::{CommitTiming, LogTiming};
use ::rpc::Server;
use api::Api;
use call::{Purpose, Work};
use config::Config;
use member::{Member, Notice, raft::Role, reader::ReadDone, times::Histogram as Times};
use notation::hex;
use proto::{
    etcdserverpb::AlarmType,
    method::{Kind, Rpc},
};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use telemetry::metrics::{Counter, Histogram, Metrics};
use units::{MemberId, Time};

/// The gRPC codes that end a stream when a client's message is too large (8, `ResourceExhausted`) or cannot be decoded
/// (13, `Internal`).
const UNREADABLE_MESSAGE_CODES: [usize; 2] = [8, 13];

/// Sets every gauge that mirrors state.
pub fn gauges(metrics: &Metrics, member: &Member, server: &Server, config: &Config) {
    metrics.count_dropped_lines();
    rpcs(metrics, server);
    totals(metrics, member);
    times(metrics, member.times());

    let state = member.state();
    let raft = member.consensus().status();
    metrics.has_leader.set(i64::from(raft.leader != MemberId::NONE));
    metrics.is_leader.set(i64::from(raft.role == Role::Leader));
    let learner = member.is_learner();
    metrics.is_learner.set(i64::from(learner));
    metrics.proposals_committed.set(raft.commit.0 as i64);
    metrics.proposals_applied.set(member.applied_index().0 as i64);

    metrics.quota_backend_bytes.set(config.storage.quota_bytes.map_or(0, |bytes| bytes as i64));
    metrics.db_size.set(state.read_tx().size() as i64);
    metrics.db_size_in_use.set(state.read_tx().size_in_use() as i64);
    metrics.db_unchecked_pages.with([]).set(state.read_tx().unchecked_pages() as i64);
    metrics.keys.set(state.mvcc().keys_live() as i64);
    metrics.current_revision.set(state.revision());
    metrics.compact_revision.set(state.mvcc().compact_revision());
    metrics.auth_revision.set(state.auth().revision() as i64);

    metrics.watch_streams.set(member.hub().stream_count() as i64);
    metrics.watchers.set(member.hub().watcher_count() as i64);
    metrics.slow_watchers.set(member.hub().slow_count() as i64);

    if let Some(version) = state.members().version() {
        metrics.set_cluster_version(&format!("{}.{}", version.major, version.minor));
    }

    metrics.alarms.each(|gauge| gauge.set(0));
    for alarm in state.alarms().list(AlarmType::None as i32) {
        metrics.alarms.with([alarm.alarm().as_str_name(), &hex(alarm.member_id)]).set(1);
    }
}

/// Sets the gauges of the database's parts and of the disks. A disk of unknown size has 0 bytes.
pub fn space(metrics: &Metrics, space: &upkeep::SpaceMonitor, member: &Member, now: Time) {
    let usage = space.usage(member, now);
    for (part, bytes) in
        [("data", usage.data_bytes), ("history", usage.history_bytes), ("free", usage.free_bytes)]
    {
        metrics.db_part_bytes.with([part]).set(bytes as i64);
    }
    metrics.db_full_in.with([]).set(usage.full_in_ms.map_or(-1, |ms| (ms / 1000) as i64));

    for volume in upkeep::Volume::ALL {
        let (free, total) =
            space.disks().space(volume).map_or((0, 0), |disk| (disk.free_bytes, disk.total_bytes));
        metrics.disk_free_bytes.with([volume.name()]).set(free as i64);
        metrics.disk_size_bytes.with([volume.name()]).set(total as i64);
    }
}

/// Counts the unfinished moves by their stage.
pub fn moves(metrics: &Metrics, member: &Member) {
    metrics.unfinished_moves.clear();
    for stage in member.state().moves().iter().map(|it| it.rule.stage).filter(|stage| stage.is_unfinished()) {
        metrics.unfinished_moves.with([stage.name()]).add(1);
    }
}

/// Sets the metrics of the limits on key prefixes. This visits every limited folder, so call it only for a scrape.
pub fn limits(metrics: &Metrics, member: &Member, now: Time) {
    /// Clients can create folders without end, so only this many prefixes get a series.
    const PREFIXES_MAX: usize = 20;

    let limits = member.state().limits();
    if limits.is_empty() {
        metrics.limit_rules.clear();
    } else {
        for (state, count) in ["enforced", "counting", "ignored"].into_iter().zip(limits.rule_counts()) {
            metrics.limit_rules.with([state]).set(count as i64);
        }
    }

    let (uses, _) = limits.fullest(b"", PREFIXES_MAX, now);
    // A label is the prefix as a Go string literal, without its quotes.
    let limited =
        uses.iter().filter_map(|it| Some((&it.prefix[1..it.prefix.len() - 1], it.limit_bytes?, it)));
    let is_gone = |[label]: &[String; 1]| limited.clone().all(|(prefix, ..)| prefix != label);
    metrics.limit_bytes.remove(is_gone);
    metrics.limit_used_bytes.remove(is_gone);
    metrics.limit_refusals.remove(is_gone);
    metrics.limit_refused_age.clear();
    for (prefix, limit_bytes, row) in limited {
        metrics.limit_bytes.with([prefix]).set(limit_bytes as i64);
        metrics.limit_used_bytes.with([prefix]).set(row.used_bytes as i64);
        raise(&metrics.limit_refusals.with([prefix]), row.refusals);
        if let Some(age_ms) = row.refused_age_ms {
            metrics.limit_refused_age.with([prefix]).set((age_ms / 1000) as i64);
        }
    }
}

pub fn memory(metrics: &Metrics, api: &Api, server: &Server, config: &Config) {
    let gauge = |bytes: usize| i64::try_from(bytes).unwrap_or(i64::MAX);
    metrics.memory_limit.with([]).set(gauge(startup::memory::Sizes::of(config).total));
    metrics.client_memory_budget.with([]).set(gauge(api.budget().limit()));
    for purpose in Purpose::ALL {
        metrics.client_memory_used.with([purpose.label()]).set(gauge(api.budget().used_for(purpose)));
    }

    for work in Work::ALL {
        raise(&metrics.client_memory_waits.with([work.label()]), api.memory_waits().total_ms(work) / 1000);
        metrics
            .client_memory_waiting
            .with([work.label()])
            .set((api.memory_waits().current_ms(work) / 1000) as i64);
    }

    raise(&metrics.client_memory_evictions.with([]), server.evictions() as u64);
    let api::Refusals { streams, watchers, leases, tokens } = api.refusals();
    raise(&metrics.client_memory_refused_connections.with([]), server.refused_connections());
    raise(&metrics.client_memory_refused_streams.with([]), streams);
    raise(&metrics.client_memory_refused_watchers.with([]), watchers);
    raise(&metrics.client_memory_refused_leases.with([]), leases);
    raise(&metrics.client_memory_ended_tokens.with([]), tokens);
}

pub fn handovers(metrics: &Metrics, upkeep: &upkeep::Upkeep) {
    let handover = upkeep.handover();
    raise(&metrics.handovers.with([]), upkeep.handovers());
    for reason in upkeep::Reason::ALL {
        metrics.unfit_to_lead.with([reason.label()]).set(i64::from(handover.reason() == Some(reason)));
    }
}

/// Updates the metrics of client calls. `slow_applies` is the number of main loop iterations that were slow to apply
/// their entries.
pub fn calls(metrics: &Metrics, api: &Api, slow_applies: u64) {
    for reason in messages::refusal::ClientRefusal::ALL {
        metrics.refusing_clients.with([reason.label()]).set(i64::from(api.refusal() == Some(reason)));
    }

    raise(&metrics.slow_apply, api.slow_reads() + slow_applies);
    raise(&metrics.slow_read_indexes, api.reads_timed_out());

    for calls in api.client_calls() {
        for (kind, count) in [("unary", calls.unary), ("stream", calls.streams)] {
            if count > 0 {
                raise(&metrics.client_requests.with([&calls.version, kind]), count);
            }
        }
    }
    metrics.pending_events.set(api.pending_events() as i64);

    raise(&metrics.learner_promote_successes, api.promotions().succeeded);
    for (reason, count) in &api.promotions().failed {
        raise(&metrics.learner_promote_failures.with([reason]), *count);
    }

    let figures = api.proposal_counts();
    metrics.proposals_pending.set(figures.pending as i64);
    raise(&metrics.proposals_failed, figures.failed);
}

/// Records the timing of one batch of the log writer.
pub fn logged(metrics: &Metrics, took: &LogTiming) {
    metrics.wal_write_bytes.set(took.bytes as i64);
    metrics.wal_fsync.observe_time(took.sync);
    if took.saved {
        metrics.snap_marshal.observe_time(took.encode);
        metrics.snap_save.observe_time(took.write);
        metrics.snap_fsync.observe_time(took.write - took.encode);
    } else if took.records > 0 {
        metrics.wal_write.observe_times(took.write.as_secs_f64() / took.records as f64, took.records);
    }
}

/// Records the timing of a backend commit. `open_commits` is the number of database versions that readers hold, including
/// the new one.
pub fn committed(metrics: &Metrics, took: &CommitTiming, open_commits: usize) {
    let [rebalance, spill, write] = took.until_phase;
    metrics.backend_commit.observe_time(took.whole);
    metrics.backend_rebalance.observe_time(spill - rebalance);
    metrics.backend_spill.observe_time(write - spill);
    metrics.backend_write.observe_time(took.whole - write);
    // Do not count the previous version: the state machine still holds it, but is about to switch to the new one.
    metrics.db_open_reads.set((open_commits as i64 - 1).max(1));
}

pub fn snapshot_sent(metrics: &Metrics, to: MemberId, delivered: bool, took: Duration) {
    // As in etcd, this metric says how long the database was held open, whatever the outcome.
    metrics.backend_snapshot.observe_time(took);
    if delivered {
        metrics.snapshot_send.with([&hex(to)]).observe_time(took);
    }
}

pub fn snapshot_accepted(metrics: &Metrics, from: MemberId, took: Duration, totals: &peer::Totals) {
    if let Some(sender) = totals.peers.get(&from) {
        metrics.snap_db_fsync.observe_time(sender.snapshot_sync);
    }
    metrics.snap_db_save.observe_time(took);
    metrics.snapshot_receive.with([&hex(from)]).observe_time(took);
}

/// Records the duration of a hash job.
pub fn read(metrics: &Metrics, done: &ReadDone, took: Duration) {
    match done {
        ReadDone::Hash { .. } => metrics.mvcc_hash.observe_time(took),
        ReadDone::HashKv { .. } => metrics.mvcc_hash_rev.observe_time(took),
        _ => {}
    }
}

/// Updates the metrics that `notice` affects. `applying` is the duration of the apply phase that produced the notice.
pub fn notice(metrics: &Metrics, notice: &Notice, applying: Duration) {
    match notice {
        Notice::RaftStatusChanged { before, now }
            if now.leader != MemberId::NONE && now.leader != before.leader =>
        {
            metrics.leader_changes.increment();
        }
        Notice::CompactionScheduled { .. } => {
            metrics.index_compaction.observe(applying.as_millis() as f64);
        }
        Notice::CompactionFinished { removed, took_ms, .. } => {
            metrics.compaction_total.observe(*took_ms as f64);
            metrics.compaction_keys.add(*removed);
            let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |d| d.as_secs());
            metrics.compaction_last.set(now as i64);
        }
        Notice::BackupEnded { took_ms } => {
            metrics.backend_snapshot.observe_time(Duration::from_millis(*took_ms))
        }
        Notice::LeasesExpired { count } => metrics.lease_expired.add(*count as u64),
        _ => {}
    }
}

/// Updates the metrics of the peer transport and the known members.
pub fn peers(metrics: &Metrics, member: &Member, totals: &peer::Totals, late_heartbeats: u64) {
    raise(&metrics.heartbeat_send_failures, late_heartbeats);

    let own = hex(member.settings().member_id);
    let is_removed = |id: MemberId| member.state().members().is_removed(id);
    metrics.forget_peers(is_removed);
    metrics.known_peers.each(|gauge| gauge.set(0));
    raise(&metrics.foreign_calls.with([]), totals.foreign_calls);

    metrics.peer_dial_fault.clear();
    for member in member.state().members().iter() {
        metrics.known_peers.with([&own, &hex(member.id)]).set(1);
        if let Some(peer::DialFault { cause, detail }) = totals.dial_faults.get(&member.id) {
            let claimed = totals.claimed_urls.get(&member.id).map_or("", String::as_str);
            metrics.peer_dial_fault.with([cause, claimed, detail, &hex(member.id)]).set(1);
        }
    }

    for (id, figures) in totals.peers.iter().filter(|(id, _)| !is_removed(**id)) {
        one_peer(metrics, &own, &hex(*id), figures);
    }

    for (remote, count) in &totals.malformed_requests {
        raise(&metrics.peer_received_failures.with([remote]), *count);
    }
    if totals.snapshot_receive_failures_unknown > 0 {
        let failures = metrics.snapshot_receive_failures.with(["UNKNOWN_SNAPSHOT_SENDER"]);
        raise(&failures, totals.snapshot_receive_failures_unknown);
    }
}

/// Updates the metrics of the peer `id`; `own` is the local member's ID. A series is created only once there is
/// something to report.
fn one_peer(metrics: &Metrics, own: &str, id: &str, figures: &peer::PeerTotals) {
    if let Some(active) = figures.active {
        metrics.active_peers.with([own, id]).set(i64::from(active));
    }
    if figures.disconnects > 0 {
        raise(&metrics.disconnected_peers.with([own, id]), figures.disconnects);
    }

    for (family, total) in [
        (&metrics.peer_sent_bytes, figures.sent_bytes),
        (&metrics.peer_received_bytes, figures.received_bytes),
        (&metrics.peer_sent_failures, figures.sent_failures),
        (&metrics.peer_received_failures, figures.received_failures),
        (&metrics.snapshot_send_success, figures.snapshots_sent),
        (&metrics.snapshot_send_failures, figures.snapshot_send_failures),
        (&metrics.snapshot_receive_success, figures.snapshots_received),
        (&metrics.snapshot_receive_failures, figures.snapshot_receive_failures),
    ] {
        if total > 0 {
            raise(&family.with([id]), total);
        }
    }

    for (family, now) in [
        (&metrics.snapshots_sending, figures.snapshots_sending),
        (&metrics.snapshots_receiving, figures.snapshots_receiving),
    ] {
        if let Some(now) = now {
            family.with([id]).set(now as i64);
        }
    }
}

/// Brings a counter up to a total counted elsewhere.
fn raise(counter: &Counter, total: u64) {
    counter.add(total.saturating_sub(counter.value()));
}

fn totals(metrics: &Metrics, member: &Member) {
    let totals = member.totals();
    let operations = member.operations();
    raise(&metrics.mvcc_range, operations.ranges);
    raise(&metrics.mvcc_put, operations.puts);
    raise(&metrics.mvcc_delete, operations.deletes);
    raise(&metrics.mvcc_txn, operations.txns);
    metrics.put_size.set(operations.put_bytes as i64);

    raise(&metrics.read_indexes_failed, totals.reads_cut_off);
    raise(&metrics.proposals_repeated.with([]), member.consensus().repeated_proposals());

    metrics.lease_ttl.raise(&totals.lease_ttls, totals.lease_seconds as f64);
    raise(&metrics.lease_granted, totals.leases_granted);
    raise(&metrics.lease_revoked, totals.leases_revoked);
    raise(&metrics.lease_renewed, totals.leases_renewed);
}

/// Copies the member's duration histograms. The durations are estimates: the member divides the time of a main loop
/// iteration among the operations handled in it.
fn times(metrics: &Metrics, times: &member::times::Times) {
    let text = |good| if good { "true" } else { "false" };
    for (op, good, took) in times.applies() {
        raise_times(&metrics.apply_duration.with([op.name(), text(good), "v3"]), took);
    }
    for (op, good, took) in times.requests() {
        raise_times(&metrics.request_duration.with([text(good), op.name()]), took);
    }
    for (took, good) in times.ranges().iter().zip([false, true]).filter(|(took, _)| !took.is_empty()) {
        raise_times(&metrics.range_duration.with([text(good)]), took);
    }

    let watches = times.watches();
    raise(&metrics.events, watches.events.counts.iter().sum());
    raise_times(&metrics.watch_send_stream, &watches.responses);
    raise_times(&metrics.watch_send_event, &watches.events);
    raise_times(&metrics.watch_send_control, &watches.controls);
    raise_times(&metrics.watch_send_progress, &watches.sweeps);
}

fn raise_times<const FIRST: u64, const BUCKETS: usize>(to: &Histogram, times: &Times<FIRST, BUCKETS>) {
    to.raise(&times.counts, times.sum_us as f64 / 1e6);
}

/// Copies the RPC server's call totals into the gRPC metrics. The server identifies a method by its index in [`Rpc::ALL`].
fn rpcs(metrics: &Metrics, server: &Server) {
    let mut sent = 0;
    let mut received = 0;
    for (index, rpc) in Rpc::ALL.iter().enumerate() {
        let Some(figures) = metrics.grpc.method(rpc.path()) else { continue };
        let totals = server.totals(index);
        raise(&figures.started, totals.started);
        raise(&figures.received, totals.received);
        raise(&figures.sent, totals.sent);
        figures.raise_handled(&totals.handled, &totals.times, totals.time.as_secs_f64());

        let unreadable = UNREADABLE_MESSAGE_CODES.iter().map(|code| totals.handled[*code]).sum();
        if rpc.kind() == Kind::Bidirectional && unreadable > 0 {
            let api = if *rpc == Rpc::Watch { "watch" } else { "lease-keepalive" };
            raise(&metrics.stream_failures.with([api, "receive"]), unreadable);
        }

        sent += totals.sent_bytes;
        received += totals.received_bytes;
    }

    raise(&metrics.client_sent_bytes, sent);
    raise(&metrics.client_received_bytes, received);
}

/// Updates the gauges of returning members before a scrape.
pub fn returns(metrics: &Metrics, member: &Member) {
    metrics.returning.clear();
    for found in member.consensus().node().returns() {
        metrics.returning.with([&hex(found.peer), found.stage.label()]).set(found.missing_entries as i64);
    }

    metrics.snapshots_in_a_row.clear();
    for listed in member.state().members().iter() {
        metrics.snapshots_in_a_row.with([&hex(listed.id)]).set(member.snapshots_in_a_row(listed.id).into());
    }
}
