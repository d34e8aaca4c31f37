//! The limits on the bytes that key prefixes store.

use crate::{
    DENIED, LEASE,
    cluster::{Cluster, FOLLOWER, LEADER},
    cluster_with_users,
    load::{get_as, put, top},
};
use call::{CallId, Event};
use member::proposal::Payload;
use messages::limits::{Report, is_recent};
use proto::{
    Message,
    authpb::{Permission, permission::Type},
    etcdserverpb::{self as pb, request_op::Request},
    v3lockpb::LockRequest,
};

/// With a key of 4 bytes, a put of this value counts as 1,000 bytes.
const VALUE_BYTES: usize = 1000 - 256 - 4;

fn rule(prefix: &str, size: &str) -> pb::PutRequest {
    pb::PutRequest { value: size.to_owned().into(), ..put(&format!("quorate/limits/{prefix}"), 0) }
}

fn call(cluster: &mut Cluster, user: &str, method: &str, request: &impl Message) -> Result<(), String> {
    let call = cluster.send(LEADER, user, method, request.encode_to_vec());
    cluster.response(call)
}

fn try_put(cluster: &mut Cluster, key: &str) -> Result<(), String> {
    call(cluster, "root", "Put", &put(key, VALUE_BYTES))
}

fn delete(prefix: &str) -> pb::DeleteRangeRequest {
    let range = proto::keys::KeyRange::prefix(prefix.as_bytes());
    pb::DeleteRangeRequest { range_end: range.range_end().to_vec().into(), key: range.key, prev_kv: false }
}

fn txn(success: Vec<Request>, failure: Vec<Request>) -> pb::TxnRequest {
    let [success, failure] = [success, failure]
        .map(|ops| ops.into_iter().map(|request| pb::RequestOp { request: Some(request) }).collect());
    pb::TxnRequest { compare: Vec::new(), success, failure }
}

fn report(cluster: &mut Cluster) -> Report {
    serde_json::from_value(get_as(cluster, "root", "/quorate/limits", "").1).unwrap()
}

fn uses(cluster: &mut Cluster) -> Vec<(String, u64)> {
    report(cluster)
        .uses
        .into_iter()
        .map(|row| (row.prefix.trim_matches('"').to_owned(), row.used_bytes))
        .collect()
}

fn compact(cluster: &mut Cluster) {
    let revision = cluster.processes[LEADER].server.member().state().revision();
    cluster.write("Compact", &pb::CompactionRequest { revision, physical: true });
}

fn grant(cluster: &mut Cluster, prefix: &str) {
    let pb::DeleteRangeRequest { key, range_end, .. } = delete(prefix);
    let perm = Some(Permission { perm_type: Type::Readwrite as i32, key, range_end });
    cluster.write("RoleGrantPermission", &pb::AuthRoleGrantPermissionRequest { name: "alice".into(), perm });
}

#[test]
fn new_keys_stop_first_and_room_returns_with_a_compaction() {
    let mut cluster = Cluster::start();
    (0..4).for_each(|n| try_put(&mut cluster, &format!("/a/{n}")).unwrap());
    cluster.write("Put", &rule("/a/", "10kB"));
    (4..9).for_each(|n| try_put(&mut cluster, &format!("/a/{n}")).unwrap());

    assert_eq!(
        try_put(&mut cluster, "/a/9").unwrap_err(),
        "etcdserver: prefix limit reached: the prefix \"/a/\" takes no new keys from 90 % of its limit of 10kB; \
         deleting keys frees room only after a compaction"
    );
    let lock = LockRequest { name: "/a/lock".into(), lease: 0 };
    assert!(call(&mut cluster, "root", "Lock", &lock).unwrap_err().contains("takes no new keys"));
    try_put(&mut cluster, "/a/0").unwrap();
    assert!(
        try_put(&mut cluster, "/a/0").unwrap_err().contains("the prefix \"/a/\" above its limit of 10kB")
    );
    try_put(&mut cluster, "/b/0").unwrap();
    assert_eq!(report(&mut cluster).uses[0].refusals, 3);
    assert!(cluster.processes[LEADER].server.member().state().alarms().is_empty());

    cluster.write("Txn", &txn(vec![Request::RequestDeleteRange(delete("/a/"))], Vec::new()));
    assert_eq!(uses(&mut cluster), [("/a/".into(), 10_000)]);
    try_put(&mut cluster, "/a/0").unwrap_err();
    compact(&mut cluster);
    try_put(&mut cluster, "/a/0").unwrap();
    assert_eq!(uses(&mut cluster), [("/a/".into(), 1000)]);
}

#[test]
fn a_folder_has_the_limit_of_its_own_rule_or_of_the_wildcard_and_of_all_around_it() {
    let mut cluster = Cluster::start();
    for (prefix, size) in [("/*/", "2kB"), ("/b/", "unlimited"), ("/", "7kB")] {
        cluster.write("Put", &rule(prefix, size));
    }
    let mut fill = |key| (0..).take_while(|_| try_put(&mut cluster, key).is_ok()).count();
    assert_eq!([fill("/a/k"), fill("/c/k"), fill("/b/k")], [2, 2, 3]);
    assert!(try_put(&mut cluster, "/flat").unwrap_err().contains("prefix \"/\" above"));

    cluster.write("DeleteRange", &delete("quorate/limits//b/"));
    let expected = [("/b/", 3000), ("/", 7000), ("/a/", 2000), ("/c/", 2000)];
    assert_eq!(uses(&mut cluster), expected.map(|(prefix, bytes)| (prefix.to_owned(), bytes)));
}

#[test]
fn a_separate_prefix_counts_against_its_own_rule_alone() {
    let mut cluster = Cluster::start();
    let expect = |cluster: &mut Cluster, expected: &[(&str, u64)]| {
        let mut found = uses(cluster);
        found.sort();
        assert_eq!(found.iter().map(|(prefix, bytes)| (&prefix[..], *bytes)).collect::<Vec<_>>(), expected);
    };
    cluster.write("Put", &rule("/*/", "3500B"));
    ["/a/l/", "/a/k", "/a/k"].into_iter().for_each(|key| try_put(&mut cluster, key).unwrap());
    cluster.write("Put", &rule("/*/l/", "5kB separate"));
    expect(&mut cluster, &[("/a/", 2000), ("/a/l/", 1001)]);

    let mut fill = |key| (0..).take_while(|_| try_put(&mut cluster, key).is_ok()).count();
    assert_eq!([fill("/a/k"), fill("/a/l/"), fill("/b/l/")], [1, 3, 4]);

    // A rule of its own changes the folder's limit, and the folder stays separate.
    cluster.write("Put", &rule("/a/l/", "6kB"));
    try_put(&mut cluster, "/a/l/").unwrap();
    expect(&mut cluster, &[("/a/", 3000), ("/a/l/", 5005), ("/b/l/", 4004)]);

    cluster.write("DeleteRange", &delete("quorate/limits//*/l/"));
    expect(&mut cluster, &[("/a/", 8005), ("/a/l/", 5005), ("/b/", 4004)]);
}

#[test]
fn a_refused_folder_is_reported_although_it_stores_nothing() {
    let mut cluster = Cluster::start();
    cluster.write("Put", &rule("/*/", "2kB"));
    try_put(&mut cluster, "/a/k").unwrap();
    call(&mut cluster, "root", "Put", &put("/b/k", 2000)).unwrap_err();
    let first = report(&mut cluster).uses.remove(0);
    assert_eq!((&first.prefix[..], first.refusals, is_recent(first.refused_age_ms)), ("\"/b/\"", 1, true));

    cluster.write("Put", &rule("/b/", "3kB"));
    let last = report(&mut cluster).uses.remove(1);
    assert_eq!((&last.prefix[..], last.refusals, last.refused_age_ms), ("\"/b/\"", 1, None));
}

#[test]
fn a_transaction_is_charged_for_its_worse_branch_and_a_kept_value_again() {
    let mut cluster = Cluster::start();
    cluster.write("Put", &rule("/a/", "3500B"));
    let puts = |keys: std::ops::Range<u8>| {
        keys.map(|n| Request::RequestPut(put(&format!("/a/{n}"), VALUE_BYTES))).collect::<Vec<_>>()
    };
    let nested = |keys| [puts(0..1), vec![Request::RequestTxn(txn(Vec::new(), puts(keys)))]].concat();

    call(&mut cluster, "root", "Txn", &txn(Vec::new(), nested(1..4))).unwrap_err();
    call(&mut cluster, "root", "Txn", &txn(puts(0..2), nested(1..3))).unwrap();

    let again = pb::PutRequest { ignore_value: true, ..put("/a/0", 0) };
    call(&mut cluster, "root", "Put", &again).unwrap();
    call(&mut cluster, "root", "Put", &again).unwrap_err();
    assert_eq!(uses(&mut cluster), [("/a/".into(), 3000)]);
}

#[test]
fn a_burst_waits_for_its_share_and_is_refused_only_at_the_limit() {
    let mut cluster = Cluster::start();
    cluster.write("Put", &rule("/a/", "50kB"));
    cluster.write("Put", &put("/a/k", VALUE_BYTES));

    // The follower applies nothing, so its writes stay in flight.
    cluster.follower_is_cut_off = true;
    let calls: Vec<CallId> = (0..80)
        .map(|_| cluster.send(FOLLOWER, "root", "Put", put("/a/k", VALUE_BYTES).encode_to_vec()))
        .collect();
    assert_eq!(uses(&mut cluster), [("/a/".into(), 6000)]);

    cluster.follower_is_cut_off = false;
    let written: Vec<bool> = calls.into_iter().map(|call| cluster.response::<()>(call).is_ok()).collect();
    assert_eq!(written, (0..80).map(|n| n < 49).collect::<Vec<_>>());
    assert_eq!(uses(&mut cluster), [("/a/".into(), 50_000)]);
}

#[test]
fn a_lost_write_does_not_keep_its_room() {
    let mut cluster = Cluster::start();
    cluster.write("Put", &rule("/a/", "2kB"));
    cluster.leader_is_cut_off = true;
    let lost = cluster.send(FOLLOWER, "root", "Put", put("/a/k", VALUE_BYTES).encode_to_vec());
    cluster.leader_is_cut_off = false;
    cluster.response::<()>(lost).unwrap_err();

    let mut attempt = || {
        let call = cluster.send(FOLLOWER, "root", "Put", put("/a/k", VALUE_BYTES).encode_to_vec());
        cluster.response::<()>(call).is_ok()
    };
    assert!(attempt() || attempt());
}

#[test]
fn only_root_changes_rules_and_only_valid_ones() {
    let mut cluster = cluster_with_users();
    grant(&mut cluster, "");
    call(&mut cluster, "alice", "DeleteRange", &delete("")).unwrap();
    cluster.write("Put", &rule("/a/", "2kB"));

    let nested = txn(
        Vec::new(),
        vec![Request::RequestTxn(txn(vec![Request::RequestPut(rule("/a/", "1GB"))], Vec::new()))],
    );
    assert_eq!(call(&mut cluster, "alice", "Put", &rule("/a/", "1GB")).unwrap_err(), DENIED);
    assert_eq!(call(&mut cluster, "alice", "Txn", &nested).unwrap_err(), DENIED);
    for prefix in ["", "q", "quorate/limits//a/"] {
        assert_eq!(call(&mut cluster, "alice", "DeleteRange", &delete(prefix)).unwrap_err(), DENIED);
    }
    call(&mut cluster, "alice", "DeleteRange", &delete("/")).unwrap();

    for (invalid, reason) in [
        (rule("/a/", "much"), "neither a number"),
        (rule("/a/*", "1GB"), "`*` may only"),
        (pb::PutRequest { lease: LEASE, ..rule("/a/", "1GB") }, "takes no lease"),
        (pb::PutRequest { ignore_value: true, ..rule("/a/", "") }, "written whole"),
    ] {
        let error = call(&mut cluster, "root", "Put", &invalid).unwrap_err();
        assert!(error.starts_with("etcdserver: invalid limit") && error.contains(reason), "{error}");
    }
    assert_eq!(report(&mut cluster).rules[0].limit_bytes, Some(2000));
}

#[test]
fn a_stranger_learns_nothing_about_a_prefix() {
    let mut cluster = cluster_with_users();
    grant(&mut cluster, "/b/");
    cluster.write("Put", &rule("/*/", "2kB"));
    for key in ["/a/k", "/a/k", "/b/k"] {
        try_put(&mut cluster, key).unwrap();
    }

    assert_eq!(call(&mut cluster, "alice", "Put", &put("/a/k", 0)).unwrap_err(), DENIED);
    assert_eq!(report(&mut cluster).uses[0].refusals, 0);
    let mut ask =
        |prefix: &str| get_as(&mut cluster, "alice", "/quorate/limits", &format!("prefix=\"{prefix}\""));
    assert_eq!([ask("/a/").0, ask("/").0, ask("").0], [403; 3]);
    let own: Report = serde_json::from_value(ask("/b/").1).unwrap();
    assert_eq!(own.uses.iter().map(|row| &row.prefix[..]).collect::<Vec<_>>(), ["\"/b/\""]);
}

/// A Go member proposes whatever it receives.
#[test]
fn what_comes_through_a_go_member_is_applied_and_counted() {
    let mut cluster = Cluster::start();
    cluster.write("Put", &rule("/a/", "2kB"));
    cluster.write("Put", &rule("/b/", "2kB"));
    for request in [put("/a/k", 9000), rule("/b/", "much")] {
        cluster.processes[FOLLOWER]
            .server
            .member_mut()
            .propose(Payload::Put(&request.encode_to_vec()))
            .unwrap();
        cluster.run();
    }

    assert_eq!(uses(&mut cluster), [("/a/".into(), 9260)]);
    assert_eq!(report(&mut cluster).ignored[0].prefix, "\"/b/\"");
    call(&mut cluster, "root", "Put", &put("/b/k", 9000)).unwrap();
    cluster.write("DeleteRange", &delete("quorate/limits/"));
    assert!(cluster.processes[LEADER].server.member().state().limits().is_empty());
}

#[test]
fn top_names_who_holds_watchers_and_whose_compaction_is_refused() {
    let mut cluster = cluster_with_users();
    let connected = [1, 2].map(|connection| Event::Connected { connection, peer: None });
    cluster.processes[LEADER].driver.client_events.extend(connected);
    let create = pb::WatchCreateRequest { key: "own".into(), ..Default::default() };
    let watch =
        pb::WatchRequest { request_union: Some(pb::watch_request::RequestUnion::CreateRequest(create)) };
    call(&mut cluster, "alice", "Watch", &watch).unwrap();
    assert_eq!(top(&mut cluster).refused_compaction, None);

    let compactor = txn(vec![Request::RequestPut(put("compact_rev_key", 1))], Vec::new());
    assert_eq!(call(&mut cluster, "alice", "Txn", &compactor).unwrap_err(), DENIED);
    let report = top(&mut cluster);
    let held: Vec<_> = report
        .holders
        .iter()
        .map(|it| (it.client.user.as_deref(), it.held.watchers, it.held.connections))
        .collect();
    assert_eq!(held, [(Some("alice"), 1, 1), (None, 0, 1)]);
    assert_eq!(report.refused_compaction.unwrap().client.user.as_deref(), Some("alice"));
    assert_eq!(report.clients.iter().map(|row| row.counts.refused).sum::<u64>(), 1);

    cluster.processes[LEADER].driver.client_events.push(Event::Disconnected { connection: 2 });
    cluster.run();
    assert_eq!(top(&mut cluster).holders.iter().map(|it| it.held.connections).sum::<usize>(), 1);
}
