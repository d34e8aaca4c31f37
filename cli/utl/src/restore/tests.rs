//! Tests restoring on a simulated disk, with a power loss or an I/O error at every disk operation.

use data_dir::{DataDir, Layout};
use std::path::Path;
use std::sync::Arc;

use backend::{Bucket, Buffer, Committer, meta, row_key::RowKey};
use bytes::Bytes;
use disk::sim::{Crash, Fault, FaultOn, SimDisk};
use disk::{Disk, OpenMode};
use member::restart::{self, InitialMember, NewCluster, Opened};
use proto::Message as _;
use proto::mvccpb::KeyValue;
use sha2::{Digest, Sha256};
use units::Index;

use super::*;

const CRASH_POINTS_MAX: usize = 1000;
const SEGMENT_BYTES: u64 = 64 << 10;
const ROWS: i64 = 40;

/// Returns a disk that holds only a snapshot file with `ROWS` keys.
fn disk_with_snapshot() -> SimDisk {
    let disk = SimDisk::new();
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let mut backend = Committer::open(shared, Path::new("source"), bolt::Options::default()).unwrap();
    let mut buffer = Buffer::new(backend.reader());
    for main in 2..2 + ROWS {
        let key = Bytes::from(format!("key {main}"));
        let state =
            KeyValue { key, create_revision: main, mod_revision: main, version: 1, ..KeyValue::default() };
        buffer.put_row(RowKey { main, sub: 0, tombstone: false }, state.encode_to_vec().into());
    }
    // Set a storage version of 3.6 or later, so that the member reads the membership from the database. Otherwise it
    // would use the WAL and the raft snapshot, which lacks the members' names.
    buffer.put(Bucket::Meta, Bytes::from_static(meta::STORAGE_VERSION), "3.7.0".into());
    let mut image = backend.commit(&buffer.seal().unwrap()).unwrap().image();
    let file = disk.open(Path::new("saved"), OpenMode::Create).unwrap();
    let bytes = image.read(usize::MAX).unwrap();
    let mut complete = bytes.to_vec();
    while image.remaining() > 0 {
        complete.extend_from_slice(&image.read(usize::MAX).unwrap());
    }
    let checksum = Sha256::digest(&complete);
    complete.extend_from_slice(&checksum);
    file.write_at(&complete, 0).unwrap();
    file.sync_data().unwrap();
    drop(backend);
    disk.remove_file(Path::new("source")).unwrap();
    disk.sync_dir(Path::new("/")).unwrap();
    disk
}

fn plan(wal_dir: &str, bump: i64) -> Restore {
    let member =
        |name: &str| InitialMember { name: name.into(), peer_urls: vec![format!("http://{name}:1")] };
    Restore {
        snapshot: "saved".into(),
        verify_checksum: true,
        data_dir: "data".into(),
        wal_dir: wal_dir.into(),
        cluster: NewCluster {
            token: "token".into(),
            name: "b".into(),
            members: vec![member("a"), member("b"), member("c")],
        },
        bump,
        segment_bytes: SEGMENT_BYTES,
    }
}

fn open(disk: &SimDisk, wal_dir: &str) -> Result<Opened, restart::Error> {
    let layout =
        Layout { wal_dir: wal_dir.into(), snap_dir: "data/member/snap".into(), segment_bytes: SEGMENT_BYTES };
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    restart::open(&DataDir::new(&disk, &layout), bolt::Options::default(), state::Options::default(), None)
}

fn assert_restored(opened: &Opened, revision: i64) {
    let names: Vec<&str> = opened.state.members().iter().map(|m| m.attributes.name.as_str()).collect();
    assert_eq!(names.len(), 3);
    assert_eq!(opened.state.revision(), revision);
    assert_eq!(
        (opened.state.consistent_index(), opened.log.index, opened.log.entries.len()),
        (Index(3), Index(3), 0)
    );
    let this = opened.state.members().get(opened.member_id).unwrap();
    assert_eq!(this.attributes.name, "b");
}

#[test]
fn a_member_starts_from_a_restored_directory() {
    for (bump, revision) in [(0, ROWS + 1), (1000, ROWS + 1001)] {
        let disk = disk_with_snapshot();
        let shared: Arc<dyn Disk> = Arc::new(disk.clone());
        plan("data/member/wal", bump).run(&shared).unwrap();
        let opened = open(&disk, "data/member/wal").unwrap();
        assert_restored(&opened, revision);
        let compacted = if bump == 0 { -1 } else { revision };
        assert_eq!(opened.state.mvcc().compact_revision(), compacted);
    }
}

/// After a power loss at any point, a member that finds a WAL also finds all the data.
#[test]
fn a_crash_never_leaves_a_partial_member() {
    for wal_dir in ["data/member/wal", "log"] {
        let disk = disk_with_snapshot();
        disk.record_crash_points(CRASH_POINTS_MAX);
        let shared: Arc<dyn Disk> = Arc::new(disk.clone());
        plan(wal_dir, 0).run(&shared).unwrap();
        let mut points = disk.take_crash_points();
        assert!(points.len() < CRASH_POINTS_MAX);
        points.push((disk.changes(), disk.fork()));
        let last = points.len() - 1;
        let mut complete = 0;
        for (at, (_, point)) in points.into_iter().enumerate() {
            for crash in [Crash::DropUnsynced, Crash::KeepUnsynced, Crash::Torn { seed: at as u64 }] {
                let disk = point.fork();
                disk.crash(crash);
                let has_wal = wal::Wal::exists(&disk, Path::new(wal_dir)).unwrap();
                match open(&disk, wal_dir) {
                    Ok(opened) => {
                        assert_restored(&opened, ROWS + 1);
                        complete += 1;
                    }
                    Err(error) => {
                        assert!(!has_wal, "{wal_dir}: a partial member at call {at}, {crash:?}: {error}");
                        assert!(at < last, "{wal_dir}: lost after the end, {crash:?}");
                    }
                }
            }
        }
        assert!(complete >= 3);
    }
}

/// Injects a full disk at each disk operation in turn.
#[test]
fn an_io_error_leaves_no_files_behind() {
    for wal_dir in ["data/member/wal", "log"] {
        let calls = {
            let disk = disk_with_snapshot();
            let before = disk.changes();
            let shared: Arc<dyn Disk> = Arc::new(disk.clone());
            plan(wal_dir, 0).run(&shared).unwrap();
            disk.changes() - before
        };
        for after in 0..calls {
            let disk = disk_with_snapshot();
            let shared: Arc<dyn Disk> = Arc::new(disk.clone());
            let error = std::io::ErrorKind::StorageFull;
            disk.inject(Fault { on: FaultOn::Change, after, error, lasting: false });
            if plan(wal_dir, 0).run(&shared).is_err() {
                let left = |dir| disk.list(Path::new(dir)).unwrap_or_default();
                assert_eq!(left("data"), [""; 0], "{wal_dir}: call {after} of {calls}");
                assert!(left("/").iter().all(|name| name == "data" || name == "saved"), "{:?}", left("/"));
            } else {
                disk.clear_faults();
                disk.crash(Crash::DropUnsynced);
                assert_restored(&open(&disk, wal_dir).unwrap(), ROWS + 1);
            }
        }
    }
}

#[test]
fn a_wrong_checksum_is_reported() {
    let disk = disk_with_snapshot();
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let file = disk.open(Path::new("saved"), OpenMode::ReadWrite).unwrap();
    file.write_at(b"x", 100).unwrap();
    let error = plan("log", 0).run(&shared).unwrap_err();
    assert!(error.starts_with("expected sha256 [") && error.contains("], got ["), "{error}");
    assert_eq!(disk.list(Path::new("data")).unwrap(), [""; 0]);
    assert_eq!(disk.list(Path::new("/")).unwrap(), ["data", "saved"]);
    file.set_len(file.len().unwrap() - 32).unwrap();
    let error = plan("log", 0).run(&shared).unwrap_err();
    assert_eq!(error, "snapshot missing hash but --skip-hash-check=false");
    Restore { verify_checksum: false, ..plan("log", 0) }.run(&shared).unwrap();
}

#[test]
fn only_an_etcd_database_is_restored() {
    // Each case is a file of `zeros` zero bytes. The case 0 is instead a valid bolt file without etcd's buckets.
    for zeros in [0, 100, 4096, 16 << 10, (16 << 10) + 32, 1 << 20] {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::new());
        match zeros {
            0 => drop(bolt::Store::open(disk.clone(), Path::new("saved"), bolt::Options::default()).unwrap()),
            _ => {
                disk.open(Path::new("saved"), OpenMode::Create).unwrap().write_at(&vec![0; zeros], 0).unwrap()
            }
        }
        let error = Restore { verify_checksum: false, ..plan("data/member/wal", 0) }.run(&disk).unwrap_err();
        assert!(error.starts_with("saved is not an etcd database: "), "{error}");
        assert!(disk.list(Path::new("data")).unwrap().is_empty());
    }
}

#[test]
fn a_restore_takes_new_volumes_and_keeps_other_files() {
    for wal_dir in ["data/wal", "log"] {
        let disk = disk_with_snapshot();
        let shared: Arc<dyn Disk> = Arc::new(disk.clone());
        let restore = plan(wal_dir, 0);
        for dir in [Path::new("data/lost+found"), &restore.wal_dir.join("postgres")] {
            disk.create_dir_all(dir).unwrap();
        }
        restore.check(&disk).unwrap();
        Restore { snapshot: "missing".into(), ..plan(wal_dir, 0) }.run(&shared).unwrap_err();
        assert_eq!(disk.list(&restore.wal_dir).unwrap(), ["postgres"]);
        restore.run(&shared).unwrap();
        assert_eq!(
            disk.list(&restore.wal_dir).unwrap(),
            ["0000000000000000-0000000000000000.wal", "postgres"]
        );
        assert_restored(&open(&disk, wal_dir).unwrap(), ROWS + 1);

        assert_eq!(restore.check(&disk).unwrap_err(), "data-dir \"data\" not empty or could not be read");
        let onto_log = Restore { data_dir: "new".into(), ..restore };
        assert_eq!(onto_log.check(&disk).unwrap_err(), format!("wal-dir \"{wal_dir}\" exists"));
    }
}

#[test]
fn a_restore_takes_the_directory_of_a_newcomer() {
    let disk = disk_with_snapshot();
    let restore = plan("data/member/wal", 0);
    disk.create_dir_all(Path::new("data/fixtures")).unwrap();
    restore.check(&disk).unwrap_err();
    disk.open(Path::new("data/newcomer.json"), disk::OpenMode::Create).unwrap();
    restore.check(&disk).unwrap();
    restore.run(&(Arc::new(disk.clone()) as Arc<dyn Disk>)).unwrap();
    assert_restored(&open(&disk, "data/member/wal").unwrap(), ROWS + 1);
    restore.check(&disk).unwrap_err();
}

#[test]
fn a_restore_takes_the_directory_of_a_member_that_refuses_to_bootstrap() {
    let disk = disk_with_snapshot();
    let restore = plan("data/member/wal", 0);
    disk.create_dir_all(Path::new("data/member/snap")).unwrap();
    restore.check(&disk).unwrap_err();

    disk.open(Path::new("data/earlier-cluster"), disk::OpenMode::Create).unwrap();
    restore.check(&disk).unwrap();
    restore.run(&(Arc::new(disk.clone()) as Arc<dyn Disk>)).unwrap();
    assert_eq!(disk.list(Path::new("data")).unwrap(), ["member"]);

    disk.open(Path::new("data/earlier-cluster"), disk::OpenMode::Create).unwrap();
    restore.check(&disk).unwrap_err();
    assert_restored(&open(&disk, "data/member/wal").unwrap(), ROWS + 1);
}

#[test]
fn the_default_wal_directory_may_be_spelled_in_another_way() {
    let disk = disk_with_snapshot();
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    plan("./data/member/wal", 0).run(&shared).unwrap();
    assert_restored(&open(&disk, "data/member/wal").unwrap(), ROWS + 1);
}
