//! What the rules of a move do to the calls of clients.

use crate::{
    DENIED, LEASE,
    cluster::{Cluster, FOLLOWER, HEARTBEAT_MS, LEADER},
    cluster_with_users,
    leases::{renew_at_once, renewals},
    load::put,
};
use call::CallId;
use messages::moves::{RULES, Rule, Side, Stage};
use proto::{
    Message,
    authpb::{Permission, permission::Type},
    etcdserverpb::{self as pb, compare::CompareResult, request_op::Request, watch_request::RequestUnion},
    keys::KeyRange,
};
use state::State;

const BASE: i64 = 1_000_000;
const MOVED: &str = "etcdserver: prefix moved: \"/a/\" is now served by the cluster at b:2379";
const SWITCHING: &str = "etcdserver: prefix moved: \"/a/\" is being switched to the cluster at b:2379";
const NOT_READY: &str = "etcdserver: prefix not ready: \"/a/\" is being moved to this cluster";
const COMPACTED: &str = "etcdserver: mvcc: required revision has been compacted";

fn txn(compare: Vec<pb::Compare>, operation: Request) -> pb::TxnRequest {
    pb::TxnRequest { compare, success: vec![pb::RequestOp { request: Some(operation) }], failure: Vec::new() }
}

/// A transaction of the tool.
fn movers(put: pb::PutRequest, holds: bool) -> pb::TxnRequest {
    let result = if holds { CompareResult::Equal } else { CompareResult::NotEqual };
    txn(
        vec![pb::Compare { key: RULES.into(), result: result.into(), ..Default::default() }],
        Request::RequestPut(put),
    )
}

fn side(stage: Stage) -> Side {
    if matches!(stage, Stage::Arriving | Stage::Arrived) { Side::Target } else { Side::Source }
}

/// A rule that takes effect only in a key that was created at this revision.
fn rule(prefix: &str, stage: Stage, created: i64) -> pb::PutRequest {
    let rule = Rule { id: side(stage) as u64, stage, endpoints: "b:2379".into(), base: BASE, created };
    let key = side(stage).key(prefix.as_bytes()).into();
    pb::PutRequest { key, value: rule.value().into(), ..Default::default() }
}

fn set_for(cluster: &mut Cluster, prefix: &str, stage: Stage) {
    let found =
        state(cluster, LEADER).moves().get(side(stage), prefix.as_bytes()).map(|found| found.rule.created);
    let created = found.unwrap_or_else(|| {
        cluster.write("Txn", &movers(rule(prefix, stage, 0), true));
        state(cluster, LEADER).revision()
    });
    cluster.write("Txn", &movers(rule(prefix, stage, created), true));
}

fn set(cluster: &mut Cluster, stage: Stage) {
    set_for(cluster, "/a/", stage);
}

fn call(cluster: &mut Cluster, method: &str, request: &impl Message) -> Result<(), String> {
    let call = cluster.send(LEADER, "root", method, request.encode_to_vec());
    cluster.response(call)
}

fn range(prefix: &str, revision: i64) -> pb::RangeRequest {
    let range = KeyRange::prefix(prefix.as_bytes());
    pb::RangeRequest {
        range_end: range.range_end().to_vec().into(),
        key: range.key,
        revision,
        ..Default::default()
    }
}

fn delete(prefix: &str) -> pb::DeleteRangeRequest {
    let pb::RangeRequest { key, range_end, .. } = range(prefix, 0);
    pb::DeleteRangeRequest { key, range_end, prev_kv: false }
}

fn watch(cluster: &mut Cluster, prefix: &str, start_revision: i64) -> CallId {
    let pb::RangeRequest { key, range_end, .. } = range(prefix, 0);
    let create = pb::WatchCreateRequest { key, range_end, start_revision, ..Default::default() };
    let request = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    cluster.send(LEADER, "root", "Watch", request.encode_to_vec())
}

fn last_response(cluster: &Cluster, call: CallId) -> pb::WatchResponse {
    pb::WatchResponse::decode(&cluster.messages[&call].last().unwrap()[..]).unwrap()
}

fn state(cluster: &Cluster, member: usize) -> &State {
    cluster.processes[member].server.member().state()
}

fn pass(cluster: &mut Cluster, seconds: u64) {
    for _ in 0..seconds * 1000 / HEARTBEAT_MS {
        cluster.processes.iter_mut().for_each(|process| process.driver.now += HEARTBEAT_MS);
        cluster.run();
    }
}

/// A cluster with one leased key under `/a/`.
fn leased(ttl: i64) -> Cluster {
    let mut cluster = Cluster::start();
    cluster.write("LeaseGrant", &pb::LeaseGrantRequest { id: LEASE, ttl });
    cluster.write("Put", &pb::PutRequest { lease: LEASE, ..put("/a/k", 1) });
    cluster
}

#[test]
fn a_closed_prefix_refuses_its_calls_and_no_others() {
    for (stage, error) in [(Stage::Fenced, SWITCHING), (Stage::Moved, MOVED), (Stage::Arriving, NOT_READY)] {
        let cluster = &mut leased(100);
        set(cluster, stage);
        let revision = state(cluster, LEADER).revision();
        let nested =
            txn(Vec::new(), Request::RequestTxn(txn(Vec::new(), Request::RequestPut(put("/a/k", 1)))));
        let compare = vec![pb::Compare { key: "/a/k".into(), ..Default::default() }];
        for result in [
            call(cluster, "Put", &put("/a/k", 1)),
            call(cluster, "Put", &pb::PutRequest { lease: LEASE, ..put("/b", 1) }),
            call(cluster, "DeleteRange", &delete("/a/k")),
            call(cluster, "Txn", &nested),
            call(cluster, "Txn", &txn(compare, Request::RequestPut(put("/b", 1)))),
            call(cluster, "Txn", &txn(Vec::new(), Request::RequestRange(range("/a/", 0)))),
            call(cluster, "Range", &range("/a/", 0)),
            call(cluster, "RangeStream", &range("/a/", 0)),
            call(cluster, "LeaseKeepAlive", &pb::LeaseKeepAliveRequest { id: LEASE }),
            call(cluster, "LeaseRevoke", &pb::LeaseRevokeRequest { id: LEASE }),
        ] {
            assert_eq!(result.unwrap_err(), error);
        }
        assert_eq!(state(cluster, LEADER).revision(), revision);

        for wider in ["", "/a", "/b/"] {
            call(cluster, "Range", &range(wider, 0)).unwrap();
        }
        cluster.write("Put", &put("/a", 1));
        cluster.write("Txn", &movers(put("/a/copy", 1), true));
        assert_eq!(call(cluster, "DeleteRange", &delete("/")).is_err(), stage.is_frozen());
    }
}

#[test]
fn a_lagging_member_gets_no_write_past_the_fence() {
    for (stage, error, applied) in [(Stage::Fenced, SWITCHING, 0), (Stage::Moved, MOVED, 1)] {
        let mut cluster = leased(100);
        cluster.follower_is_cut_off = true;
        set(&mut cluster, stage);
        let revision = state(&cluster, LEADER).revision();
        let write = cluster.send(FOLLOWER, "root", "Put", put("/a/k", 2).encode_to_vec());
        cluster.follower_is_cut_off = false;
        assert_eq!(cluster.response::<()>(write).unwrap_err(), error);
        // Once the prefix has left, the entry has the effect that it has in Go etcd.
        assert_eq!(
            [LEADER, FOLLOWER].map(|member| state(&cluster, member).revision()),
            [revision + applied; 2]
        );
    }
}

#[test]
fn a_lagging_member_renews_no_moved_lease() {
    let mut cluster = leased(100);
    cluster.follower_is_cut_off = true;
    set(&mut cluster, Stage::Moved);
    let renewal = cluster.send(
        FOLLOWER,
        "root",
        "LeaseKeepAlive",
        pb::LeaseKeepAliveRequest { id: LEASE }.encode_to_vec(),
    );
    cluster.follower_is_cut_off = false;
    assert_eq!(cluster.response::<()>(renewal).unwrap_err(), MOVED);
}

#[test]
fn a_moved_lease_costs_no_other_on_its_stream() {
    let gone = [(LEASE, 0), (LEASE, 0), (8, 100), (LEASE, 0)];
    for (stage, expected) in
        [(Stage::Moved, &gone[..]), (Stage::Fenced, &[(8, 100)]), (Stage::Arriving, &[(8, 100)])]
    {
        let mut cluster = leased(100);
        cluster.write("LeaseGrant", &pb::LeaseGrantRequest { id: 8, ttl: 100 });
        set(&mut cluster, stage);
        let request = pb::LeaseKeepAliveRequest { id: LEASE }.encode_to_vec();
        let call = cluster.send(LEADER, "root", "LeaseKeepAlive", request);
        renew_at_once(&mut cluster, LEADER, call, [LEASE, 8, LEASE].into_iter());
        pass(&mut cluster, 1);
        assert_eq!(renewals(&cluster, call), expected, "{stage:?}");
    }
}

#[test]
fn a_moved_lease_has_no_time_to_live() {
    for (stage, has_time) in [(Stage::Fenced, true), (Stage::Moved, false)] {
        let mut cluster = leased(100);
        set(&mut cluster, stage);
        let request = pb::LeaseTimeToLiveRequest { id: LEASE, keys: true }.encode_to_vec();
        let call = cluster.send(FOLLOWER, "root", "LeaseTimeToLive", request);
        let lease = cluster.response::<pb::LeaseTimeToLiveResponse>(call).unwrap();
        assert_eq!((lease.ttl > 0, lease.granted_ttl, lease.keys.len()), (has_time, 100, 1));
    }
}

#[test]
fn a_mirror_with_the_same_revisions_does_not_obey_a_rule() {
    let [source, mirror] = &mut [leased(100), leased(100)];
    set(source, Stage::Moved);
    let created = state(source, LEADER).moves().get(Side::Source, b"/a/").unwrap().rule.created;
    for created in [0, created] {
        mirror.write("Txn", &txn(Vec::new(), Request::RequestPut(rule("/a/", Stage::Moved, created))));
    }
    assert_eq!(call(mirror, "Put", &put("/a/k", 1)), Ok(()));
}

#[test]
fn a_frozen_lease_outlasts_its_ttl_and_then_starts_afresh() {
    for stages in [[Stage::Arriving, Stage::Arrived], [Stage::Fenced, Stage::Aborted]] {
        let mut cluster = leased(5);
        set(&mut cluster, stages[0]);
        pass(&mut cluster, 12);
        set(&mut cluster, stages[1]);
        pass(&mut cluster, 4);
        assert!(state(&cluster, LEADER).leases().get(LEASE).is_some());
        pass(&mut cluster, 2);
        assert!(state(&cluster, LEADER).leases().get(LEASE).is_none());
    }
}

#[test]
fn a_watch_ends_at_the_fence_and_a_wider_one_goes_on() {
    let mut cluster = leased(100);
    let [_, wide] = ["/a/", "/"].map(|prefix| watch(&mut cluster, prefix, 0));
    for (stage, watchers) in [(Stage::Copying, 2), (Stage::Fenced, 1)] {
        set(&mut cluster, stage);
        assert_eq!(cluster.processes[LEADER].server.member().hub().watcher_count(), watchers);
    }

    let again = watch(&mut cluster, "/a/k", 0);
    assert_eq!(last_response(&cluster, again).cancel_reason, SWITCHING);
    let repeated = watch(&mut cluster, "/a/k", 0);
    assert_eq!(last_response(&cluster, repeated).compact_revision, state(&cluster, LEADER).revision());
    cluster.write("Put", &put("/b", 1));
    assert_eq!(last_response(&cluster, wide).events.len(), 1);
}

#[test]
fn the_history_of_an_arrived_prefix_begins_with_the_switch() {
    let cluster = &mut Cluster::start();
    cluster.write("Put", &put("/b/k", 1));
    let neighbour = watch(cluster, "/b/", 0);
    // Only the tool's transaction raises the revision, and only if its compare holds. A mirror's copy of a rule does nothing.
    cluster.write("Txn", &movers(rule("/a/", Stage::Arriving, 0), false));
    cluster.write("Put", &rule("/b/", Stage::Arriving, BASE + 1));
    assert_eq!(state(cluster, FOLLOWER).revision(), 3);
    set(cluster, Stage::Arriving);
    cluster.write("Txn", &movers(put("/a/k", 1), true));
    set(cluster, Stage::Arrived);
    let switch = BASE + 4;
    assert_eq!(state(cluster, FOLLOWER).revision(), switch);

    for early in [2, switch - 1] {
        assert_eq!(call(cluster, "Range", &range("/a/", early)).unwrap_err(), COMPACTED);
        let watcher = watch(cluster, "/a/", early);
        assert_eq!(last_response(cluster, watcher).compact_revision, switch);
    }
    // A lock's waiter and its holder name revisions of the source.
    for (revision, expected) in [(2, Err(COMPACTED.to_owned())), (BASE + 1, Ok(()))] {
        let waiter = pb::RangeRequest { max_create_revision: revision, ..range("/a/", 0) };
        let target_union = Some(pb::compare::TargetUnion::CreateRevision(revision));
        let holder = txn(
            vec![pb::Compare { key: "/a/k".into(), target_union, ..Default::default() }],
            Request::RequestRange(range("/b/", 0)),
        );
        assert_eq!(
            [call(cluster, "Range", &waiter), call(cluster, "Txn", &holder)],
            [expected.clone(), expected]
        );
    }
    call(cluster, "Range", &range("/a/", switch)).unwrap();
    call(cluster, "Range", &range("/b/", 2)).unwrap();
    cluster.write("Put", &put("/b/k", 2));
    assert_eq!(last_response(cluster, neighbour).events.len(), 1);
    assert!(cluster.processes.iter().all(|process| process.server.member().has_snapshot_past_moves()));
}

#[test]
fn the_newest_rule_decides() {
    let cluster = &mut Cluster::start();
    let is_open =
        |cluster: &mut Cluster| ["/a/k", "/a/e/k"].map(|key| call(cluster, "Put", &put(key, 1)).is_ok());
    for (prefix, stage, expected) in [
        ("/a/", Stage::Finished, [false, false]),
        ("/a/e/", Stage::Arrived, [false, true]),
        ("/a/e/", Stage::Copying, [false, true]),
        ("/a/", Stage::Arrived, [true, true]),
        ("/a/e/", Stage::Moved, [true, false]),
    ] {
        set_for(cluster, prefix, stage);
        assert_eq!(is_open(cluster), expected, "{prefix} {stage:?}");
    }
    cluster.write("DeleteRange", &delete("quorate/moves/"));
    assert_eq!(is_open(cluster), [true, true]);
}

#[test]
fn only_root_acts_as_the_tool() {
    let mut cluster = cluster_with_users();
    let perm =
        Some(Permission { perm_type: Type::Readwrite.into(), key: "\0".into(), range_end: "\0".into() });
    cluster.write("RoleGrantPermission", &pb::AuthRoleGrantPermissionRequest { name: "alice".into(), perm });
    set(&mut cluster, Stage::Moved);
    for (method, request) in [
        ("Put", rule("/b/", Stage::Fenced, 0).encode_to_vec()),
        ("Txn", movers(put("/a/k", 1), true).encode_to_vec()),
        ("DeleteRange", delete("quorate/").encode_to_vec()),
    ] {
        let call = cluster.send(LEADER, "alice", method, request);
        assert_eq!(cluster.response::<()>(call).unwrap_err(), DENIED, "{method}");
    }
}
