//! Client calls against a cluster in which one follower lags behind.

mod access;
mod admission;
mod avoid_leading;
mod bystander;
mod clones;
mod cluster;
mod hashes;
mod holders;
mod hosts;
mod leases;
mod lifecycle;
mod limits;
mod links;
mod load;
mod memory;
mod moves;
mod next_leader;
mod notes;
mod overload;
mod region;
mod repair_files;
mod repairs;
mod repeats;
mod restored;
mod revoked;
mod root_password;
mod routes;
mod scrub;
mod snapshots;
mod space;
mod strays;
mod tokens;
mod views;
mod watches;

use cluster::{Cluster, FOLLOWER, LEADER};
use proto::{
    Message,
    authpb::{Permission, UserAddOptions, permission::Type},
    etcdserverpb::{self as pb, request_op::Request},
    method::{Role, Rpc},
};

const LEASE: i64 = 7;
const DENIED: &str = "etcdserver: permission denied";

/// A cluster with authentication and one lease without keys. User `alice` has access to the key `own` only.
fn cluster_with_users() -> Cluster {
    let mut cluster = Cluster::start();
    add_users(&mut cluster);
    cluster
}

fn add_users(cluster: &mut Cluster) {
    for name in ["root", "alice"] {
        let options = Some(UserAddOptions { no_password: true });
        cluster
            .write("UserAdd", &pb::AuthUserAddRequest { name: name.into(), options, ..Default::default() });
        cluster.write("RoleAdd", &pb::AuthRoleAddRequest { name: name.into() });
        cluster
            .write("UserGrantRole", &pb::AuthUserGrantRoleRequest { user: name.into(), role: name.into() });
    }
    let perm =
        Some(Permission { perm_type: Type::Readwrite as i32, key: "own".into(), ..Default::default() });
    cluster.write("RoleGrantPermission", &pb::AuthRoleGrantPermissionRequest { name: "alice".into(), perm });
    cluster.write("LeaseGrant", &pb::LeaseGrantRequest { id: LEASE, ttl: 100 });
    cluster.write("AuthEnable", &pb::AuthEnableRequest {});
}

/// Attaches `key` to the lease while the follower is cut off. Then sends the follower a request as `alice`, reconnects
/// the follower, and returns the response.
fn call_lagging_follower<M: Message + Default>(
    key: &'static str,
    method: &str,
    request: &impl Message,
) -> Result<M, String> {
    let mut cluster = cluster_with_users();
    cluster.follower_is_cut_off = true;
    cluster.write("Put", &pb::PutRequest { key: key.into(), lease: LEASE, ..Default::default() });
    let call = cluster.send(FOLLOWER, "alice", method, request.encode_to_vec());
    cluster.follower_is_cut_off = false;
    cluster.response(call)
}

#[test]
fn each_method_enforces_its_role() {
    let mut cluster = cluster_with_users();
    for rpc in Rpc::ALL.iter().filter(|rpc| matches!(rpc.role(), Role::User | Role::Root)) {
        let anonymous = cluster.send_with(LEADER, Default::default(), rpc.name(), Vec::new());
        assert_eq!(
            cluster.response::<()>(anonymous).unwrap_err(),
            "etcdserver: user name is empty",
            "{rpc:?}"
        );
        let alice = cluster.send(LEADER, "alice", rpc.name(), Vec::new());
        let is_denied = cluster.response::<()>(alice).is_err_and(|error| error == DENIED);
        assert_eq!(is_denied, rpc.role() == Role::Root, "{rpc:?}");
    }
}

#[test]
fn a_transaction_without_operations_is_linearizable() {
    let key_is_absent = pb::Compare { key: "own".into(), ..Default::default() };
    let request = pb::TxnRequest { compare: vec![key_is_absent], ..Default::default() };
    let response: pb::TxnResponse = call_lagging_follower("own", "Txn", &request).unwrap();
    assert!(!response.succeeded);
}

#[test]
fn time_to_live_names_only_keys_that_the_caller_may_read() {
    let request = pb::LeaseTimeToLiveRequest { id: LEASE, keys: true };
    let call = |key| call_lagging_follower::<pb::LeaseTimeToLiveResponse>(key, "LeaseTimeToLive", &request);
    assert_eq!(call("own").unwrap().keys, ["own"]);
    assert_eq!(call("secret").unwrap_err(), DENIED);
}

#[test]
fn a_renewal_is_checked_against_the_current_keys() {
    let request = pb::LeaseKeepAliveRequest { id: LEASE };
    let call = |key| call_lagging_follower::<pb::LeaseKeepAliveResponse>(key, "LeaseKeepAlive", &request);
    assert_eq!(call("own").unwrap().ttl, 100);
    assert_eq!(call("secret").unwrap_err(), DENIED);
}

#[test]
fn a_forbidden_renewal_is_not_forwarded_along_with_others() {
    let mut cluster = cluster_with_users();
    cluster.write("LeaseGrant", &pb::LeaseGrantRequest { id: 8, ttl: 100 });
    cluster.write("Put", &pb::PutRequest { key: "secret".into(), lease: 8, ..Default::default() });
    let call = cluster.send(
        FOLLOWER,
        "alice",
        "LeaseKeepAlive",
        pb::LeaseKeepAliveRequest { id: LEASE }.encode_to_vec(),
    );
    leases::renew_at_once(&mut cluster, FOLLOWER, call, [LEASE; 100].into_iter().chain([8, LEASE]));
    cluster.run();
    assert_eq!(leases::renewals(&cluster, call), [(LEASE, 100); 101]);
}

/// Go members would read a `range_end` that is present but empty as "every key from here on".
#[test]
fn an_explicitly_empty_range_end_does_not_enter_the_log() {
    let delete = pb::DeleteRangeRequest { key: "k".into(), ..Default::default() };
    let operation = pb::RequestOp { request: Some(Request::RequestDeleteRange(delete.clone())) };
    let txn = pb::TxnRequest { success: vec![operation], ..Default::default() };
    let mut cluster = Cluster::start();
    for (method, body, canonical) in [
        ("DeleteRange", &b"\x0a\x01k\x12\x00"[..], delete.encode_to_vec()),
        ("Txn", b"\x12\x07\x1a\x05\x0a\x01k\x12\x00", txn.encode_to_vec()),
    ] {
        let call = cluster.send(LEADER, "root", method, body.to_vec());
        cluster.response::<()>(call).unwrap();
        // The entry begins with the request's tag and length.
        let entry = &cluster.last_entry;
        assert_eq!(entry[2..][..usize::from(entry[1])], canonical, "{method}");
    }
}

/// To narrow a permission, the server proposes a revoke and then a new grant. The call waits only for the grant. A tick
/// discards queued proposals that no call waits for, but it must keep this revoke.
#[test]
fn a_grant_is_narrowed_when_every_turn_has_a_tick() {
    let mut cluster = cluster_with_users();
    cluster.turn_ms = 100;
    let range = |kind: Type| Permission { perm_type: kind as i32, key: "own".into(), range_end: "p".into() };
    for kind in [Type::Readwrite, Type::Read] {
        let grant = pb::AuthRoleGrantPermissionRequest { name: "alice".into(), perm: Some(range(kind)) };
        cluster.write("RoleGrantPermission", &grant);
    }
    let call = cluster.send(
        LEADER,
        "root",
        "RoleGet",
        pb::AuthRoleGetRequest { role: "alice".into() }.encode_to_vec(),
    );
    assert_eq!(cluster.response::<pb::AuthRoleGetResponse>(call).unwrap().perm[1..], [range(Type::Read)]);
}

#[test]
fn a_member_cannot_be_given_invalid_peer_urls() {
    let mut cluster = Cluster::start();
    let id = cluster.processes[FOLLOWER].server.member().settings().member_id;
    let request = pb::MemberUpdateRequest { id: id.0, peer_ur_ls: vec!["no-scheme".into()] };
    for to in [LEADER, FOLLOWER] {
        let call = cluster.send(to, "root", "MemberUpdate", request.encode_to_vec());
        assert_eq!(cluster.response::<()>(call).unwrap_err(), "etcdserver: given member URLs are invalid");
    }
}
