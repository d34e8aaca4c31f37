//! Tests sending and serving requests other than raft's.

use crate::member::Member;
use bytes::Bytes;
use peer::{Event, HttpResponse, ReceivedResponse, Request, RequestError};
use std::{net::TcpListener, time::Duration};

/// An address without a listener: port 1 is privileged, and no test binds it.
const DEAD: &str = "127.0.0.1:1";

pub fn request(token: u64, urls: Vec<String>, path: &str) -> Request {
    Request {
        token,
        urls,
        method: "POST",
        path: path.into(),
        headers: vec![("Authorization", "token".into())],
        body: Bytes::from_static(b"body"),
        timeout: Duration::from_secs(60),
        response_bytes_max: 1 << 20,
    }
}

pub fn response(member: &Member) -> (u64, Result<ReceivedResponse, RequestError>) {
    member.wait("a response", |event| match event {
        Event::Response { token, result } => Some((token, result)),
        _ => None,
    })
}

/// Responds to the next request and returns that request.
pub fn respond(member: &Member, status: u16, body: Vec<u8>) -> peer::HttpRequest {
    let (id, request) = member.wait("a request", |event| match event {
        Event::Http { id, request } => Some((id, request)),
        _ => None,
    });
    let headers = vec![("X-Etcd-Cluster-ID", "c0ffee".to_owned())];
    member.transport.respond(id, HttpResponse { status, headers, body: body.into() });
    request
}

#[test]
fn urls_are_tried_in_turn_and_any_status_counts() {
    let client = Member::start(1);
    let other = Member::start(2);
    for token in 1..=3 {
        let urls = vec!["nonsense".into(), format!("http://{DEAD}"), other.url()];
        client.transport.request(request(token, urls, "/leases?x=y"));
        let got = respond(&other, 404, b"lease not found\n".to_vec());
        assert_eq!((got.method.as_str(), got.path.as_str(), got.query.as_str()), ("POST", "/leases", "x=y"));
        assert_eq!(&got.body[..], b"body");
        assert!(got.headers.contains(&("Authorization".into(), Bytes::from_static(b"token"))));
        let (got, result) = response(&client);
        let result = result.unwrap();
        assert_eq!((got, result.status, &result.body[..]), (token, 404, &b"lease not found\n"[..]));
        assert_eq!(result.header("x-etcd-cluster-id"), Some("c0ffee"));
    }
}

#[test]
fn every_request_gets_a_result() {
    let client = Member::start(1);
    let other = Member::start(2);
    client.transport.request(request(1, Vec::new(), "/"));
    assert_eq!(response(&client), (1, Err(RequestError::Failed("no valid urls given".into()))));
    client.transport.request(request(2, vec![format!("http://{DEAD}")], "/"));
    let refused = format!("dial tcp {DEAD}: connect: connection refused");
    assert_eq!(response(&client), (2, Err(RequestError::Failed(refused))));
    client.transport.request(Request {
        timeout: Duration::from_millis(50),
        ..request(3, vec![other.url()], "/never-answered")
    });
    assert_eq!(response(&client), (3, Err(RequestError::TimedOut)));
    client
        .transport
        .request(Request { response_bytes_max: 10, ..request(4, vec![other.url(); 2], "/large") });
    while respond(&other, 200, vec![0; 1000]).path != "/large" {}
    assert_eq!(response(&client), (4, Err(RequestError::TooLarge)));
    // A listener that accepts nothing keeps the requests in flight until it is closed.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", silent.local_addr().unwrap());
    for token in 0..peer::REQUESTS_MAX as u64 + 1 {
        client.transport.request(request(token, vec![url.clone()], "/never-answered"));
    }
    let mut ends = vec![response(&client)];
    drop(silent);
    ends.extend((0..peer::REQUESTS_MAX).map(|_| response(&client)));
    ends.sort_by_key(|(token, _)| *token);
    assert!(ends.iter().enumerate().all(|(index, (token, _))| index as u64 == *token));
    assert_eq!(ends.last().unwrap().1, Err(RequestError::TooMany));
}
