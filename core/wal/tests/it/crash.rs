//! Power loss at every disk call: the synced records survive, followed by a prefix of the unsynced ones.

use super::*;
use disk::sim::{Crash, Fault, FaultOn, SimDisk};
use proptest::prelude::*;
use proto::raftpb::HardState;
use units::{Index, MemberId, Term};
use wal::{Error, PENDING_MAX_BYTES, Wal};

const SEGMENT: u64 = 8192;
const DIR: &str = "member/wal";
/// Maximum number of crash points (copies of the disk) to record. No run reaches this limit.
const CRASH_POINTS_MAX: usize = 2000;

/// A disk on which the log's parent directory is durable.
fn empty_disk() -> SimDisk {
    let disk = SimDisk::new();
    disk.create_dir_all(Path::new("member")).unwrap();
    disk.sync_dir(Path::new("")).unwrap();
    disk
}

/// An operation on the log.
#[derive(Clone, Debug)]
enum Step {
    /// Appends an entry with `data`, overwriting the last `back` entries as a new leader would.
    Entry {
        back: u64,
        data: Vec<u8>,
    },
    State,
    Sync,
    ReserveSpare,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    // Include runs of zeroes, because they look like lost sectors.
    let byte = prop_oneof![Just(0u8), any::<u8>()];
    let data = prop_oneof![
        prop::collection::vec(any::<u8>(), 0..200),
        prop::collection::vec(byte, 0..3000),
        (0usize..3000).prop_map(|len| vec![0; len]),
    ];
    let back = prop_oneof![9 => Just(0u64), 1 => 1u64..4];
    let step = prop_oneof![
        6 => (back, data).prop_map(|(back, data)| Step::Entry { back, data }),
        2 => Just(Step::State),
        3 => Just(Step::Sync),
        1 => Just(Step::ReserveSpare),
    ];
    prop::collection::vec(step, 1..50)
}

/// The expected contents of the log after some number of appends.
#[derive(Clone, Debug, Default, PartialEq)]
struct Model {
    entries: Vec<Entry>,
    state: HardState,
}

/// A run: the model after each append (the first is the empty log), and the progress at each sync.
struct Run {
    models: Vec<Model>,
    /// For each sync: the disk's count of mutating calls when the sync began, the count when it ended, and the total
    /// number of appends so far.
    syncs: Vec<(u64, u64, usize)>,
}

fn play(disk: &SimDisk, steps: &[Step]) -> Run {
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let mut wal = Wal::create_sized(shared, Path::new(DIR), &metadata(), SEGMENT).unwrap();
    let mut run = Run { models: vec![Model::default()], syncs: vec![(0, disk.changes(), 0)] };
    for (term, step) in steps.iter().enumerate() {
        let mut model = run.models.last().unwrap().clone();
        match step {
            Step::Entry { back, data } => {
                let keep = model.entries.len().saturating_sub(*back as usize);
                model.entries.truncate(keep);
                let entry = entry(term as u64 + 1, keep as u64 + 1, data.clone());
                wal.append_entry(&entry);
                model.entries.push(entry);
                run.models.push(model);
            }
            Step::State => {
                model.state =
                    HardState::new(Term(term as u64 + 1), MemberId(7), Index(model.entries.len() as u64));
                wal.append_state(&model.state);
                run.models.push(model);
            }
            Step::ReserveSpare => wal.reserve_spare(),
            Step::Sync => {
                let began = disk.changes();
                wal.sync().unwrap();
                run.syncs.push((began, disk.changes(), run.models.len() - 1));
            }
        }
    }
    run
}

impl Run {
    /// The minimum and maximum number of appends that survive a power loss after `changes` mutating calls.
    fn bounds(&self, changes: u64) -> (usize, usize) {
        let done = self.syncs.iter().rev().find(|(_, end, _)| *end <= changes).map_or(0, |sync| sync.2);
        let begun = self.syncs.iter().rev().find(|(begin, _, _)| *begin <= changes).map_or(0, |sync| sync.2);
        (done, begun)
    }

    /// Opens the log on the crashed `disk` and compares it with the models.
    fn check(&self, disk: &SimDisk, changes: u64) -> Result<(), TestCaseError> {
        let shared: Arc<dyn Disk> = Arc::new(disk.clone());
        let dir = Path::new(DIR);
        let (must, may) = self.bounds(changes);
        let opened = Wal::open_sized(shared, dir, &snapshot(0, 0), SEGMENT);
        let (mut wal, replay) =
            opened.map_err(|error| TestCaseError::fail(format!("after {changes} calls: {error}")))?;
        let found = Model { entries: replay.entries, state: replay.hard_state };
        let at = (must..=may).find(|appends| self.models[*appends] == found);
        prop_assert!(at.is_some(), "after {changes} calls: none of prefixes {must}..={may} but {found:?}");
        prop_assert_eq!(replay.metadata, metadata());

        // The recovered log accepts appends and survives a second power loss.
        let next = entry(99, found.entries.len() as u64 + 1, vec![0xab; 700]);
        wal.append_entry(&next);
        wal.sync().unwrap();
        drop(wal);
        disk.crash(Crash::DropUnsynced);
        let (_, again) =
            Wal::open_sized(Arc::new(disk.clone()), dir, &snapshot(0, 0), SEGMENT).expect("second opening");
        prop_assert!(!again.repaired);
        prop_assert_eq!(again.entries.last(), Some(&next));
        prop_assert_eq!(&again.entries[..found.entries.len()], &found.entries[..]);
        Ok(())
    }
}

proptest! {
    #![proptest_config(sample::cases(4, 40))]

    #[test]
    fn power_lost_at_every_call(steps in steps(), seed in any::<u64>()) {
        let disk = empty_disk();
        disk.record_crash_points(CRASH_POINTS_MAX);
        let run = play(&disk, &steps);
        let created = run.syncs[0].1;
        let points = disk.take_crash_points();
        prop_assert!(points.len() < CRASH_POINTS_MAX);
        for (changes, point) in points.into_iter().filter(|(changes, _)| *changes >= created) {
            let seeds = (0..4).map(|n| Crash::Torn { seed: seed.wrapping_add(changes * 4 + n) });
            for crash in [Crash::DropUnsynced, Crash::KeepUnsynced].into_iter().chain(seeds) {
                let left = point.fork();
                left.crash(crash);
                run.check(&left, changes)?;
            }
        }
    }

    /// Simulates a process kill at every mutating disk call. Everything that the restarted process reads from the log
    /// must survive a later power loss.
    #[test]
    fn opening_syncs_the_records_of_a_killed_process(steps in steps()) {
        let disk = empty_disk();
        disk.record_crash_points(CRASH_POINTS_MAX);
        let created = play(&disk, &steps).syncs[0].1;
        let points = disk.take_crash_points();
        for (changes, point) in points.into_iter().filter(|(changes, _)| *changes >= created) {
            point.crash(Crash::Killed);
            let shared: Arc<dyn Disk> = Arc::new(point.clone());
            let (_, first) = Wal::open_sized(shared.clone(), Path::new(DIR), &snapshot(0, 0), SEGMENT).unwrap();
            point.crash(Crash::DropUnsynced);
            let second = Wal::open_sized(shared, Path::new(DIR), &snapshot(0, 0), SEGMENT);
            let (_, second) = second.unwrap_or_else(|error| panic!("call {changes}: {error}"));
            prop_assert_eq!(&first.entries, &second.entries, "call {}", changes);
            prop_assert_eq!(first.hard_state, second.hard_state);
        }
    }

    /// If power is lost while a damaged log is being repaired, the next open finishes the repair.
    #[test]
    fn power_lost_during_repair(steps in steps(), seed in any::<u64>()) {
        let disk = empty_disk();
        let run = play(&disk, &steps);
        let changes = disk.changes();
        disk.crash(Crash::Torn { seed });
        disk.record_crash_points(CRASH_POINTS_MAX);
        let opened = Wal::open_sized(Arc::new(disk.clone()), Path::new(DIR), &snapshot(0, 0), SEGMENT);
        prop_assert!(opened.is_ok());
        for (n, point) in disk.take_crash_points() {
            point.crash(Crash::Torn { seed: seed.wrapping_add(n) });
            run.check(&point, changes)?;
        }
    }
}

/// After a crash during creation, the log is either complete or can be created again.
#[test]
fn creation_is_atomic() {
    let disk = empty_disk();
    disk.record_crash_points(CRASH_POINTS_MAX);
    play(&disk, &[]);
    let points = disk.take_crash_points();
    assert!(points.len() > 5, "{}", points.len());
    for (changes, point) in points {
        for seed in 0..50 {
            let left = point.fork();
            left.crash(Crash::Torn { seed });
            let shared: Arc<dyn Disk> = Arc::new(left.clone());
            if !Wal::exists(&left, Path::new(DIR)).unwrap() {
                Wal::create_sized(shared.clone(), Path::new(DIR), &metadata(), SEGMENT).unwrap();
            }
            let (_, replay) = Wal::open_sized(shared, Path::new(DIR), &snapshot(0, 0), SEGMENT)
                .unwrap_or_else(|error| panic!("call {changes}, seed {seed}: {error}"));
            assert_eq!(replay.metadata, metadata());
            assert!(!replay.repaired);
        }
    }
}

/// A crash during a purge must not leave a gap in the sequence of segments.
#[test]
fn a_purge_leaves_no_hole() {
    let disk = empty_disk();
    disk.create_dir_all(Path::new(DIR)).unwrap();
    let names: Vec<String> = (0..5).map(|seq| format!("{seq:016x}-{:016x}.wal", seq * 10)).collect();
    for name in &names {
        disk.open(&Path::new(DIR).join(name), OpenMode::Create).unwrap();
    }
    disk.sync_dir(Path::new("member")).unwrap();
    disk.sync_dir(Path::new(DIR)).unwrap();
    disk.record_crash_points(CRASH_POINTS_MAX);
    assert_eq!(wal::purge(&disk, Path::new(DIR), "wal", 1).unwrap(), names[..4]);
    for (_, point) in disk.take_crash_points() {
        for seed in 0..20 {
            let left = point.fork();
            left.crash(Crash::Torn { seed });
            let found = left.list(Path::new(DIR)).unwrap();
            assert_eq!(found, names[names.len() - found.len()..]);
        }
    }
}

#[test]
fn nothing_is_acknowledged_after_a_failure() {
    for on in [FaultOn::Write, FaultOn::Sync] {
        let disk = SimDisk::new();
        let mut wal =
            Wal::create_sized(Arc::new(disk.clone()), Path::new(DIR), &metadata(), SEGMENT).unwrap();
        disk.inject(Fault { on, after: 0, error: std::io::ErrorKind::StorageFull, lasting: false });
        wal.append_entry(&entry(1, 1, vec![1; 3000]));
        assert!(
            matches!(wal.sync(), Err(Error::Io(error)) if error.kind() == std::io::ErrorKind::StorageFull)
        );
        // The disk works again, but its contents are unknown, so the sync must still fail.
        wal.append_entry(&entry(1, 2, vec![]));
        let again = wal.sync().unwrap_err().to_string();
        assert!(again.contains("an earlier write of the WAL failed"), "{again}");
    }
}

/// Linux keeps the pages of a failed sync in its cache, and no later sync writes them.
#[test]
fn a_restart_after_a_failed_sync_leaves_no_hole() {
    let disk = empty_disk();
    let open = || Wal::open_sized(Arc::new(disk.clone()), Path::new(DIR), &snapshot(0, 0), SEGMENT).unwrap();
    let entries = [1, 2, 3].map(|index| entry(1, index, vec![index as u8; 1500]));
    let mut wal = Wal::create_sized(Arc::new(disk.clone()), Path::new(DIR), &metadata(), SEGMENT).unwrap();
    wal.append_entry(&entries[0]);
    wal.sync().unwrap();
    disk.inject(Fault { on: FaultOn::Sync, after: 0, error: std::io::ErrorKind::Other, lasting: false });
    wal.append_entry(&entries[1]);
    assert!(wal.sync().is_err());
    drop(wal);

    let (mut wal, replay) = open();
    assert_eq!(replay.entries, entries[..2]);
    wal.append_entry(&entries[2]);
    wal.sync().unwrap();
    drop(wal);
    disk.crash(Crash::DropUnsynced);
    assert_eq!(open().1.entries, entries);
}

/// Unsynced entries use bounded memory, and the next sync reports a failure to write them.
#[test]
fn a_large_batch_is_written_before_its_sync() {
    let disk = empty_disk();
    let mut wal = Wal::create(Arc::new(disk.clone()), Path::new(DIR), &metadata()).unwrap();
    let calls = disk.changes();
    let count = 16;
    let data = vec![1; PENDING_MAX_BYTES / count as usize];
    for index in 1..count {
        wal.append_entry(&entry(1, index, data.clone()));
    }
    assert_eq!(disk.changes(), calls);
    wal.append_entry(&entry(1, count, data.clone()));
    assert_eq!(disk.changes(), calls + 1);
    wal.append_entry(&entry(1, count + 1, data.clone()));
    wal.sync().unwrap();
    assert_eq!(disk.changes(), calls + 3, "one more write, one sync");
    disk.crash(Crash::DropUnsynced);
    drop(wal);
    let (mut wal, replay) = Wal::open(Arc::new(disk.clone()), Path::new(DIR), &snapshot(0, 0)).unwrap();
    assert_eq!(replay.entries.len() as u64, count + 1);

    disk.inject(Fault {
        on: FaultOn::Write,
        after: 0,
        error: std::io::ErrorKind::StorageFull,
        lasting: false,
    });
    for index in count + 2..2 * count + 3 {
        wal.append_entry(&entry(1, index, data.clone()));
    }
    assert!(wal.sync().is_err());
}

/// One write and one sync for a batch, and none when there is nothing to sync.
#[test]
fn a_batch_costs_one_write_and_one_sync() {
    let disk = SimDisk::new();
    let mut wal = Wal::create_sized(Arc::new(disk.clone()), Path::new(DIR), &metadata(), SEGMENT).unwrap();
    for index in 1..=10 {
        wal.append_entry(&entry(1, index, vec![1; 300]));
    }
    wal.append_state(&HardState::new(Term(1), MemberId(7), Index(9)));
    wal.append_state(&HardState::default());
    let calls = disk.changes();
    wal.sync().unwrap();
    assert_eq!(disk.changes(), calls + 2);
    wal.sync().unwrap();
    assert_eq!(disk.changes(), calls + 2);
}
