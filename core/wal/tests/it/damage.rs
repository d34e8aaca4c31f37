//! Damaged logs: a torn last write is repaired and backed up; any other damage is an error.

use super::*;
use disk::sim::SimDisk;
use std::sync::Mutex;
use units::{Index, MemberId, Term};
use wal::{Error, Wal};

const SEGMENT: u64 = 16384;
const FIRST: &str = "0000000000000000-0000000000000000.wal";
const SECTOR: usize = 512;

/// Creates a log with ten entries of 700 bytes, and returns the offset at which each entry's frame ends.
fn ten_entries(dir: &Path) -> Vec<usize> {
    let mut wal = Wal::create_sized(real(), dir, &metadata(), SEGMENT).unwrap();
    let mut ends = Vec::new();
    for index in 1..=10 {
        wal.append_entry(&entry(1, index, vec![index as u8; 700]));
        wal.sync().unwrap();
        let bytes = read(&RealDisk, &dir.join(FIRST));
        let last = bytes.iter().rposition(|byte| *byte != 0).unwrap();
        ends.push((last / 8 + 1) * 8);
    }
    wal.close().unwrap();
    ends
}

fn change(dir: &Path, edit: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = read(&RealDisk, &dir.join(FIRST));
    edit(&mut bytes);
    write(&RealDisk, &dir.join(FIRST), &bytes);
}

fn reopen(dir: &Path) -> wal::Result<(Wal, wal::Replay)> {
    Wal::open_sized(real(), dir, &snapshot(0, 0), SEGMENT)
}

/// Returns the error without its place, and the place's offset.
fn damage<T: std::fmt::Debug>(outcome: wal::Result<T>) -> (Error, usize) {
    match outcome {
        Err(Error::At { damage, place }) => (*damage, place.offset as usize),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_zero_sector_in_the_last_record_is_torn() {
    let temporary = scratch();
    let dir = temporary.path().join("wal");
    let ends = ten_entries(&dir);
    let hole = (ends[8] / SECTOR + 1) * SECTOR;
    assert!(hole + SECTOR < ends[9]);
    change(&dir, |bytes| bytes[hole..hole + SECTOR].fill(0));
    let damaged = read(&RealDisk, &dir.join(FIRST));

    assert_eq!(Wal::read(&RealDisk, &dir, &snapshot(0, 0)).unwrap().entries.len(), 9);
    assert_eq!(read(&RealDisk, &dir.join(FIRST)), damaged, "reading repairs nothing");
    let (mut wal, replay) = reopen(&dir).unwrap();
    assert!(replay.repaired);
    assert_eq!(replay.entries.len(), 9);
    assert_eq!(read(&RealDisk, &dir.join(format!("{FIRST}.broken"))), damaged);
    let repaired = read(&RealDisk, &dir.join(FIRST));
    assert!(repaired[ends[8]..].iter().all(|byte| *byte == 0), "nothing of the torn record is left");
    wal.append_entry(&entry(2, 10, vec![9; 10]));
    wal.sync().unwrap();
    wal.close().unwrap();
    let (_, replay) = reopen(&dir).unwrap();
    assert!(!replay.repaired);
    assert_eq!(replay.entries.last(), Some(&entry(2, 10, vec![9; 10])));
}

#[test]
fn a_record_cut_short_by_the_files_end_is_torn() {
    for missing in [1, 4, 8, 300, 700] {
        let temporary = scratch();
        let dir = temporary.path().join("wal");
        let ends = ten_entries(&dir);
        change(&dir, |bytes| bytes.truncate(ends[9] - missing));
        let (_, replay) = reopen(&dir).unwrap();
        assert!(replay.repaired, "{missing}");
        assert_eq!(replay.entries.len(), 9, "{missing}");
    }
    let temporary = scratch();
    let dir = temporary.path().join("wal");
    let ends = ten_entries(&dir);
    change(&dir, |bytes| bytes.truncate(ends[8] + 5));
    assert_eq!(reopen(&dir).unwrap().1.entries.len(), 9);
}

#[test]
fn a_file_that_ends_at_a_frame_needs_no_repair() {
    let temporary = scratch();
    let dir = temporary.path().join("wal");
    let ends = ten_entries(&dir);
    change(&dir, |bytes| bytes.truncate(ends[9]));
    let (wal, replay) = reopen(&dir).unwrap();
    assert!(!replay.repaired);
    assert_eq!(replay.entries.len(), 10);
    wal.close().unwrap();
    let file = RealDisk.open(&dir.join(FIRST), OpenMode::Read).unwrap();
    assert_eq!(file.len().unwrap(), SEGMENT, "room for appending again");
}

#[test]
fn bytes_after_the_end_are_zeroed() {
    let temporary = scratch();
    let dir = temporary.path().join("wal");
    let ends = ten_entries(&dir);
    let from = ends[9].next_multiple_of(SECTOR);
    change(&dir, |bytes| bytes[from..from + 2000].fill(0xaa));
    let (wal, replay) = reopen(&dir).unwrap();
    assert!(!replay.repaired);
    assert_eq!(replay.entries.len(), 10);
    wal.close().unwrap();
    assert!(read(&RealDisk, &dir.join(FIRST))[ends[9]..].iter().all(|byte| *byte == 0));
}

#[test]
fn a_flipped_bit_is_refused() {
    for at_end in [true, false] {
        let temporary = scratch();
        let dir = temporary.path().join("wal");
        let ends = ten_entries(&dir);
        let place = if at_end { ends[9] - 100 } else { ends[4] - 100 };
        change(&dir, |bytes| bytes[place] ^= 0x40);
        let damaged = read(&RealDisk, &dir.join(FIRST));
        assert!(
            matches!(damage(reopen(&dir)), (Error::CrcMismatch, at) if at == ends[if at_end { 8 } else { 3 }])
        );
        assert!(matches!(damage(Wal::valid_snapshots(&RealDisk, &dir)).0, Error::CrcMismatch));
        assert_eq!(read(&RealDisk, &dir.join(FIRST)), damaged);
        assert_eq!(RealDisk.list(&dir).unwrap(), [FIRST], "no repair was tried");
    }
}

#[test]
fn a_hole_in_an_older_segment_is_refused() {
    let temporary = scratch();
    let dir = temporary.path();
    copy_golden("steps-3.7.1/wal", dir);
    change(dir, |bytes| bytes[2048..2560].fill(0));
    let outcome = Wal::open_sized(real(), dir, &snapshot(0, 0), 4096);
    assert!(
        matches!(outcome, Err(Error::At { ref place, .. }) if place.file == FIRST && place.offset <= 2048),
        "{outcome:?}"
    );
}

#[test]
fn a_short_older_segment_is_refused() {
    let temporary = scratch();
    let dir = temporary.path();
    copy_golden("steps-3.7.1/wal", dir);
    change(dir, |bytes| bytes.truncate(bytes.len() - 3));
    assert!(matches!(damage(Wal::open_sized(real(), dir, &snapshot(0, 0), 4096)).0, Error::Corrupt(_)));
}

#[test]
fn segments_that_do_not_fit_together_are_refused() {
    let second = "0000000000000001-0000000000000018.wal";
    let temporary = scratch();
    let dir = temporary.path();
    copy_golden("steps-3.7.1/wal", dir);
    RealDisk.remove_file(&dir.join(second)).unwrap();
    assert!(matches!(Wal::open_sized(real(), dir, &snapshot(0, 0), 4096), Err(Error::Corrupt(_))));

    let temporary = scratch();
    let dir = temporary.path();
    copy_golden("steps-3.7.1/wal", dir);
    let temporary = scratch();
    let other = temporary.path().join("wal");
    ten_entries(&other);
    write(&RealDisk, &dir.join(second), &read(&RealDisk, &other.join(FIRST)));
    assert!(matches!(damage(Wal::open_sized(real(), dir, &snapshot(0, 0), 4096)).0, Error::CrcMismatch));
}

#[test]
fn the_starting_snapshot_must_be_in_the_log() {
    let temporary = scratch();
    let dir = temporary.path();
    copy_golden("steps-3.7.1/wal", dir);
    let open = |index, term| Wal::open_sized(real(), dir, &snapshot(index, term), 4096).map(|_| ());
    assert!(matches!(damage(open(0x16, 3)).0, Error::SnapshotMismatch));
    assert!(matches!(open(0x17, 2), Err(Error::SnapshotNotFound)));
    assert!(open(0x16, 2).is_ok());
    let read = |index| Wal::read(&RealDisk, dir, &snapshot(index, 2)).map(|_| ());
    assert!(matches!(read(0x17), Err(Error::SnapshotNotFound)));
    let temporary = scratch();
    let empty = temporary.path();
    assert!(matches!(Wal::valid_snapshots(&RealDisk, empty), Err(Error::FileNotFound)));
}

#[test]
fn a_log_without_metadata_is_refused() {
    let temporary = scratch();
    let dir = temporary.path().join("wal");
    ten_entries(&dir);
    change(&dir, |bytes| bytes.clear());
    assert!(matches!(reopen(&dir), Err(Error::NoMetadata)));
}

#[test]
fn a_gap_before_an_entry_is_refused() {
    let temporary = scratch();
    let dir = temporary.path().join("wal");
    let mut wal = Wal::create_sized(real(), &dir, &metadata(), SEGMENT).unwrap();
    wal.append_entry(&entry(1, 3, vec![]));
    wal.sync().unwrap();
    drop(wal);
    assert!(matches!(damage(reopen(&dir)).0, Error::SliceOutOfRange));
}

/// Writes a log as a member does, on a simulated disk. Returns its bytes, and the offset of the last write.
fn with_sync_points(disk: &SimDisk, dir: &Path) -> (Vec<u8>, usize) {
    let mut wal = Wal::create_sized(Arc::new(disk.clone()), dir, &metadata(), SEGMENT).unwrap();
    let used = || read(disk, &dir.join(FIRST)).iter().rposition(|byte| *byte != 0).unwrap() / 8 * 8 + 8;
    let mut last_write = 0;
    for index in 1..=12 {
        last_write = used();
        wal.append_sync_point();
        wal.append_entry(&entry(2, index, vec![index as u8; 30 * index as usize]));
        wal.append_state(&proto::raftpb::HardState::new(Term(2), MemberId(7), Index(index - 1)));
        wal.sync().unwrap();
    }
    (read(disk, &dir.join(FIRST)), last_write)
}

/// Opens a damaged copy of a log. It must be refused and left as it is, or give all of its content.
fn assert_noticed_or_harmless(damaged: &[u8], what: &str) -> bool {
    let disk = SimDisk::new();
    let dir = Path::new("wal");
    disk.create_dir_all(dir).unwrap();
    write(&disk, &dir.join(FIRST), damaged);
    match Wal::open_sized(Arc::new(disk.clone()), dir, &snapshot(0, 0), SEGMENT) {
        Ok((_, replay)) => {
            assert_eq!((replay.entries.len(), replay.hard_state.commit()), (12, 11), "{what}");
            assert!(
                replay.entries.iter().all(|entry| entry.term() == 2 && !entry.data().is_empty()),
                "{what}"
            );
            false
        }
        Err(_) => {
            assert!(read(&disk, &dir.join(FIRST)) == damaged, "{what}: something was erased");
            true
        }
    }
}

#[test]
fn no_damage_before_the_last_write_passes_for_the_end() {
    let (whole, last_write) = with_sync_points(&SimDisk::new(), Path::new("wal"));
    for (at, bit) in (0..last_write).flat_map(|at| [(at, 0), (at, 1 + at % 7)]) {
        let mut damaged = whole.clone();
        damaged[at] ^= 1 << bit;
        assert_noticed_or_harmless(&damaged, &format!("bit {bit} of byte {at}"));
    }
    for at in (0..last_write - SECTOR).step_by(8) {
        let mut damaged = whole.clone();
        damaged[at..at + SECTOR].fill(0);
        assert!(assert_noticed_or_harmless(&damaged, &format!("zeroes at {at}")));
    }
}

#[test]
fn a_hole_is_named_and_a_torn_write_with_later_records_is_kept_aside() {
    let disk = SimDisk::new();
    let dir = Path::new("wal");
    let (whole, last_write) = with_sync_points(&disk, dir);
    let open = |bytes: &[u8]| {
        write(&disk, &dir.join(FIRST), bytes);
        Wal::open_sized(Arc::new(disk.clone()), dir, &snapshot(0, 0), SEGMENT)
    };
    let mut holed = whole.clone();
    holed[SECTOR..2 * SECTOR].fill(0);
    let text = open(&holed).unwrap_err().to_string();
    assert!(text.contains("a hole") && text.contains(&format!("in file '{FIRST}' at position: ")), "{text}");

    let mut torn = whole;
    torn[last_write..last_write + 8].fill(0);
    let (_, replay) = open(&torn).unwrap();
    assert_eq!((replay.entries.len(), replay.remains, replay.repaired), (11, wal::Remains::Records, true));
    assert!(read(&disk, &dir.join(format!("{FIRST}.broken"))) == torn);
}

#[test]
fn a_damaged_first_record_is_not_blamed_on_the_complete_segment_before_it() {
    let second = "0000000000000001-0000000000000018.wal";
    let temporary = scratch();
    let dir = temporary.path();
    copy_golden("steps-3.7.1/wal", dir);
    let mut bytes = read(&RealDisk, &dir.join(second));
    // The first byte of the record's CRC.
    bytes[11] ^= 1;
    write(&RealDisk, &dir.join(second), &bytes);
    let outcome = Wal::read(&RealDisk, dir, &snapshot(0, 0));
    assert!(
        matches!(&outcome, Err(Error::At { place, .. }) if place.file == second && place.offset == 0),
        "{outcome:?}"
    );
}

/// A disk for reading, on which a file has the next of these contents each time that it is opened.
fn changing(disk: &SimDisk, contents: Vec<Vec<u8>>) -> impl Disk + use<> {
    let contents = Mutex::new(contents.into_iter());
    disk.opening_with(move |disk, path, mode| {
        write(disk, path, &contents.lock().unwrap().next().expect("no further read is needed"));
        disk.open(path, mode)
    })
}

#[test]
fn a_reader_beside_a_writer_reports_only_a_hole_that_stays_in_its_place() {
    let disk = SimDisk::new();
    let dir = Path::new("wal");
    let (whole, _) = with_sync_points(&disk, dir);
    let holed = |sector: usize| {
        let mut bytes = whole.clone();
        bytes[sector * SECTOR..][..SECTOR].fill(0);
        bytes
    };
    let read = |contents: Vec<Vec<u8>>| Wal::read(&changing(&disk, contents), dir, &snapshot(0, 0));
    assert_eq!(read(vec![holed(1), holed(2), whole.clone()]).unwrap().entries.len(), 12);
    assert!(matches!(damage(read(vec![holed(1), holed(1)])).0, Error::Corrupt(_)));
}
