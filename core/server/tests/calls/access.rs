//! Callers without a user, and users who are known by a certificate.

use crate::cluster::{Cluster, FOLLOWER, LEADER};
use call::Metadata;
use member::proposal::Payload;
use proto::{
    Message,
    etcdserverpb::{self as pb, request_op::Request},
};
use units::Index;

/// A name that no HTTP header can hold as it is.
const ADMIN: &str = " é%\r\nadmin";

fn guarded(configure: fn(&mut server::Config)) -> Cluster {
    let mut cluster = Cluster::start_with(configure);
    for name in ["root", ADMIN] {
        let options = Some(proto::authpb::UserAddOptions { no_password: true });
        cluster
            .write("UserAdd", &pb::AuthUserAddRequest { name: name.into(), options, ..Default::default() });
        cluster
            .write("UserGrantRole", &pb::AuthUserGrantRoleRequest { user: name.into(), role: "root".into() });
    }
    cluster.write("AuthEnable", &());
    let version = proto::membershippb::ClusterVersionSetRequest { ver: "3.7.0".into() };
    cluster.processes[LEADER].server.member_mut().propose(Payload::ClusterVersion(&version)).unwrap();
    cluster.run();
    assert!(!cluster.processes[FOLLOWER].server.member().state().may_have_older_go());
    cluster
}

fn put(bytes: usize) -> pb::PutRequest {
    pb::PutRequest { key: "k".into(), value: vec![0; bytes].into(), ..Default::default() }
}

fn txn(request: Request) -> Vec<u8> {
    pb::TxnRequest { success: vec![pb::RequestOp { request: Some(request) }], ..Default::default() }
        .encode_to_vec()
}

fn applied(cluster: &Cluster) -> Index {
    cluster.processes[LEADER].server.member().applied_index()
}

#[test]
fn a_caller_without_a_login_makes_no_entry() {
    let mut cluster = guarded(|config| config.member.quota_bytes = Some(1 << 20));
    let before = applied(&cluster);
    // In most requests, the first field is a key or a name.
    let named = put(0).encode_to_vec();
    for method in api::table() {
        for body in [Vec::new(), named.clone()] {
            cluster.send_with(FOLLOWER, Metadata::default(), &method.path[1..], body);
            assert_eq!(applied(&cluster), before, "{}", method.path);
        }
    }
    for (user, method, body, error) in [
        (None, "Put", named.clone(), "user name is empty"),
        (None, "Put", put(1 << 20).encode_to_vec(), "mvcc: database space exceeded"),
        (None, "Txn", txn(Request::RequestPut(put(1))), "user name is empty"),
        (None, "Txn", txn(Request::RequestTxn(Default::default())), "user name is empty"),
        (None, "UserGet", Vec::new(), "user name not found"),
        (Some("deleted"), "Put", named.clone(), "permission denied"),
        (Some(""), "RoleGet", named, "user name is empty"),
    ] {
        let metadata = Metadata { common_name: user.map(Into::into), ..Metadata::default() };
        let call = cluster.send_with(FOLLOWER, metadata, method, body);
        assert_eq!(cluster.response::<()>(call), Err(format!("etcdserver: {error}")));
    }
    let call = cluster.send_with(FOLLOWER, Metadata::default(), "AuthStatus", Vec::new());
    assert!(cluster.response::<pb::AuthStatusResponse>(call).unwrap().enabled);
    assert_eq!(applied(&cluster), before);
}

#[test]
fn a_member_that_lags_behind_a_disabling_refuses_nobody() {
    let mut cluster = guarded(|_| {});
    cluster.follower_is_cut_off = true;
    cluster.write("AuthDisable", &());
    let call = cluster.send_with(FOLLOWER, Metadata::default(), "Put", put(1).encode_to_vec());
    cluster.follower_is_cut_off = false;
    assert_eq!(cluster.response(call), Ok(()));
}

#[test]
fn a_client_that_needs_authentication_gains_nothing_when_it_is_disabled() {
    let mut cluster = guarded(|_| {});
    let forged = vec![("token".into(), "forged.1".into())];
    let clients = [Vec::new(), forged].map(|headers| Metadata {
        headers: headers.into(),
        needs_authentication: true,
        ..Metadata::default()
    });
    // In most requests, the first field is a key or a name.
    let named = put(0).encode_to_vec();
    let send = |cluster: &mut Cluster| {
        let methods = ["Put", "Range", "DeleteRange", "RoleAdd", "UserList"];
        let calls = clients.iter().flat_map(|client| methods.map(|method| (client.clone(), method)));
        Vec::from_iter(
            calls.map(|(client, method)| cluster.send_with(FOLLOWER, client, method, named.clone())),
        )
    };

    cluster.follower_is_cut_off = true;
    cluster.write("AuthDisable", &());
    let before = applied(&cluster);
    let in_flight = send(&mut cluster);
    cluster.follower_is_cut_off = false;
    for call in in_flight {
        assert!(cluster.response::<()>(call).is_err());
    }
    for call in send(&mut cluster) {
        assert_eq!(cluster.response::<()>(call), Err("etcdserver: user name is empty".into()));
    }
    for method in api::table() {
        cluster.send_with(FOLLOWER, clients[0].clone(), &method.path[1..], named.clone());
        assert_eq!(applied(&cluster), before, "{}", method.path);
    }
}

#[test]
fn a_follower_forwards_the_promotion_of_a_user_with_a_certificate() {
    let mut cluster = guarded(|config| config.api.verifies_peers = true);
    let id = cluster.processes[FOLLOWER].server.member().settings().member_id;
    let call =
        cluster.send(FOLLOWER, ADMIN, "MemberPromote", pb::MemberPromoteRequest { id: id.0 }.encode_to_vec());
    assert_eq!(cluster.response::<()>(call).unwrap_err(), "etcdserver: can only promote a learner member");
}

#[test]
fn a_peer_without_a_certificate_cannot_name_a_user() {
    let mut cluster = guarded(|_| {});
    let id = cluster.processes[FOLLOWER].server.member().settings().member_id;
    let call =
        cluster.send(FOLLOWER, ADMIN, "MemberPromote", pb::MemberPromoteRequest { id: id.0 }.encode_to_vec());
    assert_eq!(cluster.response::<()>(call).unwrap_err(), "etcdserver: request timed out");
}

#[test]
fn members_that_verify_their_peers_refuse_an_http_url() {
    let secret: fn(&mut server::Config) = |config| config.api.needs_peer_tls = true;
    let files: fn(&mut server::Config) = |config| config.api.verifies_peers = true;
    for (configure, url, is_refused) in [
        (secret, " HTTP://d:2", true),
        (secret, "http://localhost:2", true),
        (files, " HTTP://d:2", true),
        (files, "http://localhost:2", false),
        (|_| {}, "http://d:2", false),
    ] {
        let mut cluster = Cluster::start_with(configure);
        let id = cluster.processes[FOLLOWER].server.member().settings().member_id;
        let peer_ur_ls = vec!["https://d:1".to_owned(), url.to_owned()];
        let add = pb::MemberAddRequest { peer_ur_ls: peer_ur_ls.clone(), is_learner: true }.encode_to_vec();
        let update = pb::MemberUpdateRequest { id: id.0, peer_ur_ls }.encode_to_vec();
        for (method, body) in [("MemberAdd", add), ("MemberUpdate", update)] {
            let call = cluster.send(LEADER, "root", method, body);
            let error = cluster.response::<()>(call).err().unwrap_or_default();
            assert_eq!(error.contains("use https://"), is_refused, "{url}: {error}");
        }
    }
}
