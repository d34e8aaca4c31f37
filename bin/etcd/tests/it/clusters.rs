//! A cluster with TLS for clients and peers, through each of the kit's faults of a process.

use crate::ETCD;
use kit::{Cluster, Setup};

#[test]
fn a_cluster_with_tls_outlives_a_paused_a_killed_and_a_stopped_leader() {
    let dir = tempfile::tempdir().unwrap();
    let setup =
        Setup { has_client_tls: true, has_peer_tls: true, ..Setup::new(ETCD.as_ref(), 3, dir.path()) };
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
