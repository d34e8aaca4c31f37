//! Real members with damaged files: they repair themselves, wait, or exit with the remedy.

use crate::site::Site;
use std::{
    fs,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

const SEGMENT: &str = "member/wal/0000000000000000-0000000000000000.wal";
const DATABASE: &str = "member/snap/db";
const VALUE: &str = "the-value-that-gets-damaged";

/// Starts a cluster in which every member has [`VALUE`] in its log and its database file, and later writes too.
fn filled(size: usize) -> Site {
    let site = Site::electing(size, "");
    site.until(&format!("put key {VALUE} @1"), 0, "OK");
    for n in 1..=size {
        site.until(&format!("put later {n} @{n}"), 0, "OK");
        // A backup waits until the database file has all applied entries.
        site.until(&format!("snapshot save backup-{n} @{n}"), 0, "saved");
    }
    site
}

fn file(site: &Site, n: usize, name: &str) -> PathBuf {
    site.dir().join(format!("m{n}")).join(name)
}

/// Changes the first byte of every copy of [`VALUE`] in the file.
fn spoil(path: &Path) {
    let (file, mut bytes) =
        (fs::File::options().read(true).write(true).open(path).unwrap(), vec![0; 1 << 20]);
    file.read_at(&mut bytes, 0).unwrap();
    let places: Vec<usize> =
        (0..bytes.len()).filter(|at| bytes[*at..].starts_with(VALUE.as_bytes())).collect();
    assert!(!places.is_empty(), "{} lacks the value", path.display());
    places.into_iter().for_each(|at| file.write_all_at(b"X", at as u64).unwrap());
}

/// Starts a member that must exit, and returns its last log line.
fn last_words(site: &Site, n: usize, flags: &str) -> String {
    site.fail_to_start(n, flags).lines().last().unwrap().to_owned()
}

#[test]
fn a_damaged_database_does_not_cost_the_quorum() {
    let mut site = filled(3);
    site.kill(&[2]);
    site.until("put only-on-1-and-3 yes @3", 0, "OK");
    site.kill(&[1, 3]);
    spoil(&file(&site, 3, DATABASE));
    // Only the damaged member has the whole log.
    [2, 3].into_iter().for_each(|n| site.start(n, ""));
    site.until("get only-on-1-and-3 @3", 0, "yes");
    site.expect("get key @3", 0, VALUE);
    assert!(
        file(&site, 3, "member/snap/damaged/db").exists() && !file(&site, 3, "member/wal/damaged").exists()
    );
}

#[test]
fn a_damaged_log_waits_for_a_majority_and_keeps_its_files() {
    let mut site = filled(3);
    site.kill(&[3]);
    spoil(&file(&site, 3, SEGMENT));
    site.kill(&[2]);
    site.start(3, "");
    site.until(
        "member list -w table --consistency s @1",
        0,
        "log damaged, waiting for a majority without it",
    );
    assert!(file(&site, 3, "member/damaged.json").exists() && !file(&site, 3, "member/wal/damaged").exists());
    site.start(2, "");
    site.until("get key @3", 0, VALUE);
    assert!(file(&site, 3, "member/wal/damaged").exists() && !file(&site, 3, "member/damaged.json").exists());
    // The repaired member votes again.
    site.kill(&[1]);
    site.until("put after yes @3", 0, "OK");
}

#[test]
fn a_member_without_its_log_asks_who_it_is_until_it_has_been_repaired_too_often() {
    let mut site = filled(3);
    site.kill(&[3]);
    fs::remove_dir_all(file(&site, 3, "member/wal")).unwrap();
    assert!(last_words(&site, 3, "--quorate-repair=false").contains("etcdctl member replace"));
    site.start(3, "");
    site.until("get key @3", 0, VALUE);
    site.kill(&[3]);
    fs::write(file(&site, 3, SEGMENT), "not a log, but long enough for a frame").unwrap();
    assert!(last_words(&site, 3, "--quorate-repairs-per-hour=1").contains("its disk is probably failing"));
}

#[test]
fn a_sole_member_names_the_place_and_the_remedy() {
    let mut site = filled(1);
    site.kill(&[1]);
    spoil(&file(&site, 1, SEGMENT));
    let line = last_words(&site, 1, "");
    assert!(line.contains("0000.wal' at position") && line.contains("etcdutl snapshot restore"), "{line}");
    fs::remove_dir_all(file(&site, 1, "member/wal")).unwrap();
    assert!(last_words(&site, 1, "").contains("there is no log"));
    assert!(!file(&site, 1, "member/damaged.json").exists() && file(&site, 1, DATABASE).exists());
}
