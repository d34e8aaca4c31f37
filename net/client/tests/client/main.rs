//! Tests the client against a fake server: retries, failover, authentication, streams and error messages.

mod fake;
mod transport;

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use client::lease::KeepAlive;
use client::queue::Ticket;
use client::watch::Watcher;
use client::{CallOptions, Client, Code, Config, Error, Login, ServerStream, Tls, method};
use fake::{FakeServer, Reply};
use proto::etcdserverpb as pb;
use proto::mvccpb::{Event, KeyValue};
use tls::Settings;
use tonic::Status;

/// An address without a listener: port 1 is privileged, and no test binds it.
const DEAD: &str = "127.0.0.1:1";

fn config(endpoints: &[&str]) -> Config {
    Config { endpoints: endpoints.iter().map(|text| (*text).to_owned()).collect(), ..Config::default() }
}

async fn client(server: &FakeServer) -> Client {
    Client::connect(config(&[&server.address])).await.unwrap()
}

fn range() -> pb::RangeRequest {
    pb::RangeRequest { key: b"k"[..].into(), ..pb::RangeRequest::default() }
}

fn put() -> pb::PutRequest {
    pb::PutRequest { key: b"k"[..].into(), ..pb::PutRequest::default() }
}

fn with_timeout() -> CallOptions {
    CallOptions::with_timeout(Duration::from_secs(30))
}

#[tokio::test]
async fn a_read_is_retried_until_the_server_is_available() {
    let calls = AtomicU32::new(0);
    let server = FakeServer::start(move |_| match calls.fetch_add(1, Ordering::Relaxed) {
        0..3 => Reply::Fail(Status::unavailable("etcdserver: leader changed")),
        count => {
            Reply::message(&pb::RangeResponse { count: i64::from(count), ..pb::RangeResponse::default() })
        }
    })
    .await;
    let response = client(&server).await.call(&method::RANGE, with_timeout(), range()).await.unwrap();
    assert_eq!(response.count, 3);
}

#[tokio::test]
async fn a_write_is_not_retried() {
    let server = FakeServer::start(|_| Reply::Fail(Status::unavailable("etcdserver: leader changed"))).await;
    let error = client(&server).await.call(&method::PUT, with_timeout(), put()).await.unwrap_err();
    assert_eq!(error.to_string(), "etcdserver: leader changed");
    assert_eq!(server.calls(), ["/etcdserverpb.KV/Put"]);
}

#[tokio::test]
async fn a_permanent_error_is_not_retried() {
    let text = "etcdserver: mvcc: required revision has been compacted";
    let server = FakeServer::start(move |_| Reply::Fail(Status::out_of_range(text))).await;
    let error = client(&server).await.call(&method::RANGE, with_timeout(), range()).await.unwrap_err();
    assert_eq!(error, Error::etcd(Code::OutOfRange, text));
    assert_eq!(server.calls().len(), 1);
}

#[tokio::test]
async fn an_endpoint_that_is_down_is_skipped() {
    let server = FakeServer::start(|_| Reply::message(&pb::PutResponse::default())).await;
    let client = Client::connect(config(&[DEAD, &server.address])).await.unwrap();
    for _ in 0..3 {
        client.call(&method::PUT, with_timeout(), put()).await.unwrap();
    }
}

#[tokio::test]
async fn without_any_server_the_deadline_ends_the_call() {
    let client = Client::connect(config(&[DEAD])).await.unwrap();
    let error =
        client.call(&method::RANGE, CallOptions::with_timeout(Duration::from_millis(20)), range()).await;
    assert_eq!(error.unwrap_err().to_string(), "context deadline exceeded");
}

#[tokio::test]
async fn a_lost_connection_fails_a_write_and_retries_a_read() {
    let calls = AtomicU32::new(0);
    let server =
        FakeServer::start(move |request| match (request.path, calls.fetch_add(1, Ordering::Relaxed)) {
            ("/etcdserverpb.KV/Put", _) | (_, 0..2) => Reply::Hang,
            _ => Reply::message(&pb::RangeResponse::default()),
        })
        .await;
    let client = client(&server).await;
    let (write, ()) =
        tokio::join!(client.call(&method::PUT, with_timeout(), put()), server.close_connections_after(1));
    assert_eq!(
        write.unwrap_err().to_string(),
        "rpc error: code = Unavailable desc = error reading from server: EOF"
    );
    let (read, ()) =
        tokio::join!(client.call(&method::RANGE, with_timeout(), range()), server.close_connections_after(2));
    read.unwrap();
}

#[tokio::test]
async fn a_write_that_was_never_sent_goes_to_the_next_member() {
    let handler = |_: &fake::Call| Reply::message(&pb::PutResponse::default());
    let leaving = FakeServer::start(handler).await;
    let staying = FakeServer::start(handler).await;
    let config = Config { disable_retries: true, ..config(&[&leaving.address, &staying.address]) };
    let client = Client::connect(config).await.unwrap();
    while leaving.calls().is_empty() {
        client.call(&method::PUT, with_timeout(), put()).await.unwrap();
    }
    drop(leaving);
    // Give `client` time to notice the closed connection. Each round trip of another client lets the single-threaded
    // runtime run its background tasks.
    let other = self::client(&staying).await;
    for _ in 0..10 {
        other.call(&method::PUT, with_timeout(), put()).await.unwrap();
    }
    let before = staying.calls().len();
    for _ in 0..4 {
        client.call(&method::PUT, with_timeout(), put()).await.unwrap();
    }
    assert_eq!(staying.calls().len(), before + 4);
}

#[tokio::test]
async fn an_expired_token_is_renewed() {
    let logins = AtomicU32::new(0);
    let server = FakeServer::start(move |request| {
        if request.path == method::AUTHENTICATE.path {
            let token = format!("t{}", logins.fetch_add(1, Ordering::Relaxed));
            return Reply::message(&pb::AuthenticateResponse {
                token,
                ..pb::AuthenticateResponse::default()
            });
        }
        if request.token == "t1" {
            Reply::message(&pb::PutResponse::default())
        } else {
            Reply::Fail(Status::unauthenticated("etcdserver: invalid auth token"))
        }
    })
    .await;
    let login = Login::Password { user: "u".into(), password: "p".into() };
    let client = Client::connect(Config { login, ..config(&[&server.address]) }).await.unwrap();
    client.call(&method::PUT, with_timeout(), put()).await.unwrap();
    assert_eq!(server.calls().len(), 4);
}

#[tokio::test]
async fn a_fixed_token_is_sent_and_never_renewed() {
    let server = FakeServer::start(|request| {
        assert_eq!((request.token, request.api_version), ("jwt", "3.7"));
        Reply::Fail(Status::unauthenticated("etcdserver: invalid auth token"))
    })
    .await;
    let config = Config { login: Login::Token("jwt".into()), ..config(&[&server.address]) };
    let client = Client::connect(config).await.unwrap();
    let error = client.call(&method::PUT, with_timeout(), put()).await.unwrap_err();
    assert_eq!(error.to_string(), "etcdserver: invalid auth token");
    assert_eq!(server.calls().len(), 1);
}

#[tokio::test]
async fn requests_and_responses_above_the_limits() {
    let server = FakeServer::start(|_| {
        let kvs = vec![KeyValue { value: vec![0; 100].into(), ..KeyValue::default() }];
        Reply::message(&pb::RangeResponse { kvs, ..pb::RangeResponse::default() })
    })
    .await;
    let config = Config { max_send_bytes: 10, max_recv_bytes: 50, ..config(&[&server.address]) };
    let client = Client::connect(config).await.unwrap();
    let large = pb::PutRequest { value: vec![0; 20].into(), ..put() };
    let error = client.call(&method::PUT, with_timeout(), large).await.unwrap_err();
    assert_eq!(
        error.to_string(),
        "rpc error: code = ResourceExhausted desc = trying to send message larger than max (25 vs. 10)"
    );
    let error = client.call(&method::RANGE, with_timeout(), range()).await.unwrap_err();
    assert_eq!(
        error.to_string(),
        "rpc error: code = ResourceExhausted desc = grpc: received message larger than max (104 vs. 50)"
    );
}

#[tokio::test]
async fn a_stream_is_opened_again_only_before_its_first_message() {
    let calls = AtomicU32::new(0);
    let part =
        |text: &'static [u8]| pb::SnapshotResponse { blob: text.into(), ..pb::SnapshotResponse::default() };
    let server = FakeServer::start(move |_| match calls.fetch_add(1, Ordering::Relaxed) {
        0 => Reply::Fail(Status::unavailable("etcdserver: no leader")),
        _ => Reply::messages(&[part(b"a")], Some(Status::unavailable("etcdserver: server stopped"))),
    })
    .await;
    let client = client(&server).await;
    let mut stream =
        ServerStream::open(&client, &method::SNAPSHOT, with_timeout(), pb::SnapshotRequest {}).await.unwrap();
    assert_eq!(stream.next().await.unwrap().unwrap().blob, b"a"[..]);
    assert_eq!(stream.next().await.unwrap_err().to_string(), "etcdserver: server stopped");
    assert_eq!(server.calls().len(), 2);
}

fn watch_response(id: i64, revision: i64) -> pb::WatchResponse {
    let header = pb::ResponseHeader { revision, ..pb::ResponseHeader::default() };
    pb::WatchResponse { header: Some(header), watch_id: id, ..pb::WatchResponse::default() }
}

fn created(id: i64, revision: i64) -> pb::WatchResponse {
    pb::WatchResponse { created: true, ..watch_response(id, revision) }
}

fn event(id: i64, mod_revision: i64) -> pb::WatchResponse {
    let kv = KeyValue { key: b"k"[..].into(), mod_revision, ..KeyValue::default() };
    let events = vec![Event { kv: Some(kv), ..Event::default() }];
    pb::WatchResponse { events, ..watch_response(id, mod_revision) }
}

#[tokio::test]
async fn a_watch_resumes_after_the_last_event_it_delivered() {
    let streams = AtomicU32::new(0);
    let server = FakeServer::start(move |request| {
        assert!(request.require_leader);
        let wanted: pb::WatchRequest = request.decode();
        let Some(pb::watch_request::RequestUnion::CreateRequest(create)) = wanted.request_union else {
            panic!("{wanted:?}")
        };
        let lost = Some(Status::unavailable("etcdserver: server stopped"));
        match (streams.fetch_add(1, Ordering::Relaxed), create.start_revision) {
            (0, 0) => Reply::messages(&[created(7, 4)], lost),
            (1, 5) => Reply::messages(&[created(0, 9), event(0, 5), event(0, 6)], lost),
            (2, 7) => Reply::messages(&[created(0, 9), event(0, 8)], Some(Status::ok(""))),
            other => Reply::Fail(Status::invalid_argument(format!("{other:?}"))),
        }
    })
    .await;
    let mut watcher = Watcher::new(&client(&server).await);
    watcher.create(pb::WatchCreateRequest { key: b"k"[..].into(), ..pb::WatchCreateRequest::default() });
    let mut revisions = Vec::new();
    for _ in 0..3 {
        let (number, notification) = watcher.next().await.unwrap();
        assert_eq!((number, notification.error()), (0, None));
        revisions.extend(notification.events.iter().map(|event| event.kv.as_ref().unwrap().mod_revision));
    }
    assert_eq!(revisions, [5, 6, 8]);
}

#[tokio::test]
async fn progress_does_not_move_a_watch_below_its_start_revision() {
    let server = FakeServer::start(|request| {
        let wanted: pb::WatchRequest = request.decode();
        let Some(pb::watch_request::RequestUnion::CreateRequest(create)) = wanted.request_union else {
            panic!("{wanted:?}")
        };
        // Report progress 10 below the requested start revision, so that the test can tell what the client requested.
        let progress = watch_response(-1, create.start_revision - 10);
        Reply::messages(&[created(0, 4), progress], Some(Status::unavailable("etcdserver: server stopped")))
    })
    .await;
    let mut watcher = Watcher::new(&client(&server).await);
    watcher.create(pb::WatchCreateRequest { start_revision: 100, ..Default::default() });
    for _stream in 0..2 {
        assert_eq!(watcher.next().await.unwrap().1.header.revision, 90);
    }
}

#[tokio::test]
async fn a_refused_watch_ends_with_its_reason() {
    let server = FakeServer::start(|_| {
        let reason = "etcdserver: mvcc: required revision has been compacted".to_owned();
        let compacted = pb::WatchResponse { canceled: true, compact_revision: 3, ..watch_response(0, 0) };
        let refused = pb::WatchResponse { canceled: true, cancel_reason: reason, ..created(-1, 1) };
        Reply::messages_and_wait(&[created(0, 1), compacted, refused])
    })
    .await;
    let mut watcher = Watcher::new(&client(&server).await);
    for _ in 0..2 {
        watcher.create(pb::WatchCreateRequest::default());
    }
    let (number, notification) = watcher.next().await.unwrap();
    assert_eq!((number, notification.compact_revision), (0, 3));
    let (number, notification) = watcher.next().await.unwrap();
    assert_eq!(number, 1);
    assert_eq!(
        notification.error().unwrap().to_string(),
        "etcdserver: mvcc: required revision has been compacted"
    );
    assert!(watcher.next().await.is_none());
}

#[tokio::test]
async fn keeping_alive_ends_with_the_lease() {
    let server = FakeServer::start(|request| {
        let wanted: pb::LeaseKeepAliveRequest = request.decode();
        assert_eq!(wanted.id, 5);
        Reply::messages_and_wait(&[pb::LeaseKeepAliveResponse { id: 5, ttl: 0, header: None }])
    })
    .await;
    let client = client(&server).await;
    assert!(KeepAlive::new(&client, 5).next().await.is_none());
    let error = client::lease::keep_alive_once(&client, with_timeout(), 5).await.unwrap_err();
    assert_eq!(error.to_string(), "etcdserver: requested lease not found");
}

#[tokio::test]
async fn certificates_that_cannot_be_used_are_named() {
    let settings = Settings { ca_file: Some("/none".into()), ..Settings::default() };
    assert_eq!(Tls::new(settings).unwrap_err(), "open /none: no such file or directory");
}

/// Starts a fake server that simulates a lock's queue. A new ticket gets revision 7 and must wait for `older` keys.
/// `own` is the create revision that the ticket then finds on its own key; `None` means that the key is missing.
async fn queue(older: u32, own: Option<i64>) -> FakeServer {
    let ranges = AtomicU32::new(0);
    FakeServer::start(move |request| match request.path {
        "/etcdserverpb.KV/Txn" => {
            let header = pb::ResponseHeader { revision: 7, ..pb::ResponseHeader::default() };
            Reply::message(&pb::TxnResponse { header: Some(header), succeeded: true, responses: vec![] })
        }
        "/etcdserverpb.KV/Range" => {
            let wanted: pb::RangeRequest = request.decode();
            if wanted.key == "l/a" {
                let kv = own.map(|create_revision| KeyValue { create_revision, ..KeyValue::default() });
                let header = Some(pb::ResponseHeader { revision: 9, ..pb::ResponseHeader::default() });
                return Reply::message(&pb::RangeResponse {
                    header,
                    kvs: Vec::from_iter(kv),
                    ..Default::default()
                });
            }
            assert_eq!((wanted.max_create_revision, wanted.limit), (6, 1));
            let kv = KeyValue { key: b"l/1"[..].into(), ..KeyValue::default() };
            let kvs = if ranges.fetch_add(1, Ordering::Relaxed) < older { vec![kv] } else { vec![] };
            Reply::message(&pb::RangeResponse { kvs, ..pb::RangeResponse::default() })
        }
        _ => {
            let mut deletion = event(0, 9);
            deletion.events[0].r#type = 1;
            Reply::messages_and_wait(&[created(0, 8), event(0, 8), deletion])
        }
    })
    .await
}

#[tokio::test]
async fn a_ticket_whose_key_was_deleted_or_recreated_is_not_the_head() {
    for (older, own) in [(0, None), (1, None), (0, Some(8)), (1, Some(8))] {
        let server = queue(older, own).await;
        let ticket = Ticket::enqueue(&client(&server).await, b"l", 10, b"").await.unwrap();
        assert!(ticket.wait_for_head().await.unwrap().is_none(), "{older} {own:?}");
    }
}

#[tokio::test]
async fn a_ticket_waits_until_every_older_key_is_deleted() {
    let server = queue(1, Some(7)).await;
    let ticket = Ticket::enqueue(&client(&server).await, b"l", 10, b"").await.unwrap();
    assert_eq!((&ticket.key[..], ticket.revision), (&b"l/a"[..], 7));
    assert_eq!(ticket.wait_for_head().await.unwrap().unwrap().revision, 9);
    let paths = server.calls();
    let names: Vec<&str> = paths.iter().map(|path| path.rsplit('/').next().unwrap()).collect();
    assert_eq!(names, ["Txn", "Range", "Watch", "Range", "Range"]);
}

#[tokio::test]
async fn an_endpoint_without_a_host_is_this_machine() {
    let server = FakeServer::start(|_| Reply::message(&pb::PutResponse::default())).await;
    for host in ["", "http://", "[::]", "0.0.0.0"] {
        let client = Client::connect(config(&[&server.address.replace("127.0.0.1", host)])).await.unwrap();
        client.call(&method::PUT, with_timeout(), put()).await.unwrap();
    }
}
