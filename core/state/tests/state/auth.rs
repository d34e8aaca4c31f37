//! Applying auth requests, checking permissions, and persisting users and roles.

use crate::world::{World, new_committer};
use backend::{Batch, Bucket};
use bytes::Bytes;
use proto::{
    Message,
    authpb::{Permission, Role, User, UserAddOptions, permission::Type},
    etcdserverpb::{self as pb, request_op},
    raftpb::EntryType,
};
use state::{
    Effect, Options, Reject, Reply, State,
    auth::{Event, Refusal, Request, Response},
};

const HASH: &str = "JDJhJDA0JA==";

/// Applies a request as `caller`, which is a user name and the auth revision of that user's credentials.
fn apply_as(
    world: &mut World,
    caller: (&str, u64),
    build: impl FnOnce(&mut pb::InternalRaftRequest),
) -> (Result<Reply, Reject>, Option<Effect>) {
    let header = pb::RequestHeader { id: 1, username: caller.0.into(), auth_revision: caller.1 };
    let mut request = pb::InternalRaftRequest { header: Some(header), ..Default::default() };
    build(&mut request);
    let applied = world.apply_data(EntryType::EntryNormal, request.encode_to_vec().into()).unwrap();
    (applied.result, applied.effect)
}

fn change(world: &mut World, caller: (&str, u64), request: &Request) -> Result<Response, Refusal> {
    let (field, body) = request.write();
    let header = pb::RequestHeader { id: 1, username: caller.0.into(), auth_revision: caller.1 };
    let mut data = pb::InternalRaftRequest { header: Some(header), ..Default::default() }.encode_to_vec();
    prost::encoding::bytes::encode(field, &body, &mut data);
    match world.apply_data(EntryType::EntryNormal, data.into()).unwrap().result {
        Ok(Reply::Auth { response: answer, .. }) => Ok(answer),
        Err(Reject::Auth(refusal)) => Err(refusal),
        other => panic!("{other:?} is no answer"),
    }
}

fn user(name: &str) -> Request {
    let name = name.into();
    let hashed_password = HASH.into();
    Request::UserAdd(pb::AuthUserAddRequest { name, hashed_password, ..Default::default() })
}

fn grant(user: &str, role: &str) -> Request {
    Request::UserGrantRole(pb::AuthUserGrantRoleRequest { user: user.into(), role: role.into() })
}

fn allow(role: &str, kind: Type, key: &'static str, range_end: &'static str) -> Request {
    let perm = Permission { perm_type: kind as i32, key: key.into(), range_end: range_end.into() };
    Request::RoleGrantPermission(pb::AuthRoleGrantPermissionRequest { name: role.into(), perm: Some(perm) })
}

/// A state with authentication enabled, at auth revision 8. Its users are root and alice, who may read [a, c) and write
/// [b, d).
fn world() -> World {
    let mut world = World::new(Options::default());
    for request in [
        user("root"),
        grant("root", "root"),
        user("alice"),
        Request::RoleAdd(pb::AuthRoleAddRequest { name: "r".into() }),
        allow("r", Type::Read, "a", "c"),
        allow("r", Type::Write, "b", "d"),
        grant("alice", "r"),
        Request::Enable,
    ] {
        assert_eq!(change(&mut world, ("", 0), &request), Ok(Response::Done), "{request:?}");
    }
    assert_eq!(world.state.auth().revision(), 8);
    world
}

fn put(key: &'static str, prev_kv: bool, lease: i64) -> pb::PutRequest {
    pb::PutRequest { key: key.into(), prev_kv, lease, ..Default::default() }
}

#[test]
fn a_put_is_checked_when_it_is_applied() {
    let mut world = world();
    for (caller, request, refusal) in [
        (("root", 8), put("z", true, 0), None),
        (("root", 7), put("z", false, 0), Some(Refusal::OldRevision)),
        (("alice", 8), put("b", true, 0), None),
        (("alice", 8), put("c", false, 0), None),
        (("alice", 8), put("c", true, 0), Some(Refusal::Denied)),
        (("alice", 8), put("a", false, 0), Some(Refusal::Denied)),
        (("bob", 8), put("b", false, 0), Some(Refusal::Denied)),
        (("", 0), put("b", false, 0), Some(Refusal::UserEmpty)),
    ] {
        let (result, _) = apply_as(&mut world, caller, |r| r.put = Some(request.clone()));
        assert_eq!(result.err(), refusal.map(Reject::Auth), "{caller:?} {request:?}");
    }
}

#[test]
fn both_branches_of_a_transaction_are_checked_on_every_level() {
    let mut world = world();
    let op = |request| pb::RequestOp { request: Some(request) };
    let txn = |op: pb::RequestOp| pb::TxnRequest { failure: vec![op], ..Default::default() };
    let nested = |key| {
        txn(op(request_op::Request::RequestTxn(txn(op(request_op::Request::RequestPut(put(key, false, 0)))))))
    };
    let compare = |key: &'static str| pb::TxnRequest {
        compare: vec![pb::Compare { key: key.into(), ..Default::default() }],
        ..nested("b")
    };
    for (request, allowed) in
        [(nested("b"), true), (nested("a"), false), (compare("a"), true), (compare("c"), false)]
    {
        let (result, _) = apply_as(&mut world, ("alice", 8), |r| r.txn = Some(request.clone()));
        assert_eq!(result.is_ok(), allowed, "{request:?}");
    }
}

#[test]
fn revoking_a_lease_needs_write_access_to_its_keys() {
    let mut world = world();
    for id in [5, 6] {
        let grant = pb::LeaseGrantRequest { id, ttl: 100 };
        assert!(apply_as(&mut world, ("alice", 8), |r| r.lease_grant = Some(grant)).0.is_ok());
    }
    assert!(apply_as(&mut world, ("root", 8), |r| r.put = Some(put("a", false, 5))).0.is_ok());
    assert!(apply_as(&mut world, ("alice", 8), |r| r.put = Some(put("b", false, 6))).0.is_ok());
    let denied = Some(Reject::Auth(Refusal::Denied));
    assert_eq!(apply_as(&mut world, ("alice", 8), |r| r.put = Some(put("b", false, 5))).0.err(), denied);
    let mut revoke = |caller, id| {
        apply_as(&mut world, caller, |r| r.lease_revoke = Some(pb::LeaseRevokeRequest { id })).0.err()
    };
    assert_eq!(revoke(("alice", 8), 5), denied);
    assert_eq!(revoke(("alice", 8), 6), None);
    assert_eq!(revoke(("root", 8), 5), None);
}

#[test]
fn auth_changes_emit_token_events() {
    let mut world = world();
    let log_in = pb::InternalAuthenticateRequest {
        name: "alice".into(),
        simple_token: "abc".into(),
        ..Default::default()
    };
    let index = world.state.consistent_index();
    let (result, effect) = apply_as(&mut world, ("", 0), |r| r.authenticate = Some(log_in));
    let token = format!("abc.{index}");
    let logged_in = Response::LoggedIn { user: "alice".into(), token: Some(token.clone()) };
    assert!(matches!(result, Ok(Reply::Auth { response: answer, .. }) if answer == logged_in));
    assert_eq!(effect, Some(Effect::Auth(Event::LoggedIn { user: "alice".into(), token })));
    let delete = pb::AuthUserDeleteRequest { name: "alice".into() };
    let (_, effect) = apply_as(&mut world, ("root", 1), |r| r.auth_user_delete = Some(delete));
    assert_eq!(effect, Some(Effect::Auth(Event::LoggedOut { user: "alice".into() })));
    let disable = pb::AuthDisableRequest {};
    let (_, effect) = apply_as(&mut world, ("root", 1), |r| r.auth_disable = Some(disable));
    assert_eq!(effect, Some(Effect::Auth(Event::AllLoggedOut)));
}

/// etcd 3.4 ends a token with the index of the login entry itself. In a 3.4 cluster this member must do so too, or the
/// Go members would not recognize its tokens.
#[test]
fn a_token_of_a_cluster_of_3_4_names_its_entry() {
    let mut world = world();
    let ver = proto::membershippb::ClusterVersionSetRequest { ver: "3.4.0".into() };
    assert!(apply_as(&mut world, ("", 0), |r| r.cluster_version_set = Some(ver)).0.is_ok());
    let log_in = pb::InternalAuthenticateRequest {
        name: "alice".into(),
        simple_token: "abc".into(),
        ..Default::default()
    };
    let (result, _) = apply_as(&mut world, ("", 0), |r| r.authenticate = Some(log_in));
    let token = Some(format!("abc.{}", world.state.consistent_index()));
    let logged_in = Response::LoggedIn { user: "alice".into(), token };
    assert!(matches!(result, Ok(Reply::Auth { response: answer, .. }) if answer == logged_in));
}

/// As in etcd, a grant replaces only the first of several permissions with the same key.
#[test]
fn permissions_are_kept_in_order_of_their_keys() {
    let mut world = world();
    for (key, range_end) in [("b", "d"), ("b", "c"), ("b", "c"), ("0", "")] {
        change(&mut world, ("root", 8), &allow("r", Type::Read, key, range_end)).unwrap();
    }
    let get = Request::RoleGet(pb::AuthRoleGetRequest { role: "r".into() });
    let Ok(Response::Role(role)) = change(&mut world, ("alice", 8), &get) else { panic!("her own role") };
    let ranges: Vec<_> = role.perm.iter().map(|p| (&p.key[..], &p.range_end[..], p.perm_type)).collect();
    let read = Type::Read as i32;
    let expected: [(&[u8], &[u8], i32); 5] =
        [(b"0", b"", read), (b"a", b"c", read), (b"b", b"d", read), (b"b", b"c", read), (b"b", b"c", read)];
    assert_eq!(ranges, expected);
}

/// Members before 3.5 log plaintext passwords, and all members must compute the same hash.
#[test]
fn a_password_in_an_old_entry_is_hashed() {
    let request = pb::AuthUserAddRequest { name: "u".into(), password: "pw".into(), ..Default::default() };
    let hashes = [(); 2].map(|()| {
        let mut world = World::new(Options::default());
        change(&mut world, ("", 0), &user("root")).unwrap();
        change(&mut world, ("", 0), &grant("root", "root")).unwrap();
        change(&mut world, ("", 0), &Request::UserAdd(request.clone())).unwrap();
        change(&mut world, ("", 0), &Request::Enable).unwrap();
        world.state.auth().password("u").unwrap()
    });
    assert_eq!(hashes[0], hashes[1]);
    assert!(bcrypt::verify("pw", std::str::from_utf8(&hashes[0]).unwrap()).unwrap());
}

/// Restores the auth store from rows in etcd's format.
#[test]
fn a_database_with_authentication_is_served() {
    let permission = Permission { perm_type: Type::Readwrite as i32, key: "k".into(), range_end: "l".into() };
    let role = Role { name: "r".into(), key_permission: vec![permission] };
    let row = |name: &'static str, role: &str| User {
        name: name.into(),
        password: "hash".into(),
        roles: vec![role.into()],
        options: Some(UserAddOptions::default()),
    };
    let mut batch = Batch::default();
    batch.put(Bucket::Auth, Bytes::from_static(b"authEnabled"), Bytes::from_static(&[1]));
    batch.put(Bucket::Auth, Bytes::from_static(b"authRevision"), Bytes::copy_from_slice(&9u64.to_be_bytes()));
    batch.put(Bucket::AuthRoles, "r".into(), role.encode_to_vec().into());
    batch.put(Bucket::AuthUsers, "alice".into(), row("alice", "r").encode_to_vec().into());
    batch.put(Bucket::AuthUsers, "root".into(), row("root", "root").encode_to_vec().into());
    let mut committer = new_committer();
    committer.commit(&batch).unwrap();
    let state = State::open(committer.reader(), Options::default()).unwrap();
    let auth = state.auth();
    assert!(auth.is_enabled());
    assert_eq!(auth.revision(), 9);
    let may = |name: &str, key: &[u8]| {
        let caller = state::auth::Caller { name: name.into(), revision: 9 };
        auth.check(&caller, state::auth::Access::Write, key, b"").is_ok()
    };
    assert_eq!(
        [may("alice", b"k1"), may("alice", b"l"), may("root", b"l"), may("bob", b"k")],
        [true, false, true, false]
    );
}

/// Covers revoking and deleting, and the protection of the user and role `root`.
#[test]
fn permissions_are_revoked_and_root_is_protected() {
    let mut world = world();
    let revoke = |user: &str, role: &str| {
        Request::UserRevokeRole(pb::AuthUserRevokeRoleRequest { name: user.into(), role: role.into() })
    };
    let delete_role = |role: &str| Request::RoleDelete(pb::AuthRoleDeleteRequest { role: role.into() });
    let delete_user = |name: &str| Request::UserDelete(pb::AuthUserDeleteRequest { name: name.into() });
    let forbid = |key: &'static str, range_end: &'static str| {
        let key = key.into();
        let range_end = range_end.into();
        Request::RoleRevokePermission(pb::AuthRoleRevokePermissionRequest {
            role: "r".into(),
            key,
            range_end,
        })
    };
    let get_user = |name: &str| Request::UserGet(pb::AuthUserGetRequest { name: name.into() });
    let get_role = |role: &str| Request::RoleGet(pb::AuthRoleGetRequest { role: role.into() });
    let mut changes = 0;
    for (caller, request, refusal) in [
        ("root", revoke("root", "root"), Some(Refusal::InvalidManagement)),
        ("root", revoke("root", "r"), Some(Refusal::RoleNotGranted)),
        ("root", delete_role("root"), Some(Refusal::InvalidManagement)),
        ("root", delete_user("root"), Some(Refusal::InvalidManagement)),
        ("alice", delete_user("alice"), Some(Refusal::Denied)),
        ("alice", get_user("alice"), None),
        ("alice", get_user("root"), Some(Refusal::Denied)),
        ("alice", get_role("r"), None),
        ("alice", get_role("root"), Some(Refusal::Denied)),
        ("root", get_role("root"), Some(Refusal::RoleNotFound)),
        ("root", Request::RoleAdd(pb::AuthRoleAddRequest { name: "root".into() }), None),
        ("root", get_role("root"), None),
        ("root", forbid("a", "b"), Some(Refusal::PermissionNotGranted)),
        ("root", forbid("b", "c"), Some(Refusal::PermissionNotGranted)),
        ("root", forbid("a", "c"), None),
        ("root", revoke("alice", "other"), Some(Refusal::RoleNotGranted)),
    ] {
        let answer = change(&mut world, (caller, 8 + changes), &request);
        assert_eq!(answer.err(), refusal, "{caller} {request:?}");
        changes = world.state.auth().revision() - 8;
    }
    let may = |world: &World, key: &[u8], access| {
        let caller = state::auth::Caller { name: "alice".into(), revision: world.state.auth().revision() };
        world.state.auth().check(&caller, access, key, b"").is_ok()
    };
    use state::auth::Access::{Read, Write};
    assert_eq!([may(&world, b"a", Read), may(&world, b"b", Write)], [false, true]);

    // Deleting a role removes it from its users, also after a restart.
    let caller = ("root", 8 + changes);
    change(&mut world, caller, &grant("root", "r")).unwrap();
    change(&mut world, caller, &revoke("root", "r")).unwrap();
    change(&mut world, caller, &delete_role("r")).unwrap();
    let roles = |world: &mut World, name| match change(world, caller, &get_user(name)) {
        Ok(Response::User(user)) => user.roles,
        other => panic!("{other:?}"),
    };
    assert_eq!([roles(&mut world, "alice"), roles(&mut world, "root")], [vec![], vec!["root".to_owned()]]);
    world.commit();
    let again = State::open(world.committer.reader(), Options::default()).unwrap();
    let alice = state::auth::Caller { name: "alice".into(), revision: again.auth().revision() };
    assert_eq!(alice.revision, world.state.auth().revision());
    assert_eq!(again.auth().check(&alice, Write, b"b", b""), Err(Refusal::Denied));
}

#[test]
fn a_deletion_is_checked_as_a_put_is() {
    let mut world = world();
    let delete = |key: &'static str, range_end: &'static str, prev_kv| pb::DeleteRangeRequest {
        key: key.into(),
        range_end: range_end.into(),
        prev_kv,
    };
    for (request, allowed) in [
        (delete("b", "d", false), true),
        (delete("b", "d", true), false),
        (delete("b", "c", true), true),
        (delete("a", "c", false), false),
    ] {
        let (result, _) = apply_as(&mut world, ("alice", 8), |r| r.delete_range = Some(request.clone()));
        assert_eq!(result.is_ok(), allowed, "{request:?}");
    }
}

/// The name must be rejected at apply too, because an existing log may already contain such an entry.
#[test]
fn a_name_that_is_too_long_for_a_key_changes_nothing() {
    let mut world = World::new(Options::default());
    for (bytes, expected) in [(32_768, Ok(Response::Done)), (32_769, Err(Refusal::TooLarge))] {
        let name = "n".repeat(bytes);
        for request in [user(&name), Request::RoleAdd(pb::AuthRoleAddRequest { name })] {
            assert_eq!(world.state.auth().may_propose(&request), expected.is_ok());
            assert_eq!(change(&mut world, ("", 0), &request), expected);
        }
        assert_eq!(world.state.auth().revision(), 3);
        world.commit();
    }
}

#[test]
fn grants_do_not_grow_a_role_without_bound() {
    let mut world = world();
    let large = |letter| {
        let perm = Some(Permission { key: vec![letter; 33 << 20].into(), ..Default::default() });
        Request::RoleGrantPermission(pb::AuthRoleGrantPermissionRequest { name: "r".into(), perm })
    };
    assert!(world.state.auth().may_propose(&large(b'x')));
    assert_eq!(change(&mut world, ("root", 8), &large(b'x')), Ok(Response::Done));
    assert!(!world.state.auth().may_propose(&large(b'y')));
}

#[test]
fn an_entry_meets_the_checks_of_the_go_members() {
    use state::ApplyChecks::{All, AnyGrant, CurrentRoot, Nested, Outer};
    let txn = |request| pb::TxnRequest {
        success: vec![pb::RequestOp { request: Some(request) }],
        ..Default::default()
    };
    let put_in_txn = |key, prev_kv, lease| txn(request_op::Request::RequestPut(put(key, prev_kv, lease)));
    for (checks, expected) in [
        (AnyGrant, [true, true, true, false, true]),
        (CurrentRoot, [true, true, true, false, false]),
        (Outer, [true, true, true, true, false]),
        (Nested, [false, true, true, true, false]),
        (All, [false, false, false, true, false]),
    ] {
        let mut world = world();
        world.context.apply_checks = checks;
        apply_as(&mut world, ("root", 8), |r| r.lease_grant = Some(pb::LeaseGrantRequest { id: 7, ttl: 60 }))
            .0
            .unwrap();
        apply_as(&mut world, ("root", 8), |r| r.put = Some(put("z", false, 7))).0.unwrap();
        let nested = txn(request_op::Request::RequestTxn(put_in_txn("y", false, 0)));
        let [nested, previous, leased] = [nested, put_in_txn("c", true, 0), put_in_txn("b", false, 7)]
            .map(|txn| apply_as(&mut world, ("alice", 8), |r| r.txn = Some(txn)).0.is_ok());
        let revoked =
            apply_as(&mut world, ("root", 7), |r| r.lease_revoke = Some(pb::LeaseRevokeRequest { id: 7 }))
                .0
                .is_ok();
        let granted = change(&mut world, ("root", 8), &allow("r", Type::Write, "", "\0")).is_ok();
        assert_eq!([nested, previous, leased, revoked, granted], expected, "{checks:?}");
        let outside = apply_as(&mut world, ("alice", 9), |r| r.put = Some(put("z", false, 0))).0;
        assert_eq!(
            outside.err(),
            Some(Reject::Auth(Refusal::Denied)),
            "a range from the empty key grants nothing"
        );
    }
}

#[test]
fn a_name_that_is_not_text_ends_a_member_only_if_root_stores_it() {
    // The fields of `UserGet`, `RoleDelete` and `RoleAdd`.
    for (caller, field, goes_on) in
        [("", 1102, true), ("root", 1201, true), ("alice", 1200, true), ("root", 1200, false)]
    {
        let header = pb::RequestHeader { id: 1, username: caller.into(), auth_revision: 8 };
        let mut data = pb::InternalRaftRequest { header: Some(header), ..Default::default() }.encode_to_vec();
        prost::encoding::bytes::encode(field, &b"\x0a\x01\xff".to_vec(), &mut data);
        assert_eq!(
            world().apply_data(EntryType::EntryNormal, data.into()).is_ok(),
            goes_on,
            "{caller} {field}"
        );
    }
}
