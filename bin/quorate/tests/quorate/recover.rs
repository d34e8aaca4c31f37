//! `etcdctl cluster recover` on real members.

use std::fs;

use super::site::Site;

/// Returns the arguments of the command with which a dry run ends.
fn printed_command(text: &str) -> &str {
    text.lines().find_map(|line| line.trim().strip_prefix("etcdctl ")).expect("a command")
}

#[test]
fn the_better_of_two_survivors_is_recovered_while_the_other_runs() {
    let mut site = Site::electing(5, "");
    site.until("cluster recover --dry-run @1", 1, "has a leader");
    site.kill(&[1]);
    site.until("put key newest @2", 0, "OK");
    site.expect("cluster recover --data-dir m1 --lost m2,m3,m4,m5 --force", 1, "m2 is not lost");
    site.kill(&[3, 4, 5]);

    let plan =
        site.until("cluster recover --dry-run --data-dir m1 @2 @3", 0, "m2 has the most up-to-date log");
    assert!(plan.contains("that reached only m3,m4,m5"), "{plan}");
    site.expect("cluster recover --dry-run --data-dir m1", 1, "m2 is not lost");
    site.expect("cluster recover --data-dir m1 @2 --lost m3,m4,m5", 1, "m2 has a more up-to-date log");
    site.expect(printed_command(&plan), 1, "in use");
    site.kill(&[2]);
    for (flags, refusal) in [
        ("--data-dir m1 --data-dir m3 --lost m4,m5", "the survivors are a majority"),
        ("--lost m3,m4,m5", "--lost does not name m1"),
        ("--survivor m1=999:1 --lost m3,m4,m5", "m1 has a more up-to-date log"),
        ("--lost m2", "m2 is given twice"),
        ("--lost m6", "there is no member \"m6\""),
    ] {
        site.expect(&format!("cluster recover --data-dir m2 {flags}"), 1, refusal);
    }
    assert!(!site.dir().join("m2/aside").exists());

    site.start(1, "--listen-metrics-urls unix://localhost:19");
    site.until("cluster recover --dry-run --data-dir m2 @9", 0, "running at");
    site.expect(printed_command(&plan), 0, "Recovered: m2");
    site.expect("cluster recover --data-dir m2 @9", 1, "belongs to cluster");
    site.start(2, "");
    site.until("get key @2", 0, "newest");
    assert_eq!(site.expect("member list @2", 0, "m2").lines().count(), 1);
    site.kill(&[1]);
    site.expect("cluster recover --data-dir m1 --lost m2,m3,m4,m5", 1, "is the recovered cluster");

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
    let plan =
        site.until("cluster recover --dry-run --user root:secret @1", 0, "No acknowledged write is lost");
    site.kill(&[1]);
    site.expect("cluster recover --data-dir m1 --lost m2", 1, "its --wal-dir");
    site.expect(printed_command(&plan), 0, "Recovered: m1");
    let former = fs::read_to_string(site.dir().join("m1/member/recovered-from")).expect("written");
    assert!(plan.starts_with(&format!("Cluster {}:", former.trim_end())), "{former} {plan}");
    site.expect(printed_command(&plan), 1, "the recovery is complete");

    site.start(1, flags);
    site.until("get leased -w fields --user root:secret @1", 0, "\"Revision\" : 100000000");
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
    let plan =
        site.expect("cluster recover --dry-run --data-dir m1 --data-dir m2", 0, "No acknowledged write");
    let (best, other) = if plan.contains("m1 has the most") { (1, 2) } else { (2, 1) };
    [other, 3, 4].into_iter().for_each(|n| site.start(n, flags));
    site.until(printed_command(&plan), 0, "Recovered");
    site.start(best, flags);
    for n in 1..=4 {
        site.until(&format!("get key @{n}"), 0, "kept");
    }
    assert!(site.dir().join(format!("m{other}/aside")).exists());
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
        site.expect("cluster recover --data-dir m1 --lost m2,m3", 0, "Recovered");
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
        site.until(&format!("cluster keep {id} {ROOT} @{}", losers[0]), 1, "belongs to cluster");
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
