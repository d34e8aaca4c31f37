//! The loads, one for each table. The streams and watchers that a load leaves open end when its connection closes.

use super::{
    Load,
    client::{Client, WATCH, call, start},
};
use crate::{
    http2::{self, END_STREAM},
    identity::COMMON_NAME,
};
use proto::{
    authpb::UserAddOptions,
    etcdserverpb::{self as pb, request_op::Request, watch_request::RequestUnion},
    v3electionpb::LeaderRequest,
};
use std::io;

pub const ALL: [Load; 14] = [
    load("watchers of a key", 20_000, watchers_of_one_key),
    load("watchers of many keys", 200_000, watchers_of_many_keys),
    load("watchers of long keys", 4000, watchers_of_long_keys),
    load("canceled watchers", 10_000, canceled_watchers),
    load("progress requests", 5000, progress_requests),
    load("prefix watchers", 10_000, prefix_watchers),
    load("chosen stream IDs", 20_000, chosen_stream_ids),
    load("health watchers", 20_000, health_watchers),
    load("election observers", 3000, election_observers),
    load("chosen lease IDs", 5000, chosen_lease_ids),
    load("leased keys", 200_000, leased_keys),
    load("keys of a lease", 5000, keys_of_a_lease),
    load("users and roles", 2000, users_and_roles),
    Load { prepare: enable_auth, ..load("unknown tokens", 10_000, unknown_tokens) },
];

const fn load(name: &'static str, count: usize, run: fn(&mut Client, usize) -> io::Result<()>) -> Load {
    Load { name, count, prepare: |_| Ok(()), run }
}

/// The number of puts in a transaction, and of new prefix watchers between two puts.
const STEP: usize = 100;

fn create(key: String, range_end: String, watch_id: i64) -> RequestUnion {
    let key = key.into();
    let range_end = range_end.into();
    RequestUnion::CreateRequest(pb::WatchCreateRequest { key, range_end, watch_id, ..Default::default() })
}

/// IDs that differ only in their high bits, which collide in a weak hash.
fn chosen_id(n: usize) -> i64 {
    (n as i64 + 1) << 40
}

fn watchers_of_one_key(client: &mut Client, count: usize) -> io::Result<()> {
    client.watch(0..count, |_| create("k".into(), String::new(), 0))
}

fn watchers_of_many_keys(client: &mut Client, count: usize) -> io::Result<()> {
    client.watch(0..count, |n| create(format!("k{n}"), String::new(), 0))
}

/// A batch of these requests would exceed the connection's window, so it sends them one by one.
fn watchers_of_long_keys(client: &mut Client, count: usize) -> io::Result<()> {
    let stem = "w".repeat(60_000);
    (0..count).try_for_each(|n| client.watch(n..n + 1, |n| create(format!("{stem}{n}"), String::new(), 0)))
}

fn canceled_watchers(client: &mut Client, count: usize) -> io::Result<()> {
    client.watch(0..count, |n| create("k".into(), "l".into(), chosen_id(n)))?;
    client.watch(0..count, |n| RequestUnion::CancelRequest(pb::WatchCancelRequest { watch_id: chosen_id(n) }))
}

fn progress_requests(client: &mut Client, count: usize) -> io::Result<()> {
    watchers_of_one_key(client, count)?;
    client.watch(0..count, |_| RequestUnion::ProgressRequest(pb::WatchProgressRequest {}))
}

fn prefix_watchers(client: &mut Client, count: usize) -> io::Result<()> {
    let put = pb::PutRequest { key: "other".into(), ..Default::default() };
    for first in (0..count).step_by(STEP) {
        client.watch(first..first + STEP, |n| create(format!("p{n:08}/"), format!("p{n:08}0"), 0))?;
        call(&mut client.connection, "/etcdserverpb.KV/Put", &put)?;
    }
    Ok(())
}

/// Opens streams whose IDs fall into neighbouring buckets of a table with the unkeyed hash of `rustc-hash` 2.
fn chosen_stream_ids(client: &mut Client, count: usize) -> io::Result<()> {
    let bucket = |id: u32| u64::from(id).wrapping_mul(0xf135_7aea_2e62_a9c5).rotate_left(26) % (1 << 18);
    // Restricting the buckets to the first 1/4096 of the table leaves enough IDs below 2^31.
    let fits = |id: u32| bucket(id) < 1 << 6;
    client.send_all(0..count, |connection, _| {
        let stream = std::iter::repeat_with(|| connection.stream()).find(|id| fits(*id));
        http2::headers(stream.expect("the IDs do not end"), WATCH, 0)
    })
}

fn health_watchers(client: &mut Client, count: usize) -> io::Result<()> {
    client.send_all(0..count, |connection, _| start(connection, "/grpc.health.v1.Health/Watch", &()))
}

fn election_observers(client: &mut Client, count: usize) -> io::Result<()> {
    client.send_all(0..count, |connection, n| {
        start(connection, "/v3electionpb.Election/Observe", &LeaderRequest { name: format!("e{n}").into() })
    })
}

fn chosen_lease_ids(client: &mut Client, count: usize) -> io::Result<()> {
    client.call_all("/etcdserverpb.Lease/LeaseGrant", count, |n| pb::LeaseGrantRequest {
        id: chosen_id(n),
        ttl: 600,
    })?;
    client.call_all("/etcdserverpb.Lease/LeaseRevoke", count, |n| pb::LeaseRevokeRequest { id: chosen_id(n) })
}

/// Attaches keys to a new lease, whose ID is their count.
fn leased_keys(client: &mut Client, count: usize) -> io::Result<()> {
    let (connection, lease) = (&mut client.connection, count as i64);
    call(connection, "/etcdserverpb.Lease/LeaseGrant", &pb::LeaseGrantRequest { id: lease, ttl: 3600 })?;
    for first in (0..count).step_by(STEP) {
        let put = |n| pb::PutRequest { key: format!("leased{n}").into(), lease, ..Default::default() };
        let operations =
            (first..first + STEP).map(|n| pb::RequestOp { request: Some(Request::RequestPut(put(n))) });
        let txn = pb::TxnRequest { success: operations.collect(), ..Default::default() };
        call(connection, "/etcdserverpb.KV/Txn", &txn)?;
    }
    Ok(())
}

fn keys_of_a_lease(client: &mut Client, count: usize) -> io::Result<()> {
    leased_keys(client, count)?;
    let revoke = pb::LeaseRevokeRequest { id: count as i64 };
    call(&mut client.connection, "/etcdserverpb.Lease/LeaseRevoke", &revoke)
}

fn auth(method: &str) -> String {
    format!("/etcdserverpb.Auth/{method}")
}

fn user_add(name: String) -> pb::AuthUserAddRequest {
    pb::AuthUserAddRequest { name, options: Some(UserAddOptions { no_password: true }), ..Default::default() }
}

fn users_and_roles(client: &mut Client, count: usize) -> io::Result<()> {
    let name = |n: usize| n.to_string();
    client.call_all(&auth("UserAdd"), count, |n| user_add(name(n)))?;
    client.call_all(&auth("RoleAdd"), count, |n| pb::AuthRoleAddRequest { name: name(n) })?;
    client.call_all(&auth("UserGrantRole"), count, |n| pb::AuthUserGrantRoleRequest {
        user: name(n),
        role: name(n),
    })?;
    client.call_all(&auth("RoleDelete"), count, |n| pb::AuthRoleDeleteRequest { role: name(n) })?;
    client.call_all(&auth("UserDelete"), count, |n| pb::AuthUserDeleteRequest { name: name(n) })
}

/// Turns authentication on. The certificate of the client and the probe has full access.
fn enable_auth(client: &mut Client) -> io::Result<()> {
    let users = ["root", COMMON_NAME];
    client.call_all(&auth("UserAdd"), 2, |n| user_add(users[n].into()))?;
    let grant = |n: usize| pb::AuthUserGrantRoleRequest { user: users[n].into(), role: "root".into() };
    client.call_all(&auth("UserGrantRole"), 2, grant)?;
    call(&mut client.connection, &auth("AuthEnable"), &())
}

/// Makes calls whose tokens name logins far in the future, so that the member defers them.
fn unknown_tokens(client: &mut Client, count: usize) -> io::Result<()> {
    client.send_all(0..count, |connection, n| {
        let stream = connection.stream();
        let token = format!("a.{}", chosen_id(n));
        let headers = http2::headers_with(stream, "/etcdserverpb.KV/Range", 0, &[("token", &token)]);
        [headers, http2::message(stream, b"\x0a\x01a", END_STREAM)].concat()
    })
}
