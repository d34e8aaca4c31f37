//! Runs the gRPC proxy in front of a real member. The clients use bare streams, which do not resume by themselves.

use crate::{QUORATE, command};
use client::{CallOptions, Client, Code, Config, Error, EtcdError, Receiver, Sender, method};
use kit::{Cluster, Process, Setup};
use proto::etcdserverpb::{self as pb, request_op::Request, watch_request::RequestUnion};
use std::{net::TcpStream, path::Path, process::Stdio, time::Duration};
use tempfile::TempDir;
use tokio::task::JoinSet;

/// It only turns a hang into a failure.
const PATIENCE: Duration = Duration::from_secs(600);
/// The events of each [`put_many`]. Two dozen of those fill a client's window and its queue in the proxy.
const MANY: usize = 100;

type Watch = (Sender<pb::WatchRequest>, Receiver<pb::WatchResponse>);

struct Pair {
    cluster: Cluster,
    address: String,
    _proxy: Process,
    _directory: TempDir,
}

impl Pair {
    fn start(flags: &[&str]) -> Pair {
        let directory = tempfile::tempdir().unwrap();
        let mut cluster = Cluster::new(&Setup::new(Path::new(QUORATE), 1, directory.path())).unwrap();
        cluster.members[0].flags.extend(flags.iter().map(|flag| (*flag).to_owned()));
        cluster.members[0].flags.extend(["--unsafe-no-fsync", "--bcrypt-cost=4"].map(String::from));
        cluster.found().unwrap();

        let address = format!("127.0.0.1:{}", kit::ports::free_range(1));
        let line =
            format!("grpc-proxy start --endpoints={} --listen-addr={address}", cluster.client_urls()[0]);
        let _proxy = command("etcd", directory.path(), &line).spawn(Stdio::null(), Stdio::null()).unwrap();
        kit::wait::until(|| TcpStream::connect(&address)).unwrap();
        Pair { cluster, address, _proxy, _directory: directory }
    }

    async fn member(&self) -> Client {
        connect(self.cluster.client_urls()[0]).await
    }

    async fn proxy(&self) -> Client {
        connect(&self.address).await
    }

    fn upstream_watchers(&self) -> Option<f64> {
        self.cluster.members[0].metrics().unwrap().value("etcd_debugging_mvcc_watcher_total")
    }

    /// Waits until the member has this many watchers.
    async fn expect_upstream_watchers(&self, count: f64) {
        let end = tokio::time::Instant::now() + PATIENCE / 10;
        while self.upstream_watchers() != Some(count) {
            assert!(tokio::time::Instant::now() < end, "{:?}", self.upstream_watchers());
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Enables authentication, with only the user `root`.
    async fn enable_auth(&self) {
        let member = self.member().await;
        let add = pb::AuthUserAddRequest { name: "root".into(), password: "pw".into(), ..Default::default() };
        member.call(&method::USER_ADD, call(), add).await.unwrap();
        let grant = pb::AuthUserGrantRoleRequest { user: "root".into(), role: "root".into() };
        member.call(&method::USER_GRANT_ROLE, call(), grant).await.unwrap();
        member.call(&method::AUTH_ENABLE, call(), pb::AuthEnableRequest {}).await.unwrap();
    }
}

fn run(test: impl Future<Output = ()>) {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(test);
}

fn call() -> CallOptions {
    CallOptions::with_timeout(PATIENCE)
}

async fn connect(endpoint: &str) -> Client {
    Client::connect(Config {
        endpoints: vec![endpoint.into()],
        keepalive_time: Duration::ZERO,
        ..Config::default()
    })
    .await
    .unwrap()
}

async fn log_in(client: &Client) -> Client {
    log_in_as(client, "root").await
}

async fn log_in_as(client: &Client, name: &str) -> Client {
    let request = pb::AuthenticateRequest { name: name.into(), password: "pw".into() };
    let token = client.call(&method::AUTHENTICATE, call(), request).await.unwrap().token;
    client.with_token(token.parse().ok())
}

async fn put(client: &Client, key: &str, bytes: usize) -> i64 {
    let put =
        pb::PutRequest { key: key.to_owned().into(), value: vec![1; bytes].into(), ..Default::default() };
    client.call(&method::PUT, call(), put).await.unwrap().header.unwrap().revision
}

fn puts(count: usize, bytes: usize) -> pb::TxnRequest {
    let put = |key| pb::PutRequest {
        key: format!("k/{key}").into(),
        value: vec![1; bytes].into(),
        ..Default::default()
    };
    let success = (0..count).map(|key| pb::RequestOp { request: Some(Request::RequestPut(put(key))) });
    pb::TxnRequest { success: success.collect(), ..Default::default() }
}

async fn put_many(client: &Client) -> i64 {
    client.call(&method::TXN, call(), puts(MANY, 5000)).await.unwrap().header.unwrap().revision
}

async fn compact(client: &Client, revision: i64) {
    client.call(&method::COMPACT, call(), pb::CompactionRequest { revision, physical: true }).await.unwrap();
}

fn create(prefix: &str, start_revision: i64) -> pb::WatchRequest {
    let range_end = client::prefix_range_end(prefix.as_bytes()).into();
    let create = pb::WatchCreateRequest {
        key: prefix.to_owned().into(),
        range_end,
        start_revision,
        ..Default::default()
    };
    pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
}

async fn next(watch: &mut Watch) -> pb::WatchResponse {
    watch.1.next().await.unwrap().unwrap()
}

async fn watch(client: &Client, prefix: &str, start_revision: i64) -> Watch {
    let mut watch = client.duplex(&method::WATCH, call(), create(prefix, start_revision)).await.unwrap();
    let created = next(&mut watch).await;
    assert!(created.created && !created.canceled, "{created:?}");
    watch
}

/// Reads exactly these revisions, in order, each with `each` events.
async fn expect_events(watch: &mut Watch, revisions: std::ops::RangeInclusive<i64>, each: usize) {
    let mut expected = revisions.flat_map(|revision| std::iter::repeat_n(revision, each)).peekable();
    while expected.peek().is_some() {
        let response = next(watch).await;
        assert!(!response.canceled, "{response:?}");
        for event in response.events {
            assert_eq!(Some(event.kv.unwrap().mod_revision), expected.next());
        }
    }
}

#[test]
fn a_client_that_keeps_reading_gets_all_of_a_burst_of_events() {
    const WRITERS: i64 = 50;
    const PUTS: usize = 4;
    let pair = Pair::start(&[]);
    run(async {
        let transactions = sample::size(20_000, 800_000) / PUTS as i64;
        let mut watch = watch(&pair.proxy().await, "k/", 0).await;
        let member = pair.member().await;
        let mut writers = JoinSet::new();
        for _ in 0..WRITERS {
            let member = member.clone();
            writers.spawn(async move {
                for _ in 0..transactions / WRITERS {
                    member.call(&method::TXN, call(), puts(PUTS, 0)).await.unwrap();
                }
            });
        }
        expect_events(&mut watch, 2..=transactions + 1, PUTS).await;
        writers.join_all().await;
    });
}

#[test]
fn a_client_that_keeps_reading_gets_all_of_a_burst_of_renewals() {
    let pair = Pair::start(&[]);
    run(async {
        let proxy = pair.proxy().await;
        for id in 1..=100 {
            proxy.call(&method::LEASE_GRANT, call(), pb::LeaseGrantRequest { id, ttl: 3600 }).await.unwrap();
        }

        let count = sample::size(20_000, 800_000);
        let renewal = |at: i64| pb::LeaseKeepAliveRequest { id: at % 100 + 1 };
        let (sender, mut receiver) =
            proxy.duplex(&method::LEASE_KEEP_ALIVE, call(), renewal(0)).await.unwrap();
        (1..count).for_each(|at| sender.send(renewal(at)));
        for _ in 0..count {
            assert_eq!(receiver.next().await.unwrap().unwrap().ttl, 3600);
        }
    });
}

#[test]
fn a_stopped_client_holds_up_nobody_and_misses_nothing() {
    let pair = Pair::start(&[]);
    run(async {
        let member = pair.member().await;
        let mut stopped = watch(&pair.proxy().await, "k/", 0).await;
        stopped.0.send(create("other/", 0));
        assert!(next(&mut stopped).await.created);
        let mut healthy = watch(&pair.proxy().await, "k/", 0).await;
        pair.expect_upstream_watchers(2.0).await;

        for _ in 0..40 {
            let revision = put_many(&member).await;
            expect_events(&mut healthy, revision..=revision, MANY).await;
        }
        let other = put(&member, "other/", 1).await;
        pair.expect_upstream_watchers(1.0).await;

        let mut seen = [Vec::new(), Vec::new()];
        while seen[0].len() + seen[1].len() <= 40 * MANY {
            let response = next(&mut stopped).await;
            let revisions = response.events.into_iter().map(|event| event.kv.unwrap().mod_revision);
            seen[response.watch_id as usize].extend(revisions);
        }
        assert_eq!(seen, [Vec::from_iter((2..other).flat_map(|revision| [revision; MANY])), vec![other]]);

        // The two clients share a watch again.
        for _ in 0..2 {
            let revision = put(&member, "k/", 1).await;
            expect_events(&mut stopped, revision..=revision, 1).await;
            expect_events(&mut healthy, revision..=revision, 1).await;
        }
        pair.expect_upstream_watchers(2.0).await;
    });
}

#[test]
fn a_member_sends_a_slow_clients_events_about_once() {
    const REVISIONS: i64 = 80;
    let pair = Pair::start(&[]);
    run(async {
        let member = pair.member().await;
        let mut slow = watch(&pair.proxy().await, "k/", 0).await;
        for _ in 0..REVISIONS {
            put_many(&member).await;
        }

        let sent = || {
            pair.cluster.members[0]
                .metrics()
                .unwrap()
                .value("etcd_network_client_grpc_sent_bytes_total")
                .unwrap()
        };
        let before = sent();
        for revision in 2..REVISIONS + 2 {
            expect_events(&mut slow, revision..=revision, MANY).await;
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        // Each event has a value and its predecessor.
        let whole = REVISIONS as f64 * MANY as f64 * 10_000.0;
        assert!(sent() - before < 2.0 * whole, "{} of {whole}", sent() - before);
    });
}

#[test]
fn clients_that_stop_while_they_catch_up_let_others_have_their_turn() {
    let pair = Pair::start(&[]);
    run(async {
        let member = pair.member().await;
        let mut watches = Vec::new();
        for _ in 0..10 {
            watches.push(watch(&pair.proxy().await, "k/", 0).await);
        }
        for _ in 0..60 {
            put_many(&member).await;
        }

        for watch in &mut watches {
            expect_events(watch, 2..=41, MANY).await;
        }
        expect_events(&mut watches[0], 42..=61, MANY).await;
    });
}

#[test]
fn a_compaction_ends_only_the_watchers_that_need_its_revisions() {
    let pair = Pair::start(&[]);
    run(async {
        let member = pair.member().await;
        let proxy = pair.proxy().await;
        let mut stopped = watch(&pair.proxy().await, "k/", 0).await;
        let mut last = 0;
        for _ in 0..40 {
            last = put_many(&member).await;
        }
        pair.expect_upstream_watchers(0.0).await;
        compact(&member, last).await;

        let (mut old, mut new) = tokio::join!(watch(&proxy, "k/", 2), watch(&proxy, "k/", last));
        assert_eq!(next(&mut old).await.compact_revision, last);
        expect_events(&mut new, last..=last, MANY).await;

        let mut revision = 2;
        let cancellation = loop {
            let response = next(&mut stopped).await;
            if response.canceled {
                break response;
            }
            assert_eq!(response.events[0].kv.as_ref().unwrap().mod_revision, revision);
            revision += (response.events.len() / MANY) as i64;
        };
        assert_eq!(cancellation.compact_revision, last);
    });
}

#[test]
fn the_watches_of_one_token_need_one_stream() {
    let pair = Pair::start(&["--max-concurrent-streams=4"]);
    run(async {
        let proxy = pair.proxy().await;
        let mut watches = Vec::new();
        for key in 0..20 {
            watches.push(watch(&proxy, &format!("k/{key}/"), 0).await);
        }
        for (key, watch) in watches.iter_mut().enumerate() {
            let revision = put(&proxy, &format!("k/{key}/"), 1).await;
            expect_events(watch, revision..=revision, 1).await;
        }

        watches.truncate(1);
        pair.expect_upstream_watchers(1.0).await;
    });
}

#[test]
fn more_tokens_may_watch_than_a_connection_has_streams() {
    let pair = Pair::start(&["--max-concurrent-streams=64", "--bcrypt-cost=4"]);
    run(async {
        pair.enable_auth().await;
        let proxy = pair.proxy().await;
        let mut watches = Vec::new();
        for _ in 0..70 {
            watches.push(watch(&log_in(&proxy).await, "k/", 0).await);
        }

        let revision = put(&log_in(&proxy).await, "k/", 1).await;
        for watch in &mut watches {
            expect_events(watch, revision..=revision, 1).await;
        }
    });
}

#[test]
fn a_token_that_has_ended_fails_streams_so_that_their_clients_log_in_again() {
    let pair = Pair::start(&[]);
    run(async {
        pair.enable_auth().await;
        let proxy = log_in(&pair.proxy().await).await;
        let mut watch = watch(&proxy, "k/", 0).await;
        let id = proxy
            .call(&method::LEASE_GRANT, call(), pb::LeaseGrantRequest { id: 0, ttl: 3600 })
            .await
            .unwrap()
            .id;
        let leased = pb::PutRequest { key: "leased".into(), lease: id, ..Default::default() };
        proxy.call(&method::PUT, call(), leased).await.unwrap();

        // A change of the password ends the user's tokens for good.
        let change = pb::AuthUserChangePasswordRequest {
            name: "root".into(),
            password: "pw".into(),
            ..Default::default()
        };
        proxy.call(&method::USER_CHANGE_PASSWORD, call(), change).await.unwrap();
        let renewal = client::lease::keep_alive_once(&proxy, call(), id).await;
        assert_eq!(renewal, Err(Error::of(EtcdError::InvalidToken)));

        // The watch has had no event, and learns where to resume.
        let progress = watch.1.next().await.unwrap().unwrap();
        assert_eq!((progress.header.unwrap().revision, progress.events), (2, Vec::new()));
        assert_eq!(watch.1.next().await.unwrap_err().code(), Some(Code::Unavailable));
        let proxy = log_in(&proxy).await;
        assert_eq!(client::lease::keep_alive_once(&proxy, call(), id).await.unwrap().ttl, 3600);
    });
}

#[test]
fn a_deleted_user_gets_no_event_through_the_watch_of_another() {
    let pair = Pair::start(&[]);
    run(async {
        pair.enable_auth().await;
        let root = log_in(&pair.proxy().await).await;
        let add = pb::AuthUserAddRequest { name: "ann".into(), password: "pw".into(), ..Default::default() };
        root.call(&method::USER_ADD, call(), add).await.unwrap();
        let grant = pb::AuthUserGrantRoleRequest { user: "ann".into(), role: "root".into() };
        root.call(&method::USER_GRANT_ROLE, call(), grant).await.unwrap();

        let mut kept = watch(&root, "k/", 0).await;
        let mut revoked = watch(&log_in_as(&root, "ann").await, "k/", 0).await;
        root.call(&method::USER_DELETE, call(), pb::AuthUserDeleteRequest { name: "ann".into() })
            .await
            .unwrap();
        let revision = put(&root, "k/", 1).await;
        expect_events(&mut kept, revision..=revision, 1).await;
        assert_eq!(revoked.1.next().await.unwrap_err().code(), Some(Code::Unavailable));
    });
}

#[test]
fn a_change_of_roles_refuses_no_permitted_watch() {
    let key = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&key, "k".repeat(64)).unwrap();
    let pair =
        Pair::start(&[&format!("--auth-token=jwt,sign-method=HS256,priv-key={}", key.path().display())]);
    run(async {
        pair.enable_auth().await;
        let root = log_in(&pair.proxy().await).await;
        let mut old = watch(&root, "k/", 0).await;
        root.call(&method::ROLE_ADD, call(), pb::AuthRoleAddRequest { name: "other".into() }).await.unwrap();

        // A stream that has watched before goes on, as on a member.
        old.0.send(create("other/", 0));
        let created = next(&mut old).await;
        assert!(created.created && !created.canceled, "{created:?}");
        let revision = put(&log_in(&pair.member().await).await, "other/", 1).await;
        expect_events(&mut old, revision..=revision, 1).await;

        // A new stream fails, so that its client logs in again. If it does not, it gets the reason in the end.
        let begun = std::time::Instant::now();
        let refusal = loop {
            match async { root.duplex(&method::WATCH, call(), create("k/", 0)).await?.1.next().await }.await {
                Ok(refusal) => break refusal.unwrap(),
                Err(error) => assert_eq!(error.code(), Some(Code::Unavailable)),
            }
            assert!(begun.elapsed() < PATIENCE);
            tokio::time::sleep(Duration::from_millis(100)).await;
        };
        // Other clients of the user may have got the same token from a login just now.
        assert!(begun.elapsed() > Duration::from_secs(3));
        assert!(refusal.cancel_reason.contains("revision of auth store is old"), "{refusal:?}");
        watch(&log_in(&pair.proxy().await).await, "k/", 0).await;
    });
}
