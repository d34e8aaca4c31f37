//! Output and exit codes for various command lines and environments, and the log of a member's start and stop. The
//! expected values come from etcd 3.7.4.

use crate::{Logged, Start, etcd, flags, free_ports, get, line, url};
use kit::{
    Invocation,
    Signal::{SIGPIPE, SIGTERM},
    http::Endpoint,
};
use serde_json::Value;
use std::{fs, os::unix::process::ExitStatusExt};

#[test]
fn version_and_help_are_printed() {
    let ran = etcd("--version").run();
    assert_eq!((ran.code, ran.stderr.as_str()), (Some(0), ""));
    assert_eq!(ran.stdout.lines().next(), Some("etcd Version: 3.7.5"));
    assert_eq!(ran.stdout.lines().count(), 5);
    assert!(ran.stdout.ends_with(concat!("Release: 3.7.5-quorate.", env!("CARGO_PKG_VERSION"), "\n")));
    assert!(ran.stdout.contains(concat!("\nGit SHA: ", env!("QUORATE_COMMIT"))));
    for line in ["-h", "--help", "--name x --help --nope"] {
        let ran = etcd(line).run();
        assert_eq!(ran.code, Some(0));
        assert!(ran.stderr.starts_with("Usage:\n\n  etcd [flags]\n"), "{}", ran.stderr);
        assert!(ran.stdout.starts_with("Member:\n  --name 'default'\n"), "{}", ran.stdout);
    }
}

#[test]
fn a_closed_pipe_raises_sigpipe() {
    for line in ["--help", "--version", "--nope"] {
        let (reader, writer) = std::io::pipe().expect("a pipe");
        drop(reader);
        let mut call = etcd(line);
        let process = call.spawn(writer.try_clone().expect("a descriptor"), writer);
        let status = process.and_then(|mut process| process.wait()).expect("the program runs");
        assert_eq!(status.signal(), Some(SIGPIPE as i32), "{line}: {status}");
    }
}

#[test]
fn an_invalid_command_line_prints_the_usage() {
    for (line, text) in [
        ("--nope", "flag provided but not defined: -nope"),
        ("--nope --version", "flag provided but not defined: -nope"),
        (
            "--v2-deprecation not-yet",
            "invalid value \"not-yet\" for flag -v2-deprecation: invalid value \"not-yet\"",
        ),
    ] {
        let ran = etcd(line).run();
        assert_eq!((ran.code, ran.stdout.as_str()), (Some(2), ""));
        assert!(ran.stderr.starts_with(&format!("{text}\nUsage:\n")), "{}", ran.stderr);
    }
}

#[test]
fn an_unknown_log_level_is_a_panic() {
    let ran = etcd("--log-level bad").run();
    assert_eq!((ran.code, ran.stderr.as_str()), (Some(2), "panic: unrecognized level: \"bad\"\n"));
}

#[test]
fn an_invalid_configuration_is_logged() {
    let ran = etcd("--name x --heartbeat-interval 0").run();
    assert_eq!((ran.code, ran.stdout.as_str()), (Some(1), ""));
    let lines = ran.lines();
    assert_eq!(ran.messages(), ["info Running: ", "warn failed to verify flags"]);
    let arguments: Vec<&str> =
        lines[0].2["args"].as_array().expect("a list").iter().filter_map(Value::as_str).collect();
    assert_eq!(arguments[1..], ["--name", "x", "--heartbeat-interval", "0"]);
    assert_eq!(lines[1].2, serde_json::json!({"error": "--heartbeat-interval must be >0 (set to 0ms)"}));

    let ran = etcd("foo --version").run();
    assert_eq!(ran.code, Some(1));
    assert_eq!(ran.lines()[1].2["error"], "\"foo\" is not a valid flag");

    let ran = etcd("--name x --listen-client-urls http://127.0.0.1:1").run();
    assert_eq!(ran.code, Some(1));
    assert_eq!(
        ran.messages(),
        ["info Running: ", "warn failed to verify flags", "warn advertise client URLs are not set"]
    );
}

#[test]
fn the_discovery_password_in_the_environment_is_not_logged() {
    let ran = etcd("").env("ETCD_DISCOVERY_PASSWORD", "secret").env("ETCD_HEARTBEAT_INTERVAL", "x").run();
    let expected =
        serde_json::json!({"variable-name": "ETCD_DISCOVERY_PASSWORD", "variable-value": "<hidden>"});
    assert_eq!(ran.lines()[0].2, expected);
}

#[test]
fn variables_are_used_reported_or_refused() {
    let ran = etcd("")
        .env("ETCD_NAME", "zed")
        .env("ETCD_HEARTBEAT_INTERVAL", "x")
        .env("ETCD_FOO", "1")
        .env("ETCD_VERSION", "1")
        .run();
    assert_eq!(ran.code, Some(1));
    let lines = ran.lines();
    assert_eq!(
        ran.messages(),
        [
            "warn cannot set special environment variable",
            "info recognized and used environment variable",
            "warn unrecognized environment variable",
            "info Running: ",
            "warn failed to verify flags",
        ]
    );
    assert_eq!(lines[1].2, serde_json::json!({"variable-name": "ETCD_NAME", "variable-value": "zed"}));
    assert_eq!(lines[2].2, serde_json::json!({"environment-variable": "ETCD_FOO=<hidden>"}));
    assert_eq!(lines[4].2["error"], "invalid value \"x\" for ETCD_HEARTBEAT_INTERVAL: parse error");

    let ran = etcd("--name x").env("ETCD_NAME", "").run();
    assert_eq!(ran.code, Some(1));
    let lines = ran.lines();
    assert_eq!(
        ran.messages(),
        [
            "fatal conflicting environment variable is shadowed by corresponding command-line flag (either unset \
          environment variable or disable flag))"
        ]
    );
    assert_eq!(lines[0].2["environment-variable"], "ETCD_NAME");
    assert!(lines[0].2["stacktrace"].is_string());
}

#[test]
fn lines_go_where_the_flags_send_them() {
    let ran = etcd("--name x --heartbeat-interval 0 --log-outputs stdout").run();
    assert_eq!((ran.code, ran.stderr.as_str(), ran.stdout.lines().count()), (Some(1), "", 2));
    let ran = etcd("--name x --heartbeat-interval 0 --log-outputs stdout,/dev/null").run();
    assert_eq!((ran.code, ran.stderr.as_str(), ran.stdout.as_str()), (Some(1), "", ""));

    let mut call = etcd("--name x --heartbeat-interval 0 --log-outputs log,stderr");
    for runs in 1..=2 {
        let ran = call.run();
        assert_eq!(ran.stderr.lines().count(), 2);
        let file = fs::read_to_string(call.dir.join("log")).expect("written");
        assert_eq!(file.lines().map(line).count(), 2 * runs);
        assert!(file.ends_with(&ran.stderr));
    }

    let ran = etcd("--name x --heartbeat-interval 0 --log-format console").run();
    let last = ran.stderr.lines().last().expect("a line");
    let columns: Vec<&str> = last.split('\t').collect();
    assert_eq!(columns.len(), 5, "{last}");
    assert_eq!((columns[1], columns[3]), ("warn", "failed to verify flags"));
    assert_eq!(columns[4], "{\"error\": \"--heartbeat-interval must be >0 (set to 0ms)\"}");

    let ran = etcd("--name x --heartbeat-interval 0 --log-level error").run();
    assert_eq!((ran.code, ran.stderr.as_str()), (Some(1), ""));
}

#[test]
fn deprecated_flags_are_warned_of() {
    let ran = etcd("--name x --max-snapshots 5 --v2-deprecation gone --heartbeat-interval 0").run();
    assert_eq!(
        ran.messages(),
        [
            "warn --max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8.",
            "warn --v2-deprecation is deprecated and scheduled for removal in v3.8. The default value is enforced, \
             ignoring user input.",
            "info Running: ",
            "warn failed to verify flags",
        ]
    );
}

#[test]
fn metrics_and_health_are_served_on_their_urls_while_there_is_no_leader() {
    let [client, peer, other, metrics] = free_ports();
    let line = flags("a", [client, peer], &format!(",b={}", url(other)));
    let mut call = etcd(&format!("{line} --listen-metrics-urls {}", url(metrics)));
    let member = call.start();
    let page = kit::wait::until(|| Endpoint::loopback(metrics).metrics()).expect("it serves");
    assert_eq!(page.value("etcd_server_has_leader"), Some(0.0));
    for (path, status, body) in [
        ("/health", "503 Service Unavailable", "{\"health\":\"false\",\"reason\":\"RAFT NO LEADER\"}\n"),
        ("/livez", "200 OK", "ok\n"),
        ("/readyz/data_corruption", "200 OK", "ok\n"),
        ("/version", "404 Not Found", "404 page not found\n"),
    ] {
        let response = get(metrics, path);
        assert_eq!(
            (&response.status_line, &*response.text()),
            (&format!("HTTP/1.1 {status}"), body),
            "{path}"
        );
    }
    drop(member);
}

/// The messages and keys that Go etcd 3.7.4 logs when a member bootstraps a cluster and is then stopped. Operators and
/// third-party tests rely on them.
const FIRST_RUN: &str = "\
configuring peer listeners: listen-peer-urls
configuring client listeners: listen-client-urls
starting local member: local-member-id cluster-id
kvstore restored: current-rev
starting etcd server: local-member-id local-server-version cluster-version
started as single-node; fast-forwarding election ticks: local-member-id forward-ticks forward-duration election-ticks election-timeout
now serving peer/client/metrics: local-member-id initial-advertise-peer-urls listen-peer-urls advertise-client-urls listen-client-urls listen-metrics-urls
serving peer traffic: address
serving metrics: address
added member: cluster-id local-member-id added-peer-id added-peer-peer-urls added-peer-is-learner
published local member to cluster through raft: local-member-id local-member-attributes cluster-id publish-timeout
ready to serve client requests:
grpc service status changed: service status
serving client traffic insecurely; this is strongly discouraged!: traffic address
set initial cluster version: cluster-id local-member-id cluster-version
enabled capabilities for version: cluster-version
cluster version is updated: cluster-version
received signal; shutting down: signal
closing etcd server: name data-dir advertise-peer-urls advertise-client-urls
skipped leadership transfer for single voting member cluster: local-member-id current-leader-member-id
stopping serving peer traffic: address
stopped serving peer traffic: address
closed etcd server: name data-dir advertise-peer-urls advertise-client-urls
";

/// The lines expected after a restart.
const SECOND_RUN: &str = "\
recovered v3 backend: backend-size-bytes backend-size backend-size-in-use-bytes backend-size-in-use
restarting local member: cluster-id local-member-id commit-index
recovered/added member from store: cluster-id local-member-id recovered-remote-peer-id recovered-remote-peer-urls recovered-remote-peer-is-learner
set cluster version from store: cluster-version
starting etcd server: local-member-id local-server-version cluster-id cluster-version
closed etcd server: name data-dir advertise-peer-urls advertise-client-urls
";

/// Runs a member until it has logged `message` and serves, stops it, and returns each line's message and keys. Before it
/// serves, the signal would end it at once.
fn log_until(call: &mut Invocation, message: &str) -> Vec<String> {
    let mut member = call.start();
    let mut lines = Vec::new();
    let mut awaited = vec![message, "ready to serve client requests"];
    while let Some(text) = member.log.next() {
        let text = text.expect("text");
        let (_, found, _) = line(&text);
        if awaited.extract_if(.., |message| *message == found).count() > 0 && awaited.is_empty() {
            member.signal(SIGTERM);
        }
        lines.push(format!("{found}: {}", keys(&text)).trim_end().to_string());
    }
    lines
}

/// The keys of a line's fields in their order, which a parsed object may not keep.
fn keys(text: &str) -> String {
    let object: serde_json::Map<String, Value> = serde_json::from_str(text).expect("a JSON object");
    let mut keys: Vec<&String> = object
        .keys()
        .filter(|key| !["level", "ts", "caller", "msg", "logger", "stacktrace"].contains(&key.as_str()))
        .collect();
    keys.sort_by_key(|key| text.find(&format!("\"{key}\":")));
    keys.into_iter().cloned().collect::<Vec<String>>().join(" ")
}

#[test]
fn start_and_stop_log_lines_match_etcd() {
    let [client, peer, metrics] = free_ports();
    let line = flags("a", [client, peer], "");
    let mut call = etcd(&format!("{line} --listen-metrics-urls {}", url(metrics)));
    for (until, expected) in [
        ("cluster version is updated", FIRST_RUN),
        ("serving client traffic insecurely; this is strongly discouraged!", SECOND_RUN),
    ] {
        let lines = log_until(&mut call, until);
        for expected in expected.lines() {
            assert!(lines.iter().any(|line| line == expected), "{expected:?} is not in {lines:#?}");
        }
    }
}

#[test]
fn only_an_unoptimized_member_says_that_it_is_slow() {
    let mut call = etcd(&flags("a", free_ports(), ""));
    let lines = log_until(&mut call, "ready to serve client requests");
    let says_so = lines.iter().any(|line| line.contains("this build is not optimized"));
    // Cargo puts the programs of the profile `dev` into `debug`.
    assert_eq!(says_so, env!("CARGO_BIN_EXE_etcd").ends_with("/debug/etcd"), "{lines:#?}");
}

/// If the process is not permitted to lock memory, startup fails, as in etcd.
#[test]
fn memory_is_locked_or_startup_fails() {
    lock_memory("--memory-mlock");
    lock_memory("--experimental-memory-mlock");
}

fn lock_memory(flag: &str) {
    let mut call = etcd(&format!("{} {flag}", flags("a", free_ports(), "")));
    let mut member = call.start();
    let last = member.log.by_ref().map(|text| line(&text.expect("text")).1).find(|message| {
        ["ready to serve client requests", "failed to open database"].contains(&message.as_str())
    });
    if last.as_deref() == Some("failed to open database") {
        assert_eq!(member.end().1.code(), Some(2));
        return;
    }
    let status = fs::read_to_string(format!("/proc/{}/status", member.process.id())).expect("it runs");
    let locked = status.lines().find_map(|line| line.strip_prefix("VmLck:")).expect("a line");
    assert_ne!(locked.trim(), "0 kB");
}
