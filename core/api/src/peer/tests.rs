//! Compares requests and responses with those recorded from etcd 3.7.1.

use super::*;
use bytes::Bytes;

const TEXT: &str = "Content-Type: text/plain; charset=utf-8\nX-Content-Type-Options: nosniff\n";
const CLUSTER_ID: u64 = 0xff7f546aa0e362ae;

fn request(method: &str, path: &str, headers: &[(&str, &str)], body: &[u8]) -> HttpRequest {
    let header = |(name, value): &(&str, &str)| (name.to_string(), Bytes::copy_from_slice(value.as_bytes()));
    HttpRequest {
        method: method.to_string(),
        path: path.to_string(),
        query: String::new(),
        headers: headers.iter().map(header).collect(),
        body: Bytes::copy_from_slice(body),
    }
}

/// Formats the status, one header per line, an empty line and the body.
fn in_full(response: &HttpResponse) -> String {
    let headers: String = response.headers.iter().map(|(name, value)| format!("{name}: {value}\n")).collect();
    format!("{}\n{headers}\n{}", response.status, String::from_utf8_lossy(&response.body))
}

#[test]
fn members_are_listed() {
    let member = |id, name: &str, client_ur_ls: &[&str], is_learner| pb::Member {
        id,
        name: name.to_string(),
        peer_ur_ls: vec!["http://127.0.0.1:21211".to_string()],
        client_ur_ls: client_ur_ls.iter().map(ToString::to_string).collect(),
        is_learner,
    };
    let listed = vec![member(u64::MAX, "", &[], true), member(7, "m&1", &["http://127.0.0.1:21210"], false)];
    assert_eq!(
        in_full(&members(listed, CLUSTER_ID)),
        "200\nContent-Type: application/json\nX-Etcd-Cluster-ID: ff7f546aa0e362ae\n\n\
         [{\"id\":7,\"peerURLs\":[\"http://127.0.0.1:21211\"],\"name\":\"m\\u00261\",\
         \"clientURLs\":[\"http://127.0.0.1:21210\"]},\
         {\"id\":18446744073709551615,\"peerURLs\":[\"http://127.0.0.1:21211\"],\"isLearner\":true}]\n"
    );
}

#[test]
fn other_members_requests_are_read_as_etcd_reads_them() {
    let keep_alive = b"\x08\x07".as_slice();
    let time_to_live = b"\x0a\x04\x08\x07\x10\x01".as_slice();
    let cluster = "X-Etcd-Cluster-ID: ff7f546aa0e362ae\n";
    let error = |status: u16, headers: &str, text: &str| format!("{status}\n{headers}{TEXT}\n{text}\n");
    let method = |allowed: &str| error(405, &format!("Allow: {allowed}\n"), "Method Not Allowed");
    let lost = "member x not found in cluster";
    for (method, target, body, answer) in [
        ("POST", "/members/promote/18446744073709551615", b"".as_slice(), {
            "Promote { id: 18446744073709551615, caller: Token(\"T\") }".to_owned()
        }),
        ("POST", "/members/promote/x", b"", format!("404\n{TEXT}{cluster}\n{lost}\n")),
        ("POST", "/members/promote/+1", b"", {
            format!("404\n{TEXT}{cluster}\n{}\n", lost.replace('x', "+1"))
        }),
        ("GET", "/members/promote/1", b"", method("POST")),
        ("POST", "/members", b"", method("GET")),
        (
            "POST",
            "/leases",
            keep_alive,
            "Renew(Renewals { lease: 7, follower: None, further: [] })".to_owned(),
        ),
        ("POST", "/leases", b"", "Renew(Renewals { lease: 0, follower: None, further: [] })".to_owned()),
        ("POST", "/leases", b"\x08", error(400, "", "error unmarshalling request")),
        ("POST", "/leases", &[0; 65_537], error(413, "", "request body too large")),
        ("GET", "/leases", b"", error(405, "", "Method Not Allowed")),
        ("POST", "/leases/internal", time_to_live, {
            "TimeToLive(TimeToLive { request: Some(LeaseTimeToLiveRequest { id: 7, keys: true }), follower: None })".to_owned()
        }),
        ("POST", "/leases/other", b"", "unknown".to_owned()),
        ("GET", "/members", b"", "Members".to_owned()),
        (
            "GET",
            "/members/hashkv",
            b"{\"REVISION\":3,\"x\":1}",
            "HashKv { revision: 3, rests: false }".to_owned(),
        ),
        ("GET", "/members/hashkv", b"{\"rests\":true}", "HashKv { revision: 0, rests: true }".to_owned()),
        ("GET", "/members/hashkv", b"null", "HashKv { revision: 0, rests: false }".to_owned()),
        ("GET", "/members/hashkv", b"{\"revision\":3.0}", error(400, "", "error unmarshalling request")),
        ("GET", "/members/hashkv", b"", error(400, "", "error unmarshalling request")),
        ("POST", "/members/hashkv", b"{}", method("GET")),
        ("GET", "/downgrade/enabled", b"", "DowngradeEnabled".to_owned()),
        ("POST", "/downgrade/enabled", b"", method("GET")),
    ] {
        let sent = request(method, target, &[("authorization", "T")], body);
        let read = match parse(&sent, CLUSTER_ID) {
            None => "unknown".to_owned(),
            Some(Ok(parsed)) => format!("{parsed:?}"),
            Some(Err(response)) => in_full(&response),
        };
        assert_eq!(read, answer, "{method} {target}");
    }
    let stranger = request("GET", "/members/hashkv", &[("X-Etcd-Cluster-ID", "1")], b"{}");
    let refused = parse(&stranger, CLUSTER_ID).expect("a path of ours").expect_err("a stranger");
    assert_eq!(in_full(&refused), error(412, "", "cluster ID mismatch"));
}

#[test]
fn response_bodies_are_those_of_etcd() {
    let show =
        |response: HttpResponse| (response.status, String::from_utf8_lossy(&response.body).into_owned());
    let hash = mvcc::HashKv {
        hash: 5,
        hash_revision: 4,
        compact_revision: 0,
        current_revision: 4,
        depends_on_compaction: false,
    };
    assert_eq!(
        show(hash_kv(hash, 1)),
        (200, "{\"header\":{\"revision\":4},\"hash\":5,\"hash_revision\":4}".to_owned())
    );
    assert_eq!(hash_refusal(state::Reject::Compacted), "mvcc: required revision has been compacted");
    assert_eq!(show(downgrade_enabled(Ok(true), 1)), (200, "true".to_owned()));
    assert_eq!(
        show(downgrade_enabled(Err("etcdserver: request timed out"), 1)),
        (500, "failed linearized read: etcdserver: request timed out\n".to_owned())
    );
    for (error, expected) in [
        ("etcdserver: member not found", (404, "membership: ID not found\n")),
        (
            "etcdserver: can only promote a learner member",
            (412, "membership: can only promote a learner member\n"),
        ),
        ("etcdserver: unhealthy cluster", (500, "{\"message\":\"Internal Server Error\"}")),
    ] {
        assert_eq!(show(not_promoted(error, 1)), (expected.0, expected.1.to_owned()));
    }
}

#[test]
fn hash_keys_are_stable() {
    let header = super::HashHeader { revision: 1 };
    let response = super::HashResponse { header, hash: 2, compact_revision: 3, hash_revision: 4 };
    assert_eq!(
        serde_json::to_string(&response).unwrap(),
        r#"{"header":{"revision":1},"hash":2,"compact_revision":3,"hash_revision":4}"#
    );
}
