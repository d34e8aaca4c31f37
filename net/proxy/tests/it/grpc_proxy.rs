//! Tests which calls the gRPC proxy forwards, and which it serves itself.

use super::{
    fake::{Call, FakeServer, Reply},
    start,
};
use client::{Client, Config, EtcdError, Login, Raw, method, watch::Watcher};
use kit::{
    Metrics,
    http::{Endpoint, Request},
};
use proto::{
    etcdserverpb as pb,
    mvccpb::{Event, KeyValue},
};
use std::{net::SocketAddr, time::Duration};
use tonic::Status;

const RANGE: &str = "/etcdserverpb.KV/Range";
const WATCH: &str = "/etcdserverpb.Watch/Watch";

/// Responds like a member that has one key, `ns/k`, which changed at revision 7.
fn respond(call: &Call) -> Reply {
    assert_eq!((call.api_version, call.require_leader), (client::API_VERSION, false));
    let header = Some(pb::ResponseHeader { revision: 7, ..pb::ResponseHeader::default() });
    let kv = KeyValue { key: "ns/k".into(), value: "v".into(), mod_revision: 7, ..KeyValue::default() };
    match call.path {
        RANGE if call.token == "stranger" => {
            Reply::Fail(Status::permission_denied("etcdserver: permission denied"))
        }
        RANGE => {
            let found = call.decode::<pb::RangeRequest>().key == "ns/k";
            let kvs = if found { vec![kv] } else { vec![] };
            Reply::message(&pb::RangeResponse { header, kvs, ..pb::RangeResponse::default() })
        }
        "/etcdserverpb.KV/Put" => Reply::message(&pb::PutResponse { header, prev_kv: Some(kv) }),
        WATCH => {
            let response = pb::WatchResponse { header, ..pb::WatchResponse::default() };
            let event = Event { kv: Some(kv.clone()), prev_kv: Some(kv), ..Event::default() };
            Reply::messages_and_wait(&[
                pb::WatchResponse { created: true, ..response.clone() },
                // The header's revision is newer than the event's, as happens while a watch catches up.
                pb::WatchResponse {
                    events: vec![event],
                    header: Some(pb::ResponseHeader { revision: 20, ..Default::default() }),
                    ..response
                },
            ])
        }
        "/etcdserverpb.Maintenance/Status" => Reply::Hang,
        "/etcdserverpb.Maintenance/Hash" => Reply::message(&pb::HashResponse { header, hash: 5 }),
        path => Reply::Fail(Status::not_found(format!("no {path}"))),
    }
}

async fn proxy(flags: &[&str]) -> (FakeServer, SocketAddr) {
    let member = FakeServer::start(respond).await;
    let endpoints = format!("--endpoints={}", member.address);
    let flags: Vec<String> = flags.iter().map(|flag| (*flag).to_owned()).chain([endpoints]).collect();
    let start = move || start("grpc-proxy", &flags.iter().map(String::as_str).collect::<Vec<_>>());
    let address = tokio::task::spawn_blocking(start).await.unwrap();
    (member, address)
}

async fn client(proxy: SocketAddr, token: &str) -> Client {
    let login = if token.is_empty() { Login::Anonymous } else { Login::Token(token.into()) };
    let config = Config { endpoints: vec![proxy.to_string()], login, ..Config::default() };
    Client::connect(config).await.unwrap()
}

fn range(serializable: bool) -> pb::RangeRequest {
    pb::RangeRequest { key: "k".into(), serializable, ..pb::RangeRequest::default() }
}

#[tokio::test]
async fn serializable_reads_are_cached_until_the_key_is_written() {
    let (member, proxy) = proxy(&["--namespace=ns/"]).await;
    let client = client(proxy, "").await;
    let read = async |serializable| {
        let response =
            client.call(&method::RANGE, client::CallOptions::default(), range(serializable)).await.unwrap();
        assert_eq!(response.kvs[0].key, "k");
    };
    // On a busy machine, an entry may expire before it is read.
    let mut has_hit = false;
    for _ in 0..100 {
        read(false).await;
        let calls = member.calls().len();
        read(true).await;
        has_hit |= member.calls().len() == calls;
    }
    assert!(has_hit);

    let put = pb::PutRequest { key: "k".into(), ..pb::PutRequest::default() };
    let response = client.call(&method::PUT, client::CallOptions::default(), put).await.unwrap();
    assert_eq!(response.prev_kv.unwrap().key, "k");
    read(true).await;
    assert_eq!(member.calls().last_chunk::<2>().unwrap(), &["/etcdserverpb.KV/Put", RANGE]);
}

#[tokio::test]
async fn cached_responses_are_not_shared_between_tokens() {
    let (_member, proxy) = proxy(&["--namespace=ns/"]).await;
    let read = async |token| {
        client(proxy, token).await.call(&method::RANGE, client::CallOptions::default(), range(true)).await
    };
    assert!(read("friend").await.is_ok());
    assert_eq!(read("stranger").await.unwrap_err().to_string(), "etcdserver: permission denied");
}

#[tokio::test]
async fn watchers_of_the_same_keys_share_a_watch() {
    let (member, proxy) = proxy(&["--namespace=ns/"]).await;
    let client = client(proxy, "").await;
    let watch = async |start_revision| {
        let mut watcher = Watcher::without_leader(&client).with_created_notify();
        let request =
            pb::WatchCreateRequest { key: "k".into(), start_revision, ..pb::WatchCreateRequest::default() };
        watcher.create(request);
        assert!(watcher.next().await.unwrap().1.created);
        watcher
    };
    let mut first = watch(7).await;
    let mut notification = first.next().await.unwrap().1;
    assert_eq!(notification.header.revision, 7, "the member's header may be ahead of further events");
    let event = notification.events.remove(0);
    assert_eq!((event.kv.unwrap().key.as_ref(), event.prev_kv), (b"k".as_slice(), None));
    watch(8).await;
    assert_eq!(member.calls().iter().filter(|path| *path == WATCH).count(), 1);
}

#[tokio::test]
async fn other_calls_are_forwarded_with_their_status() {
    let (member, proxy) = proxy(&["--advertise-client-url=http://here:1"]).await;
    let client = client(proxy, "").await;
    let call = client::CallOptions::default();
    assert_eq!(client.call(&method::HASH, call, pb::HashRequest {}).await.unwrap().hash, 5);
    let error = client.call(&method::AUTH_STATUS, call, pb::AuthStatusRequest {}).await.unwrap_err();
    assert_eq!(error.to_string(), "rpc error: code = NotFound desc = no /etcdserverpb.Auth/AuthStatus");
    let members =
        client.call(&method::MEMBER_LIST, call, pb::MemberListRequest::default()).await.unwrap().members;
    assert_eq!(members[0].client_ur_ls, ["http://here:1"]);
    assert_eq!(member.calls().len(), 2);
}

/// The client is plain HTTP/2, because a gRPC client would end the call with its own timer.
#[tokio::test]
async fn a_call_ends_at_its_deadline() {
    use hyper_util::rt::{TokioExecutor, TokioIo};
    let (_member, proxy) = proxy(&[]).await;
    let stream = TokioIo::new(tokio::net::TcpStream::connect(proxy).await.unwrap());
    let (mut sender, connection) =
        hyper::client::conn::http2::handshake(TokioExecutor::new(), stream).await.unwrap();
    tokio::spawn(connection);
    let empty_message = http_body_util::Full::new(bytes::Bytes::from_static(&[0; 5]));
    let request = http::Request::post(format!("http://{proxy}/etcdserverpb.Maintenance/Status"))
        .header("content-type", "application/grpc")
        .header("grpc-timeout", "1m")
        .body(empty_message)
        .unwrap();
    sender.ready().await.unwrap();
    // The limit only turns a hang into a failure.
    let response = tokio::time::timeout(Duration::from_secs(60), sender.send_request(request)).await;
    let response = response.expect("the proxy ends the call").unwrap();
    let status = Status::from_header_map(response.headers()).unwrap();
    assert_eq!(
        (status.code(), status.message()),
        (tonic::Code::Unavailable, "etcdserver: request timed out")
    );
}

#[tokio::test]
async fn a_watch_resumes_without_repeating_events() {
    let (member, proxy) = proxy(&["--namespace=ns/"]).await;
    let mut watcher = Watcher::without_leader(&client(proxy, "").await).with_created_notify();
    let request =
        pb::WatchCreateRequest { key: "k".into(), start_revision: 7, ..pb::WatchCreateRequest::default() };
    watcher.create(request.clone());
    assert!(watcher.next().await.unwrap().1.created);
    assert_eq!(watcher.next().await.unwrap().1.events.len(), 1);
    member.close_connections_after(member.calls().len()).await;
    while member.calls().iter().filter(|path| *path == WATCH).count() < 2 {
        tokio::task::yield_now().await;
    }
    // The next response must belong to the new watch, not repeat the old event.
    watcher.create(pb::WatchCreateRequest { start_revision: 8, ..request });
    let (number, notification) = watcher.next().await.unwrap();
    assert_eq!((number, notification.created), (1, true));
}

#[tokio::test]
async fn plain_http_is_answered_on_the_same_address() {
    let (_member, proxy) = proxy(&[]).await;
    let get = async |path: &'static str| {
        let request = move || Endpoint::new(proxy).request(format!("GET {path}")).unwrap();
        tokio::task::spawn_blocking(request).await.unwrap()
    };
    let healthy = get("/health").await;
    assert_eq!(healthy.status_line, "HTTP/1.1 200 OK");
    assert_eq!(healthy.text(), r#"{"health":"true","reason":""}"#);
    let metrics: Metrics = get("/proxy/metrics").await.text().parse().unwrap();
    assert!(metrics.value("etcd_grpc_proxy_cache_hits_total").is_some());
    assert_eq!(get("/version").await.text(), "404 page not found\n");

    let from_page = Request::from("GET /health").header("Origin", "http://page.example");
    let refused = tokio::task::spawn_blocking(move || Endpoint::new(proxy).request(from_page).unwrap());
    assert_eq!(refused.await.unwrap().status, 403);
}

#[tokio::test]
async fn a_compressed_request_has_a_compressed_response() {
    use tonic::{client::Grpc, codec::CompressionEncoding::Gzip, transport::Endpoint};
    let (_member, proxy) = proxy(&["--namespace=ns/"]).await;
    let channel = Endpoint::from_shared(format!("http://{proxy}")).unwrap().connect().await.unwrap();
    let plain = Grpc::new(channel).accept_compressed(Gzip);
    for (mut grpc, compressed) in [(plain.clone().send_compressed(Gzip), true), (plain, false)] {
        grpc.ready().await.unwrap();
        let codec = tonic_prost::ProstCodec::<_, pb::RangeResponse>::default();
        let response =
            grpc.unary(tonic::Request::new(range(false)), RANGE.parse().unwrap(), codec).await.unwrap();
        assert_eq!(response.metadata().contains_key("grpc-encoding"), compressed);
        assert_eq!(response.get_ref().kvs.len(), 1);
    }
}

#[tokio::test]
async fn a_stream_limit_of_zero_means_no_limit() {
    let (_member, proxy) = proxy(&["--max-concurrent-streams=0"]).await;
    let call = client::CallOptions::with_timeout(Duration::from_secs(30));
    client(proxy, "").await.call(&method::RANGE, call, range(false)).await.unwrap();
}

#[tokio::test]
async fn a_range_is_not_deleted_while_another_proxy_owns_one_of_its_keys() {
    let member = FakeServer::start(|call| match call.path {
        RANGE => {
            let owner = KeyValue { key: "owners/k".into(), lease: 9, ..KeyValue::default() };
            Reply::message(&pb::RangeResponse { kvs: vec![owner], ..Default::default() })
        }
        "/etcdserverpb.KV/Txn" => Reply::message(&pb::TxnResponse { succeeded: true, ..Default::default() }),
        // The watch on the owner's key ends before that key is deleted.
        WATCH => Reply::messages_and_wait(&[
            pb::WatchResponse { created: true, ..Default::default() },
            pb::WatchResponse { canceled: true, ..Default::default() },
        ]),
        _ => Reply::Hang,
    })
    .await;
    let endpoints = format!("--endpoints={}", member.address);
    let start = move || start("grpc-proxy", &[&endpoints, "--experimental-leasing-prefix=owners/"]);
    let client = client(tokio::task::spawn_blocking(start).await.unwrap(), "").await;
    let delete = pb::DeleteRangeRequest { key: "a".into(), range_end: "z".into(), prev_kv: false };
    client.call(&method::DELETE_RANGE, client::CallOptions::default(), delete).await.unwrap_err();
    let transactions = member.calls().iter().filter(|path| path.ends_with("/Txn")).count();
    assert_eq!(transactions, 1, "only the request to give up the key is sent");
}

/// Starts a proxy whose member allows `ops_max` compares and top-level operations. Its response mirrors the nesting of the
/// first operations. Returns a function that makes a transaction through that proxy.
async fn transacting(ops_max: usize) -> (FakeServer, impl AsyncFn(Vec<u8>) -> Result<Raw, client::Error>) {
    let member = FakeServer::start(move |call| {
        let Raw(body) = call.decode();
        if proto::fields::count(&body) > ops_max {
            return Reply::Fail(Status::invalid_argument(EtcdError::TooManyOperations.message()));
        }
        if proto::fields::bytes(&body, &[1]).is_some() {
            return Reply::Fail(Status::invalid_argument(EtcdError::EmptyKey.message()));
        }

        let levels = std::iter::successors(Some(&body[..]), |txn| proto::fields::bytes(txn, &[2, 4]));
        Reply::message(&Raw(nested(3, levels.count() - 1).into()))
    })
    .await;

    let endpoints = format!("--endpoints={}", member.address);
    let start = move || start("grpc-proxy", &[&endpoints, "--namespace=ns/"]);
    let client = client(tokio::task::spawn_blocking(start).await.unwrap(), "").await;
    let method = method::Unary::<Raw, Raw>::of(method::Rpc::Txn);
    (member, async move |txn: Vec<u8>| {
        client.call(&method, client::CallOptions::default(), Raw(txn.into())).await
    })
}

/// Nests `depth` empty transactions, or their responses, in the list with the field number `list`.
fn nested(list: u32, depth: usize) -> Vec<u8> {
    let field = |number, content: Vec<u8>| {
        let mut field = Vec::new();
        prost::encoding::bytes::encode(number, &content, &mut field);
        field
    };
    (0..depth).fold(Vec::new(), |inner, _| field(list, field(4, inner)))
}

#[tokio::test]
async fn a_deep_transaction_and_its_response_pass() {
    let (_member, transact) = transacting(1).await;
    for depth in [49, 127, 1500] {
        assert_eq!(transact(nested(2, depth)).await.unwrap().0, nested(3, depth));
    }
}

#[tokio::test]
async fn a_long_transaction_is_decoded_only_if_the_member_allows_its_length() {
    let (member, transact) = transacting(10_000).await;
    let is_too_many =
        |result: Result<Raw, client::Error>| result.unwrap_err().is(EtcdError::TooManyOperations);
    assert!(is_too_many(transact([2 << 3 | 2, 0].repeat(10_000)).await));
    assert_eq!(member.calls().len(), 0, "empty operations need no probe");

    assert!(is_too_many(transact(nested(2, 1).repeat(10_001)).await));
    assert_eq!(member.calls().len(), 1);
    transact(nested(2, 1).repeat(10_000)).await.unwrap();
    assert_eq!(member.calls().len(), 3);
}
