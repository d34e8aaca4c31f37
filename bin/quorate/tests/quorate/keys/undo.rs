//! `undo`, from the history and from a backup.

use std::{fs, process::Stdio};

use kit::{Signal, wait};

use super::fixture::{Fixture, SOCKET};
use crate::relay::{self, Relay};

#[test]
fn the_plan_writes_nothing_and_new_keys_stay() {
    let fixture = Fixture::new("");
    fixture.fill(["/a/changed old", "/a/deleted v", "/a/same v", "/b old"].map(String::from).into_iter());
    fixture.fill(["/a/changed new", "/a/new v", "/a/same v", "/b new"].map(String::from).into_iter());
    fixture.ctl("del /a/deleted");
    let before = fixture.dump();
    let plan = "Plan for the keys that begin with /a/, from revision 4 back to 2.\n\n\
                Restore 1 key, deleted since:\n  /a/deleted\n    + v\n\n\
                Change back 1 key, changed since:\n  /a/changed\n    - new\n    + old\n\n\
                Keep 1 key, created since (--delete-new deletes new keys):\n  /a/new\n\nUnchanged: 1 key.\n\
                Nothing was written. To write this plan, add --apply --if-unchanged-since 4\n";
    assert_eq!(fixture.expect("undo /a/ --to-revision 2", 0, ""), plan);
    let counts = r#"{"restore":1,"change_back":1,"delete":1,"keep":0,"lease_ended":0,"unchanged":1,"#;
    fixture.expect("undo /a/ --to-revision 2 --delete-new -w json", 0, counts);
    fixture.expect("undo /a/same --to-revision 2 --exact", 0, "There is nothing to write.");
    for more in ["", " --apply", " -w json"] {
        fixture.expect(&format!("undo /typo/ --to-revision 2{more}"), 1, "has such a key");
    }
    assert_eq!(fixture.dump(), before);

    fixture.expect("undo /a/ --to-revision 2 --apply", 0, "Wrote 2 keys.");
    assert_eq!(
        fixture.ctl("get --prefix /"),
        "/a/changed\nold\n/a/deleted\nv\n/a/new\nv\n/a/same\nv\n/b\nnew\n"
    );
    fixture.expect_with("undo --to-revision 2 --all-keys --delete-new --apply", b"", 0, "Wrote 2 keys.");
    assert_eq!(fixture.ctl("get --prefix /"), fixture.ctl("get --prefix / --rev 2"));
}

#[test]
fn a_key_that_changes_after_the_plan_is_skipped() {
    let fixture = Fixture::new("");
    fixture.fill(["a", "b", "c", "d"].iter().map(|key| format!("/{key} old")));
    fixture.fill(["c", "d", "e"].iter().map(|key| format!("/{key} wrong")));
    fixture.ctl("del /a /c");
    fixture.fill(["b", "c", "e"].iter().map(|key| format!("/{key} newest")));
    fixture.ctl("del /d");
    let line = "undo / --to-revision 2 --delete-new --apply --if-unchanged-since 4";
    fixture.expect(line, 3, "Wrote 1 key.\nSkipped 4 keys:\n  /b: it has changed meanwhile\n");
    fixture.expect(&format!("{line} -w json"), 3, r#""written":0,"already_written":1,"skipped":4,"#);
    assert_eq!(fixture.ctl("get --prefix /"), "/a\nold\n/b\nnewest\n/c\nnewest\n/e\nnewest\n");
}

#[test]
fn a_key_keeps_its_lease_or_is_not_restored() {
    let fixture = Fixture::new("");
    let living = fixture.grant();
    let ended = fixture.grant();
    fixture.ctl(&format!("put /living v --lease {living}"));
    fixture.ctl(&format!("put /ended v --lease {ended}"));
    fixture.ctl("del /living");
    fixture.ctl(&format!("lease revoke {ended}"));
    fixture.expect("undo / --to-revision 3", 0, &format!("whose lease has ended:\n  /ended (lease {ended})"));
    fixture.expect("undo /living --to-revision 3 --apply", 3, "Leave out 1 key, with a lease");
    fixture.expect(
        "undo / --to-revision 3 --apply --with-leases",
        3,
        "Wrote 1 key.\nSkipped 1 key:\n  /ended: its lease has ended",
    );
    fixture.ctl(&format!("lease revoke {living}"));
    assert_eq!(fixture.dump(), "");
}

#[test]
fn transactions_and_pages_shrink_to_the_limits() {
    let fixture = Fixture::new("--max-txn-ops=5 --max-request-bytes=20000");
    for group in 0..12 {
        let value = "v".repeat(if group < 8 { 1 } else { 9000 });
        fixture.fill((0..2).map(|n| format!("/{group:02}/{n} {value}")));
    }
    let before = fixture.dump();
    fixture.ctl("del --prefix /");
    let limits = "--max-request-bytes 30000 --max-recv-bytes 30000";
    let text = fixture.expect(&format!("undo / --to-revision 13 --apply {limits}"), 0, "Wrote 24 keys.");
    assert!(text.contains("… and 4 more") && !text.contains("+ v"), "{text}");
    assert_eq!(fixture.dump(), before);
}

#[test]
fn a_lost_response_and_an_interruption_lose_nothing() {
    for (signal, code, part) in
        [(None, 0, "Wrote 172 keys.\nFound 128 keys already"), (Some(Signal::SIGINT), 5, "Wrote")]
    {
        let fixture = Fixture::new("");
        fixture.fill((0..300).map(|n| format!("/{n:03} marker")));
        let before = fixture.dump();
        fixture.ctl("del --prefix /");
        let relay = Relay::start(fixture.dir(), SOCKET);
        relay.mute_after(b"marker");
        let output = fixture.dir().join("output");
        let line = "undo / --to-revision 4 --apply";
        let mut undo = fixture.command("quorate", line).env("ETCDCTL_ENDPOINTS", relay::ENDPOINT);
        let mut undo =
            undo.spawn(fs::File::create(&output).expect("a file"), Stdio::null()).expect("it starts");
        wait::until(|| (!fixture.dump().is_empty()).then_some(()).ok_or("no key")).expect("a transaction");
        if let Some(signal) = signal {
            undo.signal(signal).expect("it runs");
        }
        relay.cut();
        let status = undo.wait().expect("it exits");
        let text = fs::read_to_string(output).expect("a file");
        assert_eq!(status.code(), Some(code), "{status}: {text}");
        assert!(text.contains(part), "{status}: {text}");
        fixture.expect(line, 0, if signal.is_some() { "Wrote 172 keys." } else { "Wrote 0 keys." });
        assert_eq!(fixture.dump(), before);
        fixture.expect("show /000 -w json", 0, r#""version":1,"#);
    }
}

#[test]
fn a_backup_has_what_a_compaction_has_removed() {
    let fixture = Fixture::new("");
    let mut run = fixture.command("quorate", "backup run --data-dir data --to store --write-only");
    let mut writer = run.spawn(Stdio::null(), Stdio::null()).expect("it starts");
    let list = || fixture.command("quorate", "backup list --from store").run().stdout;
    wait::until(|| list().contains("restorable").then_some(()).ok_or("no chain")).expect("a chain");
    fixture.fill(["/a/1 one", "/a/2 two", "/b other"].map(String::from).into_iter());
    fixture.ctl("del --prefix /");
    fixture.ctl("compaction 3 --physical");
    wait::until(|| list().contains("1 to 3").then_some(()).ok_or("not stored")).expect("the writes");
    writer.signal(Signal::SIGTERM).expect("it runs");
    assert!(writer.wait().expect("it exits").success());

    fixture.expect(
        "undo /a/ --to-revision 2",
        1,
        "compacted; only a backup still has it; name one with --from",
    );
    let line = format!("undo /a/ --from {}/store --work-dir . --apply", fixture.dir().display());
    fixture.expect(&format!("{line} --to-time 2020-01-01"), 1, "does not hold the time");
    let line = format!("{line} --to-revision 2");
    assert!(!fixture.expect(&line, 0, "Wrote 2 keys.").contains("Warning"));
    assert_eq!(fixture.ctl("get --prefix /"), "/a/1\none\n/a/2\ntwo\n");

    for (flags, warning) in
        [("", "from another timeline"), ("--initial-cluster-token=other", "from another cluster")]
    {
        let other = Fixture::new(flags);
        other.put("/a/1", "own");
        other.expect(&line, 1, warning);
        other.expect("show /a/1", 0, "own");
        other.expect(&format!("{line} --allow-other-history"), 0, "Wrote 2 keys.");
    }
    // Only its create revision shows that this key is of another history.
    let other = Fixture::new("");
    other.put("/a/3", "first");
    other.put("/a/3", "second");
    other.expect(&line, 1, "from another timeline");
}

#[test]
fn doubtful_arguments_are_refused() {
    let fixture = Fixture::new("");
    fixture.expect_with("undo --to-revision 1", b"", 128, "add --all-keys");
    fixture.expect("undo / --to-revision 7", 1, "has not reached revision 7");
    for (flags, part) in [
        ("", "give --to-revision"),
        ("--from store", "give --to-revision"),
        ("--revision 1", "from 2 up"),
        ("--revision 3-2", "FIRST-LAST"),
        ("--revision 2 --to-revision 1", "cannot be combined with --to-revision"),
        ("--to-revision 0", "at least 1"),
        ("--to-time 10:00", "--to-time needs a backup"),
        ("--to-revision 1 --identity key", "--identity needs a backup"),
        ("--to-revision 1 --all-keys", "needs an empty PREFIX"),
        ("--to-revision 2 --if-unchanged-since 1", "must not be less"),
        ("--to-revision 1 --from store --work-dir absent", "choose another --work-dir"),
    ] {
        fixture.expect(&format!("undo / {flags}"), 128, part);
    }
}
