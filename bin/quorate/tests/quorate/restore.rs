//! `quorate restore` with files and directories. `tests/backup/disasters.py` has backups and whole clusters.

use crate::{command, site::Site};
use std::fs;

#[track_caller]
fn restore(site: &Site, line: &str, code: i32, part: &str) -> String {
    let finished = command("quorate", site.dir(), &format!("restore {line}")).run();
    let text = finished.stdout + &finished.stderr;
    assert!(finished.code == Some(code) && text.contains(part), "{line}: {:?}\n{text}", finished.code);
    text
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
    restore(&site, &format!("{line} --yes"), 0, "goes on at revision 1000000002");
    let table = restore(&site, &format!("{line} --yes"), 0, "restored already");
    let own = table.lines().find(|row| row.starts_with("m1 ")).unwrap();
    assert_eq!(own.split_whitespace().collect::<Vec<_>>()[3..5], ["2", "1"], "the revision and the keys");
    site.start(1, "");
    site.until("role get late @1", 0, "late");
}

#[test]
fn a_salvaged_snapshot_is_a_source() {
    let mut site = Site::new(1, "");
    site.prepare(&["put key precious", "snapshot save file"]);
    site.kill(&[1]);
    fs::rename(site.dir().join("m1"), site.dir().join("whole")).unwrap();
    assert_eq!(command("quorate", site.dir(), "salvage file --output salvaged").run().code, Some(0));
    let line = "--data-dir m1 --from salvaged --yes --peer-urls";
    restore(&site, &format!("{line} http://0.0.0.0:2380"), 128, "of no use to other hosts");
    restore(&site, &format!("{line} unix://localhost:21"), 0, "If it was salvaged");
    site.start(1, "");
    site.until("get key @1", 0, "precious");
    let join =
        "--data-dir whole --join --dry-run --peer-urls unix://localhost:22 --endpoints unix://localhost:11";
    restore(&site, join, 1, "than what was restored");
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
    restore(&site, "--data-dir m1 --from backup --yes", 1, "different pasts");
    let said =
        restore(&site, "--data-dir m1 --from backup --use backup --yes", 0, "You give up other data in m1");
    let aside =
        said.split_whitespace().find(|word| word.starts_with("m1/aside/")).unwrap().trim_end_matches('.');
    restore(&site, &format!("--data-dir x --name m1 --from {aside} --dry-run"), 0, "after revision 3");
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
    restore(&site, &format!("{all} --once a --on m1"), 0, "this request is settled");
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
