//! Tests of a running member's `/metrics`. `watched.txt` lists the metric families used by etcd's alert rules and
//! Grafana dashboard (`contrib/mixin`). It omits one counter, which appears only after a send to a peer has failed.

use crate::{
    Start, etcd, flags, free_ports,
    node::{response, send},
    url,
};
use client::{Client, Config, method};
use proto::{
    etcdserverpb::{DeleteRangeRequest, LeaseGrantRequest, PutRequest, RangeRequest},
    v3lockpb::LockRequest,
};
use std::{
    collections::BTreeMap,
    io::{Read, Write},
    net::TcpStream,
    thread,
    time::Duration,
};

const WATCHED: &str = include_str!("watched.txt");

/// Sends a `GET` and returns the status line, lowercased headers and body.
pub fn get(port: u16, path: &str) -> (String, String, Vec<u8>) {
    let mut socket = TcpStream::connect(("127.0.0.1", port)).expect("it listens");
    write!(socket, "GET {path} HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n\r\n").expect("it reads");
    let mut response = Vec::new();
    socket.read_to_end(&mut response).expect("it answers");
    let end = response.windows(4).position(|four| four == b"\r\n\r\n").expect("headers end");
    let body = response.split_off(end + 4);
    let head = String::from_utf8(response).expect("text");
    let (status, headers) = head.split_once("\r\n").expect("a status line");
    (status.to_owned(), headers.to_lowercase(), body)
}

/// A parsed `/metrics` page: the type of each metric family, and the value of each series.
#[derive(Debug, Default)]
struct Scrape {
    types: BTreeMap<String, String>,
    values: BTreeMap<String, f64>,
}

impl Scrape {
    fn take(port: u16) -> Scrape {
        let (status, _, body) = get(port, "/metrics");
        assert_eq!(status, "HTTP/1.1 200 OK");
        let mut scrape = Scrape::default();
        for line in String::from_utf8(body).expect("text").lines() {
            if let Some(family) = line.strip_prefix("# TYPE ") {
                let (name, kind) = family.split_once(' ').expect("a name and a type");
                scrape.types.insert(name.to_owned(), kind.to_owned());
            } else if !line.starts_with('#') {
                let (series, value) = line.rsplit_once(' ').expect("a series and its value");
                scrape.values.insert(series.to_owned(), value.parse().expect("a number"));
            }
        }
        scrape
    }

    fn value(&self, series: &str) -> f64 {
        self.values.get(series).copied().unwrap_or_default()
    }
}

/// Sends 11 puts (the last is refused), 5 gets, 2 deletions and a lease grant.
pub async fn work(port: u16) {
    let config = Config { endpoints: vec![url(port)], ..Config::default() };
    let client = Client::connect(config).await.expect("a client");
    let call = || client::CallOptions::with_timeout(Duration::from_secs(60));
    let put = |key: String, lease| PutRequest {
        key: key.into(),
        value: "value".into(),
        lease,
        ..PutRequest::default()
    };
    for n in 0..10 {
        client.call(&method::PUT, call(), put(format!("k{n}"), 0)).await.expect("put");
    }
    assert!(client.call(&method::PUT, call(), put("refused".into(), 77)).await.is_err(), "no such lease");
    for n in 0..5 {
        let request = RangeRequest { key: format!("k{n}").into(), ..RangeRequest::default() };
        assert_eq!(client.call(&method::RANGE, call(), request).await.expect("range").count, 1);
    }
    for key in ["k0", "nothing"] {
        let request = DeleteRangeRequest { key: key.into(), ..DeleteRangeRequest::default() };
        client.call(&method::DELETE_RANGE, call(), request).await.expect("delete");
    }
    let request = LeaseGrantRequest { ttl: 100, id: 5 };
    client.call(&method::LEASE_GRANT, call(), request).await.expect("lease");
}

/// Takes a lock with the lease that [`work`] has granted.
async fn lock(port: u16) {
    let config = Config { endpoints: vec![url(port)], ..Config::default() };
    let client = Client::connect(config).await.expect("a client");
    let request = LockRequest { name: "lock".into(), lease: 5 };
    client
        .call(&method::LOCK, client::CallOptions::with_timeout(Duration::from_secs(60)), request)
        .await
        .expect("lock");
}

#[test]
fn alerts_and_dashboards_find_what_they_use_and_it_moves() {
    let (ports, other_ports) = (free_ports(), free_ports());
    let line = flags("a", ports, &format!(",b={}", url(other_ports[1]))) + " --metrics=extensive";
    let mut call = etcd(&line);
    let mut other_call = etcd(&flags("b", other_ports, &format!(",a={}", url(ports[1]))));
    let (mut member, mut other) = (call.start(), other_call.start());
    member.until("ready to serve client requests");
    other.until("ready to serve client requests");

    let before = Scrape::take(ports[0]);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(work(ports[0]));
    let after = Scrape::take(ports[0]);
    let ok = "success=\"true\"";
    for (series, more) in [
        ("etcd_mvcc_put_total".to_owned(), 10.0),
        ("etcd_mvcc_delete_total".to_owned(), 2.0),
        ("etcd_mvcc_range_total".to_owned(), 5.0),
        ("etcd_debugging_mvcc_keys_total".to_owned(), 9.0),
        ("etcd_debugging_mvcc_total_put_size_in_bytes".to_owned(), 70.0),
        ("etcd_debugging_lease_ttl_total_sum".to_owned(), 100.0),
        ("etcd_server_client_requests_total{client_api_version=\"3.7\",type=\"unary\"}".to_owned(), 19.0),
        (format!("etcd_server_apply_duration_seconds_count{{op=\"Put\",{ok},version=\"v3\"}}"), 10.0),
        ("etcd_server_apply_duration_seconds_count{op=\"Put\",success=\"false\",version=\"v3\"}".into(), 1.0),
        (format!("etcd_server_request_duration_seconds_count{{{ok},type=\"Put\"}}"), 11.0),
        (format!("etcd_server_request_duration_seconds_count{{{ok},type=\"Range\"}}"), 5.0),
        (format!("etcd_server_range_duration_seconds_count{{{ok}}}"), 5.0),
        (
            "grpc_server_handled_total{grpc_code=\"OK\",grpc_method=\"Put\",grpc_service=\"etcdserverpb.KV\",\
             grpc_type=\"unary\"}"
                .to_owned(),
            10.0,
        ),
    ] {
        assert_eq!(after.value(&series) - before.value(&series), more, "{series}");
    }
    for series in [
        "etcd_disk_wal_fsync_duration_seconds_count",
        "etcd_disk_wal_write_bytes_total",
        "etcd_disk_wal_write_duration_seconds_count",
        "etcd_network_client_grpc_received_bytes_total",
        "etcd_network_client_grpc_sent_bytes_total",
        "etcd_server_apply_duration_seconds_sum{op=\"Put\",success=\"true\",version=\"v3\"}",
        "etcd_server_proposals_applied_total",
        "etcd_server_proposals_committed_total",
    ] {
        assert!(after.value(series) > before.value(series), "{series}");
    }
    assert_eq!(after.value("etcd_cluster_version{cluster_version=\"3.7\"}"), 1.0);

    assert!(!after.values.keys().any(|series| series.contains("v3lockpb")), "shown when used");
    runtime.block_on(lock(ports[0]));
    let mut scrape = Scrape::take(ports[0]);
    let locks = "grpc_server_handled_total{grpc_code=\"OK\",grpc_method=\"Lock\",\
                 grpc_service=\"v3lockpb.Lock\",grpc_type=\"unary\"}";
    assert_eq!(scrape.value(locks), 1.0);
    // A lock's internal KV requests are counted like client requests.
    assert!(scrape.value(&format!("etcd_server_request_duration_seconds_count{{{ok},type=\"Txn\"}}")) > 0.0);

    // Wait for the round-trip metric, which appears after the first probe of a peer. Probes run every few seconds.
    while !scrape.types.contains_key("etcd_network_peer_round_trip_time_seconds") {
        thread::sleep(Duration::from_millis(200));
        scrape = Scrape::take(ports[0]);
    }
    for family in WATCHED.lines() {
        let (name, kind) = family.split_once(' ').expect("a name and a type");
        assert_eq!(scrape.types.get(name).map(String::as_str), Some(kind), "{name}");
    }
}

#[test]
fn auth_status_has_its_own_label() {
    let ports = free_ports();
    let mut call = etcd(&flags("a", ports, ""));
    let mut member = call.start();
    member.until("ready to serve client requests");
    response(send(ports[0], "POST /v3/auth/status", "{}"));
    let series =
        "etcd_server_apply_duration_seconds_count{op=\"AuthStatus\",success=\"true\",version=\"v3\"}";
    assert_eq!(Scrape::take(ports[0]).value(series), 1.0);
}

#[test]
fn slow_requests_say_where_their_time_went() {
    let ports = free_ports();
    let line = flags("a", ports, "") + " --warning-apply-duration=1ns --warning-unary-request-duration=1ns";
    let mut call = etcd(&line);
    let mut member = call.start();
    member.until("ready to serve client requests");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(work(ports[0]));
    let mut requests = std::iter::repeat_with(|| member.until("apply request took too long"));
    let put = requests.find(|fields| fields["request"].as_str().is_some_and(|text| text.contains("put:<")));
    let put = put.expect("it goes on");
    assert!(put["request"].as_str().expect("text").ends_with("put:<key:\"k0\" value_size:5 >"), "{put}");
    assert_eq!(put["entries-applied"], 1);
}

#[test]
fn metrics_are_compressed_on_request_by_members_and_proxies() {
    let [client, peer, metrics, proxy, proxy_metrics] = free_ports();
    let line = format!("{} --listen-metrics-urls {}", flags("a", [client, peer], ""), url(metrics));
    let mut call = etcd(&line);
    let mut member = call.start();
    member.until("ready to serve client requests");
    let line = format!(
        "grpc-proxy start --endpoints 127.0.0.1:{client} --listen-addr 127.0.0.1:{proxy} \
         --advertise-client-url 127.0.0.1:{proxy} --metrics-addr {}",
        url(proxy_metrics)
    );
    let mut call = etcd(&line);
    let mut running = call.start();
    running.until("started gRPC proxy");
    let pages = [client, metrics, proxy, proxy_metrics].map(|port| (port, "/metrics"));
    for (port, path) in pages.into_iter().chain([(proxy, "/proxy/metrics")]) {
        let ask = |coding: &str| send(port, &format!("GET {path}\r\nAccept-Encoding: {coding}\r\n"), "");
        let plain = response(ask("gzip;q=0"));
        assert!(plain.contains("\n# TYPE ") && !plain.to_lowercase().contains("content-encoding"), "{plain}");

        let mut packed = Vec::new();
        ask("gzip").read_to_end(&mut packed).expect("it answers");
        let end = packed.windows(4).position(|four| four == b"\r\n\r\n").expect("headers end") + 4;
        let head = String::from_utf8_lossy(&packed[..end]).to_lowercase();
        assert!(head.contains("\r\ncontent-encoding: gzip\r\n"), "{head}");
        assert!(response(flate2::read::GzDecoder::new(&packed[end..])).contains("\n# TYPE "));
    }
}
