//! `quorate restore` with files and directories. `tests/system/backup` has backups and whole clusters.

use crate::{command, site::Site, tools};
use kit::wait;
use rustix::pty::{self, OpenptFlags};
use std::{fs, process::Stdio};

#[track_caller]
fn restore(site: &Site, line: &str, code: i32, part: &str) -> String {
    let finished = command("quorate", site.dir(), &format!("restore {line}")).run();
    let text = finished.stdout + &finished.stderr;
    assert_eq!(finished.code, Some(code), "{line}: {:?}\n{text}", finished.code);
    assert!(text.contains(part), "{line}: {:?}\n{text}", finished.code);
    text
}

/// Like [`restore`], with a terminal as the standard input.
#[track_caller]
fn restore_at_terminal(site: &Site, line: &str, code: i32, part: &str) -> String {
    let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
    let mut invocation = command("quorate", site.dir(), &format!("restore {line}"));
    invocation.command.stdin(pty::openpt(flags).expect("a terminal"));
    tools::expect(invocation.run(), code, part)
}

#[test]
fn the_newest_source_is_restored_once_and_only_when_it_is_safe() {
    let mut site = Site::new(1, "");
    // The second snapshot is newer at the same revision.
    site.prepare(&["put key 1", "snapshot save old", "role add late", "snapshot save new"]);
    restore(&site, "--data-dir m1 --from old", 1, "in use");
    restore(&site, "--data-dir other --from old", 1, "still has a quorum");
    site.kill(&[1]);
    restore(&site, "--data-dir m1 --from old", 1, "needs no restore");
    restore(&site, "--data-dir m1 --from old --to-revision 2", 128, "needs a continuous backup");
    fs::remove_dir_all(site.dir().join("m1")).unwrap();
    restore(&site, "--data-dir m1", 1, "no source has intact data");
    restore(&site, "--data-dir m1 --from old", 1, "--name m1 --peer-urls unix://localhost:21");

    fs::write(site.dir().join("cut"), &fs::read(site.dir().join("new")).unwrap()[..9000]).unwrap();
    assert!(
        restore(&site, "--data-dir m1 --from old --from cut", 1, "--use old").contains("quorate salvage cut")
    );
    let line = "--data-dir m1 --name m1 --from new --from old";
    restore(&site, line, 1, "add --yes");
    restore(&site, &format!("{line} --dry-run --yes"), 0, "nothing was changed");
    assert!(!site.dir().join("m1").exists());
    restore(&site, &format!("{line} --yes"), 0, "was raised to ");
    let table = restore(&site, &format!("{line} --yes"), 0, "restored already");
    let own = table.lines().find(|row| row.starts_with("m1 ")).unwrap();
    assert_eq!(own.split_whitespace().collect::<Vec<_>>()[3..5], ["2", "1"], "the revision and the keys");
    site.start(1, "");
    site.until("role get late @1", 0, "late");
}

#[test]
fn a_failed_name_lookup_needs_force() {
    let mut site = Site::new(1, "");
    site.prepare(&["put key 1", "snapshot save file"]);
    site.kill(&[1]);

    // No query can carry a label of 64 bytes, so the lookup fails without a name server.
    let url = format!("http://{}.test:2380", "a".repeat(64));
    let line = "--data-dir new --name m1 --from file --dry-run";
    for flags in [format!("--peer-urls {url}"), format!("--peer-urls unix://localhost:21 --endpoints {url}")]
    {
        restore(&site, &format!("{line} {flags}"), 1, "the name lookup has failed");
        restore(&site, &format!("{line} {flags} --force"), 0, "nothing was changed");
    }

    // The peer URL of another member in a source needs it too.
    site.start(1, "");
    site.until("get key @1", 0, "key");
    site.prepare(&[&format!("member add m2 --learner --peer-urls {url}"), "snapshot save grown"]);
    site.kill(&[1]);
    let line = "--data-dir new --name m1 --peer-urls unix://localhost:21 --from grown --dry-run";
    restore(&site, line, 1, "the name lookup has failed");
    restore(&site, &format!("{line} --force"), 0, "nothing was changed");
}

#[test]
fn a_salvaged_snapshot_is_a_source() {
    let mut site = Site::new(1, "");
    site.prepare(&["put key precious", "snapshot save file", "put key later"]);
    site.kill(&[1]);
    fs::rename(site.dir().join("m1"), site.dir().join("whole")).unwrap();
    assert_eq!(command("quorate", site.dir(), "salvage file --output salvaged").run().code, Some(0));
    let line = "--data-dir m1 --from salvaged --yes --peer-urls";
    restore(&site, &format!("{line} http://0.0.0.0:2380"), 128, "other hosts cannot reach");
    restore(&site, &format!("{line} unix://localhost:21"), 0, "If it was salvaged");
    site.start(1, "");
    site.until("get key @1", 0, "precious");
    let join =
        "--data-dir whole --join --dry-run --peer-urls unix://localhost:22 --endpoints unix://localhost:11";
    restore(&site, join, 1, "than the restored cluster");
    fs::write(site.dir().join("whole/member/snap/db"), [1; 9000]).unwrap();
    restore(&site, join, 0, "may have had later writes");
}

#[test]
fn a_member_that_came_back_empty_does_not_pass_for_the_newest() {
    let mut site = Site::new(1, "");
    site.prepare(&["put key precious", "snapshot save backup"]);
    site.kill(&[1]);
    fs::remove_dir_all(site.dir().join("m1")).unwrap();
    site.start(1, "");
    site.prepare(&["put key other", "put key more", "snapshot save unused"]);
    site.kill(&[1]);
    restore(&site, "--data-dir m1 --from backup --yes", 1, "may have diverged");
    let said = restore(
        &site,
        "--data-dir m1 --from backup --use backup --yes",
        0,
        "The restore discards diverged data in m1",
    );
    let aside =
        said.split_whitespace().find(|word| word.starts_with("m1/aside/")).unwrap().trim_end_matches('.');
    restore(&site, &format!("--data-dir x --name m1 --from {aside} --dry-run"), 0, "after revision 3");
    site.start(1, "");
    site.until("get key @1", 0, "precious");
}

#[test]
fn the_database_that_an_unfinished_repair_has_moved_is_offered() {
    let mut site = Site::new(1, "");
    site.prepare(&["put key old", "snapshot save file", "put key precious", "snapshot save moved"]);
    site.kill(&[1]);
    let member = site.dir().join("m1/member");
    fs::remove_dir_all(&member).unwrap();
    fs::create_dir_all(member.join("snap/damaged")).unwrap();
    fs::rename(site.dir().join("moved"), member.join("snap/damaged/db")).unwrap();

    // A finished repair has removed its marker, and its copy is out of date.
    let line = "--data-dir m1 --name m1 --from file";
    assert!(!restore(&site, &format!("{line} --dry-run"), 0, "chosen").contains("corrupted"));

    fs::write(member.join("damaged.json"), "{}").unwrap();
    let advice = "--from m1/member/snap/damaged/db";
    assert!(restore(&site, &format!("{line} --dry-run"), 0, advice).contains("may have had later writes"));
    restore(&site, "--data-dir other --name m1 --from file --from m1 --yes", 1, "--use file");

    restore(&site, &format!("{line} {advice} --yes"), 0, "Restored revision 3 ");
    site.start(1, "");
    site.until("get key @1", 0, "precious");
}

#[test]
fn an_unattended_restore_acts_once_and_only_without_a_majority() {
    let mut site = Site::new(3, "");
    site.prepare(&["put key precious", "get key"]);
    site.kill(&[1]);
    let common = "--data-dir m1 --name m1 --peer-urls unix://localhost:21 --hosts m1=unix://localhost:11";
    let all = format!("{common},m2=unix://localhost:12,m3=unix://localhost:13 --lost m2,m3");
    restore(&site, &all, 128, "--hosts needs --once");
    restore(&site, &format!("{all} --once a --on m4"), 128, "must list \"m4\" once");
    restore(&site, &format!("{all} --once a --on m2"), 0, "only \"m2\" restores");
    restore(&site, &format!("{all} --once a --on m1 --from gone"), 0, "Nothing is restored here: the");
    site.kill(&[2, 3]);
    restore(&site, &format!("{all} --once a --on m1"), 0, "has already been handled");
    restore(&site, &format!("{common} --once b --on m1 --survivor m2=1:1"), 0, "survivors are a majority");
    restore(&site, &format!("{common} --once c --on m1 --survivor learner=99:1"), 1, "has newer data");
    restore(&site, &format!("{common} --once c --on m1"), 0, "as the new cluster");
    // A crash before the record must not restore a second time.
    fs::remove_file(site.dir().join("c")).unwrap();
    assert!(
        !restore(&site, &format!("{common} --once c --on m1"), 0, "chosen").contains("as the new cluster")
    );
    site.start(1, "");
    site.until("get key @1", 0, "precious");
}

const JOIN: &str = "--join --dry-run --peer-urls unix://localhost:22 --endpoints unix://localhost:11";

/// Stops the member, and gives its data directory another name.
fn keep_as(site: &mut Site, name: &str) {
    site.kill(&[1]);
    fs::rename(site.dir().join("m1"), site.dir().join(name)).unwrap();
}

/// Copies the data of the member while it is stopped.
fn copy_as(site: &mut Site, name: &str) {
    site.kill(&[1]);
    assert_eq!(kit::Invocation::in_directory("cp", site.dir(), &format!("-a m1 {name}")).run().code, Some(0));
    site.start(1, "");
    site.until("get key @1", 0, "");
}

#[test]
fn an_abandoned_past_is_a_doubt_although_it_is_compacted() {
    for bump in ["", "--bump-revision 100 --mark-compacted"] {
        let mut site = Site::new(1, "");
        site.prepare(&["put early 1", "snapshot save older", "put bad 1", "put bad 2", "put bad 3"]);
        site.prepare(&["compaction 5 --physical", "snapshot save safety"]);
        keep_as(&mut site, "abandoned");
        let member = "--name m1 --initial-advertise-peer-urls unix://localhost:21 --initial-cluster m1=unix://localhost:21";
        site.expect(&format!("snapshot restore older --data-dir m1 {member} {bump}"), 0, "restored snapshot");
        restore(&site, "--data-dir m1 --from safety --yes", 1, "rolled back on purpose");
        site.start(1, "");
        site.prepare(&["put good 1"]);
        keep_as(&mut site, "survivor");

        let line = "--data-dir m1 --name m1 --from survivor --from older";
        let said = restore(
            &site,
            &format!("{line} --from safety --yes"),
            1,
            "--use survivor\n      The restore discards diverged data in safety",
        );
        assert!(
            said.contains("--use safety\n      The restore discards diverged data in survivor"),
            "{said}"
        );
        assert!(!restore(&site, &format!("{line} --yes"), 0, "older is older").contains("discards"));

        site.start(1, "");
        site.until("get good @1", 0, "good");
        assert!(!restore(&site, &format!("--data-dir survivor {JOIN}"), 0, "joins").contains("discards"));
        restore(&site, &format!("--data-dir abandoned {JOIN}"), 1, "did not list this data");
    }
}

#[test]
fn consent_covers_only_what_was_listed_and_outlasts_later_restores() {
    let mut site = Site::new(1, "");
    site.prepare(&["put key 1", "snapshot save first", "put key 2", "snapshot save second", "put key 3"]);
    keep_as(&mut site, "third");
    let run = |site: &mut Site, sources: &str| {
        restore(site, &format!("--data-dir m1 --name m1 --yes {sources}"), 0, "as the new cluster");
        site.start(1, "");
        site.prepare(&["put key again"]);
    };

    run(&mut site, "--from first --from second --use first");
    restore(&site, &format!("--data-dir third {JOIN}"), 1, "did not list this data");
    restore(&site, &format!("--data-dir third {JOIN} --force"), 0, "The restore discards");
    site.kill(&[1]);
    run(&mut site, "--from third --use m1");
    keep_as(&mut site, "later");
    run(&mut site, "--from later --from first");
    restore(&site, &format!("--data-dir third {JOIN}"), 0, "The restore discards");
}

#[test]
fn a_corrected_command_starts_from_the_data_that_the_first_has_found() {
    let mut site = Site::new(1, "--wal-dir log");
    site.prepare(&["put key old", "snapshot save file", "put key newest"]);
    site.kill(&[1]);
    let line = "--data-dir m1 --name m1 --from file --yes";

    restore(&site, &format!("{line} --use file --peer-urls unix://localhost:29"), 0, "Restored revision 2 ");
    restore(&site, &format!("{line} --use file --wal-dir log"), 0, "The restore discards");
    restore(&site, &format!("{line} --wal-dir log"), 1, "rolled back on purpose");
    for _ in 0..2 {
        restore(
            &site,
            &format!("{line} --use m1 --wal-dir log --peer-urls unix://localhost:21"),
            0,
            "Restored revision 3 ",
        );
    }

    site.start(1, "--wal-dir log");
    site.until("get key @1", 0, "newest");
    site.expect("member list @1", 0, "unix://localhost:21");
}

#[test]
fn outvoted_data_is_restored_only_by_name() {
    let mut site = Site::new(1, "");
    site.prepare(&["put key 1", "put key 2", "snapshot save file"]);
    site.kill(&[1]);
    fs::write(site.dir().join("m1/member/differs"), "").unwrap();

    restore(&site, "--data-dir m1 --from file --yes", 1, "data differs from the majority");
    restore(&site, "--data-dir m1 --from file --yes", 1, "agrees with doubtful data");
    restore(&site, "--data-dir m1 --from file --yes --use m1", 0, "Restored revision 3 ");
}

#[test]
fn a_copy_is_made_beside_the_original_and_inherits_nothing() {
    let mut site = Site::new(1, "");
    site.prepare(&["put key 1"]);
    site.kill(&[1]);
    restore(&site, "--data-dir m1 --use m1 --yes", 0, "as the new cluster");
    site.start(1, "");
    site.prepare(&["put key 2", "snapshot save file"]);

    let line = "--data-dir copy --from file --name m1 --yes";
    restore(&site, line, 1, "quorate restore --copy");
    restore(&site, &format!("{line} --copy"), 128, "its own --peer-urls");
    let said =
        restore(&site, &format!("{line} --copy --peer-urls unix://localhost:22"), 0, "as the new cluster");
    assert!(!said.contains("localhost:11"), "{said}");
    assert_eq!(fs::read(site.dir().join("copy/member/recovered-at")).unwrap(), b"");

    // A record in the database would reach the files at the next restore.
    restore(&site, "--data-dir copy --use copy --yes", 0, "as the new cluster");
    assert_eq!(fs::read_to_string(site.dir().join("copy/member/recovered-from")).unwrap().lines().count(), 1);
}

#[test]
fn a_member_is_not_passed_over_for_a_snapshot_that_compaction_has_emptied() {
    let mut site = Site::new(1, "");
    site.prepare(&["put gone 1", "snapshot save early"]);
    keep_as(&mut site, "survivor");
    site.start(1, "");
    site.prepare(&[
        "put hot 1",
        "del hot",
        "put hot 2",
        "put hot 3",
        "compaction 5 --physical",
        "snapshot save file",
    ]);
    keep_as(&mut site, "other");

    restore(
        &site,
        "--data-dir survivor --from file --yes",
        1,
        "--use file\n      The restored data lacks 1 write of survivor",
    );
    restore(
        &site,
        "--data-dir m1 --name m1 --from other --from early --yes",
        0,
        "The restored data lacks 1 write of early",
    );
    site.start(1, "");
    site.until("get hot @1", 0, "hot");
    restore(&site, &format!("--data-dir survivor {JOIN}"), 0, "The restored data lacks 1 write of survivor");
}

/// Renews a key until the revision `last`, and compacts there.
fn beat(site: &Site, count: usize, last: i64) {
    site.prepare(&vec!["put heartbeat alive"; count]);
    site.prepare(&[&format!("compaction {last} --physical")]);
}

#[test]
fn a_lossless_restore_and_join_warn_of_no_loss() {
    let mut site = Site::new(1, "");
    site.prepare(&["put heartbeat 1", "put gone 1", "snapshot save night", "del gone", "put heartbeat 2"]);
    copy_as(&mut site, "behind");
    beat(&site, 3, 8);
    site.prepare(&["snapshot save latest"]);
    keep_as(&mut site, "survivor");

    let line = "--data-dir m1 --name m1 --from night --from latest --from survivor";
    let mut said = restore(&site, &format!("{line} --dry-run"), 0, "night is older");
    said += &restore(&site, &format!("{line} --yes"), 0, "Restored revision 8 ");
    site.start(1, "");
    site.until("get heartbeat @1", 0, "alive");
    said +=
        &restore(&site, &format!("--data-dir behind {JOIN}"), 0, "1 key that the restored data has changed");
    assert!(["lacks", "discards", "lost"].iter().all(|word| !said.contains(word)), "{said}");
}

#[test]
fn the_longer_log_of_a_file_is_no_proof() {
    let mut site = Site::new(1, "");
    site.prepare(&["put heartbeat 1", "snapshot save night"]);
    copy_as(&mut site, "volume");
    beat(&site, 9, 11);
    site.prepare(&["snapshot save safety"]);
    keep_as(&mut site, "abandoned");
    fs::rename(site.dir().join("volume"), site.dir().join("m1")).unwrap();
    site.start(1, "");
    site.prepare(&["put new 1", "snapshot save present"]);
    keep_as(&mut site, "survivor");

    let line = "--data-dir m1 --name m1 --from safety";
    for mode in ["", "--dry-run"] {
        let said = restore_at_terminal(
            &site,
            &format!("{line} --from present {mode}"),
            1,
            "cannot tell whether one source",
        );
        assert!(said.contains("--use safety\n") && said.contains("--use present\n"), "{said}");
    }
    restore(&site, &format!("{line} --from present"), 1, "cannot tell whether one source");

    let doubt = "To restore it, add --use present";
    restore_at_terminal(&site, &format!("{line} --from present --dry-run --yes"), 0, doubt);
    restore(&site, &format!("{line} --from present --dry-run"), 0, doubt);

    restore(&site, &format!("{line} --from present --yes"), 0, "Restored revision 11 ");
    site.start(1, "");
    site.until("get heartbeat @1", 0, "alive");
    restore(&site, &format!("--data-dir survivor {JOIN}"), 1, "seems to be an earlier state");
}

#[test]
fn a_rollback_covers_a_host_that_has_stopped_earlier() {
    let mut site = Site::new(1, "");
    site.prepare(&["put heartbeat 1", "put config 1", "snapshot save night", "del config"]);
    beat(&site, 2, 6);
    copy_as(&mut site, "first");
    beat(&site, 1, 7);
    site.kill(&[1]);

    restore(
        &site,
        "--data-dir m1 --from night --use night --yes",
        0,
        "The restore discards 4 later revisions",
    );
    site.start(1, "");
    for _ in 0..2 {
        site.until("get config @1", 0, "config");
        let last = site.revision(1) + 1;
        let said = restore(&site, &format!("--data-dir first {JOIN}"), 0, "The restore discards");
        assert!(!said.contains("revision 2 or earlier") && !said.contains("revision 3 or earlier"), "{said}");
        beat(&site, 1, last);
    }
}

#[test]
fn a_quorum_without_the_data_is_shown_as_such() {
    let mut site = Site::new(1, "");
    site.prepare(&["put key 1", "put key 2", "defrag"]);
    keep_as(&mut site, "survivor");
    site.start(1, "");
    site.prepare(&["put heartbeat 1"]);

    let said = restore(&site, "--data-dir survivor --yes", 1, "lacks data of survivor");
    assert!(!said.contains("member replace"), "{said}");
}

#[test]
fn a_dry_run_refuses_a_scheme_or_a_directory_that_cannot_work() {
    let mut site = Site::new(1, "");
    site.prepare(&["put key 1", "snapshot save file"]);
    site.kill(&[1]);
    for line in ["salvage file --output salvaged", "secret new --output secret"] {
        assert_eq!(command("quorate", site.dir(), line).run().code, Some(0));
    }

    let line = "--data-dir new --from salvaged --secret-file secret --peer-urls http://127.0.0.1:1 --dry-run";
    restore(&site, line, 1, "write https://");
    restore(&site, "--data-dir file/new --name m1 --from file --dry-run", 1, "not a directory");
}

#[test]
fn an_earlier_version_of_a_key_proves_another_past() {
    let mut site = Site::new(1, "");
    site.prepare(&["put balance 1", "put balance 2"]);
    keep_as(&mut site, "survivor");
    site.start(1, "");
    site.prepare(&[
        "put balance 1",
        "put hot 1",
        "del hot",
        "put hot 2",
        "compaction 5 --physical",
        "snapshot save file",
    ]);
    site.kill(&[1]);

    restore(&site, "--data-dir survivor --from file --yes", 1, "diverged at revision 3 or earlier");
}

#[test]
fn a_source_that_is_corrected_to_an_older_one_is_not_passed_over() {
    let mut site = Site::new(1, "");
    site.prepare(&["put key 1", "snapshot save old", "put key 2", "snapshot save new"]);
    keep_as(&mut site, "lost");
    let line = "--data-dir m1 --name m1 --yes --from";

    for _ in 0..3 {
        restore(&site, &format!("{line} new"), 0, "Restored revision 3 ");
        restore(&site, &format!("{line} old"), 1, "--use old\n      The restore discards");
    }
    restore(&site, &format!("{line} old --use old"), 0, "Restored revision 2 ");
}

/// Saves the snapshot `early` of a single member, and then adds `m2` with these flags.
fn grown(flags: &str) -> Site {
    let mut site = Site::electing(1, "--strict-reconfig-check=false");
    site.prepare(&["put key 1", "snapshot save early"]);
    site.expect(&format!("member add m2 --peer-urls unix://localhost:22 {flags} @1"), 0, "added");

    site.member(2).initial_cluster.push("m2=unix://localhost:22".into());
    site.start(2, "--initial-cluster-state=existing");
    site.until("get key --consistency s @2", 0, "key");
    site
}

#[test]
fn a_quorum_that_the_snapshot_does_not_know_is_found_by_the_settings() {
    let mut site = grown("");
    site.kill(&[1, 2]);
    site.start(2, "--force-new-cluster");
    site.until("put key 2 @2", 0, "OK");
    fs::write(site.dir().join("settings"), "initial-cluster: m1=unix://localhost:21,m2=unix://localhost:22")
        .unwrap();

    let line = "--data-dir new --name m1 --from early --config-file settings --yes";
    restore(&site, line, 1, "quorate restore --copy");
    restore(&site, &format!("{line} --endpoints unix://localhost:12"), 1, "still has a quorum");
    restore(&site, &format!("{line} --force --dry-run"), 0, "nothing was changed");
    site.kill(&[2]);
    restore(&site, line, 0, "as the new cluster");
}

#[test]
fn a_member_that_the_snapshot_does_not_know_is_found_by_a_survivor() {
    let site = grown("--learner");
    site.expect("member add absent --peer-urls unix://localhost:23 @1", 0, "added");
    site.until("restore --data-dir new --dry-run @1", 1, "a member runs at unix://localhost:22");

    let line = "--data-dir new --peer-urls unix://localhost:24 --from early --use early --yes";
    restore(&site, line, 1, "a member runs at unix://localhost:22");
}

#[test]
fn a_database_without_a_log_stays_out_of_a_restored_cluster() {
    let auto = "--initial-cluster-state auto";
    let mut site = Site::new(3, auto);
    site.prepare(&["put key precious", "defrag @2"]);
    site.kill(&[1, 2, 3]);
    fs::remove_dir_all(site.dir().join("m2/member/wal")).unwrap();

    restore(&site, "--data-dir m1 --yes", 0, "becomes the only member");
    site.start(1, auto);
    site.start(2, auto);
    site.member(2).wait_for_log("has a database without a WAL").unwrap();
    assert!(!site.dir().join("m2/aside").exists());

    // Damage blocks nothing, but a salvage may still want the file.
    site.kill(&[2]);
    fs::write(site.dir().join("m2/member/snap/db"), [1; 9000]).unwrap();
    site.start(2, auto);
    site.member(2).wait_for_log("moved aside a database").unwrap();
    assert!(site.dir().join("m2/aside/1/member/snap/db").exists());
}

#[test]
fn the_data_of_a_member_that_a_forced_cluster_has_removed_stays() {
    let auto = "--initial-cluster-state auto";
    let mut site = Site::new(3, auto);
    site.prepare(&["put key precious", "defrag @2", "defrag @3"]);
    site.kill(&[1, 2, 3]);

    // A ticket from an earlier wait does not let a host found a cluster over its database.
    fs::remove_dir_all(site.dir().join("m3/member/wal")).unwrap();
    fs::write(site.dir().join("m3/newcomer.json"), "{}").unwrap();
    site.start(3, auto);
    site.member(3).wait_for_log("has seen a cluster").unwrap();
    site.kill(&[3]);

    site.start(1, &format!("{auto} --force-new-cluster"));
    site.start(2, auto);
    site.member(2).wait_for_log("set this member's data aside").unwrap();
    site.until("get key --consistency s @2", 0, "precious");
    assert!(site.dir().join("m2/aside/1/member/snap/db").exists());
}

#[test]
fn a_second_restore_on_an_empty_disk_begins_above_the_first() {
    let mut site = Site::new(1, "");
    site.prepare(&["put key 1", "snapshot save file"]);

    let mut seen = site.revision(1);
    for _ in 0..2 {
        site.kill(&[1]);
        fs::remove_dir_all(site.dir().join("m1")).unwrap();
        restore(&site, "--data-dir m1 --name m1 --from file --yes", 0, "Restored revision 2 ");
        site.start(1, "");
        assert!((seen + 1..1 << 53).contains(&site.revision(1)));

        site.prepare(&["put key 2"]);
        seen = site.revision(1);
    }
}

#[test]
fn a_directory_on_which_the_member_does_not_start_can_be_restored() {
    let mut site = Site::new(1, "");
    site.prepare(&["put key precious", "defrag"]);
    site.kill(&[1]);

    let segment = site.dir().join("m1/member/wal/0000000000000000-0000000000000000.wal");
    fs::File::options().write(true).open(segment).unwrap().set_len(1 << 20).unwrap();
    assert!(site.fail_to_start(1, "").contains("but once had 64000000"));

    restore(&site, "--data-dir m1 --yes", 0, "partly corrupted, chosen");
    site.start(1, "");
    site.until("get key @1", 0, "precious");
}

#[test]
fn a_join_names_other_users() {
    let mut site = Site::new(1, "--bcrypt-cost 4");
    site.prepare(&["put key 1", "user add leaver:password"]);
    copy_as(&mut site, "survivor");
    site.prepare(&["role add later", "put key 2"]);
    site.kill(&[1]);

    restore(&site, "--data-dir m1 --use m1 --yes", 0, "Restored");
    site.start(1, "");
    site.until("get key @1", 0, "2");
    restore(&site, &format!("--data-dir survivor {JOIN}"), 0, "survivor has other users or roles");
}

#[test]
fn after_a_forced_start_a_watch_beyond_the_revision_is_cancelled() {
    let mut site = Site::new(1, "");
    site.prepare(&["put key 1"]);
    site.kill(&[1]);
    // An earlier restore has left its time.
    fs::write(site.dir().join("m1/member/restored-at"), "1").unwrap();

    for flags in ["--force-new-cluster", ""] {
        site.start(1, flags);
        site.until("get key @1", 0, "1");
        site.expect("watch key --rev 4 @1", 5, "has been compacted");
        site.kill(&[1]);
    }
}

#[test]
fn after_etcdutl_a_watch_beyond_the_revision_is_cancelled() {
    let mut site = Site::new(1, "");
    site.prepare(&["put key 1", "snapshot save file"]);
    site.kill(&[1]);
    fs::remove_dir_all(site.dir().join("m1")).unwrap();
    let urls = "--initial-cluster m1=unix://localhost:21 --initial-advertise-peer-urls unix://localhost:21";
    let line = format!("snapshot restore file --data-dir m1 --name m1 {urls}");
    tools::expect(command("etcdutl", site.dir(), &line).run(), 0, "");

    // A restart within the ten minutes changes nothing.
    for _ in 0..2 {
        site.start(1, "");
        site.until("get key @1", 0, "1");
        site.expect("watch key --rev 4 @1", 5, "has been compacted");
        site.kill(&[1]);
    }

    for (first_start_ms, start) in [(None, 3), (Some("1"), 5)] {
        first_start_ms.inspect(|time| fs::write(site.dir().join("m1/member/restored-at"), time).unwrap());
        site.start(1, "");
        let line = format!("--endpoints=unix://localhost:11 watch key --rev {start} -- touch seen{start}");
        let _watch = command("etcdctl", site.dir(), &line).spawn(Stdio::null(), Stdio::null()).unwrap();

        site.until("get key @1", 0, "key");
        let has = |text: &str| site.endpoint(11).request("GET /metrics").unwrap().text().contains(text);
        wait::until(|| has("mvcc_watcher_total 1\n").then_some(()).ok_or("no watcher")).unwrap();
        (site.revision(1)..start).for_each(|_| site.prepare(&["put key 1"]));
        wait::until(|| fs::metadata(site.dir().join(format!("seen{start}")))).unwrap();
        site.kill(&[1]);
    }
}
