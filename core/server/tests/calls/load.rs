//! The routes that show what fills and loads a member.

use crate::{
    cluster::{Cluster, LEADER},
    cluster_with_users,
};
use call::{CallId, Event, HttpRequest, Metadata, Origin};
use messages::top::{Counts, Report, Row};
use proto::{
    Message,
    etcdserverpb::{self as pb, request_op::Request, watch_request::RequestUnion},
    method::Rpc,
};
use serde_json::{Value, json};
use server::{Port, Route, RouteReply, RouteRequest};

/// Returns the status and the body of root's request.
fn get(cluster: &mut Cluster, path: &str, query: &str) -> (u16, Value) {
    get_as(cluster, "root", path, query)
}

pub fn get_as(cluster: &mut Cluster, user: &str, path: &str, query: &str) -> (u16, Value) {
    let method = "GET".into();
    let path = path.into();
    let query = query.into();
    let http = &HttpRequest { method, path, query, headers: Vec::new(), body: Default::default() };
    let origin = &Origin { common_name: Some(user.into()), ..Origin::default() };
    let route = Route::find(Port::Client, &http.path).unwrap();
    let port = Port::Client;
    match cluster.processes[LEADER].server.serve_route(route, &RouteRequest { token: 1, port, origin, http })
    {
        RouteReply::Now(response) => {
            (response.status, serde_json::from_slice(&response.body).unwrap_or_default())
        }
        reply => panic!("{reply:?}"),
    }
}

pub fn top(cluster: &mut Cluster) -> Report {
    serde_json::from_value(get(cluster, "/quorate/top", "").1).unwrap()
}

fn counts(rows: &[Row<String>], name: &str) -> Counts {
    rows.iter().find(|row| row.name.as_deref() == Some(name)).map(|row| row.counts).unwrap_or_default()
}

pub fn put(key: &str, value_bytes: usize) -> pb::PutRequest {
    pb::PutRequest { key: key.to_owned().into(), value: vec![7; value_bytes].into(), ..Default::default() }
}

fn begin(cluster: &mut Cluster, query: &str) -> String {
    let (status, body) = get(cluster, "/quorate/usage", query);
    assert_eq!(status, 202);
    format!("walk={}", body["walk"].as_str().unwrap())
}

fn finish(cluster: &mut Cluster, walk: &str) -> (u16, Value) {
    let mut poll = |_| {
        cluster.run();
        Some(get(cluster, "/quorate/usage", walk)).filter(|(status, _)| *status != 202)
    };
    (0..100).find_map(&mut poll).expect("the walk ends")
}

#[test]
fn a_walk_of_several_slices_sums_the_state_at_its_start() {
    let mut cluster = Cluster::start();
    for round in 0..30 {
        let operation = |n| pb::RequestOp {
            request: Some(Request::RequestPut(put(&format!("/a/{}/{:02}{n:02}", n % 2, round % 20), 1))),
        };
        cluster.write(
            "Txn",
            &pb::TxnRequest { success: (0..100).map(operation).collect(), ..Default::default() },
        );
    }
    cluster.write("Put", &put("/b", 1));
    cluster.write("DeleteRange", &pb::DeleteRangeRequest { key: "/a/1/0001".into(), ..Default::default() });
    let walk = begin(&mut cluster, "prefix=%22/a/%22&depth=1&limit=5");
    cluster.write(
        "DeleteRange",
        &pb::DeleteRangeRequest { key: "/".into(), range_end: "0".into(), ..Default::default() },
    );
    let sums = |keys, versions, bytes| json!({"keys": keys, "live_bytes": keys * 10, "history_versions": versions, "history_bytes": bytes});
    let groups = json!([["\"/a/1/\"", sums(999, 502, 5019)], ["\"/a/0/\"", sums(1000, 500, 5000)]]);
    let expected =
        json!({"revision": 33, "groups": groups, "total": sums(1999, 1002, 10_019), "exact": true});
    assert_eq!(finish(&mut cluster, &walk), (200, expected));
    assert_eq!(get(&mut cluster, "/quorate/usage", &walk).0, 410);
}

#[test]
fn walks_are_limited_and_end_without_their_client() {
    let mut cluster = Cluster::start();
    let query = "prefix=%22%22&depth=1&limit=1";
    for bad in
        ["", "prefix=a&depth=1&limit=1", "prefix=%22%22&depth=0&limit=1", "prefix=%22%22&depth=1&limit=1001"]
    {
        assert_eq!(get(&mut cluster, "/quorate/usage", bad).0, 400, "{bad}");
    }
    let long = format!("prefix=%22{}%22&depth=1&limit=1", "k".repeat(1025));
    assert_eq!(get(&mut cluster, "/quorate/usage", &long).0, 400);
    let walks = [begin(&mut cluster, query), begin(&mut cluster, query)];
    assert_eq!(get(&mut cluster, "/quorate/usage", query).0, 429);
    cluster.turn_ms = 100;
    (0..50).for_each(|_| cluster.run());
    begin(&mut cluster, query);
    assert_eq!(get(&mut cluster, "/quorate/usage", &walks[0]).0, 410);
}

#[test]
fn calls_and_events_count_for_their_client_prefix_and_method() {
    let mut cluster = cluster_with_users();
    let create = pb::WatchCreateRequest { key: "/a/".into(), range_end: "/a0".into(), ..Default::default() };
    let watch = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    cluster.send(LEADER, "root", "Watch", watch.encode_to_vec());
    cluster.write("Put", &put("/a/b/c/d", 5000));
    cluster.send(LEADER, "alice", "Put", put("own", 1).encode_to_vec());
    let report = top(&mut cluster);
    let prefix = counts(&report.prefixes, "\"/a/b/\"");
    let watched = counts(&report.methods, "Watch");
    assert_eq!(prefix.calls, 1, "{prefix:?}");
    assert!((5000..5100).contains(&prefix.bytes_in), "{prefix:?}");
    assert!((5000..5200).contains(&prefix.bytes_out), "{prefix:?}");
    assert_eq!(watched.calls, 1, "{watched:?}");
    assert!(watched.bytes_out > 5000, "{watched:?}");
    let alice = report.clients.iter().find(|row| row.name.as_ref().unwrap().user.as_deref() == Some("alice"));
    assert_eq!((alice.unwrap().counts.calls, counts(&report.methods, "Put").calls), (1, 2));
    assert_eq!((report.watchers, report.watch_streams, report.leases), (1, 1, 1));

    cluster.turn_ms = 100;
    (0..120).for_each(|_| cluster.run());
    assert_eq!(top(&mut cluster).methods, []);
    cluster.write("Put", &put("slow", 1));
    let slowest = &top(&mut cluster).slowest[0];
    assert_eq!(slowest.key, "\"slow\"", "{slowest:?}");
    assert!(slowest.took_ms >= 100, "{slowest:?}");
}

/// Every tenth call has another prefix, which a sample at fixed intervals could miss.
#[test]
fn a_busy_turn_is_estimated_and_a_list_in_it_is_counted() {
    let mut cluster = Cluster::start();
    let method = Rpc::ALL.iter().position(|rpc| *rpc == Rpc::Range).unwrap();
    for stream in 0..50_000 {
        let (key, end) = match stream {
            777 => ("/list/", "/list0"),
            _ => (if stream % 10 == 0 { "/rare/k" } else { "/usual/k" }, ""),
        };
        let request = pb::RangeRequest {
            key: key.into(),
            range_end: end.into(),
            serializable: true,
            ..Default::default()
        };
        let id = CallId { connection: 2, stream };
        let body = request.encode_to_vec().into();
        cluster.processes[LEADER].driver.client_events.extend([Event::Call {
            id,
            method,
            metadata: Metadata::default(),
            body,
        }]);
    }
    cluster.run();
    let report = top(&mut cluster);
    let [list, rare] = ["\"/list/\"", "\"/rare/\""].map(|prefix| counts(&report.prefixes, prefix).calls);
    let all = counts(&report.methods, "Range").calls;
    assert_eq!(list, 1, "{list} {rare} {all}");
    assert!((4000..6000).contains(&rare), "{list} {rare} {all}");
    assert!((49_950..=50_000).contains(&all), "{list} {rare} {all}");
}
