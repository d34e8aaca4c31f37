//! Tests of a running member's `/metrics`. `watched.txt` lists the metric families used by etcd's alert rules and
//! Grafana dashboard (`contrib/mixin`). It omits one counter, which appears only after a send to a peer has failed.

use crate::{
    ETCD, Start, etcd, flags, free_ports,
    node::{eventually, gateway},
    url,
};
use client::{Client, Config, method};
use kit::{
    Addresses, Cluster, Metrics, Setup,
    http::{Endpoint, Request},
};
use proto::{
    etcdserverpb::{DeleteRangeRequest, LeaseGrantRequest, PutRequest, RangeRequest},
    v3lockpb::LockRequest,
};
use std::{io, time::Duration};

const WATCHED: &str = include_str!("watched.txt");

/// Returns the value of a series, or 0 before its first use.
fn value(metrics: &Metrics, series: &str) -> f64 {
    metrics.value(series).unwrap_or_default()
}

/// Waits until the cluster has set its version, which is the last entry that it writes by itself.
fn await_version(endpoint: &Endpoint) -> Metrics {
    let series = r#"etcd_cluster_version{cluster_version="3.7"}"#;
    eventually(|| {
        Some(endpoint.metrics()?).filter(|page| value(page, series) == 1.0).ok_or(series.to_owned())
    })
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
    let dir = tempfile::tempdir().unwrap();
    let port = kit::ports::free_range(4);
    let setup = Setup {
        addresses: Addresses::Ports(port),
        flags: vec!["--metrics=extensive".into()],
        ..Setup::new(ETCD.as_ref(), 2, dir.path())
    };
    let mut cluster = Cluster::start(&setup).unwrap();
    // The second member follows, so its writes pass through the leader.
    let member = &mut cluster.members[1];
    let port = port + 2;

    let before = await_version(&member.endpoint().unwrap());
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(work(port));
    let after = member.metrics().unwrap();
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
        assert_eq!(value(&after, &series) - value(&before, &series), more, "{series}");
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
        assert!(value(&after, series) > value(&before, series), "{series}");
    }
    assert_eq!(value(&after, "etcd_cluster_version{cluster_version=\"3.7\"}"), 1.0);

    assert!(!after.mentions("v3lockpb"), "shown when used");
    runtime.block_on(lock(port));
    let scrape = member.metrics().unwrap();
    let locks = "grpc_server_handled_total{grpc_code=\"OK\",grpc_method=\"Lock\",\
                 grpc_service=\"v3lockpb.Lock\",grpc_type=\"unary\"}";
    assert_eq!(value(&scrape, locks), 1.0);
    // A lock's internal KV requests are counted like client requests.
    assert!(
        value(&scrape, &format!("etcd_server_request_duration_seconds_count{{{ok},type=\"Txn\"}}")) > 0.0
    );

    expect_watched_families(member);
}

#[test]
fn the_series_of_a_removed_member_go() {
    let dir = tempfile::tempdir().unwrap();
    let setup = Setup {
        flags: vec!["--strict-reconfig-check=false".into()],
        ..Setup::new(ETCD.as_ref(), 2, dir.path())
    };
    let cluster = Cluster::start(&setup).unwrap();
    let post = |n: usize, path, body: &str| {
        let response =
            cluster.members[n].endpoint().unwrap().request(crate::node::gateway(path, body)).unwrap();
        assert_eq!(response.status, 200, "{response:?}");
        serde_json::from_slice::<serde_json::Value>(&response.body).unwrap()
    };
    let id: u64 =
        post(1, "maintenance/status", "{}")["header"]["member_id"].as_str().unwrap().parse().unwrap();
    let is_mentioned = || cluster.members[0].metrics().unwrap().mentions(&format!("{id:x}"));
    assert!(is_mentioned());
    post(0, "cluster/member/remove", &format!(r#"{{"ID":"{id}"}}"#));
    kit::wait::until(|| (!is_mentioned()).then_some(()).ok_or("its series stay")).unwrap();
}

fn expect_watched_families(member: &kit::Member) {
    // Wait for the round-trip metric, which appears after the first probe of a peer. Probes run every few seconds.
    let probed = "etcd_network_peer_round_trip_time_seconds";
    let scrape = eventually(|| {
        Some(member.metrics()?).filter(|page| page.families.contains_key(probed)).ok_or(probed.to_owned())
    });
    for family in WATCHED.lines() {
        let (name, kind) = family.split_once(' ').expect("a name and a type");
        assert_eq!(scrape.families.get(name).map(|family| family.kind.as_str()), Some(kind), "{name}");
    }
}

#[test]
fn auth_status_has_its_own_label() {
    let ports = free_ports();
    let mut call = etcd(&flags("a", ports, ""));
    let mut member = call.start();
    member.until("ready to serve client requests");
    let endpoint = Endpoint::loopback(ports[0]);
    endpoint.request(gateway("auth/status", "{}")).unwrap();
    let series =
        "etcd_server_apply_duration_seconds_count{op=\"AuthStatus\",success=\"true\",version=\"v3\"}";
    assert_eq!(endpoint.metrics().unwrap().value(series), Some(1.0));
}

#[test]
fn slow_requests_say_where_their_time_went() {
    let ports = free_ports();
    let line = flags("a", ports, "") + " --warning-apply-duration=1ns --warning-unary-request-duration=1ns";
    let mut call = etcd(&line);
    let mut member = call.start();
    member.until("ready to serve client requests");
    await_version(&Endpoint::loopback(ports[0]));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(work(ports[0]));
    let mut requests = std::iter::repeat_with(|| member.until("apply request took too long"));
    let put = requests.find(|fields| fields["request"].as_str().is_some_and(|text| text.contains("put:<")));
    let put = put.expect("it goes on");
    assert!(put["request"].as_str().expect("text").ends_with("put:<key:\"k0\" value_size:5 >"), "{put}");
    assert_eq!(put["entries-applied"], 1);
}

/// The member's clock counts milliseconds, and such a read ends in the turn in which it begins.
#[test]
fn a_threshold_below_a_millisecond_logs_the_fastest_request() {
    let ports = free_ports();
    let mut call = etcd(&(flags("a", ports, "") + " --warning-unary-request-duration=1us"));
    let mut member = call.start();
    member.until("ready to serve client requests");
    let get = kit::http::Request::from("POST /v3/kv/range").body(r#"{"key":"YQ==","serializable":true}"#);
    assert_eq!(Endpoint::loopback(ports[0]).request(get).unwrap().status, 200);
    assert_eq!(member.until("request stats")["response type"], "/etcdserverpb.KV/Range");
}

/// The tests of the alerts and of `quorate doctor` only assume these names.
#[test]
fn a_member_reports_its_memory() {
    let [client, peer] = free_ports();
    let line = format!("{} --quorate-client-memory-bytes 50000000", flags("a", [client, peer], ""));
    let mut call = etcd(&line);
    let mut member = call.start();
    member.until("ready to serve client requests");
    let page = await_version(&Endpoint::loopback(client));
    assert!(value(&page, "quorate_memory_limit_bytes") > 0.0);
    for (series, expected) in [
        ("budget_bytes", 5e7),
        ("evictions_total", 0.0),
        (r#"used_bytes{purpose="scans"}"#, 0.0),
        (r#"wait_seconds_total{work="slow-clients"}"#, 0.0),
        (r#"waiting_seconds{work="lists"}"#, 0.0),
    ] {
        assert_eq!(page.value(&format!("quorate_client_memory_{series}")), Some(expected), "{series}");
    }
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
        let ask = |coding: &str| {
            let request = Request::from(format!("GET {path}")).header("Accept-Encoding", coding);
            Endpoint::loopback(port).request(request).expect("it answers")
        };
        let plain = ask("gzip;q=0");
        assert!(
            plain.text().contains("\n# TYPE ") && plain.header("Content-Encoding").is_none(),
            "{plain:?}"
        );

        let packed = ask("gzip");
        assert_eq!(packed.header("Content-Encoding"), Some("gzip"));
        let text = io::read_to_string(flate2::read::GzDecoder::new(&packed.body[..])).expect("gzip");
        assert!(text.contains("\n# TYPE "));
    }
}
