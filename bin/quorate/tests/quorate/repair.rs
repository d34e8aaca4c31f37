//! Real members with damaged files: they repair themselves, wait, or exit with the remedy.

use crate::cluster::Cluster;
use std::{
    fs,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

const SEGMENT: &str = "member/wal/0000000000000000-0000000000000000.wal";
const DATABASE: &str = "member/snap/db";
const VALUE: &str = "the-value-that-gets-damaged";

/// Starts a cluster in which every member has [`VALUE`] in its log and its database file, and later writes too.
fn filled(size: usize) -> Cluster {
    let cluster = Cluster::new(size, "");
    cluster.expect(&format!("put key {VALUE} @1"), 0, "OK");
    for n in 1..=size {
        cluster.expect(&format!("put later {n} @{n}"), 0, "OK");
        // A backup waits until the database file has all applied entries.
        cluster.expect(&format!("snapshot save backup-{n} @{n}"), 0, "saved");
    }
    cluster
}

fn file(cluster: &Cluster, n: usize, name: &str) -> PathBuf {
    cluster.dir().join(format!("m{n}")).join(name)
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
fn last_words(cluster: &Cluster, n: usize, flags: &str) -> String {
    cluster.fail_to_start(n, flags).lines().last().unwrap().to_owned()
}

#[test]
fn a_damaged_database_does_not_cost_the_quorum() {
    let mut cluster = filled(3);
    cluster.kill(&[2]);
    cluster.until("put only-on-1-and-3 yes @3", 0, "OK");
    cluster.kill(&[1, 3]);
    spoil(&file(&cluster, 3, DATABASE));
    // Only the damaged member has the whole log.
    [2, 3].into_iter().for_each(|n| cluster.start(n, ""));
    cluster.until("get only-on-1-and-3 @3", 0, "yes");
    cluster.expect("get key @3", 0, VALUE);
    assert!(
        file(&cluster, 3, "member/snap/damaged/db").exists()
            && !file(&cluster, 3, "member/wal/damaged").exists()
    );
}

#[test]
fn a_damaged_log_waits_for_a_majority_and_keeps_its_files() {
    let mut cluster = filled(3);
    cluster.kill(&[3]);
    spoil(&file(&cluster, 3, SEGMENT));
    cluster.kill(&[2]);
    cluster.start(3, "");
    cluster.until(
        "member list -w table --consistency s @1",
        0,
        "log damaged, waiting for a majority without it",
    );
    assert!(
        file(&cluster, 3, "member/damaged.json").exists()
            && !file(&cluster, 3, "member/wal/damaged").exists()
    );
    cluster.start(2, "");
    cluster.until("get key @3", 0, VALUE);
    assert!(
        file(&cluster, 3, "member/wal/damaged").exists()
            && !file(&cluster, 3, "member/damaged.json").exists()
    );
    // The repaired member votes again.
    cluster.kill(&[1]);
    cluster.until("put after yes @3", 0, "OK");
}

#[test]
fn a_member_without_its_log_asks_who_it_is_until_it_has_been_repaired_too_often() {
    let mut cluster = filled(3);
    cluster.kill(&[3]);
    fs::remove_dir_all(file(&cluster, 3, "member/wal")).unwrap();
    assert!(last_words(&cluster, 3, "--quorate-repair=false").contains("etcdctl member replace"));
    cluster.start(3, "");
    cluster.until("get key @3", 0, VALUE);
    cluster.kill(&[3]);
    fs::write(file(&cluster, 3, SEGMENT), "not a log, but long enough for a frame").unwrap();
    assert!(last_words(&cluster, 3, "--quorate-repairs-per-hour=1").contains("its disk is probably failing"));
}

#[test]
fn a_sole_member_names_the_place_and_the_remedy() {
    let mut cluster = filled(1);
    cluster.kill(&[1]);
    spoil(&file(&cluster, 1, SEGMENT));
    let line = last_words(&cluster, 1, "");
    assert!(line.contains("0000.wal' at position") && line.contains("etcdutl snapshot restore"), "{line}");
    fs::remove_dir_all(file(&cluster, 1, "member/wal")).unwrap();
    assert!(last_words(&cluster, 1, "").contains("there is no log"));
    assert!(!file(&cluster, 1, "member/damaged.json").exists() && file(&cluster, 1, DATABASE).exists());
}
