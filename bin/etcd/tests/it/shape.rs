//! The boundaries and the ends of streams are Go's. `tests/conformance/shape` compares them with Go itself.

mod raw;

use crate::{
    Member, Start, etcd, free_ports,
    node::{Node, eventually, gateway},
};
use prost::Message;
use proto::{
    etcdserverpb::{self as pb, watch_request::RequestUnion},
    method::Rpc,
};
use raw::{Grpc, Json};
use seeded::Rng;
use serde_json::{Value, json};

const WATCH_ALL: &str =
    r#"{"create_request":{"key":"AA==","range_end":"AA==","start_revision":1,"prev_kv":true}}"#;

fn watch_all() -> pb::WatchRequest {
    let create = pb::WatchCreateRequest {
        key: "\0".into(),
        range_end: "\0".into(),
        start_revision: 1,
        prev_kv: true,
        ..Default::default()
    };
    pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
}

fn start_proxy(node: &Node) -> (Member, u16) {
    let [port] = free_ports();
    let proxy = etcd(&format!(
        "grpc-proxy start --endpoints=127.0.0.1:{} --listen-addr=127.0.0.1:{port}",
        node.ports[0]
    ))
    .start();
    eventually(|| std::net::TcpStream::connect(("127.0.0.1", port)).map_err(|error| error.to_string()));
    (proxy, port)
}

/// Returns `bytes` zeros in base64.
fn zeros(bytes: u64) -> String {
    "AAAA".repeat(bytes as usize / 3) + ["", "AA==", "AAA="][bytes as usize % 3]
}

fn number(text: &Value) -> i64 {
    text.as_str().map_or(0, |text| text.parse().unwrap())
}

/// Writes values of all sizes, replaces large ones by small ones, and deletes them all. Returns the revision of each event.
fn write_history(node: &Node, seed: u64) -> Vec<i64> {
    let mut random = Rng::new(seed);
    let leases = [0, 7, -1000, i64::MAX];
    for lease in &leases[1..] {
        node.post("lease/grant", &json!({"ID": lease.to_string(), "TTL": 3600}).to_string());
    }

    let mut puts =
        Vec::from_iter([400_000, 0].into_iter().flat_map(|bytes| [1, 2, 3].map(|key| (key, bytes))));
    for _ in 0..30 {
        let bits = random.below(17);
        puts.push((1 + random.below(12), random.below(1 << bits)));
    }
    puts.push((4, 600_000));

    let mut revisions = Vec::new();
    for (key, bytes) in puts {
        let lease = leases[random.below(4) as usize];
        let put = format!(r#"{{"key":"{}","value":"{}","lease":"{lease}"}}"#, zeros(key), zeros(bytes));
        revisions.push(number(&node.post("kv/put", &put)["header"]["revision"]));
    }

    let deletion = node.post("kv/deleterange", r#"{"key":"AA==","range_end":"AA=="}"#);
    revisions.extend(vec![number(&deletion["header"]["revision"]); number(&deletion["deleted"]) as usize]);
    revisions
}

/// `next` returns the revision of a response's header, and those of its events.
fn expect_history(mut expected: &[i64], mut next: impl FnMut() -> (i64, Vec<i64>)) {
    while !expected.is_empty() {
        let (header, events) = next();
        let (due, rest) = expected.split_at(expected.partition_point(|revision| *revision <= header));
        assert_eq!(events, due);
        expected = rest;
    }
}

fn next_of_grpc(watch: &mut Grpc) -> (i64, Vec<i64>) {
    let response: pb::WatchResponse = watch.message().unwrap();
    let events = Vec::from_iter(response.events.iter().map(|event| event.kv.as_ref().unwrap().mod_revision));
    assert!(response.encoded_len() <= 1 << 20 || events.first() == events.last());
    (response.header.unwrap().revision, events)
}

fn next_of_json(watch: &mut Json) -> (i64, Vec<i64>) {
    let response = &watch.message().unwrap()["result"];
    let events =
        response["events"].as_array().unwrap().iter().map(|event| number(&event["kv"]["mod_revision"]));
    (number(&response["header"]["revision"]), events.collect())
}

#[test]
fn late_and_resuming_watchers_get_whole_messages() {
    for (seed, threads) in [(1, 2), (2, -1)] {
        let node = Node::start("shape", free_ports(), &format!(" --quorate-front-threads={threads}"));
        let port = node.ports[0];
        let (_proxy, proxy_port) = start_proxy(&node);
        let mut history = None;

        for _ in ["late", "resuming"] {
            let mut grpc =
                [port, proxy_port].map(|port| Grpc::call(port, Rpc::Watch.path(), &[], &watch_all()));
            let mut json =
                [Json::post(port, "watch", "", WATCH_ALL), Json::upgrade(port, "watch", WATCH_ALL)];
            assert!(grpc.iter_mut().all(|watch| watch.message::<pb::WatchResponse>().unwrap().created));
            assert!(json.iter_mut().all(|watch| watch.message().unwrap()["result"]["created"] == true));

            let history = history.get_or_insert_with(|| write_history(&node, seed));
            for watch in &mut grpc {
                watch.open_window();
                expect_history(history, || next_of_grpc(watch));
            }
            for watch in &mut json {
                expect_history(history, || next_of_json(watch));
            }
        }

        let mut snapshot = Json::post(port, "maintenance/snapshot", "", "{}");
        while let Some(message) = snapshot.message() {
            assert!(message["result"]["blob"].is_string());
        }
    }
}

/// Draws a read of the keys that begin with a zero, as an operation of a transaction.
fn draw_read(random: &mut Rng) -> Value {
    if random.below(5) == 0 {
        let compare = [json!({"key": "Ag==", "version": random.below(2)})];
        return json!({"request_txn": {"compare": compare, "success": [draw_read(random)]}});
    }

    json!({"request_range": {
        "key": zeros(1 + random.below(8)),
        "range_end": "AQ==",
        "limit": random.below(4),
        "sort_order": random.below(3),
        "sort_target": random.below(5),
        "keys_only": random.below(3) == 0,
        "count_only": random.below(8) == 0,
    }})
}

#[test]
fn a_long_reply_is_one_chunk() {
    let node = Node::start("replies", free_ports(), "");
    let mut random = Rng::new(1);
    for key in 1..7 {
        node.post("kv/put", &json!({"key": zeros(key), "value": zeros(random.below(100))}).to_string());
    }
    for key in ["AQ==", "AQE="] {
        node.post("kv/put", &format!(r#"{{"key":"{key}","value":"{}"}}"#, zeros(300_000)));
    }

    let large = json!({"key": "AQ==", "range_end": "Ag==", "prev_kv": true});
    let mut operations = Vec::from_iter((0..100).map(|_| draw_read(&mut random)));
    operations.push(json!({"request_range": large}));
    operations.push(json!({"request_put": {"key": zeros(1), "prev_kv": true}}));
    operations.push(json!({"request_put": {"key": zeros(2)}}));
    operations.push(json!({"request_delete_range": {"key": "Aw=="}}));
    let txn = json!({"success": operations});

    assert_eq!(Json::upgrade(node.ports[0], "kv/range", &large.to_string()).message().unwrap()["count"], "2");
    for (path, request) in [("kv/range", &large), ("kv/txn", &txn), ("kv/deleterange", &large)] {
        let mut reply = Json::post(node.ports[0], path, "", &request.to_string());
        assert!(reply.message().unwrap()["header"].is_object());
        assert_eq!(reply.message(), None);
    }
}

#[test]
fn calls_end_as_in_go() {
    let node = Node::start("ends", free_ports(), "");
    let port = node.ports[0];
    let (_proxy, proxy_port) = start_proxy(&node);
    let refusal = node
        .endpoint()
        .request(gateway("kv/put", &format!(r#"{{"value":"{}"}}"#, zeros(4_000_000))))
        .unwrap();
    assert_eq!(refusal.status, 429);
    assert!(
        refusal.text().starts_with(r#"{"code":8,"message":"grpc: received message larger than max (4000"#)
    );

    assert_eq!(
        Grpc::call(port, Rpc::Snapshot.path(), &[], &()).trailers(),
        "\0\x0bgrpc-status\x010\0\x0cgrpc-message\0"
    );

    let timeout = [("grpc-timeout", "1m")];
    let streams = [Rpc::Watch, Rpc::LeaseKeepAlive, Rpc::HealthWatch, Rpc::Observe];
    for stream in streams.map(|rpc| Grpc::call(port, rpc.path(), &timeout, &())) {
        assert!(stream.trailers().contains("grpc-status\x014"));
    }
    assert!(Grpc::call(proxy_port, Rpc::Watch.path(), &timeout, &()).message::<()>().is_err());

    let expiring = Json::post(port, "watch", "Grpc-Timeout: 1m\r\n", WATCH_ALL);
    let closing = Json::post(port, "watch", "", WATCH_ALL);
    closing.half_close();
    for (mut watch, code) in [(expiring, 4), (closing, 1)] {
        assert_eq!(std::iter::from_fn(|| watch.message()).last().unwrap()["error"]["code"], code);
    }
}
