//! A host that starts from a copy of a running member's data directory.

use super::site::Site;
use std::process::Command;

/// Runs the copy until it exits with a failure, and returns its log.
fn run_copy(site: &Site) -> String {
    site.fail_to_start(9, "--name copy --data-dir copy")
}

#[test]
fn a_copy_exits_and_stays_down_when_the_original_stops() {
    let mut site = Site::new(3, "");
    site.kill(&[2]);
    assert!(
        Command::new("cp").args(["-a", "m2", "copy"]).current_dir(site.dir()).status().unwrap().success()
    );
    site.start(2, "");
    site.until("endpoint health @2", 0, "is healthy");
    assert!(run_copy(&site).contains("another process answers for this member"));
    site.until("endpoint health @2", 0, "is healthy");
    site.kill(&[2]);
    assert!(run_copy(&site).contains("delete copy/member/cloned"));
}
