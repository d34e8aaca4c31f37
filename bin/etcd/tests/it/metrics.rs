//! Checks that each metric family in `contract/metrics.tsv` changes when a suitable event happens.
//!
//! A `parts` argument selects families: it is a whitespace-separated list of substrings of their names.

use crate::{
    free_ports, get,
    node::{Node, eventually, gateway},
    url,
};
use kit::{
    Family,
    Signal::{SIGCONT, SIGKILL},
    http::{Endpoint, Request},
};
use proto::{Message as _, raftpb};
use std::{collections::BTreeSet, thread, time::Duration};

const CONTRACT: &str = include_str!("../../../../contract/metrics.tsv");

/// Prefixes of families that are not checked: there is no Go runtime or v2 store, and the proxy's families change only
/// in a proxy.
const CONSTANT: [&str; 3] = ["go_", "etcd_debugging_store_", "etcd_grpc_proxy_"];
/// Gauges that are not checked, because they are 1 for only a few milliseconds, which a scrape may miss.
const MOMENTARY: [&str; 2] = ["etcd_disk_defrag_inflight", "etcd_server_snapshot_apply_in_progress_total"];

const FLAGS: &str = " --metrics=extensive --snapshot-count=10 --snapshot-catchup-entries=1 --warning-apply-duration=1ns \
                     --watch-progress-notify-interval=100ms --strict-reconfig-check=false";

/// The families that the test has not yet seen change.
struct Unmoved(BTreeSet<&'static str>);

impl Unmoved {
    /// Waits until `moved` is true for each family selected by `parts`, and removes those families from the set.
    #[track_caller]
    fn expect(&mut self, node: &Node, parts: &str, moved: impl Fn(&str, &Family) -> bool) {
        let mut waiting = self.0.clone();
        waiting.retain(|name| parts.split_whitespace().any(|part| name.contains(part)));
        self.0.retain(|name| !waiting.contains(name));
        eventually(|| {
            let now = node.metrics().families;
            waiting.retain(|name| !now.get(*name).is_some_and(|family| moved(name, family)));
            waiting.is_empty().then_some(()).ok_or(format!("{waiting:?} move"))
        });
    }

    /// Expects the families to have become nonzero since the member started.
    #[track_caller]
    fn since_start(&mut self, node: &Node, parts: &str) {
        self.expect(node, parts, |_, family| family.series.values().any(|value| *value != 0.0));
    }

    /// Runs `event`, and expects it to change the families selected by `parts`.
    #[track_caller]
    fn by<T>(&mut self, node: &Node, parts: &str, event: impl FnOnce() -> T) -> T {
        let before = node.metrics().families;
        let result = event();
        self.expect(node, parts, |name, family| before.get(name) != Some(family));
        result
    }
}

fn put(node: &Node, times: usize, base64_bytes: usize) {
    let body = format!(r#"{{"key":"YQ==","value":"{}"}}"#, "A".repeat(base64_bytes));
    (0..times).for_each(|_| drop(node.post("kv/put", &body)));
}

#[test]
fn every_metric_has_an_event_that_moves_it() {
    let rows = CONTRACT.lines().filter(|line| !line.starts_with('#')).skip(1);
    let names = rows
        .filter_map(|row| row.split('\t').next())
        .filter(|name| *name != "up" && !MOMENTARY.contains(name));
    let mut left =
        Unmoved(names.filter(|name| !CONSTANT.iter().any(|prefix| name.starts_with(prefix))).collect());
    let a = Node::start("metrics-a", free_ports(), FLAGS);
    left.since_start(&a, "_leader _version server_id feature_enabled quota_backend os_fd process_ promhttp");
    keys(&mut left, &a);
    watches(&mut left, &a);
    maintenance(&mut left, &a);
    let b = learner(&mut left, &a);
    silence(&mut left, &a, &b);
    assert_eq!(left.0, BTreeSet::new());
}

fn keys(left: &mut Unmoved, a: &Node) {
    let written = "proposals_committed proposals_applied request_duration apply_duration slow_apply client_ grpc_server_ wal_ \
                   backend_commit _put_ mvcc_keys current_revision db_total_size snap_save etcd_snap_fsync";
    left.by(a, written, || put(a, 30, 4000));
    left.by(a, "_range_", || a.post("kv/range", r#"{"key":"YQ=="}"#));
    let txn = r#"{"success":[{"request_put":{"key":"Yg=="}},{"request_delete_range":{"key":"YQ=="}}]}"#;
    left.by(a, "mvcc_txn mvcc_delete", || a.post("kv/txn", txn));
    left.by(a, "compact", || a.post("kv/compaction", r#"{"revision":30}"#));
    left.by(a, "lease_granted lease_ttl", || a.post("lease/grant", r#"{"ID":1,"TTL":600}"#));
    left.by(a, "lease_renewed", || a.post("lease/keepalive", r#"{"ID":1}"#));
    left.by(a, "lease_expired lease_revoked", || a.post("lease/grant", r#"{"TTL":1}"#));
    left.by(a, "auth_revision", || a.post("auth/role/add", r#"{"name":"r"}"#));
}

fn watches(left: &mut Unmoved, a: &Node) {
    let watch = |key: &str| {
        let create = format!(r#"{{"create_request":{{"key":"{key}","progress_notify":true}}}}"#);
        a.endpoint().send(gateway("watch", &create))
    };
    let _unread = left.by(a, "mvcc_watch control_stream loop_progress", || watch("YQ==").unwrap());
    left.by(a, "mvcc_events loop_watch_stream", || put(a, 1, 4));
    // Write more than the socket buffers hold.
    left.by(a, "pending_events slow_watcher", || put(a, 40, 1 << 20));
    left.by(a, "stream_failures", || watch(&"A".repeat(3 << 20)).unwrap());
}

fn maintenance(left: &mut Unmoved, a: &Node) {
    let get = |path: &str| get(a.ports[0], path);
    let alarm =
        |action: &str| a.post("maintenance/alarm", &format!(r#"{{"action":"{action}","alarm":"NOSPACE"}}"#));
    left.by(a, "mvcc_hash", || ["maintenance/hash", "maintenance/hashkv"].map(|path| a.post(path, "")));
    left.by(a, "backend_defrag", || a.post("maintenance/defragment", ""));
    left.by(a, "health_success healthcheck", || ["/health", "/livez"].map(get));
    left.by(a, "alarms health_failures", || (alarm("ACTIVATE"), get("/health")));
    alarm("DEACTIVATE");
    let unread_backup = a.endpoint().send(gateway("maintenance/snapshot", "")).unwrap();
    left.expect(a, "open_read", |_, family| {
        put(a, 1, 4);
        family.series.values().any(|value| *value != 1.0)
    });

    // An abandoned snapshot counts like a complete one.
    drop(unread_backup);
    await_snapshots(a, 1.0);
}

fn await_snapshots(node: &Node, count: f64) {
    eventually(|| match node.metrics().value("etcd_disk_backend_snapshot_duration_seconds_count") {
        Some(value) if value == count => Ok(()),
        other => Err(format!("{other:?} snapshots")),
    });
}

#[test]
fn a_saved_snapshot_is_counted() {
    let node = Node::start("a", free_ports(), "");
    put(&node, 1, 4);

    node.endpoint().request(gateway("maintenance/snapshot", "")).unwrap();
    await_snapshots(&node, 1.0);
}

/// A second member joins by snapshot, and is promoted.
fn learner(left: &mut Unmoved, a: &Node) -> Node {
    let ports = free_ports();
    let add = format!(r#"{{"peerURLs":["{}"],"isLearner":true}}"#, url(ports[1]));
    let added = left.by(a, "known_peers peer_sent_failures", || a.post("cluster/member/add", &add));
    let promote = || a.try_post("cluster/member/promote", &format!(r#"{{"ID":{}}}"#, added["member"]["ID"]));
    assert!(left.by(a, "promote_failures", promote).is_err());
    put(a, 200, 4);
    transport_failures(left, a, &added);
    let others = format!(",metrics-a={} --initial-cluster-state=existing", url(a.ports[1]));
    let joined = "active_peers peer_sent_bytes peer_received_bytes round_trip send_success send_total backend_snapshot";
    let b = left.by(a, joined, || Node::start("metrics-b", ports, &others));
    left.since_start(&b, "is_learner receive_success receive_total snap_db");
    // The gauge is back at 0 by now. Check only that its series exists: receiving a snapshot creates the series.
    left.expect(&b, "receive_inflights", |_, family| !family.series.is_empty());
    left.by(a, "heartbeat_send", || {
        a.member.process.pause().unwrap();
        thread::sleep(Duration::from_millis(300));
        a.member.signal(SIGCONT);
    });
    left.by(a, "promote_successes", || eventually(promote));
    b
}

/// Causes transport failures by posting to `a`'s peer port as the `added` member, which is not running yet.
fn transport_failures(left: &mut Unmoved, a: &Node, added: &serde_json::Value) {
    let number = |path: &str| -> Option<u64> { added.pointer(path)?.as_str()?.parse().ok() };
    let [cluster, to, term, from] =
        ["/header/cluster_id", "/header/member_id", "/header/raft_term", "/member/ID"]
            .map(|path| number(path).expect(path));
    let post = |path: &str, body: &[u8]| {
        let request = Request::from(format!("POST {path}"))
            .header("X-Etcd-Cluster-ID", format_args!("{cluster:x}"))
            .header("X-Server-From", format_args!("{from:x}"))
            .header("X-Server-Version", "3.7.0");
        Endpoint::loopback(a.ports[1]).request(request.body(body)).unwrap()
    };
    left.by(a, "peer_received_failures", || post("/raft", b"no message"));
    left.by(a, "snapshot_receive_failures", || post("/raft/snapshot", b"no message"));
    // A heartbeat response makes the leader ask where the member's log ends. An empty log then gets a snapshot.
    let kind = Some(raftpb::MessageType::MsgHeartbeatResp as i32);
    let alive = raftpb::Message {
        r#type: kind,
        to: Some(to),
        from: Some(from),
        term: Some(term),
        ..Default::default()
    };
    left.by(a, "snapshot_send_failures send_inflights", || {
        eventually(|| {
            let last =
                a.metrics().matching("proposals_committed_total").map(|(_, index)| index as u64).next();
            let kind = Some(raftpb::MessageType::MsgAppResp as i32);
            let empty = raftpb::Message { r#type: kind, index: last, reject: Some(true), ..alive.clone() };
            post("/raft", &alive.encode_to_vec());
            post("/raft", &empty.encode_to_vec());

            let has_failed = a.metrics().matching("snapshot_send_failures").any(|(_, count)| count > 0.0);
            has_failed.then_some(()).ok_or("a snapshot fails".to_owned())
        })
    });
}

/// Pauses member `b`, so that `a` loses its quorum, and sends `a` a write and two reads. The first read is aborted; the
/// second finds no leader. Then kills `b`.
fn silence(left: &mut Unmoved, a: &Node, b: &Node) {
    let ask = |path: &str| a.endpoint().send(gateway(&format!("kv/{path}"), r#"{"key":"YQ=="}"#)).unwrap();
    let _open = left.by(a, "proposals_pending proposals_failed read_indexes_failed", || {
        b.member.process.pause().unwrap();
        (ask("put"), ask("range"))
    });
    left.by(a, "slow_read_indexes", || ask("range"));
    b.member.signal(SIGKILL);
    left.since_start(a, "disconnected");
}
