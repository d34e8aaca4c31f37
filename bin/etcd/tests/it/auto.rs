//! Hosts that run with `--initial-cluster-state=auto`.

use crate::{
    Start, etcd, free_ports,
    node::{Node, eventually},
};
use kit::{
    Invocation,
    Signal::{SIGSTOP, SIGTERM},
};
use serde_json::Value;
use std::{
    fs,
    net::TcpStream,
    os::unix::{net::UnixDatagram, process::ExitStatusExt},
    time::Duration,
};

const SERVING: &str = "ready to serve client requests";
const FILE: &str = "--quorate-peers-file=hosts";

/// Prepares a host whose directory has the file `hosts`, with the peer ports of `all`.
fn host(scheme: &str, [client, peer]: [u16; 2], all: &[[u16; 2]], more: &[&str]) -> Invocation {
    let line = format!(
        "--initial-cluster-state=auto --quorate-cluster-size=3 --quorate-replace-after=1s --data-dir=d --log-outputs=log \
         --heartbeat-interval=50 --election-timeout=500 --listen-client-urls=http://127.0.0.1:{client} \
         --listen-peer-urls={scheme}://127.0.0.1:{peer} --name=h{peer}"
    );
    let mut call = etcd(&line);
    call.command.args(more);
    let lines: Vec<String> =
        all.iter().map(|[_, peer]| format!("{peer}={scheme}://127.0.0.1:{peer}")).collect();
    fs::write(call.dir.join("hosts"), lines.join("\n")).expect("written");
    call
}

fn start(mut call: Invocation, ports: [u16; 2]) -> Node {
    Node { member: call.start(), call, ports }
}

/// Founds a cluster of three and writes a key.
fn found(scheme: &str, more: &[&str]) -> [Node; 3] {
    let all = [(); 3].map(|()| free_ports());
    let nodes = all.map(|ports| start(host(scheme, ports, &all, more), ports));
    nodes.iter().for_each(|node| node.await_log(SERVING, 1));
    eventually(|| nodes[0].try_post("kv/put", r#"{"key":"YQ==","value":"Yg=="}"#));
    nodes
}

fn kill(node: &mut Node) {
    node.member.process.kill();
    fs::remove_file(node.call.dir.join("log")).expect("removed");
}

fn restart_empty(node: &mut Node) {
    kill(node);
    fs::remove_dir_all(node.call.dir.join("d")).expect("removed");
    node.member = node.call.start();
}

/// Waits until the node is one of three voters and has the key. Returns its member ID.
fn await_voter(node: &Node) -> Value {
    node.await_log(SERVING, 1);
    eventually(|| {
        let list = node.try_post("cluster/member/list", "{}")?;
        let members = list["members"].as_array().expect("a list");
        let is_whole = members.len() == 3 && members.iter().all(|member| member["isLearner"] != true);
        is_whole.then_some(()).ok_or(list.to_string())
    });
    let range = eventually(|| node.try_post("kv/range", r#"{"key":"YQ=="}"#));
    assert_eq!(range["kvs"][0]["value"], "Yg==");
    range["header"]["member_id"].clone()
}

/// Waits until `series` is 1 on one of the nodes.
fn await_metric(nodes: [&Node; 2], series: &str) {
    let has_it = |node: &&Node| node.metrics().value(series) == Some(1.0);
    eventually(|| nodes.iter().any(has_it).then_some(()).ok_or(series.to_owned()));
}

#[test]
fn a_host_that_lost_its_disk_replaces_its_member_over_tls() {
    // A request has one election timeout, and an unoptimized handshake with P-521 keys is slow.
    let [a, b, mut c] =
        found("https", &["--quorate-peers-command=cat hosts", "--peer-auto-tls", "--election-timeout=2000"]);
    let before = await_voter(&c);
    restart_empty(&mut c);
    assert_ne!(await_voter(&c), before);
    await_metric([&a, &b], "quorate_auto_steps_total{step=\"promote\"}");
}

#[test]
fn a_replaced_member_sets_its_data_aside_and_becomes_a_spare() {
    let [a, b, mut c] = found("http", &[FILE]);
    kill(&mut c);
    let ports = free_ports();
    let successor = start(host("http", ports, &[a.ports, b.ports, ports], &[FILE]), ports);
    successor.await_log("does not answer at any address in its leader's list", 1);
    assert!(!successor.call.dir.join("d/member").exists());
    // The list has a name for each host, which advertises an address.
    let urls = [&a, &b, &c, &successor].map(|node| format!("http://localhost:{}", node.ports[1]));
    for node in [&a, &b] {
        fs::write(node.call.dir.join("hosts"), urls.join("\n")).expect("written");
    }
    await_voter(&successor);
    c.member = c.call.start();
    c.await_log("set this member's data aside", 1);
    c.await_log("this host is a spare", 1);
    let is_warning = |line: &str| line.contains(r#""level":"warn""#) && line.contains("as a spare");
    assert!(!c.log().lines().any(is_warning));
    await_metric([&a, &b], "quorate_auto_newcomers_waiting");
    drop(successor);
    await_voter(&c);
    assert_eq!(fs::read_dir(c.call.dir.join("d/aside")).expect("it exists").count(), 1);
    assert_eq!(
        fs::read_to_string(format!("/proc/{}/comm", c.member.process.id())).expect("it runs"),
        "etcd\n"
    );
    let log = c.log();
    assert!(!log.contains("invalid file") && !log.contains("restarting it does not help"), "{log}");
}

#[test]
fn all_members_return_with_their_data_at_other_addresses() {
    let mut nodes = found("http", &[FILE]);
    nodes.iter_mut().for_each(kill);
    // Two members swap their addresses, and the third gets a new one.
    let peer_ports = [nodes[1].ports[1], nodes[0].ports[1], free_ports::<1>()[0]];
    let urls = peer_ports.map(|port| format!("http://127.0.0.1:{port}"));
    for (node, url) in nodes.iter_mut().zip(&urls) {
        fs::write(node.call.dir.join("hosts"), format!("a={}\nb={}\nc={}", urls[0], urls[1], urls[2]))
            .expect("written");
        node.call.command.arg(format!("--listen-peer-urls={url}"));
        node.member = node.call.start();
    }
    for (node, url) in nodes.iter().zip(urls) {
        let id = await_voter(node);
        eventually(|| {
            let list = node.try_post("cluster/member/list", "{}")?;
            let is_registered = |member: &Value| member["ID"] == id && member["peerURLs"][0] == url;
            list["members"]
                .as_array()
                .expect("a list")
                .iter()
                .any(is_registered)
                .then_some(())
                .ok_or(list.to_string())
        });
    }
}

#[test]
fn without_a_quorum_empty_hosts_wait_and_name_the_command() {
    let [_survivor, mut b, mut c] = found("http", &[FILE]);
    c.member.signal(SIGSTOP);
    restart_empty(&mut b);
    restart_empty(&mut c);
    for node in [b, c] {
        node.await_log("quorate restore", 1);
        assert!(!node.call.dir.join("d/member/wal").exists());
    }
}

#[test]
fn a_waiting_host_reports_to_systemd_refuses_clients_and_can_be_stopped() {
    let ports = free_ports();
    let call = host("http", ports, &[], &["--quorate-peers-command=echo denied >&2; exit 1"]);
    let systemd = UnixDatagram::bind(call.dir.join("notify")).expect("bound");
    systemd.set_read_timeout(Some(Duration::from_secs(120))).expect("set");
    let node = start(call.env("NOTIFY_SOCKET", "notify").env("WATCHDOG_USEC", "200000"), ports);
    for wanted in ["stderr: denied", "WATCHDOG=1"] {
        eventually(|| {
            let mut buffer = [0; 4096];
            let length = systemd.recv(&mut buffer).expect("a notification");
            String::from_utf8_lossy(&buffer[..length]).contains(wanted).then_some(()).ok_or(wanted.to_owned())
        });
    }
    node.await_log("stderr: denied", 1);
    assert!(TcpStream::connect(("127.0.0.1", ports[0])).is_err());
    node.member.signal(SIGTERM);
    assert_eq!(node.member.end().1.signal(), Some(15));
}

#[test]
fn a_founding_is_a_warning_and_can_be_forbidden() {
    let ports = free_ports();
    let call = host("http", ports, &[ports], &[FILE, "--quorate-cluster-size=1"]);
    let mut node = start(call.env("ETCD_QUORATE_FOUNDING", "false"), ports);
    node.await_log("--quorate-founding=false forbids", 1);
    kill(&mut node);
    node.call.command.env_remove("ETCD_QUORATE_FOUNDING");
    node.member = node.call.start();
    node.await_log(SERVING, 1);
    let is_warning =
        |line: &str| line.contains(r#""level":"warn""#) && line.contains("bootstrapping a new, empty");
    assert!(node.log().lines().any(is_warning));
    kill(&mut node);
    node.call.command.arg("--quorate-founding=false");
    node.member = node.call.start();
    node.await_log(SERVING, 1);
}

#[test]
fn a_host_finds_itself_behind_a_name() {
    let ports = free_ports();
    let source = format!("--quorate-peers-dns=http://localhost:{}", ports[1]);
    start(host("http", ports, &[], &[&source, "--quorate-cluster-size=1"]), ports).await_log(SERVING, 1);
}

#[test]
fn a_host_that_could_not_start_as_a_member_does_not_ask_to_join() {
    for (flag, error) in [
        ("--quorate-cluster-size=0", "must be at least 1"),
        ("--listen-client-urls=https://127.0.0.1:0", "TLS key/cert"),
        ("--auto-compaction-retention=x", "CompactionRetention"),
    ] {
        let finished = host("http", free_ports(), &[], &[FILE, flag, "--log-outputs=stderr"]).run();
        assert_eq!(finished.code, Some(1));
        assert!(finished.stderr.contains(error), "{}", finished.stderr);
    }
}

#[test]
fn a_cluster_that_lacks_voters_reports_listed_hosts_that_run_their_own() {
    let all = [(); 2].map(|()| free_ports());
    let mut nodes =
        all.map(|ports| start(host("http", ports, &[ports], &[FILE, "--quorate-cluster-size=1"]), ports));
    nodes.iter().for_each(|node| node.await_log(SERVING, 1));
    let node = &mut nodes[0];
    kill(node);
    fs::write(
        node.call.dir.join("hosts"),
        all.map(|[_, peer]| format!("http://127.0.0.1:{peer}\n")).concat(),
    )
    .expect("written");
    node.call.command.arg("--quorate-cluster-size=3");
    node.member = node.call.start();
    node.await_log("listed hosts run separate clusters", 1);
}
