//! The kit's clusters: their first election, and each fault of a process.

use crate::ETCD;
use kit::{Cluster, Setup, Timing};
use std::fs;

#[test]
fn a_cluster_with_tls_outlives_a_paused_a_killed_and_a_stopped_leader() {
    let dir = tempfile::tempdir().unwrap();
    let setup = Setup {
        has_client_tls: true,
        has_peer_tls: true,
        timing: Timing::Etcd,
        ..Setup::new(ETCD.as_ref(), 3, dir.path())
    };
    let mut cluster = Cluster::start(&setup).unwrap();

    let paused = cluster.leader().unwrap();
    cluster.members[paused].pause().unwrap();
    cluster.members[(paused + 1) % 3].wait_healthy().unwrap();
    cluster.members[paused].resume().unwrap();
    cluster.wait_healthy().unwrap();

    let killed = cluster.leader().unwrap();
    cluster.members[killed].kill();
    let stopped = cluster.leader().unwrap();
    assert_ne!(stopped, killed);
    cluster.members[killed].start().unwrap();
    cluster.members[stopped].restart().unwrap();
    cluster.wait_healthy().unwrap();
    assert!(cluster.members[stopped].has_logged("closed etcd server"));
}

/// With the long election timeout, only the kit's message makes the first member the leader.
#[test]
fn the_kit_starts_the_first_election() {
    for (size, has_peer_tls) in [(2, false), (3, true)] {
        let dir = tempfile::tempdir().unwrap();
        let mut cluster =
            Cluster::start(&Setup { has_peer_tls, ..Setup::new(ETCD.as_ref(), size, dir.path()) }).unwrap();
        assert_eq!(cluster.leader().unwrap(), 0);
    }
}

#[test]
fn a_cluster_has_both_layouts_and_no_huge_pages() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(&Setup::new(ETCD.as_ref(), 2, dir.path())).unwrap();
    for (member, threads) in cluster.members.iter().zip([2, 0]) {
        let process = format!("/proc/{}", member.pid().unwrap());
        let tasks = fs::read_dir(format!("{process}/task")).unwrap().flatten();
        let names = tasks.filter_map(|task| fs::read_to_string(task.path().join("comm")).ok());
        assert_eq!(names.filter(|name| name.starts_with("connection-")).count(), threads);
        assert!(!fs::read_to_string(format!("{process}/status")).unwrap().contains("THP_enabled:\t1"));
    }
}
