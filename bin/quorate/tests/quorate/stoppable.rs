//! `etcdctl member stoppable`, its HTTP endpoint and the notes of `member list`, on real members.

use super::cluster::Cluster;
use kit::http::{self, Response};

/// Sends a request without credentials to the socket `localhost:PORT`, and returns the response.
pub fn exchange(cluster: &Cluster, port: u16, request: &str) -> Response {
    http::request_unix(cluster.dir(), &format!("localhost:{port}"), request).expect("it answers")
}

fn status(cluster: &Cluster, port: u16, request: &str) -> u16 {
    exchange(cluster, port, request).status
}

#[test]
fn one_member_at_a_time_may_stop() {
    let mut cluster = Cluster::new(3, "");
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
fn a_leaving_member_stays_reserved_until_that_is_cancelled() {
    let mut cluster = Cluster::new(3, "");
    for n in 1..=3 {
        cluster.expect(&format!("member stoppable --dry-run --wait 2m @{n}"), 0, "nothing was reserved");
    }
    cluster.expect("member stoppable m1 --leaving --wait 2m @2", 0, "m1 is safe to stop for good");
    cluster.kill(&[1]);
    cluster.start(1, "");
    cluster.until("member list -w table @1", 0, "leaving");
    cluster.until("member stoppable m2 --dry-run @1", 1, "m1 was allowed to leave");
    cluster.expect("member stoppable --cancel --leaving --wait 2m @1", 0, "m1");
    cluster.expect("member stoppable m2 --wait 2m @3", 0, "m2 is safe to stop");
    cluster.expect("member stoppable m2 --cancel --leaving --wait 2m @3", 0, "m2 is not leaving");
    cluster.expect("member stoppable m2 --cancel --wait 2m @3", 0, "m2");
    cluster.expect("member stoppable m3 --wait 2m @1", 0, "m3 is safe to stop");
    cluster.expect("member stoppable m3 --cancel --dry-run @1", 128, "cannot be combined");
}

#[test]
fn a_signalled_member_reserves_its_stop_without_credentials() {
    let mut cluster = Cluster::new(3, "--bcrypt-cost 4 --quorate-stop-wait 1h");
    for line in ["user add root:secret @1", "auth enable @1"] {
        cluster.expect(line, 0, "");
    }
    cluster.terminate(1);
    cluster.await_exit(1);
    cluster.until("member stoppable m2 --user root:secret @2", 1, "m1 was allowed to stop");
    cluster.terminate(2);
    cluster.until("put still serving --user root:secret @2", 0, "OK");
    cluster.terminate(2);
    cluster.await_exit(2);
    cluster.terminate(3);
    cluster.await_exit(3);
}

#[test]
fn requests_are_validated_and_authorized() {
    let cluster = Cluster::new(1, "--bcrypt-cost 4 --listen-metrics-urls unix://localhost:19");
    for (port, request, expected) in [
        (11, "GET /quorate/stoppable", 405),
        (11, "POST /quorate/stoppable?name=m1", 400),
        (11, "POST /quorate/stoppable?member=", 400),
        (11, "POST /quorate/stoppable?action=dryrun", 400),
        (11, "POST /quorate/stoppable?member=m1&member=m2", 400),
        (11, "POST /quorate/stoppable?member=m1&act=cancel", 400),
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
