//! `quorate move` between two members. `tests/system/tools/test_move.py` has the faults, Go etcd and Kubernetes.

use super::site::Site;

/// The endpoint of a site's member, as another site reaches it.
fn endpoint(site: &Site) -> String {
    format!("unix://{}", site.dir().join("localhost:11").display())
}

fn grant(site: &Site, ttl: u32) -> String {
    site.expect(&format!("lease grant {ttl} @1"), 0, "granted").split(' ').nth(1).unwrap().to_owned()
}

#[test]
fn a_prefix_moves_with_its_locks_and_comes_back() {
    let (a, b) = (Site::new(1, "--max-txn-ops 2"), Site::new(1, "--quorate-audit-log audit.log"));
    let leases = [(); 3].map(|()| grant(&a, 600));
    for (key, lease) in ["z", "a", "m"].into_iter().zip(&leases) {
        a.expect(&format!("put /t/lock/{key} x --lease {lease} @1"), 0, "OK");
    }
    let ended = grant(&a, 600);
    a.prepare(&[&format!("put /t/k v --lease {ended}"), "put /u kept"]);
    let there = format!("move /t/ --to {} @1", endpoint(&b));

    a.expect(&there, 1, "In a script, add --yes");
    a.expect("limit list @1", 0, "/t/ is being copied to unix:");
    b.expect("doctor @1", 1, "move-unfinished");
    a.expect("move /t/ --finish @1", 1, "is not complete");
    a.prepare(&["put /t/new v", &format!("lease revoke {ended}")]);
    a.expect("move /t/ --yes @1", 0, "The target serves /t/");

    let listed = b.expect("get /t/ --prefix --keys-only --sort-by CREATE @1", 0, "/t/new");
    assert_eq!(
        listed.split_whitespace().collect::<Vec<_>>(),
        ["/t/lock/z", "/t/lock/a", "/t/lock/m", "/t/new"]
    );
    b.expect(&format!("lease timetolive --keys {} @1", leases[0]), 0, "TTL(600s)");
    b.expect("lease list @1", 0, "found 3 leases");
    assert!(b.revision(1) > a.revision(1));
    a.expect("get /t/new @1", 1, &format!("is now served by the cluster at {}", endpoint(&b)));
    a.expect(&there, 0, "The target serves /t/");
    a.expect("ls / @1", 0, "t/");
    a.expect("move /t/ --abort @1", 1, "To move it back");

    let back = format!("move /t/ --yes --to {} @1", endpoint(&a));
    b.expect(&back, 1, "run \"quorate move /t/ --finish\" there first");
    a.expect("move /t/ --finish @1", 0, "Finished");
    a.expect("get / --prefix --count-only -w fields @1", 0, "\"Count\" : 1");
    a.expect("lease list @1", 0, "found 0 leases");
    assert!(!a.expect("limit list @1", 0, "").contains("Warning"));
    b.expect(&back, 0, "The target serves /t/");
    a.expect("move /t/ --finish @1", 0, "is finished already");
    a.expect("get /t/new --print-value-only @1", 0, "v");

    let audit = std::fs::read_to_string(b.dir().join("audit.log")).unwrap();
    for stage in ["arriving", "arrived", "copying", "fenced"] {
        assert!(audit.contains(&format!("\"stage\":\"{stage}\"")), "{stage}: {audit}");
    }
}

#[test]
fn an_aborted_move_leaves_no_copy() {
    let (mut a, b) = (Site::new(1, ""), Site::new(1, ""));
    a.prepare(&[&format!("put /t/k v --lease {}", grant(&a, 600))]);
    a.expect("move /t/ --abort @1", 1, "the source has no move of /t/");
    a.expect(&format!("move /t/ --to {} @1", endpoint(&b)), 1, "It has 1 key with 5 B");
    a.kill(&[1]);
    a.start(1, "");
    a.until("limit list @1", 0, "is being copied");

    a.expect(&format!("move /t/ --abort --to {} @1", endpoint(&a)), 1, "the target does not know it");
    a.expect("limit list @1", 0, "is being copied");
    a.expect("move /t/ --abort @1", 0, "Aborted");
    a.expect("put /t/k w @1", 0, "OK");
    b.expect("get /t/ --prefix --count-only -w fields @1", 0, "\"Count\" : 0");
    b.expect("lease list @1", 0, "found 0 leases");
}

#[test]
fn the_plan_refuses_and_writes_nothing() {
    let a = Site::new(1, "");
    let lease = grant(&a, 600);
    let large = format!("put /t/k {}", "x".repeat(3000));
    a.prepare(&[&large, &format!("put /s/k v --lease {lease}"), &format!("put /z v --lease {lease}")]);
    let revision = a.revision(1);

    for (flags, line, prefix, reason) in [
        ("", "put /t/x v", "/t/", "the target has 1 key under /t/ already"),
        ("", "put quorate/limits//*/ 3kB", "/t/", "The limit of /t/ lacks room"),
        ("--quota-backend-bytes 1", "get k", "/t/", "the target lacks room"),
        ("--max-request-bytes 2000", "get k", "/t/", "the key /t/k is too large"),
        (
            "--auto-compaction-mode revision --auto-compaction-retention 9",
            "get k",
            "/t/",
            "compacts by revision",
        ),
        ("", "get k", "t/", "the source has no key under t/"),
        ("", "get k", "/s/", "has keys both under /s/ and outside it"),
    ] {
        let b = Site::new(1, flags);
        b.prepare(&[line]);
        a.expect(&format!("move {prefix} --yes --to {} @1", endpoint(&b)), 1, reason);
        assert!(b.revision(1) <= 2);
    }
    a.expect("move quorate/ --to b:1 @1", 128, "covers none of the rules");
    assert_eq!(a.revision(1), revision);
}

#[test]
fn the_target_has_its_own_login() {
    let (a, b) = (Site::new(1, ""), Site::new(1, "--bcrypt-cost 4"));
    a.prepare(&["put /t/k v"]);
    b.prepare(&["user add root:secret", "auth enable"]);
    let line = format!("move /t/ --yes --to {} @1", endpoint(&b));
    a.expect(&line, 1, "the target's login has the flags --dest-");
    let printed =
        a.expect(&format!("{line} --dest-user root:secret"), 0, "No role of the target but root covers /t/");
    assert!(printed.contains(" --dest-user root -- /t/"), "{printed}");
}

#[test]
fn protected_keys_reach_an_open_target_only_after_a_yes() {
    let (a, b) = (Site::new(1, "--bcrypt-cost 4"), Site::new(1, ""));
    a.prepare(&["put /t/k v", "user add root:secret", "auth enable"]);
    let line = format!("move /t/ --user root:secret --to {} @1", endpoint(&b));
    a.expect(&line, 1, "The target has no authentication");
    assert_eq!(b.revision(1), 1);
    a.expect(&format!("{line} --yes"), 0, "The target serves /t/");
}

#[test]
fn the_source_keeps_its_keys_unless_the_target_has_them() {
    let (a, b) = (Site::new(1, ""), Site::new(1, "--bcrypt-cost 4"));
    a.prepare(&["put /t/k v"]);
    a.expect(&format!("move /t/ --yes --to {} @1", endpoint(&b)), 0, "The target serves /t/");
    // This is the state of a target that was restored to a time before the move.
    b.prepare(&["del /t/k", "del quorate/moves/in//t/"]);
    a.expect("move /t/ --finish --yes @1", 1, "restored");

    b.prepare(&["user add root:secret", "auth enable"]);
    a.expect("move /t/ --finish @1", 1, "Cannot check that the target still knows the move");
    a.expect("get / --prefix @1", 0, "/t/k");
    a.expect("move /t/ --finish --yes @1", 0, "Finished");
}

#[test]
fn a_full_cluster_can_move_a_prefix_away_and_abort_an_arrival() {
    let [a, b] = [(); 2].map(|()| Site::new(1, "--quota-backend-bytes 1000000 --quorate-defrag=false"));
    let fill = |site: &Site| {
        site.until(&format!("put /other {} @1", "x".repeat(100_000)), 1, "database space exceeded")
    };
    a.prepare(&["put /t/k v", "put /u/k v"]);
    fill(&a);
    a.expect(&format!("move /t/ --yes --to {} @1", endpoint(&b)), 0, "The target serves");
    a.expect("move /t/ --finish @1", 0, "Finished");

    a.expect(&format!("move /u/ --to {} @1", endpoint(&b)), 1, "add --yes");
    fill(&b);
    a.expect("move /u/ --abort @1", 0, "Aborted");
    a.expect("put /u/k w @1", 1, "database space exceeded");
}
