//! `etcdctl cluster recover` on real members.

use std::fs;

use super::cluster::Cluster;

/// Returns the arguments of the command with which a dry run ends.
fn printed_command(text: &str) -> &str {
    text.lines().find_map(|line| line.trim().strip_prefix("etcdctl ")).expect("a command")
}

#[test]
fn the_better_of_two_survivors_is_recovered_while_the_other_runs() {
    let mut cluster = Cluster::new(5, "");
    cluster.until("cluster recover --dry-run @1", 1, "has a leader");
    cluster.kill(&[1]);
    cluster.until("put key newest @2", 0, "OK");
    cluster.expect("cluster recover --data-dir m1 --lost m2,m3,m4,m5 --force", 1, "m2 is not lost");
    cluster.kill(&[3, 4, 5]);

    let plan =
        cluster.until("cluster recover --dry-run --data-dir m1 @2 @3", 0, "m2 has the most up-to-date log");
    assert!(plan.contains("that reached only m3,m4,m5"), "{plan}");
    cluster.expect("cluster recover --dry-run --data-dir m1", 1, "m2 is not lost");
    cluster.expect("cluster recover --data-dir m1 @2 --lost m3,m4,m5", 1, "m2 has a more up-to-date log");
    cluster.expect(printed_command(&plan), 1, "in use");
    cluster.kill(&[2]);
    for (flags, refusal) in [
        ("--data-dir m1 --data-dir m3 --lost m4,m5", "the survivors are a majority"),
        ("--lost m3,m4,m5", "--lost does not name m1"),
        ("--survivor m1=999:1 --lost m3,m4,m5", "m1 has a more up-to-date log"),
        ("--lost m2", "m2 is given twice"),
        ("--lost m6", "there is no member \"m6\""),
    ] {
        cluster.expect(&format!("cluster recover --data-dir m2 {flags}"), 1, refusal);
    }
    assert!(!cluster.dir().join("m2/aside").exists());

    cluster.start(1, "--listen-metrics-urls unix://localhost:19");
    cluster.until("cluster recover --dry-run --data-dir m2 @9", 0, "running at");
    cluster.expect(printed_command(&plan), 0, "Recovered: m2");
    cluster.expect("cluster recover --data-dir m2 @9", 1, "belongs to cluster");
    cluster.start(2, "");
    cluster.until("get key @2", 0, "newest");
    assert_eq!(cluster.expect("member list @2", 0, "m2").lines().count(), 1);
    cluster.kill(&[1]);
    cluster.expect("cluster recover --data-dir m1 --lost m2,m3,m4,m5", 1, "recovered already");

    fs::rename(cluster.dir().join("m1"), cluster.dir().join("m1.old")).expect("moved");
    cluster.expect("member add m1 --learner --peer-urls unix://localhost:21 @2", 0, "added");
    cluster.start(
        1,
        "--initial-cluster-state existing --initial-cluster m1=unix://localhost:21,m2=unix://localhost:22",
    );
    cluster.until("get key --consistency s @1", 0, "newest");
}

#[test]
fn users_and_leases_are_kept_and_watchers_notice() {
    let flags = "--wal-dir wal# --snapshot-count 5 --bcrypt-cost 4";
    let mut cluster = Cluster::new(2, flags);
    let granted = cluster.until("lease grant 9000 @1", 0, "granted");
    let lease = granted.split(' ').nth(1).expect("an ID");
    cluster.until(&format!("put leased value --lease {lease} @1"), 0, "OK");
    cluster.expect("user add root:secret @1", 0, "created");
    cluster.expect("auth enable @1", 0, "Enabled");
    cluster.kill(&[2]);
    let plan =
        cluster.until("cluster recover --dry-run --user root:secret @1", 0, "No acknowledged write is lost");
    cluster.kill(&[1]);
    cluster.expect("cluster recover --data-dir m1 --lost m2", 1, "its --wal-dir");
    cluster.expect(printed_command(&plan), 0, "Recovered: m1");
    let former = fs::read_to_string(cluster.dir().join("m1/member/recovered-from")).expect("written");
    assert!(plan.starts_with(&format!("Cluster {}:", former.trim_end())), "{former} {plan}");
    cluster.expect(printed_command(&plan), 1, "the recovery is complete");

    cluster.start(1, flags);
    cluster.until("get leased -w fields --user root:secret @1", 0, "\"Revision\" : 100000000");
    cluster.expect("get leased @1", 1, "user name is empty");
    cluster.expect(&format!("lease timetolive {lease} --keys --user root:secret @1"), 0, "[leased]");
    cluster.expect("watch leased --rev 3 --user root:secret @1", 5, "has been compacted");
}

#[test]
fn under_auto_the_others_join_the_recovered_member() {
    let flags = "--initial-cluster-state auto";
    let mut cluster = Cluster::new(4, flags);
    cluster.until("put key kept @1", 0, "OK");
    cluster.kill(&[1, 2, 3, 4]);
    for lost in ["m3", "m4"] {
        fs::remove_dir_all(cluster.dir().join(lost)).expect("removed");
    }
    let plan =
        cluster.expect("cluster recover --dry-run --data-dir m1 --data-dir m2", 0, "No acknowledged write");
    let (best, other) = if plan.contains("m1 has the most") { (1, 2) } else { (2, 1) };
    [other, 3, 4].into_iter().for_each(|n| cluster.start(n, flags));
    cluster.until(printed_command(&plan), 0, "Recovered");
    cluster.start(best, flags);
    for n in 1..=4 {
        cluster.until(&format!("get key @{n}"), 0, "kept");
    }
    assert!(cluster.dir().join(format!("m{other}/aside")).exists());
}

#[test]
fn after_a_recovery_by_mistake_root_keeps_either_side() {
    const ROOT: &str = "--user root:secret";
    let flags = "--initial-cluster-state auto --quorate-replace-after 1s --bcrypt-cost 4";
    for (winner, losers) in [(1, &[2, 3][..]), (2, &[1])] {
        let mut cluster = Cluster::new(3, flags);
        cluster.expect("cluster keep @1", 0, "has no rival");
        for line in
            ["user add root:secret", "user add guest:secret", "user grant-role root root", "auth enable"]
        {
            cluster.expect(&format!("{line} @1"), 0, "");
        }
        cluster.kill(&[1, 2, 3]);
        cluster.expect("cluster recover --data-dir m1 --lost m2,m3", 0, "Recovered");
        [2, 3].into_iter().for_each(|n| cluster.start(n, flags));
        cluster.until(&format!("put side from-2 {ROOT} @2"), 0, "OK");
        cluster.start(1, flags);
        cluster.until(&format!("put side from-1 {ROOT} @1"), 0, "OK");
        for n in 1..=3 {
            cluster.until(&format!("cluster keep {ROOT} @{n}"), 0, "Revisions that only it has");
        }
        let comparison = cluster.until(&format!("cluster keep {ROOT} @{winner}"), 0, "(original)");
        let id = comparison.split("Cluster ").nth(1).and_then(|rest| rest.split(' ').next()).expect("an ID");
        cluster.until(&format!("cluster keep {id} {ROOT} @{}", losers[0]), 1, "belongs to cluster");
        cluster.until(&format!("cluster keep {id} --user guest:secret @{winner}"), 1, "needs the role root");

        // The losers are down at the time, and the winner restarts before they return.
        cluster.kill(losers);
        assert!((1..=3).all(|n| !cluster.dir().join(format!("m{n}/aside/1")).exists()));
        cluster.until(&format!("cluster keep {id} {ROOT} @{winner}"), 0, "is kept");
        cluster.kill(&[winner]);
        [&[winner], losers].concat().into_iter().for_each(|n| cluster.start(n, flags));
        for n in 1..=3 {
            cluster.until(&format!("get side {ROOT} @{n}"), 0, &format!("from-{winner}"));
            cluster.until(&format!("cluster keep {ROOT} @{n}"), 0, "has no rival");
            assert_eq!(cluster.dir().join(format!("m{n}/aside/1")).exists(), losers.contains(&n));
        }
    }
}
