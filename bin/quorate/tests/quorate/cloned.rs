//! A host that starts from a copy of a running member's data directory.

use super::cluster::Cluster;
use std::process::Command;

/// Runs the copy until it exits with a failure, and returns its log.
fn run_copy(cluster: &Cluster) -> String {
    cluster.fail_to_start(9, "--name copy --data-dir copy")
}

#[test]
fn a_copy_exits_and_stays_down_when_the_original_stops() {
    let mut cluster = Cluster::new(3, "");
    cluster.kill(&[2]);
    assert!(
        Command::new("cp").args(["-a", "m2", "copy"]).current_dir(cluster.dir()).status().unwrap().success()
    );
    cluster.start(2, "");
    cluster.until("endpoint health @2", 0, "is healthy");
    assert!(run_copy(&cluster).contains("another process answers for this member"));
    cluster.until("endpoint health @2", 0, "is healthy");
    cluster.kill(&[2]);
    assert!(run_copy(&cluster).contains("delete copy/member/cloned"));
}
