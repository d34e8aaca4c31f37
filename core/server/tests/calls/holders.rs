//! Floods of everything that a client can keep, beside a client that must not notice them.

use crate::links::Links;
use call::{CallId, Metadata};
use proto::{
    Message,
    authpb::UserAddOptions,
    etcdserverpb::{self as pb, watch_request::RequestUnion},
    method::Rpc,
    v3lockpb::LockRequest,
};

/// With this quota, the share of leases without keys has its smallest size.
const QUOTA_BYTES: u64 = 4 << 20;
const LEASES: usize = 4096;
const TOO_MANY_LEASES: &str = "etcdserver: too many leases without keys for the member's memory or quota";

fn start() -> Links {
    Links::start_with(1 << 20, |config| config.member.quota_bytes = Some(QUOTA_BYTES))
}

fn start_with_users() -> Links {
    let mut links = start();
    let connection = links.connect(usize::MAX / 100);
    let user = |name: &str| pb::AuthUserAddRequest {
        name: name.into(),
        options: Some(UserAddOptions { no_password: true }),
        ..Default::default()
    };
    let role = |user: &str| pb::AuthUserGrantRoleRequest { user: user.into(), role: "root".into() };
    for name in ["root", "greedy"] {
        links.call(connection, Rpc::UserAdd, &user(name));
        links.run(10);
        links.call(connection, Rpc::UserGrantRole, &role(name));
    }
    let enable = links.call(connection, Rpc::AuthEnable, &pb::AuthEnableRequest {});
    links.finish::<()>(enable, 1000).unwrap();
    links
}

/// Makes `count` calls, in batches. Each has a new connection, unless one is given.
fn flood(
    links: &mut Links,
    (user, connection): (Option<&str>, Option<u64>),
    count: usize,
    rpc: Rpc,
    request: &impl Message,
) -> Vec<CallId> {
    let metadata = Metadata { common_name: user.map(Into::into), ..Metadata::default() };
    let call = |n| {
        let connection = connection.unwrap_or_else(|| links.connect(1 << 20));
        let id = links.call_with(metadata.clone(), connection, rpc, request);
        if n % 500 == 0 || n == count {
            links.run(20);
        }
        id
    };
    (1..=count).map(call).collect()
}

fn failed(links: &Links, calls: &[CallId], error: &str) -> usize {
    let errors = calls.iter().filter_map(|id| links.outputs[id].end.as_ref()?.as_ref().err());
    errors.inspect(|text| assert!(text.starts_with(error), "{text}")).count()
}

/// Returns the number of granted leases.
fn grant(links: &mut Links, client: (Option<&str>, Option<u64>), count: usize, ttl: i64) -> usize {
    let calls = flood(links, client, count, Rpc::LeaseGrant, &pb::LeaseGrantRequest { id: 0, ttl });
    count - failed(links, &calls, TOO_MANY_LEASES)
}

fn grant_with_keys(links: &mut Links, connection: u64, ids: std::ops::RangeInclusive<i64>, ttl: i64) {
    for id in ids {
        let put = pb::PutRequest { key: format!("k{id}").into(), lease: id, ..Default::default() };
        links.call(connection, Rpc::LeaseGrant, &pb::LeaseGrantRequest { id, ttl });
        links.call(connection, Rpc::Put, &put);
        if id % 200 == 0 {
            links.run(10);
        }
    }
    links.run(10);
}

fn lease_count(links: &Links) -> usize {
    links.server.member().state().leases().len()
}

fn create(watch_id: i64) -> pb::WatchRequest {
    let create = pb::WatchCreateRequest { key: "key".into(), watch_id, ..Default::default() };
    pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
}

#[test]
fn without_users_a_connection_holds_its_leases_and_fresh_ones_stay_within_the_share() {
    let mut links = start();
    let greedy = (None, Some(links.connect(1 << 20)));
    assert_eq!(grant(&mut links, greedy, 4000, 100), LEASES * 3 / 4);
    assert_eq!(grant(&mut links, (None, None), 1, 100), 1);

    grant(&mut links, (None, None), 1500, 100);
    assert_eq!(lease_count(&links), LEASES - 16);
    assert_eq!(links.server.api().refusals().leases as usize, 5501 - lease_count(&links));

    links.run(101_000);
    assert_eq!(grant(&mut links, greedy, 4000, 100), LEASES * 3 / 4, "its expired leases count no more");
}

#[test]
fn the_fresh_connections_of_one_host_leave_room_for_other_hosts() {
    let mut links = start();
    let connection = links.connect(1 << 20);
    let mut grant_from = |host: u8, ports: u16| {
        let call = |port| {
            let metadata = Metadata { peer: Some(([10, 0, 0, host], port).into()), ..Metadata::default() };
            links.call_with(metadata, connection, Rpc::LeaseGrant, &pb::LeaseGrantRequest { id: 0, ttl: 100 })
        };
        let calls = Vec::from_iter((1..=ports).map(call));
        links.run(100);
        calls.len() - failed(&links, &calls, TOO_MANY_LEASES)
    };
    assert_eq!([grant_from(1, 5000), grant_from(2, 10)], [LEASES * 15 / 16 + 15, 10]);
}

#[test]
fn a_user_holds_its_leases_on_any_connection() {
    let mut links = start_with_users();
    assert_eq!(grant(&mut links, (Some("greedy"), None), 4000, 100), LEASES * 3 / 4);
    assert_eq!(grant(&mut links, (Some("root"), None), 400, 100), 400);

    let report = links.server.api().activity(links.server.member(), links.now());
    let held = Vec::from_iter(report.holders.iter().map(|it| (it.client.user.as_deref(), it.held.leases)));
    assert_eq!(held, [(Some("greedy"), LEASES * 3 / 4), (Some("root"), 400)]);
}

#[test]
fn leases_with_keys_have_no_share_and_deleting_their_keys_stops_only_their_holder() {
    let mut links = start();
    let owner = links.connect(1 << 20);
    grant_with_keys(&mut links, owner, 1..=6000, 100);
    assert_eq!(lease_count(&links), 6000);

    let all = pb::DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: false };
    let delete = links.call(owner, Rpc::DeleteRange, &all);
    links.finish::<()>(delete, 1000).unwrap();
    let other = links.connect(1 << 20);
    assert_eq!(grant(&mut links, (None, Some(owner)), 1, 100), 0);
    for id in 6001..=7000 {
        grant_with_keys(&mut links, other, id..=id, 100);
    }
    assert_eq!(lease_count(&links), 7000);
    assert_eq!(
        grant(&mut links, (None, None), 1000, 100),
        LEASES / 16 - 16,
        "fresh connections get only the margin"
    );
}

#[test]
fn a_lease_that_loses_its_key_to_the_next_one_counts_again() {
    let mut links = start();
    let connection = links.connect(1 << 20);
    for id in 1..=4000 {
        links.call(connection, Rpc::LeaseGrant, &pb::LeaseGrantRequest { id, ttl: 100 });
        links.call(
            connection,
            Rpc::Put,
            &pb::PutRequest { key: "k".into(), lease: id, ..Default::default() },
        );
        links.run(if id % 100 == 0 { 10 } else { 0 });
    }
    assert_eq!(lease_count(&links), LEASES * 3 / 4 + 1);
}

#[test]
fn many_leases_end_on_time() {
    let mut links = start();
    let connection = links.connect(1 << 20);
    grant_with_keys(&mut links, connection, 1..=6000, 5);
    grant(&mut links, (None, Some(connection)), 3000, 5);
    assert_eq!(lease_count(&links), 9000);
    links.run(5600);
    assert_eq!(lease_count(&links), 0);
}

#[test]
fn leaked_watchers_are_refused_alone_until_they_are_canceled() {
    let mut links = start_with_users();
    let watch = |links: &mut Links, user, count| {
        let stream = flood(links, (Some(user), None), 1, Rpc::Watch, &create(1))[0];
        (2..=count).for_each(|id| links.send(stream, &create(id)));
        links.run(10);
        let responses = links.messages::<pb::WatchResponse>(stream);
        let refusals = responses.iter().filter(|response| response.canceled);
        assert!(refusals.clone().all(|it| it.cancel_reason.starts_with("etcdserver: too many watchers")));
        (stream, count - refusals.count() as i64)
    };

    let (leak, created) = watch(&mut links, "greedy", 2000);
    assert_eq!((created, watch(&mut links, "greedy", 1).1), (1563, 0), "3/4 of a MiB, at 503 bytes each");
    assert_eq!(watch(&mut links, "root", 200).1, 200);
    assert_eq!(links.server.api().refusals().watchers, 2001 - 1563);
    let report = links.server.api().activity(links.server.member(), links.now());
    assert!((380..500).contains(&report.clients[0].counts.refused), "a sample of them: {:?}", report.clients);

    for watch_id in 1..=1000 {
        let cancel = RequestUnion::CancelRequest(pb::WatchCancelRequest { watch_id });
        links.send(leak, &pb::WatchRequest { request_union: Some(cancel) });
    }
    assert_eq!(watch(&mut links, "greedy", 800).1, 800);
}

#[test]
fn the_open_calls_of_a_user_or_of_all_strangers_are_refused_alone() {
    let too_many = "etcdserver: too many open streams";
    let lock = LockRequest { name: vec![b'n'; 20_000].into(), lease: 0 };
    for (user, rpc, count, open) in [
        (Some("greedy"), Rpc::Watch, 6500, 6144),
        (None, Rpc::Watch, 6500, 6144),
        (Some("greedy"), Rpc::HealthWatch, 6500, 6144),
        (Some("greedy"), Rpc::LeaseKeepAlive, 6500, 6144),
        (Some("greedy"), Rpc::Lock, 100, 74),
    ] {
        let mut links = start_with_users();
        let calls = match rpc {
            Rpc::Lock => flood(&mut links, (user, None), count, rpc, &lock),
            _ => flood(&mut links, (user, None), count, rpc, &()),
        };
        assert_eq!(count - failed(&links, &calls, too_many), open, "{rpc:?}");

        let others = flood(&mut links, (Some("root"), None), 500, Rpc::Watch, &create(0));
        assert_eq!(failed(&links, &others, too_many), 0, "{rpc:?}");

        calls.iter().for_each(|id| links.cancel(*id));
        links.run(100);
        let again = flood(&mut links, (user, None), 5000, Rpc::Watch, &());
        assert_eq!(failed(&links, &again, too_many), 0, "{rpc:?}");
    }
}

#[test]
fn a_host_that_leaks_streams_through_the_gateway_is_refused_alone() {
    let mut links = start();
    let mut open_from = |host: u8, ports: u16| {
        let open = |port| {
            let id = CallId { connection: links.connect(1 << 20), stream: CallId::JSON_STREAM };
            let metadata = Metadata { peer: Some(([10, 0, 0, host], port).into()), ..Metadata::default() };
            links.call_as(id, metadata, Rpc::Watch, &())
        };
        let calls = Vec::from_iter((1..=ports).map(open));
        links.run(100);
        calls.len() - failed(&links, &calls, "etcdserver: too many open streams")
    };
    assert_eq!([open_from(1, 3000), open_from(2, 10)], [(6 << 20) / call::JSON_STREAM_BYTES, 10]);
}
