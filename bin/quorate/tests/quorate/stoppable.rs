//! `quorate member stoppable`, its HTTP endpoint and the notes of `member list`, on real members.
//!
//! The leader takes half an election timeout for each decision, so these tests use etcd's short one.

use super::site::Site;

/// Sends a request without credentials to the socket `localhost:PORT`.
fn status(site: &Site, port: u16, request: &str) -> u16 {
    site.endpoint(port).request(request).expect("it answers").status
}

#[test]
fn one_member_at_a_time_may_stop() {
    let mut site = Site::electing(3, "");
    assert!(!site.until("member list -w table @1", 0, "m3").contains("NOTE"));
    site.expect("member stoppable m1 --wait 2m @9 @2", 0, "m1 is safe to stop");
    for n in 1..=3 {
        site.until(&format!("member stoppable m2 @{n}"), 1, "m1 was allowed to stop");
    }
    assert_eq!(status(&site, 13, "POST /quorate/stoppable"), 503);
    site.until("member list -w table @9 @3", 0, "may stop");
    site.expect("member stoppable a&b --wait 2m @1", 1, "no member \"a&b\"");
    site.kill(&[1]);
    site.expect("member stoppable m2 @1 @2", 1, "do not stop m2");
    site.start(1, "");
    site.expect("member stoppable m2 --wait 2m @2", 0, "m2 is safe to stop");
    site.expect("member stoppable --wait 2m @2", 0, "m2 is safe to stop");
    site.expect("member stoppable @1 @2", 128, "exactly one endpoint");
}

#[test]
fn a_leaving_member_stays_reserved_until_that_is_cancelled() {
    let mut site = Site::electing(3, "");
    for n in 1..=3 {
        site.expect(&format!("member stoppable --dry-run --wait 2m @{n}"), 0, "nothing was reserved");
    }
    site.expect("member stoppable m1 --leaving --wait 2m @2", 0, "m1 is safe to stop for good");
    site.kill(&[1]);
    site.start(1, "");
    site.until("member list -w table @1", 0, "leaving");
    site.until("member stoppable m2 --dry-run @1", 1, "m1 was allowed to leave");
    site.expect("member stoppable --cancel --leaving --wait 2m @1", 0, "m1");
    site.expect("member stoppable m2 --wait 2m @3", 0, "m2 is safe to stop");
    site.expect("member stoppable m2 --cancel --leaving --wait 2m @3", 0, "m2 is not leaving");
    site.expect("member stoppable m2 --cancel --wait 2m @3", 0, "m2");
    site.expect("member stoppable m3 --wait 2m @1", 0, "m3 is safe to stop");
    site.expect("member stoppable m3 --cancel --dry-run @1", 128, "cannot be combined");
}

#[test]
fn a_signalled_member_reserves_its_stop_without_credentials() {
    let mut site = Site::electing(3, "--bcrypt-cost 4 --quorate-stop-wait 1h");
    site.prepare(&["user add root:secret", "auth enable"]);
    site.member(1).stop().expect("it stops");
    site.until("member stoppable m2 --user root:secret @2", 1, "m1 was allowed to stop");
    site.member(2).signal(kit::Signal::SIGTERM).expect("it runs");
    site.until("put still serving --user root:secret @2", 0, "OK");
    site.member(2).stop().expect("it stops");
    site.member(3).stop().expect("it stops");
}

#[test]
fn only_a_member_that_waits_to_stop_is_released() {
    let mut site = Site::new(2, "--quorate-stop-wait 1h");
    let line = "member release --endpoints unix://localhost:12 --command-timeout 1m";
    let release = |site: &Site| crate::command("quorate", site.dir(), line).run();
    site.until("put a b @2", 0, "OK");
    crate::tools::expect(release(&site), 1, "m2 has not been told to stop");
    assert_eq!(status(&site, 12, "POST /quorate/release?member=m1"), 400);
    site.member(2).signal(kit::Signal::SIGTERM).expect("it runs");
    site.member(2).wait_for_log("not safe to stop yet").expect("it waits");
    crate::tools::expect(release(&site), 0, "m2 stops now");
    site.member(2).wait_for_exit().expect("it stops");
}

#[test]
fn requests_are_validated_and_authorized() {
    let site = Site::electing(1, "--bcrypt-cost 4 --listen-metrics-urls unix://localhost:19");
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
        assert_eq!(status(&site, port, request), expected, "{port} {request}");
    }
    site.expect("member stoppable m1 --wait 2m @9", 1, "add a Quorate member");
    for line in ["user add root:secret @1", "user add guest:secret @1", "auth enable @1"] {
        site.expect(line, 0, "");
    }
    assert_eq!(status(&site, 11, "POST /quorate/stoppable"), 401);
    assert_eq!(status(&site, 11, "POST /quorate/release"), 401);
    assert_eq!(status(&site, 11, "GET /quorate/members"), 401);
    site.expect("member stoppable m1 --user guest:secret @1", 1, "permission denied");
    site.expect("member stoppable m1 --auth-jwt-token wrong @1", 1, "invalid auth token");
    site.until("member stoppable m1 --user root:secret @1", 1, "a quorum needs 1");
}
