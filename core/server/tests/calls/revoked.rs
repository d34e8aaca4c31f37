//! Watches and observers whose permissions change while they are open.

use crate::{
    add_users,
    cluster::{Cluster, FOLLOWER, LEADER},
};
use api::auth::{secret::SecretResult, tokens::Kind};
use call::{CallId, Event, Metadata};
use proto::{
    Message,
    authpb::{Permission, permission::Type},
    etcdserverpb::{self as pb, watch_request::RequestUnion},
    v3electionpb::{LeaderRequest, LeaderResponse},
};
use server::JobResult;

const TOKEN_TTL_MS: u64 = 5000;
/// Two hashes of passwords, in base64.
const HASHES: [&str; 2] = ["b2xk", "bmV3"];

/// A cluster in which `alice` has a certificate and `bob` a password. Both may read `own` and the keys that begin with `e`.
fn start() -> Cluster {
    let mut cluster = Cluster::start_with(|config| config.api.tokens = Kind::Simple { ttl_ms: TOKEN_TTL_MS });
    add_users(&mut cluster);
    add_bob(&mut cluster, HASHES[0]);
    let perm = Permission { perm_type: Type::Read as i32, key: "e".into(), range_end: "f".into() };
    cluster.write(
        "RoleGrantPermission",
        &pb::AuthRoleGrantPermissionRequest { name: "alice".into(), perm: Some(perm) },
    );
    cluster
}

/// Makes a call that needs one password job, which ends with `result`.
fn call_with_job<M: Message + Default>(
    cluster: &mut Cluster,
    method: &str,
    request: &impl Message,
    result: SecretResult,
) -> M {
    let call = cluster.send(LEADER, "root", method, request.encode_to_vec());
    let ticket = cluster.secret_jobs.pop().unwrap().ticket;
    cluster.processes[LEADER].driver.job_results.push_back(JobResult::Secret { ticket, result });
    cluster.response(call).unwrap()
}

fn add_bob(cluster: &mut Cluster, hash: &str) {
    let user = pb::AuthUserAddRequest { name: "bob".into(), password: "any".into(), ..Default::default() };
    call_with_job::<()>(cluster, "UserAdd", &user, SecretResult::Hash(hash.into()));
    cluster
        .write("UserGrantRole", &pb::AuthUserGrantRoleRequest { user: "bob".into(), role: "alice".into() });
}

fn log_in_bob(cluster: &mut Cluster) -> Metadata {
    let request = pb::AuthenticateRequest { name: "bob".into(), password: "any".into() };
    let pb::AuthenticateResponse { token, .. } =
        call_with_job(cluster, "Authenticate", &request, SecretResult::Match("letters".into()));
    Metadata { headers: vec![("token".into(), token.into())].into(), ..Metadata::default() }
}

fn alice() -> Metadata {
    Metadata { common_name: Some("alice".into()), ..Metadata::default() }
}

fn create(key: &'static str) -> Vec<u8> {
    let create = pb::WatchCreateRequest { key: key.into(), ..Default::default() };
    pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }.encode_to_vec()
}

/// Watches `own` at the follower. The stream first gets this many watchers of another key.
fn watch(cluster: &mut Cluster, caller: Metadata, others: usize) -> CallId {
    let id = cluster.send_with(FOLLOWER, caller, "Watch", create("e"));
    let requests = std::iter::repeat_n("e", others).chain(["own"]);
    let events = requests.map(|key| Event::Message { id, body: create(key).into() });
    cluster.processes[FOLLOWER].driver.client_events.extend(events);
    cluster.run();
    assert_eq!(cluster.messages[&id].len(), others + 2);
    id
}

fn put(cluster: &mut Cluster, key: &'static str, value: &'static str) {
    cluster.write("Put", &pb::PutRequest { key: key.into(), value: value.into(), ..Default::default() });
}

fn values(cluster: &Cluster, call: CallId) -> Vec<bytes::Bytes> {
    let responses = cluster.messages[&call].iter().map(|body| pb::WatchResponse::decode(&body[..]).unwrap());
    responses.flat_map(|response| response.events).map(|event| event.kv.unwrap().value).collect()
}

fn open_streams(cluster: &Cluster) -> usize {
    cluster.processes[FOLLOWER].server.member().hub().stream_count()
}

fn revoke_own(cluster: &mut Cluster) {
    let revoke =
        pb::AuthRoleRevokePermissionRequest { role: "alice".into(), key: "own".into(), ..Default::default() };
    cluster.write("RoleRevokePermission", &revoke);
}

fn delete_bob(cluster: &mut Cluster) {
    cluster.write("UserDelete", &pb::AuthUserDeleteRequest { name: "bob".into() });
}

const REVOCATIONS: [fn(&mut Cluster); 6] = [
    revoke_own,
    delete_bob,
    |cluster| cluster.write("RoleDelete", &pb::AuthRoleDeleteRequest { role: "alice".into() }),
    |cluster| {
        cluster.write(
            "UserRevokeRole",
            &pb::AuthUserRevokeRoleRequest { name: "bob".into(), role: "alice".into() },
        )
    },
    |cluster| {
        let change = pb::AuthUserChangePasswordRequest {
            name: "bob".into(),
            password: "other".into(),
            ..Default::default()
        };
        call_with_job::<()>(cluster, "UserChangePassword", &change, SecretResult::Hash(HASHES[1].into()));
    },
    |cluster| {
        delete_bob(cluster);
        add_bob(cluster, HASHES[1]);
    },
];

/// A watcher resumes after the revision of its last response, and a compaction may have passed its last event.
#[test]
fn a_quiet_watcher_is_told_the_revision_before_its_stream_ends() {
    let mut cluster = start();
    let call = watch(&mut cluster, alice(), 0);
    put(&mut cluster, "other", "unwatched");
    revoke_own(&mut cluster);
    cluster.run();

    let revision = cluster.processes[FOLLOWER].server.member().state().revision();
    let last = cluster.messages[&call][2..].iter().map(|body| pb::WatchResponse::decode(&body[..]).unwrap());
    let told = Vec::from_iter(last.map(|response| (response.watch_id, response.header.unwrap().revision)));
    assert_eq!(told, [(0, revision), (1, revision)]);
    assert_eq!(open_streams(&cluster), 0);
}

/// The follower applies the revocation and the write in one turn, before its sweep has reached the watcher.
#[test]
fn no_event_follows_a_revocation() {
    for (number, revoke) in REVOCATIONS.into_iter().enumerate() {
        let mut cluster = start();
        let bob = log_in_bob(&mut cluster);
        let call = watch(&mut cluster, bob, 1500);
        put(&mut cluster, "own", "before");

        cluster.follower_is_cut_off = true;
        revoke(&mut cluster);
        put(&mut cluster, "own", "after");
        cluster.follower_is_cut_off = false;
        let read = cluster.send(
            FOLLOWER,
            "root",
            "Range",
            pb::RangeRequest { key: "own".into(), ..Default::default() }.encode_to_vec(),
        );
        cluster.response::<()>(read).unwrap();

        assert_eq!(values(&cluster, call), ["before"], "{number}");
        assert_eq!(open_streams(&cluster), 0, "{number}");
    }
}

#[test]
fn an_idle_stream_ends_however_many_watchers_come_first() {
    let mut cluster = start();
    watch(&mut cluster, alice(), 3000);
    revoke_own(&mut cluster);
    assert_eq!(open_streams(&cluster), 0);
}

#[test]
fn a_user_that_keeps_its_rights_keeps_its_stream_beyond_its_token() {
    let mut cluster = start();
    let bob = log_in_bob(&mut cluster);
    let calls = [bob, alice()].map(|caller| watch(&mut cluster, caller, 3000));
    cluster.turn_ms = 50;
    (0..TOKEN_TTL_MS / 500).for_each(|_| cluster.run());

    cluster.write("RoleAdd", &pb::AuthRoleAddRequest { name: "another".into() });
    put(&mut cluster, "own", "first");
    cluster.write("AuthDisable", &());
    cluster.write("AuthEnable", &());
    put(&mut cluster, "own", "second");
    for call in calls {
        assert_eq!(values(&cluster, call), ["first", "second"]);
    }
}

#[test]
fn enabling_authentication_ends_only_the_streams_without_a_user() {
    let mut cluster = start();
    cluster.write("AuthDisable", &());
    let anonymous = watch(&mut cluster, Metadata::default(), 0);
    let certified = watch(&mut cluster, alice(), 0);

    cluster.write("AuthEnable", &());
    put(&mut cluster, "own", "secret");
    assert!(values(&cluster, anonymous).is_empty());
    assert_eq!(values(&cluster, certified), ["secret"]);
    assert_eq!(open_streams(&cluster), 1);
}

#[test]
fn an_observer_ends_with_its_permission() {
    let mut cluster = start();
    let bob = log_in_bob(&mut cluster);
    let call =
        cluster.send_with(FOLLOWER, bob, "Observe", LeaderRequest { name: "e".into() }.encode_to_vec());
    cluster.run();
    put(&mut cluster, "e/1", "before");

    delete_bob(&mut cluster);
    put(&mut cluster, "e/1", "after");
    let leaders =
        cluster.messages[&call].iter().filter_map(|body| LeaderResponse::decode(&body[..]).unwrap().kv);
    assert_eq!(Vec::from_iter(leaders.map(|kv| kv.value)), ["before"]);
    assert_eq!(open_streams(&cluster), 0);
}
