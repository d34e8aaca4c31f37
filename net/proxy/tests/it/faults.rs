//! Tests the gRPC proxy's limits on HTTP/2, and which upstream errors reach its clients.

use super::{
    fake::{Call, FakeServer, Reply},
    start,
};
use client::{CallOptions, Client, Code, Config, Error, lease::keep_alive_once, method};
use frames::{DATA, END_STREAM, GOAWAY, PREFACE, RST_STREAM, SETTINGS, frame};
use proto::etcdserverpb::{self as pb, watch_request::RequestUnion};
use std::{net::SocketAddr, time::Duration};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};
use tonic::Status;

async fn proxy(handler: impl Fn(&Call) -> Reply + Send + Sync + 'static) -> (FakeServer, SocketAddr, Client) {
    let member = FakeServer::start(handler).await;
    let endpoints = format!("--endpoints={}", member.address);
    let address = tokio::task::spawn_blocking(move || start("grpc-proxy", &[&endpoints])).await.unwrap();
    let config = Config { endpoints: vec![address.to_string()], ..Config::default() };
    (member, address, Client::connect(config).await.unwrap())
}

fn call() -> CallOptions {
    CallOptions::with_timeout(Duration::from_secs(120))
}

async fn first_of_watch(client: &Client) -> Result<Option<pb::WatchResponse>, Error> {
    let create =
        RequestUnion::CreateRequest(pb::WatchCreateRequest { key: "k".into(), ..Default::default() });
    let (_sender, mut receiver) =
        client.duplex(&method::WATCH, call(), pb::WatchRequest { request_union: Some(create) }).await?;
    receiver.next().await
}

#[tokio::test]
async fn an_error_of_a_watch_reaches_its_client_and_a_transient_one_can_be_resumed() {
    for (path, upstream, expected) in [
        (method::RANGE.path, Code::Unavailable, Code::Unavailable),
        (method::WATCH.path, Code::Cancelled, Code::Unavailable),
        (method::WATCH.path, Code::ResourceExhausted, Code::ResourceExhausted),
    ] {
        let reply = move |call: &Call| match call.path == path {
            true => Reply::Fail(Status::new(upstream, "cause")),
            false => Reply::message(&()),
        };
        let (_member, _, client) = proxy(reply).await;
        assert_eq!(
            first_of_watch(&client).await,
            Err(Error::Status { code: expected, message: "cause".into() })
        );
    }
}

#[tokio::test]
async fn a_members_refusal_of_a_new_watch_has_its_reason() {
    let refusal = pb::WatchResponse {
        created: true,
        canceled: true,
        watch_id: -1,
        cancel_reason: "cause".into(),
        ..Default::default()
    };
    let sent = refusal.clone();
    let (_member, _, client) = proxy(move |call| match call.path == method::WATCH.path {
        true => Reply::messages_and_wait(std::slice::from_ref(&sent)),
        false => Reply::message(&()),
    })
    .await;
    assert_eq!(
        pb::WatchResponse { header: None, ..first_of_watch(&client).await.unwrap().unwrap() },
        refusal
    );
}

#[tokio::test]
async fn a_refused_renewal_fails_only_its_own_client() {
    let (_member, _, client) = proxy(|call| match call.decode::<pb::LeaseKeepAliveRequest>().id {
        1 => Reply::Fail(Status::permission_denied("etcdserver: permission denied")),
        id => Reply::message(&pb::LeaseKeepAliveResponse { id, ttl: 9, header: None }),
    })
    .await;
    let (refused, renewed) =
        tokio::join!(keep_alive_once(&client, call(), 1), keep_alive_once(&client, call(), 2));
    assert_eq!((refused.unwrap_err().code(), renewed.unwrap().ttl), (Some(Code::PermissionDenied), 9));
}

#[tokio::test]
async fn a_balancers_failures_neither_invite_a_second_write_nor_end_a_watch() {
    let created = pb::WatchResponse { created: true, ..Default::default() };
    let (member, _, client) = proxy(move |call| match call.path.rsplit('/').next() {
        Some("Put") => Reply::Reset(h2::Reason::CANCEL),
        Some("Txn") => Reply::Page(504),
        Some("Watch") => Reply::messages_and_wait(std::slice::from_ref(&created)),
        _ => Reply::message(&()),
    })
    .await;
    let put = client.call(&method::PUT, call(), pb::PutRequest::default()).await;
    let txn = client.call(&method::TXN, call(), pb::TxnRequest::default()).await;
    assert_eq!([put.unwrap_err().code(), txn.unwrap_err().code()], [Some(Code::Unavailable); 2]);

    let mut watcher = client::watch::Watcher::without_leader(&client).with_created_notify();
    watcher.create(pb::WatchCreateRequest::default());
    assert!(watcher.next().await.unwrap().1.created);
    member.reset_streams(h2::Reason::NO_ERROR);
    member.wait_for_calls(5).await;
    assert_eq!((member.calls()[4].as_str(), member.connections()), (method::WATCH.path, 1));
}

#[tokio::test]
async fn a_long_token_is_forwarded() {
    let (_member, _, client) =
        proxy(|call| Reply::message(&pb::HashResponse { header: None, hash: call.token.len() as u32 })).await;
    let client = client.with_token("t".repeat(100_000).parse().ok());
    assert_eq!(client.call(&method::HASH, call(), pb::HashRequest {}).await.unwrap().hash, 100_000);
}

fn headers(stream: u32) -> Vec<u8> {
    frames::request(stream, method::HASH.path)
}

/// Sends `frames` on a new connection, and then a call. Returns false if the connection ends before that call's response.
async fn survives(proxy: SocketAddr, frames: impl Iterator<Item = Vec<u8>>) -> bool {
    const LAST: u32 = 1_000_001;
    let preface = [PREFACE.to_vec(), frame(SETTINGS, 0, 0, &[])];
    let last = [headers(LAST), frame(DATA, END_STREAM, LAST, &[0; 5])];
    let bytes: Vec<u8> = preface.into_iter().chain(frames).chain(last).flatten().collect();

    let (reader, mut writer) = TcpStream::connect(proxy).await.unwrap().into_split();
    let mut reader = tokio::io::BufReader::new(reader);
    let read = async {
        let mut head = [0; 9];
        while reader.read_exact(&mut head).await.is_ok() && head[3] != GOAWAY {
            if head[3] == DATA && head[5..] == LAST.to_be_bytes() {
                return true;
            }
            let _ = reader.read_exact(&mut vec![0; u16::from_be_bytes([head[1], head[2]]).into()]).await;
        }
        false
    };
    tokio::join!(read, writer.write_all(&bytes)).0
}

#[tokio::test]
async fn cancelled_calls_and_late_frames_end_a_connection_only_as_a_flood() {
    let (_member, proxy, _) = proxy(|_| Reply::message(&())).await;
    let streams = |count: u32| (0..count).map(|at| 2 * at + 1);

    let cancel = |stream| [headers(stream), frame(RST_STREAM, 0, stream, &8u32.to_be_bytes())].concat();
    assert!(survives(proxy, streams(2000).map(cancel)).await);

    // Opening a stream closes all lower ones.
    let late = |count| {
        std::iter::once(cancel(999_999)).chain(streams(count).map(|stream| frame(DATA, 0, stream, &[0])))
    };
    assert!(survives(proxy, late(5000)).await);
    assert!(!survives(proxy, late(110_000)).await);
}

/// With the highest limit, h2 would remember every call that it has refused in the last seconds.
#[tokio::test]
async fn by_default_no_limit_on_streams_is_announced() {
    const MAX_CONCURRENT_STREAMS: [u8; 2] = [0, 3];
    let (_member, proxy, _) = proxy(|_| Reply::message(&())).await;
    let mut connection = TcpStream::connect(proxy).await.unwrap();
    connection.write_all(&[PREFACE, &frame(SETTINGS, 0, 0, &[])].concat()).await.unwrap();

    let mut head = [0; 9];
    connection.read_exact(&mut head).await.unwrap();
    assert_eq!(head[3], SETTINGS);
    let mut settings = vec![0; head[2].into()];
    connection.read_exact(&mut settings).await.unwrap();
    assert!(settings.chunks(6).all(|setting| setting[..2] != MAX_CONCURRENT_STREAMS), "{settings:?}");
}
