//! A follower reads a log that grows, is purged and is replaced.

use super::{entry, metadata};
use disk::{Disk, sim::SimDisk};
use std::{path::Path, sync::Arc};
use units::Index;
use wal::{Followed, Follower, Record, Wal};

const DIR: &str = "member/wal";

fn create(disk: &Arc<dyn Disk>) -> Wal {
    disk.create_dir_all(Path::new("member")).unwrap();
    Wal::create_sized(disk.clone(), Path::new(DIR), &metadata(), 4096).unwrap()
}

fn append(wal: &mut Wal, indexes: std::ops::RangeInclusive<u64>, filler: u8) {
    for index in indexes {
        wal.append_sync_point();
        wal.append_entry(&entry(1, index, vec![filler; 500]));
        wal.sync().unwrap();
    }
}

fn read(follower: &mut Follower, disk: &Arc<dyn Disk>, bytes_max: usize) -> (Followed, Vec<u64>) {
    let mut records = Vec::new();
    let followed = follower.read(&**disk, Path::new(DIR), bytes_max, &mut records).unwrap();
    let index = |record| if let Record::Entry(entry) = record { entry.index } else { None };
    (followed, records.into_iter().filter_map(index).collect())
}

fn before(disk: &Arc<dyn Disk>, index: u64) -> Option<Follower> {
    Follower::before(&**disk, Path::new(DIR), Index(index)).unwrap()
}

#[test]
fn every_entry_is_returned_once_whatever_the_limit() {
    for bytes_max in [1, 700, 5000, usize::MAX] {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::new());
        let mut wal = create(&disk);
        let mut follower = before(&disk, 1).unwrap();
        let mut seen = Vec::new();
        for first in (1..100).step_by(11) {
            append(&mut wal, first..=first + 10, 1);
            let ends = (0..200).any(|_| {
                let (followed, indexes) = read(&mut follower, &disk, bytes_max);
                seen.extend(indexes);
                followed == Followed::ToEnd
            });
            assert!(ends && seen.iter().copied().eq(1..=first + 10), "{bytes_max}: {seen:?}");
        }
    }
}

#[test]
fn a_purged_place_is_lost() {
    let disk: Arc<dyn Disk> = Arc::new(SimDisk::new());
    let mut wal = create(&disk);
    let mut follower = before(&disk, 1).unwrap();
    read(&mut follower, &disk, usize::MAX);
    append(&mut wal, 1..=40, 1);
    wal.release_to(Index(40)).unwrap();
    assert!(!wal::purge(&*disk, Path::new(DIR), "wal", 2).unwrap().is_empty());
    assert_eq!(read(&mut follower, &disk, usize::MAX), (Followed::Lost, vec![]));
    assert!(before(&disk, 1).is_none());
    assert!(read(&mut before(&disk, 40).unwrap(), &disk, usize::MAX).1.contains(&40));
}

#[test]
fn a_log_of_the_same_shape_is_not_taken_for_the_old_one() {
    for count in 1..20 {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::new());
        append(&mut create(&disk), 1..=count, 1);
        let mut follower = before(&disk, 1).unwrap();
        read(&mut follower, &disk, usize::MAX);
        disk.remove_dir_all(Path::new(DIR)).unwrap();
        assert_eq!(read(&mut follower.clone(), &disk, usize::MAX).0, Followed::Lost);
        // Only the first entry differs.
        let mut wal = create(&disk);
        append(&mut wal, 1..=1, 2);
        append(&mut wal, 2..=30, 1);
        assert_eq!(read(&mut follower, &disk, usize::MAX), (Followed::Lost, vec![]), "{count}");
    }
}
