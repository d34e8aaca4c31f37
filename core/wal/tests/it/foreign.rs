//! Directories that also hold other people's files, or that are links.

use crate::*;
use disk::sim::{Crash, Fault, FaultOn, SimDisk};
use std::io::ErrorKind;
use wal::{Wal, move_segments, purge, segment_names, snap};

const SEGMENT_BYTES: u64 = 4096;

fn name(number: u64, suffix: &str) -> String {
    format!("{number:016x}-{number:016x}.{suffix}")
}

/// Returns a disk with the durable directory `d`, which holds empty files with these names.
fn disk_with(names: &[String]) -> SimDisk {
    let disk = SimDisk::new();
    let dir = Path::new("d");
    disk.create_dir_all(dir).unwrap();
    names.iter().for_each(|name| write(&disk, &dir.join(name), b""));
    disk.sync_dir(Path::new(".")).unwrap();
    disk.sync_dir(dir).unwrap();
    disk
}

/// A disk on which some files belong to root: they cannot be opened, but they can be removed.
fn root_owns(disk: SimDisk, names: Vec<String>) -> impl Disk {
    disk.opening_with(move |disk, path, mode| {
        let is_denied = names.iter().any(|name| path.ends_with(name));
        if is_denied { Err(ErrorKind::PermissionDenied.into()) } else { disk.open(path, mode) }
    })
}

#[test]
fn a_new_log_keeps_a_link_and_all_other_files() {
    let temporary = scratch();
    let top = temporary.path();
    let link = top.join("link");
    let others = ["ssd/postgres/table", "ssd/0-other.wal", "link.tmp/notes"].map(|name| top.join(name));
    for path in &others {
        RealDisk.create_dir_all(path.parent().unwrap()).unwrap();
        write(&RealDisk, path, b"precious");
    }
    std::os::unix::fs::symlink("ssd", &link).unwrap();
    drop(Wal::create_sized(real(), &link, &metadata(), SEGMENT_BYTES).unwrap());
    let _open = Wal::open_sized(real(), &link, &snapshot(0, 0), SEGMENT_BYTES).unwrap();
    assert_eq!(purge(&RealDisk, &link, "wal", 0).unwrap(), [""; 0]);
    assert_eq!(segment_names(&RealDisk, &top.join("ssd")).unwrap(), [name(0, "wal")]);
    move_segments(&RealDisk, &link, &link.join("old")).unwrap();
    assert_eq!(RealDisk.list(&link).unwrap(), ["0-other.wal", "old", "postgres"]);
    assert!(link.is_symlink());
    others.iter().for_each(|path| assert_eq!(read(&RealDisk, path), b"precious"));
}

#[test]
fn an_interrupted_move_leaves_the_end_of_the_log_and_can_be_completed() {
    let names = [0, 1, 2].map(|number| name(number, "wal"));
    let disk = disk_with(&names);
    let from = Path::new("d");
    let to = Path::new("d/old");
    disk.record_crash_points(100);
    move_segments(&disk, from, to).unwrap();
    for (_, point) in disk.take_crash_points() {
        for seed in 0..10 {
            let left = point.fork();
            left.crash(Crash::Torn { seed });
            assert!(names.ends_with(&segment_names(&left, from).unwrap()));
            move_segments(&left, from, to).unwrap();
            left.crash(Crash::DropUnsynced);
            assert_eq!(segment_names(&left, to).unwrap(), names);
        }
    }
}

#[test]
fn snapshots_of_root_are_purged_and_other_entries_stay() {
    let names = [name(1, "snap"), name(2, "snap"), name(3, "snap"), "0-backup.snap".into(), "zsnap".into()];
    let disk = root_owns(disk_with(&names), vec![name(1, "snap")]);
    let dir = Path::new("d");
    disk.create_dir_all(&dir.join(name(0, "snap"))).unwrap();
    assert_eq!(purge(&disk, dir, "snap", 1).unwrap(), names[..2]);
}

#[test]
fn a_segment_of_root_is_purged_once_a_later_one_is_released() {
    let names = [0, 1, 2].map(|number| name(number, "wal"));
    let disk = root_owns(disk_with(&names), vec![name(0, "wal")]);
    let dir = Path::new("d");
    let in_use = disk.open(&dir.join(&names[1]), OpenMode::ReadWrite).unwrap();
    assert!(in_use.try_lock(disk::LockKind::OpenFileDescription).unwrap());
    assert_eq!(purge(&disk, dir, "wal", 1).unwrap(), [""; 0]);
    drop(in_use);
    assert_eq!(purge(&disk, dir, "wal", 1).unwrap(), names[..2]);
}

#[test]
fn a_segment_that_cannot_be_removed_ends_the_purge_without_a_gap() {
    let disk = disk_with(&[0, 1, 2].map(|number| name(number, "wal")));
    disk.inject(Fault { on: FaultOn::Name, after: 0, error: ErrorKind::PermissionDenied, lasting: false });
    assert_eq!(purge(&disk, Path::new("d"), "wal", 1).unwrap(), [""; 0]);
}

#[test]
fn a_snapshot_that_cannot_be_opened_is_not_taken_for_a_broken_one() {
    let names = [name(1, "snap"), "backup.snap".into()];
    let disk = root_owns(disk_with(&names), vec![name(1, "snap")]);
    let dir = Path::new("d");
    assert_eq!(snap::load_newest(&disk, dir, &[snapshot(2, 2)]).unwrap(), None);
    assert!(matches!(snap::load_newest(&disk, dir, &[snapshot(1, 1)]), Err(wal::Error::Io(_))));
    assert_eq!(disk.list(dir).unwrap(), names);
}
