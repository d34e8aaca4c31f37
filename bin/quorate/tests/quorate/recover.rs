//! `quorate restore` from the surviving members alone, and `cluster keep` after a restore by mistake.

use std::fs;

use super::site::Site;

/// Returns the arguments of the command to which a refusal sends the operator.
fn printed_command(text: &str) -> String {
    let line = text.lines().find_map(|line| line.trim().strip_prefix("quorate ")).expect("a command");
    format!("{line} --yes")
}

#[test]
fn the_better_of_two_survivors_is_recovered_while_the_other_runs() {
    let mut site = Site::electing(5, "");
    site.kill(&[1]);
    site.until("put key newest @2", 0, "OK");
    site.expect("restore --data-dir m1 --yes --force", 1, "has a leader");
    site.kill(&[3, 4, 5]);

    let advice = site.until("restore --data-dir m1 --yes @2", 1, "the chosen data is on the member m2");
    site.expect(&printed_command(&advice), 1, "in use");
    site.kill(&[2]);
    assert!(!site.dir().join("m2/aside").exists());

    // A member that starts without a quorum answers only on its metrics port.
    site.start(1, "--listen-metrics-urls unix://localhost:19");
    site.until("restore --data-dir m2 --dry-run", 1, "does not report its last log entry");
    let report = site.until(&format!("{} @9", printed_command(&advice)), 0, "as the new cluster");
    assert!(report.contains("m3"), "{report}");
    site.start(2, "");
    site.until("get key @2", 0, "newest");
    assert_eq!(site.expect("member list @2", 0, "m2").lines().count(), 1);
    site.kill(&[1]);
    site.expect("restore --data-dir m1 --yes", 1, "another cluster runs");

    fs::rename(site.dir().join("m1"), site.dir().join("m1.old")).expect("moved");
    site.expect("member add m1 --learner --peer-urls unix://localhost:21 @2", 0, "added");
    site.start(
        1,
        "--initial-cluster-state existing --initial-cluster m1=unix://localhost:21,m2=unix://localhost:22",
    );
    site.until("get key --consistency s @1", 0, "newest");
}

#[test]
fn users_and_leases_are_kept_and_watchers_notice() {
    let flags = "--wal-dir wal# --snapshot-count 5 --bcrypt-cost 4";
    let mut site = Site::electing(2, flags);
    let granted = site.until("lease grant 9000 @1", 0, "granted");
    let lease = granted.split(' ').nth(1).expect("an ID");
    site.until(&format!("put leased value --lease {lease} @1"), 0, "OK");
    site.prepare(&["user add root:secret", "auth enable"]);
    site.kill(&[2]);
    let advice = site.until("restore --data-dir new --yes @1", 1, "the chosen data is on the member m1");
    site.kill(&[1]);
    site.expect("restore --data-dir m1 --dry-run", 1, "--wal-dir");
    // Nobody can log in without a leader, so the member keeps its directories to itself.
    assert!(advice.contains("Replace DIR") && !advice.contains("wal1"), "{advice}");
    site.expect(&printed_command(&advice).replace("DIR", "m1 --wal-dir wal1"), 0, "as the new cluster");
    assert!(site.dir().join("m1/member/recovered-from").exists());

    site.start(1, flags);
    site.until("get leased -w fields --user root:secret @1", 0, "leased");
    site.expect("get leased @1", 1, "user name is empty");
    site.expect(&format!("lease timetolive {lease} --keys --user root:secret @1"), 0, "[leased]");
    site.expect("watch leased --rev 3 --user root:secret @1", 5, "has been compacted");
}

#[test]
fn under_auto_the_others_join_the_recovered_member() {
    let flags = "--initial-cluster-state auto";
    let mut site = Site::electing(4, flags);
    site.until("put key kept @1", 0, "OK");
    site.kill(&[1, 2, 3, 4]);
    for lost in ["m3", "m4"] {
        fs::remove_dir_all(site.dir().join(lost)).expect("removed");
    }
    [3, 4].into_iter().for_each(|n| site.start(n, flags));
    site.until("restore --data-dir m1 --from m2 --yes", 0, "as the new cluster");
    [1, 2].into_iter().for_each(|n| site.start(n, flags));
    for n in 1..=4 {
        site.until(&format!("get key @{n}"), 0, "kept");
    }
    assert!(site.dir().join("m2/aside").exists());
}

#[test]
fn after_a_recovery_by_mistake_root_keeps_either_side() {
    const ROOT: &str = "--user root:secret";
    let flags = "--initial-cluster-state auto --quorate-replace-after 1s --bcrypt-cost 4";
    for (winner, losers) in [(1, &[2, 3][..]), (2, &[1])] {
        let mut site = Site::electing(3, flags);
        site.expect("cluster keep @1", 0, "has detected no split brain");
        site.prepare(&[
            "user add root:secret",
            "user add guest:secret",
            "user grant-role root root",
            "auth enable",
        ]);
        site.kill(&[1, 2, 3]);
        site.expect("restore --data-dir m1 --yes", 0, "as the new cluster");
        [2, 3].into_iter().for_each(|n| site.start(n, flags));
        site.until(&format!("put side from-2 {ROOT} @2"), 0, "OK");
        site.start(1, flags);
        site.until(&format!("put side from-1 {ROOT} @1"), 0, "OK");
        for n in 1..=3 {
            site.until(&format!("cluster keep {ROOT} @{n}"), 0, "Revisions that only it has");
        }
        let comparison = site.until(&format!("cluster keep {ROOT} @{winner}"), 0, "(original)");
        assert!(comparison.contains("any later cluster with the same ID"), "{comparison}");
        let id = comparison.split("Cluster ").nth(1).and_then(|rest| rest.split(' ').next()).expect("an ID");
        // Only the restored cluster takes a decision for the other side.
        let refused = if winner == 1 { id } else { "abc" };
        site.until(&format!("cluster keep {refused} {ROOT} @{}", losers[0]), 1, "belongs to cluster");
        site.until(&format!("cluster keep {id} --user guest:secret @{winner}"), 1, "needs the role root");

        // The losers are down at the time, and the winner restarts before they return.
        site.kill(losers);
        assert!((1..=3).all(|n| !site.dir().join(format!("m{n}/aside/1")).exists()));
        site.until(&format!("cluster keep {id} {ROOT} @{winner}"), 0, "is kept");
        site.kill(&[winner]);
        [&[winner], losers].concat().into_iter().for_each(|n| site.start(n, flags));
        for n in 1..=3 {
            site.until(&format!("get side {ROOT} @{n}"), 0, &format!("from-{winner}"));
            site.until(&format!("cluster keep {ROOT} @{n}"), 0, "has detected no split brain");
            assert_eq!(site.dir().join(format!("m{n}/aside/1")).exists(), losers.contains(&n));
        }
    }
}
