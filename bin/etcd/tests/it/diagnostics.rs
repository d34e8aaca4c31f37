//! Diagnostics of a running member: profiles, `/debug/requests` and exported spans.

use crate::{Start, etcd, flags, free_ports, get, scrape::work, url};
use call::{Budget, Event, Method, Outbox};
use client::{Client, Config, method};
use kit::Signal::SIGTERM;
use otlp::messages::{ExportRequest, KeyValue, ScopeSpans, Span, Value};
use prost::Message;
use proto::etcdserverpb::PutRequest;
use std::{
    io::{self, Read},
    net::{Shutdown, TcpListener, TcpStream},
    sync::mpsc::{self, Receiver},
    thread,
    time::Duration,
};

/// The most CPU profiles that the test takes before it fails. On a busy machine, the member may get no CPU time during
/// a one-second profile, so the test retries.
const PROFILES_MAX: usize = 10;

pub fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime")
}

/// Fetches a profile and returns it decompressed, as lossy text.
fn profile(port: u16, path: &str) -> String {
    let response = get(port, path);
    assert_eq!(response.status, 200, "{path}: {response:?}");
    assert_eq!(response.header("Content-Type"), Some("application/octet-stream"));
    let mut unpacked = Vec::new();
    flate2::read::GzDecoder::new(&response.body[..]).read_to_end(&mut unpacked).expect("gzip");
    String::from_utf8_lossy(&unpacked).into_owned()
}

#[test]
fn profiles_name_who_uses_time_and_memory() {
    let ports = free_ports();
    let mut call = etcd(&(flags("a", ports, "") + " --enable-pprof"));
    let mut member = call.start();
    assert_eq!(member.until("pprof is enabled")["path"], "/debug/pprof");
    member.until("ready to serve client requests");
    let names_the_loop = || {
        let cpu = thread::spawn(move || profile(ports[0], "/debug/pprof/profile?seconds=1"));
        while !cpu.is_finished() {
            get(ports[0], "/health");
        }
        cpu.join().expect("a profile").contains("src/server.rs")
    };
    assert!((0..PROFILES_MAX).any(|_| names_the_loop()));
    // Store ten 1 MiB values, so that the heap profile is not empty. The allocator samples allocations at random, about
    // once per 512 KiB, so it almost certainly records at least one of them.
    runtime().block_on(async {
        let config = Config { endpoints: vec![url(ports[0])], ..Config::default() };
        let client = Client::connect(config).await.expect("a client");
        for n in 0..10 {
            let key = format!("k{n}").into();
            let value = vec![7; 1 << 20].into();
            let put = PutRequest { key, value, ..PutRequest::default() };
            client
                .call(&method::PUT, client::CallOptions::with_timeout(Duration::from_secs(60)), put)
                .await
                .expect("put");
        }
    });
    assert!(profile(ports[0], "/debug/pprof/heap").contains("src/server.rs"));
    let threads = get(ports[0], "/debug/pprof/goroutine?debug=1").text().into_owned();
    assert!(
        ["state", "wal", "commit"].iter().all(|name| threads.contains(&format!(" {name}\n"))),
        "{threads}"
    );
}

#[test]
fn the_last_requests_are_shown_while_debugging() {
    let ports = free_ports();
    let mut call = etcd(&(flags("a", ports, "") + " --log-level=debug"));
    let mut member = call.start();
    member.until("ready to serve client requests");
    runtime().block_on(work(ports[0]));
    let page = |path: &str| get(ports[0], path).text().into_owned();
    let link = "<a href=\"?fam=grpc.Recv.etcdserverpb.KV&b=0\">";
    assert!(page("/debug/requests").contains(link));
    let failed = page("/debug/requests?fam=grpc.Recv.etcdserverpb.KV&b=8&exp=1");
    assert!(failed.contains("... recv: key:\"refused\" value_size:5 lease:77"), "{failed}");
    assert!(failed.contains("... code 5: etcdserver: requested lease not found"), "{failed}");
    assert!(page("/debug/events").contains("RegisterService(\"etcdserverpb.KV\")"));
}

/// Starts an OTLP collector that runs until the test ends.
pub fn collector(port: u16) -> Receiver<ExportRequest> {
    let export = "/opentelemetry.proto.collector.trace.v1.TraceService/Export";
    let limits = rpc::Limits {
        message_bytes_max: 4 << 20,
        streams_max: 100,
        output_bytes_max: 1 << 20,
        keepalive_interval: Duration::from_secs(7200),
        keepalive_timeout: Duration::from_secs(20),
        stall_timeout: Duration::from_secs(30),
        ping_interval_min: Duration::from_secs(5),
        worker_threads: 0,
        budget: Budget::new(usize::MAX),
        connections_max: 10,
        certificates_name_clients: false,
        timed: false,
        streaming_paths: &[],
    };
    let methods = vec![Method { path: export, client_stream: false }];
    let mut server = rpc::Server::new(methods, limits).expect("a server");
    let address = rpc::Address::Tcp(([127, 0, 0, 1], port).into());
    server.listen(&address, rpc::ListenOptions::default()).expect("a free port");
    server.accept().expect("it listens");
    let (sender, spans) = mpsc::channel();
    thread::spawn(move || {
        let mut events = Vec::new();
        let mut outbox = Outbox::new(server.workers());
        loop {
            server.poll(None, &mut events).expect("it goes on");
            for event in events.drain(..) {
                if let Event::Call { id, body, .. } = event {
                    outbox.reply(id, |_| {});
                    if sender.send(ExportRequest::decode(body).expect("spans")).is_err() {
                        return;
                    }
                }
            }
            server.deliver(&mut outbox);
            server.flush();
        }
    });
    spans
}

pub fn text<'a>(attributes: &'a [KeyValue], key: &str) -> &'a str {
    let found = attributes.iter().find(|attribute| attribute.key == key).and_then(|a| a.value.as_ref());
    match found.and_then(|value| value.value.as_ref()) {
        Some(Value::Text(text)) => text,
        other => panic!("{key} is {other:?}"),
    }
}

#[test]
fn spans_reach_the_collector() {
    let [client, peer, port] = free_ports();
    let exported = collector(port);
    let tracing = format!(
        " --enable-distributed-tracing --distributed-tracing-address=127.0.0.1:{port} \
         --distributed-tracing-sampling-rate=1000000 --distributed-tracing-instance-id=first"
    );
    let mut call = etcd(&(flags("a", [client, peer], "") + &tracing));
    let mut member = call.start();
    member.until("ready to serve client requests");
    runtime().block_on(work(client));
    // The member flushes its pending spans before it exits.
    member.signal(SIGTERM);
    member.end();

    let mut spans: Vec<Span> = Vec::new();
    for resource in exported.try_iter().flat_map(|request| request.resource_spans) {
        let attributes = resource.resource.expect("a resource").attributes;
        assert_eq!(
            (text(&attributes, "service.name"), text(&attributes, "service.instance.id")),
            ("etcd", "first")
        );
        spans.extend(resource.scope_spans.into_iter().flat_map(|ScopeSpans { spans, .. }| spans));
    }
    let of_name = |name: &str| spans.iter().filter(|span| span.name == name).collect::<Vec<_>>();
    assert_eq!((of_name("etcdserverpb.KV/Put").len(), of_name("range").len()), (11, 5));
    let calls = of_name("etcdserverpb.KV/Put");
    let put =
        of_name("put").into_iter().find(|span| text(&span.attributes, "key") == "k3").expect("exported");
    let call = calls.iter().find(|call| call.span_id == put.parent_span_id).expect("its call");
    assert_eq!((&call.trace_id, text(&call.attributes, "rpc.response.status_code")), (&put.trace_id, "OK"));
    assert!(call.start_unix_ns <= put.start_unix_ns && put.end_unix_ns <= call.end_unix_ns);
    let refused =
        calls.iter().filter(|call| text(&call.attributes, "rpc.response.status_code") == "NOT_FOUND");
    assert_eq!(refused.count(), 1);
}

/// Forwards connections to `port`, except the first, which it closes after the first byte. Returns its own port, and the
/// forwarded connections.
fn relay(port: u16) -> (u16, Receiver<TcpStream>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let own = listener.local_addr().expect("an address").port();
    let (sender, connections) = mpsc::channel();
    thread::spawn(move || {
        let mut incoming = listener.incoming().map(|near| near.expect("a connection"));
        incoming.next().expect("it listens").read_exact(&mut [0]).expect("a request");
        for near in incoming {
            let far = TcpStream::connect(("127.0.0.1", port)).expect("it listens");
            let copy = |socket: &TcpStream| socket.try_clone().expect("a descriptor");
            _ = sender.send(copy(&near));
            for (mut from, mut to) in [(copy(&near), copy(&far)), (far, near)] {
                thread::spawn(move || {
                    _ = io::copy(&mut from, &mut to);
                    to.shutdown(Shutdown::Both)
                });
            }
        }
    });
    (own, connections)
}

#[test]
fn spans_survive_closed_connections() {
    let [port] = free_ports();
    let exported = collector(port);
    let (port, connections) = relay(port);
    let exporter = otlp::Collector::start(&format!("127.0.0.1:{port}"), "etcd", "").expect("a thread");
    for name in ["a", "b", "c"] {
        let spans = vec![Span { name: name.into(), ..Span::default() }];
        assert!(exporter.offer(vec![ScopeSpans { spans, ..ScopeSpans::default() }]).is_none());
        // The previous batch arrives twice if its response was cut off.
        let next = || exported.recv_timeout(Duration::from_secs(120)).expect("the batch arrives");
        while next().resource_spans[0].scope_spans[0].spans[0].name != name {}
        connections.try_iter().for_each(|connection| _ = connection.shutdown(Shutdown::Both));
    }
}
