//! Tests what the client does after resets, GOAWAY frames, a balancer's error pages, and changes of its endpoints.

use std::sync::atomic::{AtomicU32, Ordering};

use client::watch::Watcher;
use client::{Client, Code, Config, Login, ServerStream, method};
use h2::Reason;
use proto::etcdserverpb as pb;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tonic::Status;

use crate::fake::{Call, FakeServer, Reply};
use crate::{client, config, created, event, put, range, with_timeout};

/// Starts a server that gives its first call the reply `first`, and each later one an empty message.
async fn failing_once(first: impl Fn() -> Reply + Send + Sync + 'static) -> FakeServer {
    let calls = AtomicU32::new(0);
    FakeServer::start(
        move |_| if calls.fetch_add(1, Ordering::Relaxed) == 0 { first() } else { Reply::message(&()) },
    )
    .await
}

fn start_revision(call: &Call) -> i64 {
    match call.decode::<pb::WatchRequest>().request_union {
        Some(pb::watch_request::RequestUnion::CreateRequest(create)) => create.start_revision,
        other => panic!("a stream begins with {other:?}"),
    }
}

#[tokio::test]
async fn a_write_is_sent_again_only_after_a_reset_that_refuses_it() {
    for reason in [Reason::REFUSED_STREAM, Reason::CANCEL, Reason::NO_ERROR, Reason::INTERNAL_ERROR] {
        let server = failing_once(move || Reply::Reset(reason)).await;
        let client =
            Client::connect(Config { disable_retries: true, ..config(&[&server.address]) }).await.unwrap();
        let code =
            client.call(&method::PUT, with_timeout(), put()).await.err().and_then(|error| error.code());

        let expected =
            if reason == Reason::REFUSED_STREAM { (None, 2) } else { (Some(Code::Unavailable), 1) };
        assert_eq!((code, server.calls().len()), expected, "{reason:?}");
        client.call(&method::PUT, with_timeout(), put()).await.unwrap();
        assert_eq!(server.connections(), 1);
    }
}

/// Relays to `server`, except for the first connection. That one reads a whole request, and ends with a GOAWAY.
async fn going_away(server: &FakeServer, last_stream: u8, reason: Reason) -> String {
    const DATA: u8 = 0;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let server = server.address.clone();

    tokio::spawn(async move {
        let mut first = listener.accept().await.unwrap().0;
        let empty_settings = [0, 0, 0, 4, 0, 0, 0, 0, 0];
        first.write_all(&empty_settings).await.unwrap();
        first.read_exact(&mut [0; 24]).await.unwrap();
        let mut head = [1; 9];
        while head[3] != DATA {
            first.read_exact(&mut head).await.unwrap();
            first.read_exact(&mut vec![0; u16::from_be_bytes([head[1], head[2]]).into()]).await.unwrap();
        }
        first.write_all(&[0, 0, 8, 7, 0, 0, 0, 0, 0, 0, 0, 0, last_stream]).await.unwrap();
        first.write_u32(reason.into()).await.unwrap();
        first.shutdown().await.unwrap();

        let mut second = listener.accept().await.unwrap().0;
        let _ =
            tokio::io::copy_bidirectional(&mut second, &mut TcpStream::connect(server).await.unwrap()).await;
    });
    address
}

#[tokio::test]
async fn a_write_is_sent_again_only_if_it_lies_beyond_a_goaways_last_stream() {
    for (last_stream, is_repeated) in [(0, true), (1, false)] {
        let server = FakeServer::start(|_| Reply::message(&())).await;
        let address = going_away(&server, last_stream, Reason::NO_ERROR).await;
        let client = Client::connect(Config { disable_retries: true, ..config(&[&address]) }).await.unwrap();
        let result = client.call(&method::PUT, with_timeout(), put()).await;
        assert_eq!((result.is_ok(), server.calls().len()), (is_repeated, is_repeated.into()), "{result:?}");
    }
}

#[tokio::test]
async fn a_call_that_may_have_caused_a_goaway_is_not_sent_again() {
    for (token_bytes, expected) in [(1000, (None, 1)), (10_000, (Some(Code::ResourceExhausted), 0))] {
        let server = FakeServer::start(|_| Reply::message(&())).await;
        let address = going_away(&server, 0, Reason::ENHANCE_YOUR_CALM).await;
        let login = Login::Token("t".repeat(token_bytes));
        let client = Client::connect(Config { login, ..config(&[&address]) }).await.unwrap();
        let error = client.call(&method::RANGE, with_timeout(), range()).await.err();
        assert_eq!((error.and_then(|error| error.code()), server.calls().len()), expected);
    }
}

#[tokio::test]
async fn a_token_that_grows_beyond_a_members_limit_is_not_sent() {
    let server = FakeServer::start(|_| Reply::message(&())).await;
    // HPACK's code for a backslash has 19 bits.
    let login = Login::Token("\\".repeat(120_000));
    let client = Client::connect(Config { login, ..config(&[&server.address]) }).await.unwrap();
    let error = client.call(&method::RANGE, with_timeout(), range()).await.unwrap_err();
    assert_eq!((error.code(), server.connections()), (Some(Code::ResourceExhausted), 0));
}

#[tokio::test]
async fn a_watch_that_is_too_large_fails_alone() {
    // The first size exceeds only the server's limit, and the second one the client's too.
    for (key_bytes, streams) in [(1000, 2), (3 << 20, 1)] {
        let server = FakeServer::start(|call| match start_revision(call) {
            5 => Reply::messages_and_wait(&[created(0, 9), event(0, 5)]),
            _ => Reply::Fail(Status::resource_exhausted(
                "grpc: received message larger than max (1003 vs. 999)",
            )),
        })
        .await;
        let mut watcher = Watcher::new(&client(&server).await);
        let large =
            watcher.create(pb::WatchCreateRequest { key: vec![1; key_bytes].into(), ..Default::default() });
        let small = watcher.create(pb::WatchCreateRequest { start_revision: 5, ..Default::default() });

        let (number, refusal) = watcher.next().await.unwrap();
        assert_eq!((number, refusal.is_refused), (large, true));
        let (number, notification) = watcher.next().await.unwrap();
        assert_eq!((number, notification.events.len(), server.calls().len()), (small, 1, streams));
    }
}

#[tokio::test]
async fn a_read_is_repeated_and_a_write_is_not() {
    let replies: [fn() -> Reply; 4] = [
        || Reply::Page(502),
        || Reply::Reset(Reason::CANCEL),
        || Reply::Fail(Status::cancelled("")),
        || Reply::Fail(Status::deadline_exceeded("")),
    ];
    for reply in replies {
        let server = failing_once(reply).await;
        client(&server).await.call(&method::RANGE, with_timeout(), range()).await.unwrap();

        let server = failing_once(reply).await;
        let reader = client(&server).await;
        let opened =
            ServerStream::open(&reader, &method::SNAPSHOT, with_timeout(), pb::SnapshotRequest {}).await;
        assert!(opened.unwrap().next().await.unwrap().is_some());

        let server = failing_once(reply).await;
        client(&server).await.call(&method::PUT, with_timeout(), put()).await.unwrap_err();
        assert_eq!(server.calls().len(), 1);
    }
}

#[tokio::test]
async fn a_login_goes_to_the_next_endpoint_after_a_learner() {
    let refusal = || Reply::Fail(Status::failed_precondition("etcdserver: rpc not supported for learner"));
    let server = failing_once(refusal).await;
    let login = Login::Password { user: "u".into(), password: "p".into() };
    let endpoints = [server.address.as_str(), &format!("http://{}", server.address)];
    Client::connect(Config { login, ..config(&endpoints) }).await.unwrap();
    assert_eq!(server.calls(), [method::AUTHENTICATE.path; 2]);
}

#[tokio::test]
async fn a_long_error_message_arrives() {
    let server = failing_once(|| Reply::Fail(Status::not_found("k".repeat(100_000)))).await;
    let error = client(&server).await.call(&method::PUT, with_timeout(), put()).await.unwrap_err();
    assert_eq!(error.code(), Some(Code::NotFound));
}

#[tokio::test]
async fn a_watch_resumes_after_any_reset() {
    for reason in [Reason::NO_ERROR, Reason::CANCEL, Reason::INTERNAL_ERROR, Reason::ENHANCE_YOUR_CALM] {
        let server = FakeServer::start(|call| {
            Reply::messages_and_wait(&[created(0, 9), event(0, start_revision(call))])
        })
        .await;
        let mut watcher = Watcher::new(&client(&server).await);
        watcher.create(pb::WatchCreateRequest { start_revision: 5, ..Default::default() });
        for revision in [5, 6] {
            assert_eq!(watcher.next().await.unwrap().1.header.revision, revision, "{reason:?}");
            server.reset_streams(reason);
        }
    }
}

#[tokio::test]
async fn a_request_for_progress_during_an_outage_does_not_replace_the_watch() {
    let streams = AtomicU32::new(0);
    let server = FakeServer::start(move |call| match streams.fetch_add(1, Ordering::Relaxed) {
        0..5 => Reply::Fail(Status::unavailable("")),
        _ => Reply::messages_and_wait(&[created(0, 9), event(0, start_revision(call))]),
    })
    .await;
    let mut watcher = Watcher::new(&client(&server).await);
    watcher.create(pb::WatchCreateRequest { start_revision: 5, ..Default::default() });

    // Each round cancels `next`, as a line of input does in `etcdctl watch -i`.
    let notification = loop {
        watcher.request_progress();
        tokio::select! {
            next = watcher.next() => break next.unwrap().1,
            () = tokio::task::yield_now() => {}
        }
    };
    assert_eq!(notification.header.revision, 5);
}

#[tokio::test]
async fn a_watch_leaves_a_removed_endpoint_that_stays_silent() {
    let handler = |call: &Call| Reply::messages_and_wait(&[created(0, 9), event(0, start_revision(call))]);
    let old = FakeServer::start(handler).await;
    let new = FakeServer::start(handler).await;
    let client = client(&old).await;
    let mut watcher = Watcher::new(&client);
    watcher.create(pb::WatchCreateRequest { start_revision: 5, ..Default::default() });
    assert_eq!(watcher.next().await.unwrap().1.header.revision, 5);

    client.set_endpoints(std::slice::from_ref(&new.address));
    assert_eq!(watcher.next().await.unwrap().1.header.revision, 6);
    assert_eq!((old.calls().len(), new.calls().len()), (1, 1));
}

#[tokio::test]
async fn a_stream_that_is_still_opening_leaves_a_removed_endpoint() {
    let frozen = FakeServer::start(|_| Reply::Hang).await;
    let new =
        FakeServer::start(|_| Reply::message(&pb::LeaseKeepAliveResponse { ttl: 9, ..Default::default() }))
            .await;
    let client = client(&frozen).await;
    let remove = async {
        frozen.wait_for_calls(1).await;
        client.set_endpoints(std::slice::from_ref(&new.address));
    };
    let (renewed, ()) = tokio::join!(client::lease::keep_alive_once(&client, with_timeout(), 1), remove);
    assert_eq!(renewed.unwrap().ttl, 9);
}

#[tokio::test]
async fn calls_take_turns_and_an_endpoint_that_stays_keeps_its_connection() {
    let first = FakeServer::start(|_| Reply::message(&())).await;
    let second = FakeServer::start(|_| Reply::message(&())).await;
    let client = client(&first).await;
    client.call(&method::PUT, with_timeout(), put()).await.unwrap();

    client.set_endpoints(&[second.address.clone(), first.address.clone()]);
    while second.calls().is_empty() {
        client.call(&method::PUT, with_timeout(), put()).await.unwrap();
    }
    let before = first.calls().len();
    for _ in 0..4 {
        client.call(&method::PUT, with_timeout(), put()).await.unwrap();
    }
    assert_eq!((first.calls().len() - before, second.calls().len(), first.connections()), (2, 3, 1));
}
