//! Extreme values of duration and number flags are either refused at start or work.

use crate::{
    Start, etcd, flags, free_ports,
    node::{Node, eventually, gateway},
};

/// Runs a command line that must be refused with `reason`.
fn check_refused(line: &str, reason: &str) {
    let mut call = etcd(line);
    let mut process = call.start();
    let mut lines = process.log.by_ref().map(Result::unwrap);
    let started = |text: &str| text.contains("ready to") || text.contains("started gRPC proxy");
    let verdict = lines.find(|text| text.contains(reason) || started(text));
    assert!(verdict.as_ref().is_some_and(|text| text.contains(reason)), "{line}: {verdict:?}");
    assert_eq!(process.process.wait().unwrap().code(), Some(1), "{line}");
}

#[test]
fn a_member_refuses_intervals_that_leave_no_pause() {
    for (flag, value, least) in [
        ("downgrade-check-time", "-1s", "1ms"),
        ("downgrade-check-time", "5ns", "1ms"),
        ("corrupt-check-time", "-1s", "1ms"),
        ("compact-hash-check-time", "5ns", "1ms"),
        ("auto-compaction-retention", "5ns", "10ms"),
    ] {
        let line = format!(
            "{} --feature-gates=CompactHashCheck=true --{flag}={value}",
            flags("a", free_ports(), "")
        );
        check_refused(&line, &format!("--{flag} must be at least {least} (set to {value})"));
    }
}

#[test]
fn proxies_refuse_intervals_that_leave_no_pause() {
    for (proxy, flag, value) in [
        ("gateway", "retry-delay", "-1s"),
        ("gateway", "retry-delay", "5ns"),
        ("grpc-proxy", "endpoints-auto-sync-interval", "5ns"),
    ] {
        let [own, member] = free_ports();
        let line = format!(
            "{proxy} start --listen-addr=127.0.0.1:{own} --endpoints=127.0.0.1:{member} --{flag}={value}"
        );
        check_refused(&line, &format!("--{flag} must be at least 1ms (set to {value})"));
    }
}

#[test]
fn the_largest_limits_do_not_overflow() {
    let limits = [
        "auth-token-ttl",
        "max-request-bytes",
        "max-txn-ops",
        "max-wals",
        "quorate-client-memory-bytes",
        "snapshot-catchup-entries",
        "snapshot-count",
    ];
    let limits = limits.map(|flag| format!(" --{flag}={}", u64::MAX)).concat();
    let node =
        Node::start("largest", free_ports(), &(limits + " --max-concurrent-streams=0 --bcrypt-cost=4"));
    let root = r#"{"name":"root","password":"p"}"#;
    eventually(|| node.try_post("auth/user/add", root));
    node.post("auth/user/grant", r#"{"user":"root","role":"root"}"#);
    node.post("auth/enable", "{}");
    let login = node.post("auth/authenticate", root);
    let put =
        gateway("kv/put", r#"{"key":"aw=="}"#).header("Authorization", login["token"].as_str().unwrap());
    let response = node.endpoint().request(put).unwrap();
    assert_eq!(response.status, 200, "{response:?}");
}
