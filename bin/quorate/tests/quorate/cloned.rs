//! A host that starts from a copy of a running member's data directory.

use super::{cluster::Cluster, command};
use std::process::Command;

/// Runs the copy until it exits with a failure, and returns its log.
fn run_copy(cluster: &Cluster) -> String {
    let flags = "--name copy --data-dir copy --listen-client-urls unix://localhost:19 \
                 --advertise-client-urls unix://localhost:19 --listen-peer-urls unix://localhost:29 \
                 --initial-advertise-peer-urls unix://localhost:29";
    let output = command("etcd", &cluster.dir, flags).output().expect("it runs");
    let log = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.code() == Some(1), "{log}");
    log
}

#[test]
fn a_copy_exits_and_stays_down_when_the_original_stops() {
    let mut cluster = Cluster::new("cloned", 3, "");
    cluster.kill(&[2]);
    assert!(
        Command::new("cp").args(["-a", "m2", "copy"]).current_dir(&cluster.dir).status().unwrap().success()
    );
    cluster.start(2, "");
    cluster.until("endpoint health @2", 0, "is healthy");
    assert!(run_copy(&cluster).contains("another process answers for this member"));
    cluster.until("endpoint health @2", 0, "is healthy");
    cluster.kill(&[2]);
    assert!(run_copy(&cluster).contains("delete copy/member/cloned"));
}
