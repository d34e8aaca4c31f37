//! Log lines that tell an operator what to do.

use crate::{
    Logged, Start, etcd, flags, free_ports,
    node::{Node, eventually},
    url,
};
use std::{
    fs,
    time::{Duration, SystemTime},
};

const READY: &str = "ready to serve client requests";

fn kill(node: &mut Node) {
    node.member.process.kill();
}

/// Restarts the member with an empty log file and further flags, and waits until it serves.
fn restart(node: &mut Node, flags: &[&str]) {
    kill(node);
    fs::remove_file(node.call.dir.join("log")).expect("it has logged");
    node.call.command.args(flags);
    node.member = node.call.start();
    node.await_log(READY, 1);
}

/// Bootstraps three members; the last one gets `last_flags`.
fn three(prefix: &str, last_flags: &str) -> [Node; 3] {
    let ports: [[u16; 2]; 3] = [(); 3].map(|()| free_ports());
    [0, 1, 2].map(|own| {
        let others = (0..3).filter(|n| *n != own).map(|n| format!(",{prefix}{n}={}", url(ports[n][1])));
        let more = others.collect::<String>() + if own == 2 { last_flags } else { "" };
        Node::start(&format!("{prefix}{own}"), ports[own], &more)
    })
}

#[test]
fn a_wrong_token_is_explained_once_and_only_its_member_is_told_to_move_its_data() {
    let [right, _other, wrong] = three("token", " --initial-cluster-token wrong");
    wrong.await_log("stop this member, move d (and any --wal-dir) aside", 1);
    right.await_log(&format!("stop the member at {}", url(wrong.ports[1])), 1);
    for (text, on_right, on_wrong) in [
        ("this data belongs to another cluster", 0, 1),
        ("request cluster ID mismatch", 1, 2),
        ("request sent was ignored by remote peer due to cluster ID mismatch", 1, 2),
    ] {
        right.await_log(text, on_right);
        wrong.await_log(text, on_wrong);
        let counts = [&right, &wrong].map(|node| node.log().matches(text).count());
        assert_eq!(counts, [on_right, on_wrong], "{text}");
    }
}

#[test]
fn a_joining_member_with_a_stale_list_needs_only_to_be_added() {
    let first = Node::start("listed", free_ports(), "");
    let ports = free_ports();
    let first_url = url(first.ports[1]);
    let own_url = url(ports[1]);
    let others = format!(",listed={first_url},extra={} --initial-cluster-state existing", url(ports[0]));
    let advice = |key: &str| {
        let ran = etcd(&flags("joiner", ports, &others)).run();
        assert_eq!(ran.code, Some(1), "{}", ran.stderr);
        assert!(ran.stderr.contains("member count is unequal"), "{}", ran.stderr);
        ran.lines().iter().find_map(|(_, _, fields)| fields.get(key).cloned()).expect(key)
    };
    first.await_log(READY, 1);
    let add = format!("etcdctl --endpoints={} member add joiner --peer-urls={own_url}", url(first.ports[0]));
    assert_eq!(advice("run"), add);
    first.post("cluster/member/add", &format!(r#"{{"peerURLs":["{own_url}"],"isLearner":true}}"#));

    let mut joiner = etcd(&flags("joiner", ports, &others));
    let mut running = joiner.start();
    let line = running
        .until("--initial-cluster does not match the running cluster; using that cluster's member list");
    assert_eq!(line["initial-cluster"], format!("joiner={own_url},listed={first_url}"));
    running.until(READY);
}

#[test]
fn a_lost_quorum_names_the_silent_voters_until_there_is_a_leader() {
    let [survivor, mut second, mut third] = three("quorum", "");
    survivor.await_log(READY, 1);
    kill(&mut second);
    kill(&mut third);
    survivor.await_log("no leader: 1 of 3 voters answers (quorum1 ", 1);
    // The log line can come before the metric.
    eventually(|| {
        let page = survivor.metrics();
        let is_named =
            page.mentions("quorate_no_leader_info{reason=\"1 of 3") && page.mentions("quorum2 silent since ");
        is_named.then_some(()).ok_or_else(|| "the metric names no silent voter".to_owned())
    });
    restart(&mut second, &[]);
    eventually(|| {
        survivor
            .metrics()
            .matching("no_leader_info")
            .next()
            .map_or(Ok(()), |(series, _)| Err(series.to_owned()))
    });
}

#[test]
fn certificate_files_have_a_metric_and_warnings() {
    let mut node = Node::start("expiring", free_ports(), "");
    let mut params = rcgen::CertificateParams::default();
    let key = rcgen::KeyPair::generate().expect("a key");
    params.not_after = (SystemTime::now() + Duration::from_secs((5 * 24 + 12) * 3600)).into();
    let pem = params.self_signed(&key).expect("a certificate").pem() + &key.serialize_pem();
    fs::write(node.call.dir.join("peer.pem"), pem).expect("it can be written");
    restart(
        &mut node,
        &[
            "--peer-cert-file=peer.pem",
            "--peer-key-file=peer.pem",
            "--peer-client-cert-auth",
            "--peer-crl-file=missing",
        ],
    );
    node.await_log("certificate revocation list cannot be used", 1);
    assert_eq!(node.metrics().value(r#"quorate_certificate_days_left{file="peer.pem"}"#), Some(5.0));
    assert_eq!(node.log().matches("certificate expires within 7 days").count(), 1);
}

#[test]
fn a_damaged_database_is_named() {
    let mut node = Node::start("damaged", free_ports(), "");
    kill(&mut node);
    fs::write(node.call.dir.join("d/member/snap/db"), [1; 1 << 16]).expect("it can be written");
    assert_eq!(node.call.run().code, Some(1));
    node.await_log(r#"data cannot be used","path":"d/member/snap/db""#, 1);
}

/// The exit code matters: the systemd units do not restart a member that exits with 0.
#[test]
fn a_removed_member_exits_with_0_and_says_how_to_join_again() {
    let [first, _second, mut last] = three("removed", "");
    last.await_log(READY, 1);
    let request = format!(r#"{{"ID":{}}}"#, last.post("maintenance/status", "{}")["header"]["member_id"]);
    eventually(|| first.try_post("cluster/member/remove", &request));
    assert_eq!(last.member.process.wait().expect("it was started").code(), Some(0));
    last.await_log("to join again: move d ", 1);
}

#[test]
fn force_new_cluster_says_what_it_did_and_acts_again_only_after_a_start_without_it() {
    let [mut node, second, third] = three("forced", "");
    let members = |node: &Node| node.post("cluster/member/list", "{}")["members"].as_array().map(Vec::len);
    let put = |node: &Node| eventually(|| node.try_post("kv/put", r#"{"key":"YQ=="}"#));
    put(&node);
    put(&node);
    drop((second, third));
    restart(&mut node, &["--force-new-cluster"]);
    let status = node.post("maintenance/status", "{}");
    let revision = status["header"]["revision"].as_str().expect("a number in quotes");
    node.await_log(
        &format!("going on alone at revision {revision}; dropped forced1 and forced2; what they"),
        1,
    );

    let [port] = free_ports();
    node.post("cluster/member/add", &format!(r#"{{"peerURLs":["{}"],"isLearner":true}}"#, url(port)));
    put(&node);
    for (flag, is_ignored, expected) in
        [(true, true, 2), (true, true, 2), (false, false, 2), (true, false, 1)]
    {
        restart(&mut node, &[&format!("--force-new-cluster={flag}")]);
        assert_eq!(
            (node.log().contains("ignoring --force-new-cluster"), members(&node)),
            (is_ignored, Some(expected))
        );
    }
}

#[test]
fn a_static_member_at_a_new_address_says_that_its_registered_url_is_stale() {
    let ports = free_ports();
    let [other, moved] = free_ports();
    let mut node = Node::start("stale-url", ports, &format!(",other={}", url(other)));
    node.await_log("added member", 2);
    node.member.process.kill();
    let flags =
        ["--listen-peer-urls", "--initial-advertise-peer-urls"].map(|flag| format!("{flag}={}", url(moved)));
    node.call.command.args(flags);
    node.member = node.call.start();
    node.await_log("registered peer URLs are stale", 1);
    node.await_log(&format!(" --peer-urls={}`", url(moved)), 1);
}

#[test]
fn the_first_simple_token_causes_one_warning() {
    const WARNING: &str = "simple token is not cryptographically signed";
    let root = r#"{"name": "root", "password": "word"}"#;
    let node = Node::start("simple-tokens", free_ports(), " --bcrypt-cost 4");
    node.await_log(READY, 1);
    node.post("auth/user/add", root);
    node.post("auth/user/grant", r#"{"user": "root", "role": "root"}"#);
    node.post("auth/enable", "{}");
    assert!(!node.log().contains(WARNING));

    for _ in 0..2 {
        node.post("auth/authenticate", root);
    }
    node.await_log(WARNING, 1);
    assert_eq!(node.log().matches(WARNING).count(), 1);
}
