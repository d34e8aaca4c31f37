//! Tests restarting a member after files were lost, and on ports that were just in use.

use crate::{
    Start, free_ports, get,
    node::{Node, eventually},
};
use kit::Signal::{SIGKILL, SIGTERM};
use std::{fs, path::PathBuf};

const KEY: &str = r#"{"key":"aw=="}"#;

fn put(node: &Node, times: usize) {
    eventually(|| node.try_post("kv/range", KEY));
    for _ in 0..times {
        node.post("kv/put", KEY);
    }
}

fn stop(node: &mut Node) {
    node.member.signal(SIGTERM);
    node.member.process.wait().unwrap();
}

/// Lists the files `member/wal/*.wal` or `member/snap/*.snap`; `kind` is `wal` or `snap`.
fn files(node: &Node, kind: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(node.call.dir.join("d/member").join(kind)).unwrap();
    entries
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension() == Some(kind.as_ref()))
        .collect()
}

#[test]
fn without_syncs_no_zeroes_are_written_and_a_kill_loses_nothing() {
    let mut node = Node::start("no-fsync", free_ports(), " --unsafe-no-fsync");
    put(&node, 20);
    let written = kit::usage::written(node.member.process.id()).unwrap();
    assert!(written < 10 << 20, "{written}");
    node.member.signal(SIGKILL);
    node.member.process.wait().unwrap();
    node.member = node.call.start();
    node.await_log("starting etcd server", 2);
    put(&node, 1);
    assert_eq!(node.post("kv/range", KEY)["kvs"][0]["version"], "21");
}

#[test]
fn a_restart_needs_no_snap_file() {
    let mut node = Node::start("no-snap", free_ports(), " --snapshot-count=5");
    put(&node, 20);
    eventually(|| files(&node, "snap").pop().ok_or_else(|| "a .snap file".into()));
    stop(&mut node);
    files(&node, "snap").iter().for_each(|file| fs::remove_file(file).unwrap());
    node.member = node.call.start();
    node.await_log("starting etcd server", 2);
    put(&node, 1);
    assert_eq!(node.post("kv/range", KEY)["kvs"][0]["version"], "21");
}

#[test]
fn a_new_cluster_is_not_forced_on_a_database_ahead_of_its_log() {
    let mut node = Node::start("ahead", free_ports(), "");
    put(&node, 1);
    let segment = files(&node, "wal").remove(0);
    let early = fs::read(&segment).unwrap();
    put(&node, 5);
    stop(&mut node);
    fs::write(&segment, early).unwrap();
    node.call.command.arg("--force-new-cluster");
    assert_eq!(node.call.run().code, Some(1));
    let log = fs::read_to_string(node.call.dir.join("log")).unwrap();
    assert!(log.contains("adjusted commit index is ahead of the last WAL entry"), "{log}");
}

#[test]
fn ports_with_connections_in_time_wait_are_reused() {
    for (name, flag) in [("reuse-on", " --socket-reuse-address"), ("reuse-default", "")] {
        let mut node = Node::start(name, free_ports(), flag);
        put(&node, 1);
        // The member closes these connections first, so its side stays in TIME_WAIT.
        for port in node.ports {
            assert!(get(port, "/version").text().contains("etcdserver"));
        }
        stop(&mut node);
        node.member = node.call.start();
        node.await_log("starting etcd server", 2);
        put(&node, 1);
        let log = fs::read_to_string(node.call.dir.join("log")).unwrap();
        let line = r#""configuring socket options","reuse-address":true,"reuse-port":false"#;
        assert_eq!(log.contains(line), !flag.is_empty(), "{log}");
    }
}
