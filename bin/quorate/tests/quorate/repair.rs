//! Real members with damaged files: they repair themselves, wait, or exit with the remedy.

use crate::site::Site;
use disk::RealDisk;
use std::{
    fs,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::Arc,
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

#[test]
fn an_emptied_member_refills_itself_if_its_cluster_is_said_to_exist() {
    let mut site = filled(3);
    site.kill(&[3]);
    fs::remove_dir_all(site.dir().join("m3")).unwrap();
    assert!(site.fail_to_start(3, "").contains("--initial-cluster-state=existing to refill it"));
    site.start(3, "--initial-cluster-state=existing");
    site.until("get key @3", 0, VALUE);
    site.kill(&[1]);
    site.until("put after yes @3", 0, "OK");
}

#[test]
fn an_emptied_first_member_stops_and_rejoins_as_its_last_words_say() {
    let mut site = filled(1);
    let mut members = vec![site.member(1).entry()];
    let join = |site: &mut Site, n, members: &[String]| {
        site.member(n).initial_cluster = members.to_vec();
        site.start(n, "--initial-cluster-state=existing");
        site.until(&format!("get key @{n}"), 0, VALUE);
    };
    for n in [2, 3] {
        site.until(&format!("member add m{n} --peer-urls=unix://localhost:2{n} @1"), 0, "added");
        members.push(site.member(n).entry());
        join(&mut site, n, &members);
    }
    site.kill(&[1]);
    fs::remove_dir_all(site.dir().join("m1")).unwrap();
    for start in ["first", "second"] {
        assert!(last_words(&site, 1, "").contains("founded a cluster of its own"), "{start} start");
    }
    fs::remove_dir_all(site.dir().join("m1")).unwrap();
    join(&mut site, 1, &members);
}

#[test]
fn the_data_of_a_newer_release_is_left_alone() {
    let mut site = filled(3);
    site.kill(&[3]);
    let mut store =
        bolt::Store::open(Arc::new(RealDisk), &file(&site, 3, DATABASE), bolt::Options::default()).unwrap();
    let mut tx = store.begin();
    tx.put(b"meta", b"storageVersion", b"3.8.0", false).unwrap();
    tx.commit().unwrap();
    drop(store);
    // A record of the newer release looks like damage.
    spoil(&file(&site, 3, SEGMENT));
    let contents = || [DATABASE, SEGMENT].map(|name| fs::read(file(&site, 3, name)).unwrap());
    let before = contents();
    let line = last_words(&site, 3, "");
    assert!(line.contains("3.8"), "{line}");
    assert!(contents() == before && !file(&site, 3, "member/damaged.json").exists());
}
