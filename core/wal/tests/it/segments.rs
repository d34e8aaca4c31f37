//! The life cycle of segments: cutting, locking, releasing and purging.

use super::*;
use disk::LockKind;
use proto::raftpb::HardState;
use units::{Index, MemberId, Term};
use wal::{Error, Wal, purge};

const SEGMENT: u64 = 8192;

/// Creates a log of `count` full segments with five entries each, followed by a segment without entries.
fn full(dir: &Path, count: u64) -> Wal {
    let mut wal = Wal::create_sized(real(), dir, &metadata(), SEGMENT).unwrap();
    for index in 1..=count * 5 {
        wal.append_entry(&entry(1, index, vec![index as u8; 1800]));
        wal.sync().unwrap();
    }
    wal
}

fn names(dir: &Path) -> Vec<String> {
    RealDisk.list(dir).unwrap()
}

fn name(seq: u64, index: u64) -> String {
    format!("{seq:016x}-{index:016x}.wal")
}

#[test]
fn a_new_log_is_preallocated_and_replaces_an_unfinished_one() {
    let temporary = scratch();
    let dir = temporary.path().join("wal");
    let unfinished = dir.join(name(0, 0) + ".tmp");
    RealDisk.create_dir_all(&dir).unwrap();
    write(&RealDisk, &unfinished, b"of a creation that did not end");
    assert!(!Wal::exists(&RealDisk, &dir).unwrap());
    let wal = Wal::create(real(), &dir, &metadata()).unwrap();
    assert!(Wal::exists(&RealDisk, &dir).unwrap());
    assert_eq!(names(&dir), [name(0, 0)]);
    assert!(!RealDisk.exists(&unfinished).unwrap());
    let file = RealDisk.open(&dir.join(name(0, 0)), OpenMode::Read).unwrap();
    assert_eq!(file.len().unwrap(), wal::SEGMENT_BYTES);
    drop(wal);
    let again = Wal::create(real(), &dir, &metadata());
    assert!(
        matches!(again, Err(Error::Io(error)) if error.kind() == std::io::ErrorKind::AlreadyExists),
        "a log is never overwritten"
    );
}

#[test]
fn full_segments_are_cut_at_their_exact_length() {
    let temporary = scratch();
    let dir = temporary.path();
    let wal_dir = dir.join("wal");
    let wal = full(&wal_dir, 3);
    assert_eq!(names(&wal_dir), [name(0, 0), name(1, 6), name(2, 11), name(3, 16)]);
    drop(wal);
    let first = read(&RealDisk, &wal_dir.join(name(0, 0)));
    assert!(first.len() as u64 >= SEGMENT);
    assert!(
        first[first.len() - 8..].iter().any(|byte| *byte != 0),
        "no zero tail, but the last frame's padding"
    );
    let (_, replay) = Wal::open_sized(real(), &wal_dir, &snapshot(0, 0), SEGMENT).unwrap();
    assert_eq!(replay.entries.len(), 15);
    assert_eq!(replay.metadata, metadata());
}

#[test]
fn a_spare_is_removed_by_closing_and_by_the_next_start() {
    let temporary = scratch();
    let dir = temporary.path().join("wal");
    let mut wal = full(&dir, 1);
    wal.reserve_spare();
    assert_eq!(read(&RealDisk, &dir.join("0.tmp")), [0; SEGMENT as usize]);
    wal.close().unwrap();
    assert_eq!(names(&dir).len(), 2);
    ["0.tmp", "1.tmp"].iter().for_each(|spare| write(&RealDisk, &dir.join(spare), b"half zeroed"));
    Wal::open_sized(real(), &dir, &snapshot(0, 0), SEGMENT).unwrap();
    assert_eq!(names(&dir), [name(0, 0), name(1, 6)]);
}

#[test]
fn only_small_writes_zero_ahead_and_only_once_for_a_piece() {
    for (entry_bytes, pieces) in [(10, 0), (10_000, 4), (40_000, 0)] {
        let disk = disk::sim::SimDisk::new();
        let dir = Path::new("wal");
        let mut wal = Wal::create_sized(Arc::new(disk.clone()), dir, &metadata(), 4 << 20).unwrap();
        let entries: Vec<_> = (1..=90).map(|index| entry(1, index, vec![1; entry_bytes])).collect();
        let before = disk.changes();
        for entry in &entries {
            wal.append_entry(entry);
            wal.sync().unwrap();
        }
        assert_eq!(disk.changes() - before, 2 * 90 + pieces, "a write and a sync for {entry_bytes} bytes");
        assert!(Wal::read(&disk, dir, &snapshot(0, 0)).unwrap().entries == entries);
    }
}

#[test]
fn released_segments_are_purged_oldest_first() {
    let temporary = scratch();
    let dir = temporary.path().join("wal");
    let mut wal = full(&dir, 4);
    assert_eq!(purge(&RealDisk, &dir, "wal", 2).unwrap(), [""; 0], "all are locked");
    // Segments begin at entries 0, 6, 11, 16 and 21. The last one that begins below 11 stays locked, so only the first
    // segment can be purged.
    wal.release_to(Index(11)).unwrap();
    assert_eq!(purge(&RealDisk, &dir, "wal", 1).unwrap(), [name(0, 0)]);
    wal.release_to(Index(17)).unwrap();
    assert_eq!(purge(&RealDisk, &dir, "wal", 3).unwrap(), [name(1, 6)], "no more than asked");
    assert_eq!(purge(&RealDisk, &dir, "wal", 0).unwrap(), [name(2, 11)]);
    wal.release_to(Index::MAX).unwrap();
    assert_eq!(purge(&RealDisk, &dir, "wal", 0).unwrap(), [name(3, 16)], "the last is being written");
    wal.append_entry(&entry(1, 21, vec![]));
    wal.append_snapshot(&snapshot(21, 1));
    wal.append_entry(&entry(1, 22, vec![]));
    wal.sync().unwrap();
    drop(wal);
    let beyond = Wal::open_sized(real(), &dir, &snapshot(20, 1), SEGMENT);
    assert!(matches!(beyond, Err(Error::Corrupt(_))), "entry 21 is in the oldest segment that is left");
    let (_, replay) = Wal::open_sized(real(), &dir, &snapshot(21, 1), SEGMENT).unwrap();
    assert_eq!(replay.entries, [entry(1, 22, vec![])]);
}

#[test]
fn a_log_has_one_owner() {
    let temporary = scratch();
    let dir = temporary.path().join("wal");
    let wal = full(&dir, 1);
    assert!(matches!(Wal::open_sized(real(), &dir, &snapshot(0, 0), SEGMENT), Err(Error::Locked(_))));
    let tail = RealDisk.open(&dir.join(name(1, 6)), OpenMode::ReadWrite).unwrap();
    assert!(!tail.try_lock(LockKind::OpenFileDescription).unwrap(), "a new segment is locked too");
    assert_eq!(
        Wal::read(&RealDisk, &dir, &snapshot(0, 0)).unwrap().entries.len(),
        5,
        "reading needs no lock"
    );
    drop(wal);
    drop(tail);
    assert!(Wal::open_sized(real(), &dir, &snapshot(0, 0), SEGMENT).is_ok());
}

#[test]
fn a_snapshot_moves_the_next_segments_name() {
    let temporary = scratch();
    let dir = temporary.path().join("wal");
    let mut wal = full(&dir, 1);
    wal.append_snapshot(&snapshot(1000, 2));
    wal.append_entry(&entry(2, 1001, vec![1; SEGMENT as usize]));
    wal.sync().unwrap();
    drop(wal);
    assert_eq!(names(&dir), [name(0, 0), name(1, 6), name(2, 1002)]);
    let (_, replay) = Wal::open_sized(real(), &dir, &snapshot(1000, 2), SEGMENT).unwrap();
    assert_eq!(replay.entries.len(), 1);
}

/// The snapshot is found however many segments follow it.
#[test]
fn the_newest_snapshot_is_looked_for_from_the_end() {
    let temporary = scratch();
    let dir = temporary.path().join("wal");
    let mut wal = full(&dir, 1);
    assert_eq!(Wal::newest_snapshot(&RealDisk, &dir).unwrap(), Some(snapshot(0, 0)));
    for index in 6..30 {
        if index % 10 == 0 {
            wal.append_snapshot(&snapshot(index - 1, 1));
        }
        wal.append_entry(&entry(1, index, vec![1; 1800]));
        wal.sync().unwrap();
        let valid = Wal::valid_snapshots(&RealDisk, &dir).unwrap();
        assert_eq!(Wal::newest_snapshot(&RealDisk, &dir).unwrap().as_ref(), valid.last());
    }
    assert!(names(&dir).len() > 4);
}

/// A snapshot must be valid as soon as it is logged. It cannot wait for raft's next hard state, because an idle cluster
/// may never produce one.
#[test]
fn a_snapshot_is_valid_as_soon_as_it_is_logged() {
    let temporary = scratch();
    let dir = temporary.path().join("wal");
    let mut wal = full(&dir, 1);
    wal.append_state(&HardState::new(Term(1), MemberId(7), Index(3)));
    wal.append_snapshot(&snapshot(5, 1));
    wal.sync().unwrap();
    assert_eq!(Wal::valid_snapshots(&RealDisk, &dir).unwrap().last(), Some(&snapshot(5, 1)));
    assert_eq!(Wal::newest_snapshot(&RealDisk, &dir).unwrap(), Some(snapshot(5, 1)));
    let replay = Wal::read(&RealDisk, &dir, &snapshot(5, 1)).unwrap();
    assert_eq!(replay.hard_state, HardState::new(Term(1), MemberId(7), Index(5)));
}

/// The indexes and terms of the entries replayed from the snapshot (`index`, `term`).
fn replayed(dir: &Path, index: u64, term: u64) -> Vec<(u64, u64)> {
    let (_, replay) = Wal::open(real(), dir, &snapshot(index, term)).unwrap();
    replay.entries.iter().map(|entry| (entry.index(), entry.term())).collect()
}

/// Entries that a leader's log or snapshot replaced must not reappear after a restart. A log that ends in an older term
/// would let the member vote for a candidate that lacks committed entries.
#[test]
fn overwritten_entries_are_not_replayed() {
    let temporary = scratch();
    let dir = temporary.path();
    let received = dir.join("received");
    let mut wal = Wal::create(real(), &received, &metadata()).unwrap();
    for index in 1..=20 {
        wal.append_entry(&entry(1, index, vec![0]));
    }
    wal.append_snapshot(&snapshot(15, 2));
    wal.sync().unwrap();
    drop(wal);
    assert_eq!(replayed(&received, 15, 2), []);

    let overwritten = dir.join("overwritten");
    let mut wal = Wal::create(real(), &overwritten, &metadata()).unwrap();
    for index in 1..=20 {
        wal.append_entry(&entry(1, index, vec![0]));
    }
    for index in 10..=15 {
        wal.append_entry(&entry(2, index, vec![0]));
    }
    wal.append_snapshot(&snapshot(15, 2));
    wal.sync().unwrap();
    drop(wal);
    assert_eq!(replayed(&overwritten, 15, 2), []);

    let own = dir.join("own");
    let mut wal = Wal::create(real(), &own, &metadata()).unwrap();
    for index in 1..=20 {
        wal.append_entry(&entry(1, index, vec![0]));
    }
    wal.append_snapshot(&snapshot(15, 1));
    wal.sync().unwrap();
    drop(wal);
    assert_eq!(replayed(&own, 15, 1), (16..=20).map(|index| (index, 1)).collect::<Vec<_>>());
}

#[test]
fn a_purged_file_stays_whole_for_a_backup_that_has_opened_or_linked_it() {
    let temporary = scratch();
    let dir = temporary.path();
    let step = disk::BACKGROUND_STEP_BYTES;
    RealDisk.create_dir_all(dir).unwrap();
    let segments = [name(0, 0), name(1, 1)];
    let files = segments.each_ref().map(|name| RealDisk.open(&dir.join(name), OpenMode::Create).unwrap());
    files.iter().for_each(|file| file.set_len(3 * step).unwrap());
    std::fs::hard_link(dir.join(&segments[1]), dir.join("backup")).unwrap();
    assert_eq!(purge(&RealDisk, dir, "wal", 0).unwrap(), segments);
    assert_eq!(files.map(|file| file.len().unwrap()), [3 * step; 2]);
}

#[test]
fn a_replay_reads_many_small_records_at_once() {
    let disk = disk::sim::SimDisk::new();
    let dir = Path::new("wal");
    let mut wal = Wal::create_sized(Arc::new(disk.clone()), dir, &metadata(), 16 << 10).unwrap();
    (1..=100).for_each(|index| wal.append_entry(&entry(1, index, vec![1; 10])));
    wal.sync().unwrap();
    disk.fail_reads(20..1000);
    assert_eq!(Wal::read(&disk, dir, &snapshot(0, 0)).unwrap().entries.len(), 100);
}

#[test]
fn a_new_segment_does_not_hide_the_loss_of_the_open_one() {
    let disk: std::sync::Arc<dyn disk::Disk> = std::sync::Arc::new(disk::sim::SimDisk::new());
    let dir = std::path::Path::new("wal");
    let mut log = wal::Wal::create_sized(disk.clone(), dir, &crate::metadata(), 4096).unwrap();
    let mut fill = |index| {
        log.append_entry(&crate::entry(1, index, vec![1; 4096]));
        (log.sync().is_ok(), log.check_file())
    };
    assert_eq!(fill(1), (true, Ok(())));

    let open = dir.join(wal::segment_names(&*disk, dir).unwrap().pop().unwrap());
    disk.remove_file(&open).unwrap();
    assert_eq!(fill(2), (false, Err(disk::Lost(open))));
}

#[test]
fn only_an_empty_directory_or_the_log_of_a_restore_is_no_part_of_a_lost_log() {
    let may_remain = |cluster_id, change: fn(&mut Wal)| {
        let disk: Arc<dyn Disk> = Arc::new(disk::sim::SimDisk::new());
        let dir = Path::new("wal");
        let lost = Wal::create_sized(disk.clone(), dir, &metadata(), SEGMENT).unwrap();
        disk.remove_dir_all(dir).unwrap();
        assert!(!lost.may_remain());

        let ids = etcdserverpb::Metadata { cluster_id: Some(cluster_id), ..metadata() };
        let mut other = Wal::create_sized(disk, dir, &ids, SEGMENT).unwrap();
        other.append_entry(&entry(1, 1, vec![1]));
        other.append_state(&HardState::new(Term(1), MemberId(7), Index(1)));
        change(&mut other);
        other.close().unwrap();
        lost.may_remain()
    };
    fn restore(log: &mut Wal) {
        log.append_snapshot(&walpb::Snapshot { conf_state: Some(Default::default()), ..snapshot(1, 1) });
    }
    fn restore_and_vote(log: &mut Wal) {
        restore(log);
        log.append_state(&HardState::new(Term(2), MemberId(7), Index(1)));
    }
    fn restore_and_append(log: &mut Wal) {
        restore(log);
        log.append_entry(&entry(2, 2, vec![2]));
    }

    let own = metadata().cluster_id();
    assert!(may_remain(own, restore_and_vote));
    assert!(may_remain(own, restore_and_append));
    assert!(!may_remain(own, restore));
    assert!(!may_remain(own, |_| {}), "the snapshot record comes last");
    assert!(!may_remain(own + 1, restore_and_vote));
}

#[test]
fn a_log_is_read_only_up_to_its_first_election_after_a_loss() {
    let reads = |entries| {
        let disk = Arc::new(disk::sim::SimDisk::new());
        let mut wal = Wal::create_sized(disk.clone(), Path::new("wal"), &metadata(), SEGMENT).unwrap();
        for index in 1..=entries {
            wal.append_entry(&entry(2, index, vec![1; 1800]));
            wal.sync().unwrap();
        }
        disk.reads_of(|| assert!(wal.may_remain())).len()
    };
    assert_eq!(reads(100), reads(10));
}
