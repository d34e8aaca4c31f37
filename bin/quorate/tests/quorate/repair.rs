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
    let file = fs::File::options().read(true).write(true).open(path).unwrap();
    let mut bytes = vec![0; 1 << 20];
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
    site.kill(&[3]);
    site.start(3, "");
    site.until("get key @3", 0, VALUE);
    assert!(site.member(3).metrics().unwrap().value("quorate_last_repair_timestamp_seconds") > Some(0.0));
    assert!(
        file(&site, 3, "member/snap/damaged/db").exists() && !file(&site, 3, "member/wal/damaged").exists()
    );
}

/// The scrub runs on a lowered thread.
#[test]
fn a_member_that_restarts_itself_keeps_its_priority_and_its_signals() {
    let mut site = filled(3);
    site.kill(&[3]);
    site.start(3, "--quorate-scrub-interval=1s");
    site.until("get key @3", 0, VALUE);
    let stat = format!("/proc/{}/stat", site.member(3).pid().unwrap());
    let niceness = || fs::read_to_string(&stat).unwrap().split(' ').nth(18).unwrap().to_owned();
    let before = niceness();

    let status = stat.replace("stat", "status");
    let masks = || {
        let is_mask = |line: &&str| line.starts_with("SigBlk") || line.starts_with("SigIgn");
        fs::read_to_string(&status).unwrap().lines().filter(is_mask).collect::<String>()
    };
    let masks_before = masks();

    spoil(&file(&site, 3, DATABASE));
    site.member(3).wait_for_log("found damage").unwrap();
    let is_repaired = |member: &kit::Member| {
        let time = member.metrics().ok().and_then(|page| page.value("quorate_last_repair_timestamp_seconds"));
        time.filter(|time| *time > 0.0).ok_or("it is not repaired")
    };
    site.member(3).wait_for(is_repaired).unwrap();
    assert_eq!(niceness(), before);
    assert_eq!(masks(), masks_before);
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
        "WAL corrupted, waiting for a majority without it",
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
    assert!(last_words(&site, 3, "--quorate-repair=false").contains("quorate member replace"));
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
    assert!(line.contains("0000.wal' at position") && line.contains("quorate restore"), "{line}");
    fs::remove_dir_all(file(&site, 1, "member/wal")).unwrap();
    assert!(last_words(&site, 1, "").contains("there is no WAL"));
    assert!(!file(&site, 1, "member/damaged.json").exists() && file(&site, 1, DATABASE).exists());
}

#[test]
fn an_emptied_member_refills_itself_if_its_cluster_is_said_to_exist() {
    let mut site = filled(3);
    site.kill(&[3]);
    fs::remove_dir_all(site.dir().join("m3")).unwrap();
    assert!(site.fail_to_start(3, "").contains("--initial-cluster-state=existing to resync it"));
    site.start(3, "--initial-cluster-state=existing");
    site.until("get key @3", 0, VALUE);
    site.kill(&[1]);
    site.until("put after yes @3", 0, "OK");
}

#[test]
fn a_root_password_in_a_variable_does_not_hold_up_a_repair() {
    let mut site = filled(3);
    site.prepare(&["user add root:pw", "auth enable"]);
    site.kill(&[3]);
    fs::remove_dir_all(site.dir().join("m3")).unwrap();
    site.member(3).environment.push(("ETCD_ROOT_PASSWORD".into(), "pw".into()));
    site.start(3, "--initial-cluster-state=existing");
    site.until("get key --user root:pw @3", 0, VALUE);
}

#[test]
fn an_emptied_or_restored_first_member_stops_and_goes_on_as_its_last_words_say() {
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
        assert!(last_words(&site, 1, "").contains("bootstrapped a cluster of its own"), "{start} start");
    }
    fs::remove_dir_all(site.dir().join("m1")).unwrap();
    join(&mut site, 1, &members);

    // Restored data is refused only while the others run.
    site.until("put key changed @1", 0, "OK");
    site.kill(&[1]);
    fs::remove_dir_all(site.dir().join("m1")).unwrap();
    let flags = "--name m1 --data-dir m1 --initial-advertise-peer-urls unix://localhost:21";
    site.expect(&format!("snapshot restore backup-1 {flags} --initial-cluster {}", members[0]), 0, "");
    assert!(last_words(&site, 1, "").contains("To use the backup, stop the other members"));
    site.kill(&[2, 3]);
    site.start(1, "");
    site.until("get key @1", 0, VALUE);
    assert!(!file(&site, 1, "member/stray").exists());
}

#[test]
fn the_data_of_a_newer_release_is_left_alone() {
    let mut site = filled(3);
    site.kill(&[3]);
    let mut store =
        bolt::Store::open(Arc::new(RealDisk), &file(&site, 3, DATABASE), bolt::Options::default()).unwrap();
    let mut tx = store.begin();
    tx.put(b"meta", b"storageVersion", b"3.8.0").unwrap();
    tx.commit().unwrap();
    drop(store);
    // A record of the newer release looks like damage.
    spoil(&file(&site, 3, SEGMENT));
    let contents = || [DATABASE, SEGMENT].map(|name| fs::read(file(&site, 3, name)).unwrap());
    let before = contents();
    let line = last_words(&site, 3, "");
    assert!(line.contains("3.8"), "{line}");
    assert_eq!(contents(), before);
    assert!(!file(&site, 3, "member/damaged.json").exists());
}

#[test]
fn a_volume_that_is_not_mounted_starts_no_repair() {
    let flags = "--wal-dir wal# --snapshot-count 1";
    let mut site = Site::electing(3, flags);
    kit::wait::until(|| {
        site.until(&format!("put key {VALUE} @3"), 0, "OK");
        site.member(3).logged_from(0).contains("saved snapshot").then_some(()).ok_or("no snapshot".to_owned())
    })
    .unwrap();
    site.until("put later 1 @3", 0, "OK");
    site.kill(&[3]);
    for volume in ["wal3", "m3"] {
        let [mounted, away] = [volume, "away"].map(|name| site.dir().join(name));
        fs::rename(&mounted, &away).unwrap();
        fs::create_dir(&mounted).unwrap();
        assert!(last_words(&site, 3, flags).contains("Mount its volume"), "{volume}");
        fs::remove_dir_all(&mounted).unwrap();
        fs::rename(&away, &mounted).unwrap();
    }
    site.start(3, flags);
    site.until("get key @3", 0, VALUE);
    assert!(!file(&site, 3, "member/repairs").exists());
}

#[test]
fn a_second_forced_start_acts_only_if_the_one_other_voter_is_gone() {
    let mut site = filled(2);
    site.kill(&[1, 2]);
    fs::remove_dir_all(site.dir().join("m2")).unwrap();
    site.start(1, "--force-new-cluster");
    site.until("member add m2 --peer-urls=unix://localhost:22 @1", 0, "added");
    site.start(2, "--initial-cluster-state=existing");
    site.until("put both yes @2", 0, "OK");
    for (killed, members) in [(&[1][..], 2), (&[1, 2], 1)] {
        site.kill(killed);
        site.start(1, "--force-new-cluster");
        site.until("put again yes @1", 0, "OK");
        assert_eq!(site.until("member list @1", 0, "m1").matches("started").count(), members);
    }
}

#[test]
fn a_damaged_copy_is_salvaged_and_restored_by_the_commands_of_etcd_3_5() {
    let mut site = Site::new(1, "--bcrypt-cost=4");
    // Each of these values gets a page of its own.
    for (key, value) in [("a", "a"), ("lost", VALUE), ("b", "b"), ("deleted", "d")] {
        site.expect(&format!("put {key} {value}{} @1", "x".repeat(20_000)), 0, "OK");
    }
    site.prepare(&[
        "del deleted",
        "user add root:secret",
        "auth enable",
        "snapshot save copy --user root:secret",
    ]);
    site.kill(&[1]);
    fs::remove_dir_all(site.dir().join("m1")).unwrap();
    spoil(&site.dir().join("copy"));
    site.expect("snapshot status copy", 1, "quorate salvage");
    site.expect("snapshot restore copy --skip-hash-check", 1, "quorate salvage");

    let salvage = |line: &str| crate::command("quorate", site.dir(), &format!("salvage {line}")).run();
    assert!(salvage("copy --output copy").stderr.contains("does not exist yet"));
    assert!(salvage("m1.log --output new").stderr.contains("no intact page"));
    assert!(salvage("copy --output new --revision 7").stderr.contains("from 1 to 6"));
    let report = salvage("copy --output new").stdout;
    assert!(
        report.contains("revision 6: 2 keys, 0 leases, 1 user") && report.contains("writes at revision 3."),
        "{report}"
    );
    assert!(site.expect("snapshot status new -w json", 0, r#""revision":6"#).contains("Deprecated"));
    let member = "--name m1 --initial-cluster m1=unix://localhost:21 --initial-advertise-peer-urls unix://localhost:21";
    site.expect(&format!("snapshot restore new --data-dir m1 {member}"), 0, "restored snapshot");
    site.start(1, "");
    site.until("get a z --keys-only --user root:secret @1", 0, "a\n\nb\n");
    site.expect("get a @1", 1, "user name is empty");
}
