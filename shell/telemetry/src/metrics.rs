//! The server's metrics, with etcd's names, labels and buckets, in Prometheus' text format 0.0.4.
//!
//! Each family is defined once, in [`Metrics`]. Callers do the measuring. Values are atomics, so any thread can update
//! them without a lock. Families are rendered in name order. A labelled family shows only the label sets that were
//! used; a family without labels is shown from startup.

mod process;
mod runtime;

pub use process::Process;
pub use registry::family::{Labelled, One};
pub use registry::grpc::{GrpcMetrics, MethodMetrics};
pub use registry::value::{Counter, Gauge, Histogram};

use config::{flags::gates::Gates, version};
use registry::family::{self, Render, counter, gauge, histogram, labelled, labelled_histogram};
use registry::value::exponential;
use std::sync::LazyLock;
use units::MemberId;

/// The content type of [`Metrics::render`].
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8; escaping=underscores";

/// Services whose series appear only after their first use. etcd behaves this way because it registers these services
/// after it initializes its counters.
const SHOWN_WHEN_USED: [&str; 2] = ["v3electionpb.Election", "v3lockpb.Lock"];

/// Generates [`Metrics`], its constructor and its list of families from one `field: type = constructor` line per
/// family.
macro_rules! families {
    ($($field:ident: $type:ty = $family:expr,)*) => {
        #[derive(Debug)]
        pub struct Metrics {
            $(pub $field: $type,)*
            pub grpc: GrpcMetrics,
        }

        impl Metrics {
            fn empty(extensive: bool) -> Metrics {
                Metrics { $($field: $family,)* grpc: GrpcMetrics::new(extensive.then(|| rpc::TIME_BOUNDS.into()), |rpc| SHOWN_WHEN_USED.contains(&rpc.service())) }
            }
            fn families(&self) -> Vec<&dyn Render> {
                vec![$(&self.$field,)*]
            }
        }
    };
}

families! {
    // Consensus.
    has_leader: One<Gauge> = gauge("etcd_server_has_leader", "1 while this member knows a leader."),
    is_leader: One<Gauge> = gauge("etcd_server_is_leader", "1 while this member leads."),
    is_learner: One<Gauge> = gauge("etcd_server_is_learner", "1 while this member is a learner."),
    leader_changes: One<Counter> = counter("etcd_server_leader_changes_seen_total", "New leaders seen."),
    proposals_committed: One<Gauge> = gauge("etcd_server_proposals_committed_total", "Index of the last committed entry."),
    proposals_applied: One<Gauge> = gauge("etcd_server_proposals_applied_total", "Index of the last applied entry."),
    proposals_pending: One<Gauge> = gauge("etcd_server_proposals_pending", "Proposals that wait for their result."),
    proposals_failed: One<Counter> = counter("etcd_server_proposals_failed_total", "Proposals that failed."),
    heartbeat_send_failures: One<Counter> = counter("etcd_server_heartbeat_send_failures_total", "Heartbeats sent too late."),
    snapshot_apply_in_progress: One<Gauge> = gauge("etcd_server_snapshot_apply_in_progress_total", "1 while a received snapshot is applied."),
    slow_read_indexes: One<Counter> = counter("etcd_server_slow_read_indexes_total", "Read rounds that were stale or timed out."),
    read_indexes_failed: One<Counter> = counter("etcd_server_read_indexes_failed_total", "Read rounds that failed."),
    learner_promote_successes: One<Counter> = counter("etcd_server_learner_promote_successes", "Learners promoted by this member as leader."),
    learner_promote_failures: Labelled<Counter, 1> = labelled("etcd_server_learner_promote_failures", "Promotions that failed.", ["Reason"]),

    // The server.
    id: Labelled<Gauge, 1> = labelled("etcd_server_id", "1 for this member's ID.", ["server_id"]),
    version: Labelled<Gauge, 1> = labelled("etcd_server_version", "1 for the running version.", ["server_version"]),
    go_version: Labelled<Gauge, 1> = labelled("etcd_server_go_version", "Always 1; the label names the toolchain.", ["server_go_version"]),
    feature_enabled: Labelled<Gauge, 2> = labelled("etcd_server_feature_enabled", "1 for each feature gate that is on.", ["name", "stage"]),
    cluster_version: Labelled<Gauge, 1> = labelled("etcd_cluster_version", "1 for the cluster's version.", ["cluster_version"]),
    client_requests: Labelled<Counter, 2> = labelled("etcd_server_client_requests_total", "Calls by the client's version.", ["client_api_version", "type"]),
    request_duration: Labelled<Histogram, 2> = labelled_histogram("etcd_server_request_duration_seconds", "Time of a request in the server.", ["success", "type"], exponential(0.001, 2.0, 14)),
    apply_duration: Labelled<Histogram, 3> = labelled_histogram("etcd_server_apply_duration_seconds", "Time to apply an entry.", ["op", "success", "version"], exponential(0.0001, 2.0, 20)),
    range_duration: Labelled<Histogram, 1> = labelled_histogram("etcd_server_range_duration_seconds", "Time of a range in the key space.", ["success"], exponential(0.0001, 2.0, 20)),
    slow_apply: One<Counter> = counter("etcd_server_slow_apply_total", "Requests that were slow to apply."),
    quota_backend_bytes: One<Gauge> = gauge("etcd_server_quota_backend_bytes", "Quota of the database, in bytes."),
    health_success: One<Counter> = counter("etcd_server_health_success", "Health checks that succeeded."),
    health_failures: One<Counter> = counter("etcd_server_health_failures", "Health checks that failed."),
    healthcheck: Labelled<Gauge, 2> = labelled("etcd_server_healthcheck", "Last result of each check: 1 for good.", ["name", "type"]),
    healthchecks: Labelled<Counter, 3> = labelled("etcd_server_healthchecks_total", "Checks made, by result.", ["name", "status", "type"]),
    lease_expired: One<Counter> = counter("etcd_debugging_server_lease_expired_total", "Leases that this leader let expire."),
    alarms: Labelled<Gauge, 2> = labelled("etcd_debugging_server_alarms", "Alarms by kind and member.", ["alarm_type", "server_id"]),
    watch_send_stream: One<Histogram> = histogram("etcd_debugging_server_watch_send_loop_watch_stream_duration_seconds", "Time to send a watch response.", exponential(0.001, 2.0, 14)),
    watch_send_event: One<Histogram> = histogram("etcd_debugging_server_watch_send_loop_watch_stream_duration_per_event_seconds", "Time to send a watch response, by event.", exponential(0.001, 2.0, 14)),
    watch_send_control: One<Histogram> = histogram("etcd_debugging_server_watch_send_loop_control_stream_duration_seconds", "Time to send a watch's control response.", exponential(0.001, 2.0, 14)),
    watch_send_progress: One<Histogram> = histogram("etcd_debugging_server_watch_send_loop_progress_duration_seconds", "Time of a round of progress notices.", exponential(0.001, 2.0, 14)),

    // The network.
    client_sent_bytes: One<Counter> = counter("etcd_network_client_grpc_sent_bytes_total", "Bytes of messages sent to clients."),
    client_received_bytes: One<Counter> = counter("etcd_network_client_grpc_received_bytes_total", "Bytes of messages received from clients."),
    stream_failures: Labelled<Counter, 2> = labelled("etcd_network_server_stream_failures_total", "Errors of clients' streams.", ["API", "Type"]),
    active_peers: Labelled<Gauge, 2> = labelled("etcd_network_active_peers", "1 while a member is connected.", ["Local", "Remote"]),
    disconnected_peers: Labelled<Counter, 2> = labelled("etcd_network_disconnected_peers_total", "Lost connections to members.", ["Local", "Remote"]),
    peer_sent_bytes: Labelled<Counter, 1> = labelled("etcd_network_peer_sent_bytes_total", "Bytes sent to a member.", ["To"]),
    peer_received_bytes: Labelled<Counter, 1> = labelled("etcd_network_peer_received_bytes_total", "Bytes received from a member.", ["From"]),
    peer_sent_failures: Labelled<Counter, 1> = labelled("etcd_network_peer_sent_failures_total", "Messages to a member that were lost here.", ["To"]),
    peer_received_failures: Labelled<Counter, 1> = labelled("etcd_network_peer_received_failures_total", "Messages of a member that were lost here.", ["From"]),
    peer_round_trip: Labelled<Histogram, 1> = labelled_histogram("etcd_network_peer_round_trip_time_seconds", "Time to a member and back.", ["To"], exponential(0.0001, 2.0, 16)),
    snapshot_send_success: Labelled<Counter, 1> = labelled("etcd_network_snapshot_send_success", "Snapshots sent.", ["To"]),
    snapshot_send_failures: Labelled<Counter, 1> = labelled("etcd_network_snapshot_send_failures", "Snapshots that could not be sent.", ["To"]),
    snapshots_sending: Labelled<Gauge, 1> = labelled("etcd_network_snapshot_send_inflights_total", "Snapshots being sent.", ["To"]),
    snapshot_send: Labelled<Histogram, 1> = labelled_histogram("etcd_network_snapshot_send_total_duration_seconds", "Time to send a snapshot.", ["To"], exponential(0.1, 2.0, 10)),
    snapshot_receive_success: Labelled<Counter, 1> = labelled("etcd_network_snapshot_receive_success", "Snapshots received.", ["From"]),
    snapshot_receive_failures: Labelled<Counter, 1> = labelled("etcd_network_snapshot_receive_failures", "Snapshots that could not be received.", ["From"]),
    snapshots_receiving: Labelled<Gauge, 1> = labelled("etcd_network_snapshot_receive_inflights_total", "Snapshots being received.", ["From"]),
    snapshot_receive: Labelled<Histogram, 1> = labelled_histogram("etcd_network_snapshot_receive_total_duration_seconds", "Time to receive a snapshot.", ["From"], exponential(0.1, 2.0, 10)),
    known_peers: Labelled<Gauge, 2> = labelled("etcd_network_known_peers", "1 for each current member.", ["Local", "Remote"]),

    // The disk.
    wal_fsync: One<Histogram> = histogram("etcd_disk_wal_fsync_duration_seconds", "Time to sync the \
        WAL.", exponential(0.001, 2.0, 14)),
    wal_write: One<Histogram> = histogram("etcd_disk_wal_write_duration_seconds", "Time to write a record of the \
        WAL.", exponential(0.001, 2.0, 14)),
    wal_write_bytes: One<Gauge> = gauge("etcd_disk_wal_write_bytes_total", "Bytes written to the WAL."),
    backend_commit: One<Histogram> = histogram("etcd_disk_backend_commit_duration_seconds", "Time to commit to the database.", exponential(0.001, 2.0, 14)),
    backend_rebalance: One<Histogram> = histogram("etcd_debugging_disk_backend_commit_rebalance_duration_seconds", "Time of a commit spent to rebalance.", exponential(0.001, 2.0, 14)),
    backend_spill: One<Histogram> = histogram("etcd_debugging_disk_backend_commit_spill_duration_seconds", "Time of a commit spent to spill.", exponential(0.001, 2.0, 14)),
    backend_write: One<Histogram> = histogram("etcd_debugging_disk_backend_commit_write_duration_seconds", "Time of a commit spent to write.", exponential(0.001, 2.0, 14)),
    backend_defrag: One<Histogram> = histogram("etcd_disk_backend_defrag_duration_seconds", "Time to defragment the database.", exponential(0.1, 2.0, 13)),
    backend_snapshot: One<Histogram> = histogram("etcd_disk_backend_snapshot_duration_seconds", "Time to send the database as a snapshot.", exponential(0.01, 2.0, 17)),
    defrag_inflight: One<Gauge> = gauge("etcd_disk_defrag_inflight", "1 while the database is defragmented."),
    snap_fsync: One<Histogram> = histogram("etcd_snap_fsync_duration_seconds", "Time to sync a snapshot file.", exponential(0.001, 2.0, 14)),
    snap_db_fsync: One<Histogram> = histogram("etcd_snap_db_fsync_duration_seconds", "Time to sync a received database.", exponential(0.001, 2.0, 14)),
    snap_db_save: One<Histogram> = histogram("etcd_snap_db_save_total_duration_seconds", "Time to save a received database.", exponential(0.1, 2.0, 10)),
    snap_marshal: One<Histogram> = histogram("etcd_debugging_snap_save_marshalling_duration_seconds", "Time to encode a snapshot file.", exponential(0.001, 2.0, 14)),
    snap_save: One<Histogram> = histogram("etcd_debugging_snap_save_total_duration_seconds", "Time to save a snapshot file.", exponential(0.001, 2.0, 14)),

    // Keys.
    mvcc_range: One<Counter> = counter("etcd_mvcc_range_total", "Ranges read."),
    mvcc_put: One<Counter> = counter("etcd_mvcc_put_total", "Puts applied."),
    mvcc_delete: One<Counter> = counter("etcd_mvcc_delete_total", "Deletions applied."),
    mvcc_txn: One<Counter> = counter("etcd_mvcc_txn_total", "Transactions of more than one operation."),
    mvcc_hash: One<Histogram> = histogram("etcd_mvcc_hash_duration_seconds", "Time to hash the database.", exponential(0.01, 2.0, 15)),
    mvcc_hash_rev: One<Histogram> = histogram("etcd_mvcc_hash_rev_duration_seconds", "Time to hash the keys at a revision.", exponential(0.01, 2.0, 15)),
    db_size: One<Gauge> = gauge("etcd_mvcc_db_total_size_in_bytes", "Size of the database, in bytes."),
    db_size_in_use: One<Gauge> = gauge("etcd_mvcc_db_total_size_in_use_in_bytes", "Size of the database less its free pages, in bytes."),
    db_open_reads: One<Gauge> = gauge("etcd_mvcc_db_open_read_transactions", "Open read transactions."),
    keys: One<Gauge> = gauge("etcd_debugging_mvcc_keys_total", "Live keys."),
    put_size: One<Gauge> = gauge("etcd_debugging_mvcc_total_put_size_in_bytes", "Bytes of keys and values put."),
    current_revision: One<Gauge> = gauge("etcd_debugging_mvcc_current_revision", "Revision of the key space."),
    compact_revision: One<Gauge> = gauge("etcd_debugging_mvcc_compact_revision", "Revision of the last compaction."),
    compaction_keys: One<Counter> = counter("etcd_debugging_mvcc_db_compaction_keys_total", "Revisions that compactions removed."),
    compaction_last: One<Gauge> = gauge("etcd_debugging_mvcc_db_compaction_last", "Unix time of the last compaction's end."),
    compaction_pause: One<Histogram> = histogram("etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds", "Time of a batch of compaction.", exponential(1.0, 2.0, 13)),
    compaction_total: One<Histogram> = histogram("etcd_debugging_mvcc_db_compaction_total_duration_milliseconds", "Time of a compaction.", exponential(100.0, 2.0, 14)),
    index_compaction: One<Histogram> = histogram("etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds", "Time to compact the index.", exponential(0.5, 2.0, 14)),
    events: One<Counter> = counter("etcd_debugging_mvcc_events_total", "Events given to watchers."),
    pending_events: One<Gauge> = gauge("etcd_debugging_mvcc_pending_events_total", "Events that wait to be sent."),
    watch_streams: One<Gauge> = gauge("etcd_debugging_mvcc_watch_stream_total", "Open watch streams."),
    watchers: One<Gauge> = gauge("etcd_debugging_mvcc_watcher_total", "Watchers."),
    slow_watchers: One<Gauge> = gauge("etcd_debugging_mvcc_slow_watcher_total", "Watchers that are behind."),

    // Metrics that etcd does not have. Their help texts are also their explanations in the manual.
    auto_newcomers: Labelled<Gauge, 0> = labelled("quorate_auto_newcomers_waiting", "The number of empty hosts, including spares, that are waiting to join the cluster.", []),
    auto_waiting: Labelled<Gauge, 1> = labelled("quorate_auto_waiting", "On an empty host, 1 for the label value that says what the host is waiting for. After the host has joined, all values are 0.", ["for"]),
    auto_steps: Labelled<Counter, 1> = labelled("quorate_auto_steps_total", "The automatic membership changes that this member has made.", ["step"]),
    rival_clusters: Labelled<Gauge, 0> = labelled("quorate_rival_clusters", "The number of other running clusters that share this cluster's history up to a restore. A value above 0 means a split brain, which you must resolve.", []),
    certificate_days_left: Labelled<Gauge, 1> = labelled("quorate_certificate_days_left", "The number of whole days until the earliest expiry of a certificate in the file. It is negative after the expiry. The label value `client:USER` stands for a client's certificate.", ["file"]),
    certificate_percent_left: Labelled<Gauge, 1> = labelled("quorate_certificate_percent_left", "The time until the same expiry, as a percentage of the certificate's lifetime.", ["file"]),
    secret_uncertified_connections: Labelled<Gauge, 0> = labelled("quorate_secret_uncertified_connections", "On a member with a secret: the open TLS connections of clients that have no certificate.", []),
    certificate_file_unusable: Labelled<Gauge, 0> = labelled("quorate_certificate_file_unusable", "1 while a certificate, key, CA file or revocation list cannot be loaded.", []),
    peer_certificate_refused: Labelled<Gauge, 1> = labelled("quorate_peer_certificate_refused", "1 while this member's own peer certificate fails the checks that it applies to its peers. The label has the reason.", ["detail"]),
    root_password_ignored: Labelled<Gauge, 0> = labelled("quorate_root_password_ignored", "1 while the root password with which this member was started is not in force.", []),
    secret_signs: Labelled<Gauge, 1> = labelled("quorate_secret_signs", "1 for the secret that signs this member's certificates, and 0 for a secret that the member only trusts.", ["fingerprint"]),
    secret_client_connections: Labelled<Gauge, 1> = labelled("quorate_secret_client_connections", "The open connections of clients whose certificate was issued from this secret.", ["fingerprint"]),
    secret_file_unusable: Labelled<Gauge, 0> = labelled("quorate_secret_file_unusable", "1 while the secret file is missing or invalid, which would make the next start fail.", []),
    hash_comparisons: Labelled<Counter, 0> = labelled("quorate_hash_comparisons_total", "How many times this member has compared a peer's hash with its own.", []),
    hash_mismatches: Labelled<Gauge, 0> = labelled("quorate_hash_mismatch_peers", "The number of peers whose keys differ from this member's.", []),
    hash_undecided: Labelled<Gauge, 0> = labelled("quorate_hash_undecided", "1 while the members' keys differ, and no majority agrees.", []),
    strangers: Labelled<Gauge, 0> = labelled("quorate_unknown_callers", "The number of unknown members that keep connecting with this cluster's ID. A value above 0 means that two clusters with the same ID may be serving.", []),
    last_failed_read: Labelled<Gauge, 0> = labelled("quorate_last_failed_read_timestamp_seconds", "After a failed read from the disk, the member restarts and checks its files. This is the Unix time at which it found them intact, or 0 if no read had failed.", []),
    db_unchecked_pages: Labelled<Gauge, 0> = labelled("quorate_db_pages_without_checksum", "The number of database pages without a checksum, which Go etcd wrote. Corruption in these pages can go unnoticed.", []),
    db_verified_age: Labelled<Gauge, 0> = labelled("quorate_db_verified_age_seconds", "The time since the background scrub last finished verifying all database pages. Before the first scrub ends, it is the member's uptime. The value is normally at most 1.5 times `--quorate-scrub-interval`.", []),
    audit_lines_dropped: Labelled<Counter, 0> = labelled("quorate_audit_lines_dropped_total", "The audit log lines that were dropped because the file was slow or could not be written.", []),
    log_lines_dropped: Labelled<Counter, 0> = labelled("quorate_log_lines_dropped_total", "The log lines that were dropped because an output was blocked.", []),
    proposals_repeated: Labelled<Counter, 0> = labelled("quorate_proposals_repeated_total", "The writes that this member has retried because they were lost in a leader change.", []),
    db_part_bytes: Labelled<Gauge, 1> = labelled("quorate_db_part_bytes", "How much of the database file is current data, old revisions or free space. The values for current data and old revisions are 0 until the database reaches 80 % of its quota.", ["part"]),
    db_full_in: Labelled<Gauge, 0> = labelled("quorate_db_full_in_seconds", "The time until the database reaches its quota, if it keeps growing at the current rate and nothing is compacted. It is -1 if the database is not growing.", []),
    compaction_refused_age: Labelled<Gauge, 0> = labelled("quorate_compaction_refused_age_seconds", "The time since this member last refused a client's compaction for lack of a permission. The series exists only after such a refusal.", []),
    limit_rules: Labelled<Gauge, 1> = labelled("quorate_limit_rules", "The number of rules for the limits of prefixes that are `enforced`, that the member is still `counting`, or that are `ignored` as invalid. The series exist only while the cluster has a rule.", ["state"]),
    unfinished_moves: Labelled<Gauge, 1> = labelled("quorate_unfinished_moves", "The number of moves of prefixes that are `copying`, `fenced`, `moved`, `deleting` or `arriving`. A series exists only while there is such a move.", ["stage"]),
    limit_bytes: Labelled<Gauge, 1> = labelled("quorate_limit_bytes", "The limit of each of the 20 prefixes that use the largest share of theirs. A prefix that has refused a write within five minutes comes right after the nearly full ones.", ["prefix"]),
    limit_used_bytes: Labelled<Gauge, 1> = labelled("quorate_limit_used_bytes", "The bytes that each of those prefixes stores, including old revisions.", ["prefix"]),
    limit_refusals: Labelled<Counter, 1> = labelled("quorate_limit_refusals_total", "The writes to each of those prefixes that this member has refused because of the limit.", ["prefix"]),
    limit_refused_age: Labelled<Gauge, 1> = labelled("quorate_limit_refused_age_seconds", "The time since this member last refused a write to each of those prefixes. The series exists only after a refusal, and until the limit is raised.", ["prefix"]),
    aside_bytes: Labelled<Gauge, 0> = labelled("quorate_aside_bytes", "The size of the old data in the directory `aside`, and of the databases that the member has kept before snapshots.", []),
    disk_free_bytes: Labelled<Gauge, 1> = labelled("quorate_disk_free_bytes", "The free space on the disk of the WAL or of the database.", ["disk"]),
    disk_size_bytes: Labelled<Gauge, 1> = labelled("quorate_disk_size_bytes", "The size of that disk, or 0 if it is unknown.", ["disk"]),
    memory_limit: Labelled<Gauge, 0> = labelled("quorate_memory_limit_bytes", "The memory of the machine or container, from which the member sizes its caches and queues.", []),
    client_memory_budget: Labelled<Gauge, 0> = labelled("quorate_client_memory_budget_bytes", "The memory budget for clients.", []),
    client_memory_used: Labelled<Gauge, 1> = labelled("quorate_client_memory_used_bytes", "The memory that clients use, by purpose.", ["purpose"]),
    client_memory_waits: Labelled<Counter, 1> = labelled("quorate_client_memory_wait_seconds_total", "The total time during which this kind of work has waited for memory.", ["work"]),
    client_memory_waiting: Labelled<Gauge, 1> = labelled("quorate_client_memory_waiting_seconds", "How long this kind of work has now been waiting for memory without a break.", ["work"]),
    client_memory_evictions: Labelled<Counter, 0> = labelled("quorate_client_memory_evictions_total", "How often the member has closed a connection or reset its streams because the client did not read its responses.", []),
    client_memory_refused_watchers: Labelled<Counter, 0> = labelled("quorate_client_memory_refused_watchers_total", "The watchers that the member has refused for lack of memory.", []),
    client_memory_refused_connections: Labelled<Counter, 0> = labelled("quorate_client_memory_refused_connections_total", "The connections that the member has closed at once, because their hosts had too many for its memory.", []),
    client_memory_refused_streams: Labelled<Counter, 0> = labelled("quorate_client_memory_refused_streams_total", "The watch and keep-alive streams, and the lock and election calls, that the member has refused for lack of memory.", []),
    client_memory_refused_leases: Labelled<Counter, 0> = labelled("quorate_client_memory_refused_leases_total", "The leases that the member has refused, because there were too many without keys.", []),
    client_memory_ended_tokens: Labelled<Counter, 0> = labelled("quorate_client_memory_ended_tokens_total", "The tokens that the member has ended early, because their users had too many for its memory.", []),
    refusing_clients: Labelled<Gauge, 1> = labelled("quorate_refusing_clients", "1 while this member refuses reads and writes, because it cannot catch up until you act.", ["reason"]),
    unfit_to_lead: Labelled<Gauge, 1> = labelled("quorate_unfit_to_lead", "1 while this member avoids being the leader. The reason is `slow-log` (a slow WAL), `hung-database`, `full-disk` or `data-differs`.", ["reason"]),
    handovers: Labelled<Counter, 0> = labelled("quorate_leader_handovers_total", "The leadership transfers that this member has started because its disk or its network had a problem.", []),
    no_leader: Labelled<Gauge, 1> = labelled("quorate_no_leader_info", "1 while this member reports that it has no leader.", ["reason"]),
    returning: Labelled<Gauge, 2> = labelled("quorate_member_returning_entries", "On the leader: the number of entries that a returning member still lacks.", ["member_id", "step"]),
    snapshots_in_a_row: Labelled<Gauge, 1> = labelled("quorate_member_snapshots_in_a_row", "How many snapshots this member has started to send to a follower since the follower was last up to date. A rising value means that the follower does not catch up.", ["member_id"]),
    repairing: Labelled<Gauge, 2> = labelled("quorate_member_repairing", "1 for each member, including this one, that is repairing corrupt data.", ["member_id", "step"]),
    peer_dial_fault: Labelled<Gauge, 4> = labelled("quorate_peer_dial_fault", "1 for each peer to which this member cannot open a raft connection.", ["cause", "claimed_urls", "detail", "member_id"]),
    foreign_calls: Labelled<Counter, 0> = labelled("quorate_foreign_cluster_calls_total", "The requests that members of another cluster have sent while this member had no peers.", []),
    last_repair: Labelled<Gauge, 0> = labelled("quorate_last_repair_timestamp_seconds", "The Unix time of this member's last repair, or 0 if there was none.", []),
    rounds: Labelled<Histogram, 1> = labelled_histogram("quorate_loop_cpu_seconds", "A histogram of the CPU time that one iteration of a thread's loop takes. It needs `--metrics=extensive`.", ["thread"], [1e-4, 2e-4, 5e-4, 1e-3, 2e-3, 5e-3, 1e-2, 2e-2, 5e-2, 1e-1].into()),

    // Leases and users.
    lease_granted: One<Counter> = counter("etcd_debugging_lease_granted_total", "Leases granted."),
    lease_revoked: One<Counter> = counter("etcd_debugging_lease_revoked_total", "Leases revoked."),
    lease_renewed: One<Counter> = counter("etcd_debugging_lease_renewed_total", "Leases renewed by this leader."),
    lease_ttl: One<Histogram> = histogram("etcd_debugging_lease_ttl_total", "Seconds that leases were granted for.", exponential(1.0, 2.0, 24)),
    auth_revision: One<Gauge> = gauge("etcd_debugging_auth_revision", "Revision of users and roles."),

    // Always zero in a server, but dashboards and tests expect them.
    store_expires: One<Counter> = counter("etcd_debugging_store_expires_total", "Always 0: there is no v2 store."),
    store_watch_requests: One<Counter> = counter("etcd_debugging_store_watch_requests_total", "Always 0: there is no v2 store."),
    store_watchers: One<Gauge> = gauge("etcd_debugging_store_watchers", "Always 0: there is no v2 store."),
    proxy_cache_hits: One<Gauge> = gauge("etcd_grpc_proxy_cache_hits_total", "Hits of the proxy's cache; 0 in a server."),
    proxy_cache_keys: One<Gauge> = gauge("etcd_grpc_proxy_cache_keys_total", "Ranges in the proxy's cache; 0 in a server."),
    proxy_cache_misses: One<Gauge> = gauge("etcd_grpc_proxy_cache_misses_total", "Misses of the proxy's cache; 0 in a server."),
    proxy_events: One<Counter> = counter("etcd_grpc_proxy_events_coalescing_total", "Events the proxy merged; 0 in a server."),
    proxy_watchers: One<Gauge> = gauge("etcd_grpc_proxy_watchers_coalescing_total", "Watchers the proxy merged; 0 in a server."),

    // Scrapes.
    scrapes: Labelled<Counter, 1> = labelled("promhttp_metric_handler_requests_total", "Scrapes by HTTP status.", ["code"]),
    scrapes_in_flight: One<Gauge> = gauge("promhttp_metric_handler_requests_in_flight", "Scrapes that run."),
}

impl Metrics {
    /// Creates the families with the values that members, newcomers and proxies share.
    pub fn of_process(extensive: bool) -> Metrics {
        let metrics = Metrics::empty(extensive);
        metrics.version.with([&version::ETCD.to_string()]).set(1);
        metrics.go_version.with([&version::toolchain()]).set(1);
        // A labelled series is shown only once it has been looked up.
        for code in ["200", "500", "503"] {
            metrics.scrapes.with([code]);
        }
        metrics
    }

    /// Creates a member's metrics. `extensive` adds a duration histogram for every gRPC method.
    pub fn new(member_id: MemberId, gates: &Gates, extensive: bool) -> Metrics {
        let metrics = Metrics::of_process(extensive);
        metrics.id.with([&format!("{member_id:x}")]).set(1);
        for (gate, on) in gates.states() {
            metrics.feature_enabled.with([gate.name, &gate.stage.to_string()]).set(i64::from(on));
        }
        metrics.compact_revision.set(-1);
        metrics.db_open_reads.set(1);
        metrics
    }

    /// Sets the `etcd_cluster_version` series of `version` to 1, and the series of all previous versions to 0.
    pub fn set_cluster_version(&self, version: &str) {
        self.cluster_version.each(|gauge| gauge.set(0));
        self.cluster_version.with([version]).set(1);
    }

    /// Drops the series of removed members. A cluster that replaces its hosts would otherwise gather them without end.
    pub fn forget_peers(&self, is_removed: impl Fn(MemberId) -> bool) {
        let is_gone = |id: &str| u64::from_str_radix(id, 16).map(MemberId).is_ok_and(&is_removed);

        for family in [&self.active_peers, &self.known_peers] {
            family.remove(|[_, id]| is_gone(id));
        }
        self.disconnected_peers.remove(|[_, id]| is_gone(id));
        // The caller sets the series of the alarms that are still raised afterwards.
        self.alarms.remove(|[_, id]| is_gone(id));

        for family in [
            &self.peer_sent_bytes,
            &self.peer_received_bytes,
            &self.peer_sent_failures,
            &self.peer_received_failures,
            &self.snapshot_send_success,
            &self.snapshot_send_failures,
            &self.snapshot_receive_success,
            &self.snapshot_receive_failures,
        ] {
            family.remove(|[id]| is_gone(id));
        }
        for family in [&self.snapshots_sending, &self.snapshots_receiving] {
            family.remove(|[id]| is_gone(id));
        }
        for family in [&self.peer_round_trip, &self.snapshot_send, &self.snapshot_receive] {
            family.remove(|[id]| is_gone(id));
        }
    }

    /// Copies the logger's count of dropped lines.
    pub fn count_dropped_lines(&self) {
        self.log_lines_dropped.with([]).raise(logging::dropped_lines());
        self.audit_lines_dropped.with([]).raise(logging::audit::dropped_lines());
    }

    /// Records the result of one `livez` or `readyz` check.
    pub fn record_check(&self, kind: &str, name: &str, good: bool) {
        self.healthcheck.with([name, kind]).set(i64::from(good));
        self.healthchecks.with([name, if good { "success" } else { "error" }, kind]).increment();
    }

    /// Renders all families, including the statistics in `process`.
    pub fn render(&self, process: &Process) -> String {
        self.render_only(process, |_| true)
    }

    /// Renders only the families that apply to a host without data. The zeros of the others would describe a sick member.
    pub fn render_for_newcomer(&self) -> String {
        self.render_only(&Process::read(), |name| {
            name.starts_with("process_") || ["etcd_server_version", "quorate_auto_waiting"].contains(&name)
        })
    }

    fn render_only(&self, process: &Process, wanted: fn(&str) -> bool) -> String {
        self.scrapes_in_flight.add(1);
        let mut texts: Vec<(&'static str, String)> = self.families().into_iter().map(family::text).collect();
        texts.extend(self.grpc.texts());
        texts.extend(process.texts());
        texts.extend(runtime::texts(process));
        texts.sort_unstable_by_key(|(name, _)| *name);

        self.scrapes_in_flight.add(-1);
        self.scrapes.with(["200"]).increment();
        texts.into_iter().filter(|(name, _)| wanted(name)).map(|(_, text)| text).collect()
    }
}

/// Renders the process statistics and a member's metric families (mostly zero) for the gRPC proxy. Go's proxy also
/// exposes these beside its own metrics.
pub fn render_for_proxy() -> String {
    static METRICS: LazyLock<Metrics> = LazyLock::new(|| Metrics::of_process(false));
    METRICS.count_dropped_lines();
    METRICS.render_only(&Process::read(), |name| {
        !name.starts_with("grpc_") && !name.starts_with("etcd_grpc_proxy_")
    })
}

#[cfg(test)]
mod reference;
#[cfg(test)]
mod tests;
