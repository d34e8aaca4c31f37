//! `quorate limit`, and how the other tools treat limits.

use super::site::Site;

/// Overwrites `key` with a value of 1,000 bytes, and expects this result.
fn put(site: &Site, key: &str, code: i32, part: &str) {
    site.expect(&format!("put {key} {} @1", "x".repeat(1000)), code, part);
}

#[test]
fn a_limit_holds_through_a_restart_and_shows_in_every_tool() {
    let mut site = Site::new(3, "--quota-backend-bytes 100000000");
    site.expect("limit list @1", 0, "No prefix has a limit.");
    (0..3).for_each(|_| put(&site, "/t/a/k", 0, "OK"));

    let text = site.expect("limit set /t/*/ 3kB @2", 0, "The limit of /t/*/ is 3kB on m");
    assert!(text.contains("/t/a/ already stores 3.8 kB") && text.contains("Nothing has compacted"), "{text}");
    site.expect("limit set /large/ 51MB @1", 0, "exceeds half the quota of 100 MB");
    put(&site, "/t/a/k", 1, "ResourceExhausted");
    put(&site, "/t/b/k", 0, "OK");

    site.kill(&[1]);
    site.expect("limit set /large/ unlimited @2", 0, "It is unknown whether m1 enforces the limits");
    site.start(1, "");
    site.until("get k @1", 0, "");
    put(&site, "/t/a/k", 1, "above its limit of 3kB");

    let list = site.expect("limit list @3", 0, "PREFIX");
    let rows: Vec<Vec<&str>> = list.lines().skip(1).map(|row| row.split_whitespace().collect()).collect();
    assert_eq!(rows[0], ["126", "%", "3.8", "kB", "3kB", "1", "/t/a/", "/t/*/"]);
    assert_eq!(rows[2], ["-", "0", "B", "unlimited", "0", "/large/", "/large/"]);
    site.expect("limit list -w json @3", 0, "\"used_bytes\":3786");
    let advice = site.expect("doctor @1", 1, "the prefix /t/a/ stores 3.8 kB, 126 % of its limit of 3kB");
    assert!(advice.contains("-- /t/a/ 1MiB"), "{advice}");

    site.expect("limit remove /t/a/ @1", 1, "there is no rule for /t/a/");
    site.expect("limit remove /t/*/ @1", 0, "Removed");
    site.expect("limit remove /large/ @1", 0, "Removed");
    put(&site, "/t/a/k", 0, "OK");
    assert_eq!(site.expect("get --prefix quorate @1", 0, ""), "");
}

#[test]
fn a_slip_sets_nothing() {
    let site = Site::new(1, "");
    for (line, part) in [
        ("/a/ 8", "give its unit"),
        ("/a/* 8MiB", "may only stand for one whole folder"),
        ("/a/", "PREFIX and SIZE"),
    ] {
        site.expect(&format!("limit set {line} @1"), 128, part);
    }
    assert_eq!(site.revision(1), 1);
}

#[test]
fn a_rule_that_overrides_nothing_gets_a_warning() {
    let site = Site::new(1, "--quorate-reclaim 1h");
    site.expect("limit set /t/*/ 3kB @1", 0, "3kB");
    for prefix in ["/t/a", "/t/a/b/", "/t/a/*/"] {
        site.expect(
            &format!("limit set {prefix} unlimited @1"),
            0,
            "The lower limit of 3kB for /t/*/ still applies",
        );
    }
    for prefix in ["/t/b/", "/t/b/c/", "/t/", "/u/"] {
        let text = site.expect(&format!("limit set {prefix} 1MB @1"), 0, "1MB");
        assert!(!text.contains("Warning"), "{text}");
    }
}

#[test]
fn a_new_rule_says_what_it_covers() {
    let site = Site::new(1, "--quorate-reclaim 1h");
    ["/t-1/k", "/t-10/k"].into_iter().for_each(|key| put(&site, key, 0, "OK"));
    site.expect("limit set t-1/ 1MB @1", 0, "It covers no key yet.");
    site.expect("limit set /t-1/ 1MB @1", 0, "It stores 1.3 kB now.");
    site.expect("limit set /*/ 1MB @1", 0, "It covers 1 folder now. The largest, /t-10/, stores 1.3 kB.");
    site.expect("limit set /t-1 1MB @1", 0, "/t-1 also covers /t-10/k");
    assert!(!site.expect("limit set /t-10 1MB @1", 0, "1MB").contains("Warning"));
}

#[test]
fn a_separate_prefix_outlives_its_full_tenant() {
    let site = Site::new(1, "--quorate-reclaim 1h");
    site.expect("limit set /t/*/ 2kB @1", 0, "2kB");
    put(&site, "/t/a/k", 0, "OK");
    put(&site, "/t/a/l/k", 1, "above its limit of 2kB");
    site.expect("doctor @1", 1, "63 % of its limit of 2kB");
    site.expect("limit set /t/*/l/ 3kB @1", 0, "The lower limit of 2kB for /t/*/ still applies");

    // A change of the size alone keeps the rule separate.
    for rest in ["3kB --separate", "4kB"] {
        let text = site.expect(&format!("limit set /t/*/l/ {rest} @1"), 0, "It is separate");
        assert!(!text.contains("Warning"), "{text}");
        put(&site, "/t/a/l/k", 0, "OK");
    }
    site.expect("limit list @1", 0, "/t/*/l/ (separate)");
    site.expect("limit set /t/*/l/ 4kB --separate=false @1", 0, "still applies");
    put(&site, "/t/a/l/k", 1, "above its limit of 2kB");
}

#[test]
fn a_deletion_uses_no_room() {
    let site = Site::new(1, "");
    (0..10).for_each(|n| put(&site, &format!("/a/{n}"), 0, "OK"));
    site.expect("limit set /a/ 2kB @1", 0, "already stores 13 kB");
    site.prepare(&["del --prefix /a/"]);
    site.expect("limit list -w json @1", 0, "\"used_bytes\":12600");

    // A compaction keeps the tombstones of its own revision.
    site.prepare(&["compact 13"]);
    site.until("put /a/k v @1", 0, "OK");
}

#[test]
fn a_nearly_full_prefix_is_reclaimed() {
    let site = Site::new(1, "--quorate-reclaim 100ms");
    site.expect("limit set /a/ 3kB @1", 0, "3kB");
    (0..2).for_each(|_| put(&site, "/a/k", 0, "OK"));
    site.until(&format!("put /a/k {} @1", "x".repeat(1000)), 0, "OK");
}

#[test]
fn an_undo_skips_rules_and_needs_room() {
    let site = Site::new(1, "");
    put(&site, "/a/k", 0, "OK");
    site.prepare(&["del /a/k"]);
    site.expect("limit set /a/ 2kB @1", 0, "2kB");
    site.expect("undo /a/ --to-revision 2 @1", 0, "To write this plan, raise the limit, and add --apply");

    let undo = "undo /a/ --to-revision 2 --apply @1";
    let text = site.expect(undo, 1, "nothing was written, because the limit of a prefix lacks room");
    assert!(text.contains("the prefix stores 1.3 kB, and the undo adds 1.3 kB"), "{text}");
    site.expect("limit set /a/ 4kB @1", 0, "4kB");
    site.expect(undo, 0, "Wrote 1 key");
    site.expect("undo quorate/ --to-revision 2 --delete-new --apply @1", 1, "has such a key");
    site.expect("limit list @1", 0, "4kB");
}

#[test]
fn an_undo_from_a_higher_revision_asks_for_a_restart_of_the_clients() {
    let old = Site::new(1, "--initial-cluster-token old");
    (0..3).for_each(|_| put(&old, "/a/k", 0, "OK"));
    old.expect("snapshot save old.db @1", 0, "saved");

    let new = Site::new(1, "");
    let undo = format!("undo /a/ --from {}/old.db --allow-other-history --apply @1", old.dir().display());
    new.expect(&undo, 1, "its clients must be restarted; to apply it, add --will-restart-clients");
    assert_eq!(new.revision(1), 1);
    new.expect(&format!("{undo} --will-restart-clients"), 0, "Wrote 1 key");
}
