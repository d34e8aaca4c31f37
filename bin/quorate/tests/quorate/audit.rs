//! The audit log of a real member.

use std::{fs, process::Command};

use kit::http::Request;
use serde_json::{Value, json};

use crate::Site;

/// Returns the lines of all audit files, oldest first, without their times.
fn lines(site: &Site) -> Vec<Value> {
    let mut paths: Vec<_> =
        fs::read_dir(site.dir().join("audit")).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    let text: String = paths.iter().map(|path| fs::read_to_string(path).unwrap()).collect();
    assert!(
        text.bytes().all(|byte| byte == b'\n' || (b' '..=b'~').contains(&byte)) && !text.contains("SECRET")
    );
    let parse = |line| {
        let mut line: Value = serde_json::from_str(line).unwrap();
        assert!(line.as_object_mut().unwrap().remove("time").unwrap().as_str().unwrap().ends_with('Z'));
        line
    };
    text.lines().map(parse).collect()
}

fn post(site: &Site, path: &str, body: &Value) -> u16 {
    site.endpoint(11).request(Request::from(format!("POST {path}")).body(body.to_string())).unwrap().status
}

#[test]
fn writes_logins_refusals_and_administration_have_a_line_each() {
    let mut site =
        Site::new(1, "--quorate-audit-log audit/log --quorate-audit-exclude /noise/, --bcrypt-cost 4");
    for line in
        ["user add root:SECRET", "user grant-role root root", "user add al\x1bice:SECRET", "auth enable"]
    {
        site.expect(&format!("{line} @1"), 0, "");
    }
    for (user, line, code) in [
        ("root:SECRET", "put /a/1 SECRET", 0),
        ("root:SECRET", "put /noise/1 SECRET", 0),
        ("root:SECRET", "get /a/1", 0),
        ("root:SECRET", "del / --prefix --prev-kv", 0),
        ("al\x1bice:SECRET", "put /noise/2 SECRET", 1),
        ("al\x1bice:SECRET", "get /a/1", 1),
        ("al\x1bice:SECRET", "watch /a/1", 5),
        ("root:WRONG-SECRET", "get /a/1", 2),
        ("app:SECRET", "get /a/1 --password x", 2),
    ] {
        site.expect(&format!("{line} --user {user} @1"), code, "");
    }
    assert_eq!(post(&site, "/quorate/keep?cluster=1", &json!({})), 401);
    assert_eq!(post(&site, "/v3/kv/put", &json!({"key": "/w=="})), 400);
    site.member(1).stop().unwrap();

    let all = lines(&site);
    let (logins, others): (Vec<_>, Vec<_>) = all.iter().partition(|line| line["method"] == "Authenticate");
    let failed: Vec<_> =
        logins.iter().filter(|line| line["result"] != "OK").map(|line| &line["user"]).collect();
    assert!(logins.len() >= 8, "{logins:?}");
    assert_eq!(failed, ["root", ""], "{logins:?}");
    let administration: Vec<_> = others.iter().take_while(|line| line["method"] != "Put").collect();
    assert!(
        administration.iter().any(|line| line["method"] == "UserAdd" && line["target_user"] == "al\x1bice")
    );
    assert_eq!(administration.last().unwrap()["method"], "AuthEnable");
    let denied = |method, op, key| {
        json!({"user": "al\x1bice", "address": "", "method": method, "keys": [{"op": op, "key": key}],
            "result": "PermissionDenied", "error": "etcdserver: permission denied"})
    };
    let expected = [
        json!({"user": "root", "address": "", "method": "Put", "keys": [{"op": "put", "key": "/a/1"}], "result": "OK", "revision": 2}),
        json!({"user": "root", "address": "", "method": "DeleteRange", "result": "OK", "revision": 4,
            "keys": [{"op": "delete", "key": "/", "range_end": "0", "deleted": 2}]}),
        denied("Put", "put", "/noise/2"),
        denied("Range", "get", "/a/1"),
        denied("Watch", "watch", "/a/1"),
        json!({"user": "", "address": "", "method": "POST /quorate/keep", "query": "cluster=1", "result": "HTTP 401"}),
        json!({"user": "", "address": "", "method": "Put", "keys": [{"op": "put", "key_base64": "/w=="}],
            "result": "InvalidArgument", "error": "etcdserver: user name is empty"}),
    ];
    assert_eq!(others[administration.len()..], expected.each_ref());
}

#[test]
fn each_revision_has_one_line() {
    let mut site = Site::new(1, "--quorate-audit-log audit/log");
    let grant = |id, ttl| assert_eq!(post(&site, "/v3/lease/grant", &json!({"ID": id, "TTL": ttl})), 200);
    [1, 2].into_iter().for_each(|id| grant(id, 3600));
    site.prepare(&["put a v --lease 1", "del absent", "lease revoke 2", "lease revoke 1", "del a"]);
    assert_eq!(post(&site, "/v3/lock/lock", &json!({"name": "bA=="})), 200);
    site.member(1).stop().unwrap();
    let made: Vec<_> = lines(&site)
        .iter()
        .filter_map(|it| Some(format!("{} {}", it["method"].as_str()?, it.get("revision")?)))
        .collect();
    assert_eq!(made, ["Put 2", "LeaseRevoke 3", "Lock 4"]);
}

#[test]
fn an_expiry_has_a_line() {
    let mut site = Site::electing(1, "--quorate-audit-log audit/log");
    // On a busy machine, the lease may end before the put.
    let put = || {
        post(&site, "/v3/lease/grant", &json!({"ID": 10, "TTL": 1}));
        (post(&site, "/v3/kv/put", &json!({"key": "YQ==", "lease": 10})) == 200)
            .then_some(())
            .ok_or("no lease")
    };
    kit::wait::until(put).unwrap();
    site.until("lease list @1", 0, "found 0 leases");
    site.member(1).stop().unwrap();
    let expiry = json!({"user": "", "address": "", "method": "LeaseExpire", "lease": "a", "result": "OK", "revision": 3});
    assert_eq!(lines(&site).last(), Some(&expiry));
}

#[test]
fn a_write_whose_client_has_given_up_gets_its_revision() {
    let mut site = Site::new(2, "--quorate-audit-log audit#/log");
    std::os::unix::fs::symlink("audit1", site.dir().join("audit")).unwrap();
    site.member(2).pause().unwrap();
    let is_proposed = || {
        site.until("put a v --command-timeout 1s @1", 1, "deadline");
        fs::read_to_string(site.dir().join("audit/log"))
            .unwrap()
            .contains("Put")
            .then_some(())
            .ok_or("no line")
    };
    kit::wait::until(is_proposed).unwrap();
    site.member(2).signal(kit::Signal::SIGCONT).unwrap();
    site.until("get a @1", 0, "v");
    site.member(1).stop().unwrap();
    let late = json!({"user": "", "address": "", "method": "Put", "keys": [{"op": "put", "key": "a"}], "late": true, "result": "OK", "revision": 2});
    assert!(lines(&site).contains(&late), "{:?}", lines(&site));
}

/// Puts long keys, each in a transaction of its own with 100 more, so that a line has 400 kB.
fn write_much(site: &Site, count: usize) {
    let operation = |n: usize| json!({"request_put": {"key": format!("{n:04}{}", "a2tr".repeat(1333))}});
    let txn = json!({"success": (0..100).map(operation).collect::<Vec<_>>()});
    (0..count).for_each(|_| assert_eq!(post(site, "/v3/kv/txn", &txn), 200));
}

#[test]
fn reads_are_an_option_and_the_file_rotates() {
    let flags = r#"--quorate-audit-log audit/log.json --quorate-audit-reads --log-rotation-config-json {"maxsize":2}"#;
    let mut site = Site::new(1, flags);
    write_much(&site, 9);
    site.expect("get wanted @1", 0, "");
    site.member(1).stop().unwrap();
    let all = lines(&site);
    let revisions: Vec<_> = all
        .iter()
        .filter(|line| line["method"] == "Txn")
        .map(|line| line["revision"].as_i64().unwrap())
        .collect();
    assert_eq!(revisions, Vec::from_iter(2..=10));
    assert_eq!(all.last().unwrap()["keys"], json!([{"op": "get", "key": "wanted"}]));
    assert!(fs::read_dir(site.dir().join("audit")).unwrap().count() > 1);
}

#[test]
fn a_blocked_file_holds_up_no_write_and_each_line_is_written_or_counted() {
    const WRITES: usize = 60;
    let mut site = Site::stopped(1);
    let pipe = site.dir().join("pipe");
    assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    site.start(1, "--quorate-audit-log pipe");
    site.until("endpoint health @1", 0, "is healthy");
    write_much(&site, WRITES);
    let dropped = site
        .member(1)
        .metrics()
        .unwrap()
        .value("quorate_audit_lines_dropped_total")
        .map(|lines| lines as u64);
    let reader = std::thread::spawn(move || fs::read_to_string(pipe).unwrap());
    site.member(1).stop().unwrap();
    let text = reader.join().unwrap();
    let last: Value = serde_json::from_str(text.lines().last().unwrap()).unwrap();
    assert!(dropped > Some(0), "{dropped:?} {last}");
    assert_eq!(last["dropped"].as_u64(), dropped, "{dropped:?} {last}");
    assert_eq!(text.matches("\"Txn\"").count() as u64 + dropped.unwrap(), WRITES as u64);
}

#[test]
fn the_name_of_a_standard_stream_is_no_file() {
    let mut site = Site::stopped(1);
    for name in ["stdout", "stderr", "-"] {
        site.start(1, &format!("--quorate-audit-log={name} --log-outputs stderr"));
        site.until(&format!("put to{name} value @1"), 0, "OK");
        site.member(1).stop().unwrap();
        assert!(site.member(1).logged_from(0).contains(&format!(r#""key":"to{name}""#)), "{name}");
        assert!(!site.dir().join(name).exists(), "{name}");
    }
}

#[test]
fn bad_settings_end_the_start() {
    let site = Site::stopped(1);
    for (flags, part) in [
        ("--quorate-audit-reads", "need --quorate-audit-log"),
        ("--quorate-audit-log .", "open --quorate-audit-log"),
        ("--quorate-audit-log true", "takes a file's path, stdout or stderr"),
        ("--quorate-audit-log systemd/journal", "takes a file's path, stdout or stderr"),
        ("--quorate-audit-log a --log-rotation-config-json {", "improperly formatted"),
    ] {
        assert!(site.fail_to_start(1, flags).contains(part), "{flags}");
    }
}
