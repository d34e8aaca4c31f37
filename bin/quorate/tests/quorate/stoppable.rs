//! `etcdctl member stoppable`, its HTTP endpoint and the notes of `member list`, on real members.

use std::{
    fs::File,
    io::{Read, Write},
    os::{fd::AsRawFd, unix::net::UnixStream},
};

use super::cluster::Cluster;

/// Sends a request without credentials to the socket `localhost:PORT`, and returns the response's status code.
fn status(cluster: &Cluster, port: u16, request: &str) -> u16 {
    // The directory's own path may be too long for a socket address.
    let dir = File::open(&cluster.dir).expect("it exists");
    let mut stream = UnixStream::connect(format!("/proc/self/fd/{}/localhost:{port}", dir.as_raw_fd()))
        .expect("it listens");
    write!(stream, "{request} HTTP/1.0\r\nHost: localhost\r\n\r\n").expect("sent");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("received");
    response.split(' ').nth(1).and_then(|code| code.parse().ok()).expect("a status line")
}

#[test]
fn one_member_at_a_time_may_stop() {
    let mut cluster = Cluster::new("stoppable", 3, "");
    assert!(!cluster.until("member list -w table @1", 0, "m3").contains("NOTE"));
    cluster.expect("member stoppable m1 --wait 2m @9 @2", 0, "m1 is safe to stop");
    for n in 1..=3 {
        cluster.until(&format!("member stoppable m2 @{n}"), 1, "m1 was allowed to stop");
    }
    assert_eq!(status(&cluster, 13, "POST /quorate/stoppable"), 503);
    cluster.until("member list -w table @9 @3", 0, "may stop");
    cluster.expect("member stoppable a&b --wait 2m @1", 1, "no member \"a&b\"");
    cluster.kill(&[1]);
    cluster.expect("member stoppable m2 @1 @2", 1, "do not stop m2");
    cluster.start(1, "");
    cluster.expect("member stoppable m2 --wait 2m @2", 0, "m2 is safe to stop");
    cluster.expect("member stoppable --wait 2m @2", 0, "m2 is safe to stop");
    cluster.expect("member stoppable @1 @2", 128, "exactly one endpoint");
}

#[test]
fn requests_are_validated_and_authorized() {
    let cluster =
        Cluster::new("stoppable-auth", 1, "--bcrypt-cost 4 --listen-metrics-urls unix://localhost:19");
    for (port, request, expected) in [
        (11, "GET /quorate/stoppable", 405),
        (11, "POST /quorate/stoppable?name=m1", 400),
        (11, "POST /quorate/stoppable?member=", 400),
        (11, "GET /quorate/members", 200),
        (19, "GET /quorate/members", 404),
        (19, "POST /quorate/stoppable", 404),
    ] {
        assert_eq!(status(&cluster, port, request), expected, "{port} {request}");
    }
    cluster.expect("member stoppable m1 --wait 2m @9", 1, "add a Quorate member");
    for line in ["user add root:secret @1", "user add guest:secret @1", "auth enable @1"] {
        cluster.expect(line, 0, "");
    }
    assert_eq!(status(&cluster, 11, "POST /quorate/stoppable"), 401);
    assert_eq!(status(&cluster, 11, "GET /quorate/members"), 401);
    cluster.expect("member stoppable m1 --user guest:secret @1", 1, "permission denied");
    cluster.expect("member stoppable m1 --auth-jwt-token wrong @1", 1, "invalid auth token");
    cluster.until("member stoppable m1 --user root:secret @1", 1, "a quorum needs 1");
}
