//! `quorate doctor` with real members. `tests/system/tools` stages more troubles, also on Go etcd.

use crate::{command, site::Site};
use kit::wait;

/// With a small quota, a gigabyte of free disk is no finding.
const SMALL: &str = "--quota-backend-bytes 10000000";

/// Repeats the tool until it exits with `code` and prints `part`. In `line`, `@N` adds member N to the endpoints.
#[track_caller]
fn until(site: &Site, line: &str, code: i32, part: &str) -> String {
    let line = format!("doctor {}", line.replace('@', "--endpoints=unix://localhost:1"));
    let attempt = || {
        let finished = command("quorate", site.dir(), &line).run();
        let text = finished.stdout + &finished.stderr;
        if finished.code == Some(code) && text.contains(part) { Ok(text) } else { Err(text) }
    };
    wait::until(attempt).expect("the result fits in the end")
}

#[test]
fn it_follows_a_cluster_until_no_member_is_left() {
    let mut site = Site::electing(3, SMALL);
    until(&site, "unix://localhost:11", 0, "No findings. 3 of 3 members answered");
    until(&site, "@1 --migrate -w json", 0, r#""stage":"done""#);
    until(&site, "@1 --backup .", 2, "critical backup-missing");
    site.kill(&[3]);
    let text = until(&site, "@3 @1", 2, "critical member-down: m3 is down");
    assert!(text.contains(concat!("-quorate.", env!("CARGO_PKG_VERSION"))), "{text}");
    site.kill(&[2]);
    until(&site, "@1 -w json", 2, r#"{"id":"quorum-lost","severity":"critical","members":["m2","m3"]"#);
    site.kill(&[1]);
    assert!(until(&site, "@1", 2, "critical no-answer").contains("quorate restore"));
}

#[test]
fn wrong_tls_flags_are_no_reason_for_a_restore() {
    let site = Site::stopped(1);
    let mut member = site.describe(1, "--auto-tls");
    member.client_urls = vec!["unixs://localhost:11".to_owned()];
    member.start().expect("it runs");

    for (endpoint, cause) in [("unix://localhost:11", "speaks TLS"), ("unixs://localhost:11", "x509")] {
        let text = until(&site, endpoint, 2, cause);
        assert!(text.contains("may be a healthy member") && !text.contains("quorate restore"), "{text}");
    }
}

#[test]
fn a_balancer_without_members_is_not_taken_for_a_healthy_member() {
    let site = Site::stopped(0);
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let endpoint = listener.local_addr().expect("its address").to_string();
    std::thread::spawn(move || listener.incoming().take(10_000).for_each(drop));

    let text = until(&site, &endpoint, 2, "quorate restore");
    assert!(text.contains("start them") && !text.contains("a healthy member"), "{text}");
}

#[test]
fn the_printed_command_removes_a_learner_that_never_started() {
    let site = Site::new(1, SMALL);
    site.until("member add m2 --learner --peer-urls unix://localhost:22 @1", 0, "added");
    let text = until(&site, "@1", 1, "warning learner-down");
    let fix = text.lines().find_map(|line| line.split_once("Otherwise: etcdctl ")).expect("a command").1;
    site.expect(fix, 0, "removed");
    until(&site, "@1", 0, "No findings.");
}

#[test]
fn settings_are_checked_without_opening_their_log() {
    let site = Site::stopped(0);
    until(&site, "--migrate -- etcd --log-outputs own.log --debug", 0, "--debug is deprecated");
    assert!(!site.dir().join("own.log").exists());
    std::fs::write(site.dir().join("old.yaml"), "proxy: readonly\n").expect("a file");
    until(&site, "--migrate -- --config-file old.yaml", 2, "critical migrate-setting");
    until(&site, "--migrate -- --cert-file none --key-file none", 2, "critical migrate-certificate");
    let checked =
        command("quorate", site.dir(), "doctor --migrate -- --advertise-client-urls http://a:b@c:1").run();
    assert!(checked.stdout.contains("contains a password"), "{}", checked.stdout);
    let with_password = |more: &str| {
        let doctor = command("quorate", site.dir(), "doctor --migrate -- --name m1");
        doctor.env("ETCD_ROOT_PASSWORD", "a").env("ALLOW_NONE_AUTHENTICATION", more).run().stdout
    };
    assert!(with_password("").contains("does not start with ETCD_ROOT_PASSWORD if"));
    assert!(!with_password("yes").contains("ETCD_ROOT_PASSWORD"));
    until(&site, "--migrate --pid 99999999", 128, "no process has the ID");
    until(&site, "-- --name m1", 128, "need --migrate");
}

#[test]
fn the_first_endpoint_chooses_between_two_clusters() {
    let mut site = Site::new(1, SMALL);
    site.start(2, &format!("{SMALL} --initial-cluster m2=unix://localhost:22"));
    site.until("endpoint health @2", 0, "is healthy");
    for (line, foreign) in [("@1 @2", 2), ("@2 @1", 1)].repeat(3) {
        let text = until(&site, line, 2, "other-cluster");
        assert!(text.contains(&format!("other-cluster: unix://localhost:1{foreign} belongs")), "{text}");
    }
}

#[test]
fn a_bad_token_is_no_healthy_cluster() {
    let site = Site::new(1, &format!("{SMALL} --bcrypt-cost 4"));
    site.prepare(&["user add root:x", "user grant-role root root", "auth enable"]);
    until(&site, "@1", 1, "warning writes-unknown");
    until(&site, "@1 --auth-jwt-token bad", 2, "cannot log in: etcdserver: invalid auth token");
}

#[test]
fn without_a_member_each_tool_names_the_address_and_the_cause() {
    let site = Site::stopped(0);
    for tool in ["ls", "find a", "show a", "history a", "undo a --to-revision 1", "usage", "top", "doctor"] {
        let line = format!("{tool} --endpoints unix://localhost:11 --command-timeout 300ms");
        let attempt = || {
            let finished = command("quorate", site.dir(), &line).run();
            let text = finished.stdout + &finished.stderr;
            text.to_lowercase().contains("unix://localhost:11: no such file").then_some(()).ok_or(text)
        };
        wait::until(attempt).expect(tool);
    }
}

#[test]
fn a_member_that_has_forgotten_the_hash_of_a_compaction_is_compared() {
    let mut site = Site::electing(3, SMALL);
    site.prepare(&["put a 1", "put a 2"]);
    let fields = site.until("get a -w fields @1", 0, "Revision");
    let revision = fields.lines().find_map(|line| line.strip_prefix("\"Revision\" : ")).expect("a revision");
    site.until(&format!("compaction {revision} --physical @3"), 1, "has been compacted");
    site.until("defrag @3", 0, "Finished");
    site.kill(&[3]);
    site.start(3, SMALL);
    until(&site, "@1 --compare", 0, &format!("m1, m2, m3 have the same keys at revision {revision}"));
}
