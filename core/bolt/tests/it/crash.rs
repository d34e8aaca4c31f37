//! Crashes at every write and sync, and injected I/O errors. Afterwards the file must hold exactly the last commit or
//! the one in progress, and be writable.
use crate::history::{After, Change, Model, Step, assert_consistent, content, histories, open, transact};
use disk::{
    Disk,
    sim::{Crash, Fault, FaultOn, SimDisk},
};
use proptest::prelude::*;
use std::{io, path::Path};

const CRASH_POINTS_MAX: usize = 4000;
const CACHE_BYTES: usize = 64 << 10;

/// Returns the contents after each commit, with the number of mutating disk calls made until then.
fn run(disk: &SimDisk, history: &[Step]) -> bolt::Result<Vec<(u64, Model)>> {
    let mut states = vec![(0, Model::new())];
    let mut model = Model::new();
    let mut store = open(disk, CACHE_BYTES)?;
    for (salt, step) in history.iter().enumerate() {
        transact(&mut store, &mut model, step, salt)?;
        match step.after {
            After::Defragment => {
                store.defragment()?;
            }
            After::Reopen => {
                drop(store);
                store = open(disk, CACHE_BYTES)?;
            }
            _ => {}
        }
        states.push((disk.changes(), model.clone()));
    }
    Ok(states)
}

/// Reopens the file after a crash, asserts that it is consistent and writable, and returns its contents.
fn reopened(disk: &SimDisk) -> Model {
    let mut store = open(disk, CACHE_BYTES).unwrap();
    let found = content(&store.reader());
    assert_consistent(&store.reader());
    let change = Change::PutMany { bucket: 1, first: 100, count: 60, len: 30 };
    let step = Step { changes: vec![change], commit: true, after: After::Nothing };
    let mut model = found.clone();
    transact(&mut store, &mut model, &step, 77).unwrap();
    drop(store);
    let store = open(disk, CACHE_BYTES).unwrap();
    assert_eq!(content(&store.reader()), model);
    assert_consistent(&store.reader());
    found
}

fn crash_everywhere(history: &[Step], seed: u64) {
    let disk = SimDisk::new();
    disk.record_crash_points(CRASH_POINTS_MAX);
    let states = run(&disk, history).unwrap();
    let points = disk.take_crash_points();
    assert_eq!(points.len() as u64, disk.changes(), "every changing call is a crash point");
    for (made, point) in points {
        // Either the last finished commit or the one in progress may survive.
        let last = states.iter().rposition(|(until, _)| *until <= made).unwrap();
        let allowed = &states[last..states.len().min(last + 2)];
        for crash in [
            Crash::DropUnsynced,
            Crash::KeepUnsynced,
            Crash::Torn { seed },
            Crash::Torn { seed: seed.wrapping_add(made).rotate_left(17) },
        ] {
            let disk = point.fork();
            disk.crash(crash);
            let found = reopened(&disk);
            assert!(
                allowed.iter().any(|(_, model)| *model == found),
                "after call {made}, {crash:?}: neither the last commit nor the next"
            );
        }
    }
}

/// Simulates a process kill at every mutating disk call. The restarted process opens the unsynced file, and loses power
/// while it commits.
fn killed_everywhere(history: &[Step], seed: u64) {
    let disk = SimDisk::new();
    disk.record_crash_points(CRASH_POINTS_MAX);
    run(&disk, history).unwrap();
    for (made, point) in disk.take_crash_points() {
        point.crash(Crash::Killed);
        point.record_crash_points(CRASH_POINTS_MAX);
        let mut store = open(&point, CACHE_BYTES).unwrap();
        let found = content(&store.reader());
        let opened = point.changes();
        let change = Change::PutMany { bucket: 1, first: 100, count: 60, len: 30 };
        let step = Step { changes: vec![change], commit: true, after: After::Nothing };
        let mut next = found.clone();
        transact(&mut store, &mut next, &step, 77).unwrap();
        drop(store);
        for (later, point) in point.take_crash_points() {
            point.crash(Crash::Torn { seed: seed.wrapping_add(made * 31 + later) });
            let there = content(&open(&point, CACHE_BYTES).unwrap().reader());
            let known = there == found || there == next;
            assert!(known || later < opened, "killed after call {made}, power lost after {later}");
        }
    }
}

proptest! {
    #![proptest_config(sample::cases(3, 60))]

    #[test]
    fn killed_at_every_call(history in histories(1..6), seed: u64) {
        killed_everywhere(&history, seed);
    }
}

proptest! {
    #![proptest_config(sample::cases(25, 250))]

    #[test]
    fn crash_at_every_call(history in histories(1..7), seed: u64) {
        crash_everywhere(&history, seed);
    }

    /// The disk fails at some call, once or permanently. A restart must find the complete state of some commit.
    #[test]
    fn failing_calls(history in histories(1..8), after in 0u64..60, full: bool, lasting: bool) {
        let disk = SimDisk::new();
        let (on, error) = if full {
            (FaultOn::Write, io::ErrorKind::StorageFull)
        } else {
            (FaultOn::Change, io::ErrorKind::Other)
        };
        let sound = SimDisk::new();
        let states = run(&sound, &history).unwrap();
        disk.inject(Fault { on, after, error, lasting });
        match run(&disk, &history) {
            // The run succeeded, so the fault either never fired or only aborted a defragmentation.
            Ok(reached) => prop_assert_eq!(&reached.last().unwrap().1, &states.last().unwrap().1),
            Err(bolt::Error::Io(reason) | bolt::Error::NotReplaced(reason)) => {
                prop_assert_eq!(reason.kind(), error);
                disk.crash(Crash::KeepUnsynced);
                let found = reopened(&disk);
                prop_assert!(states.iter().any(|(_, model)| *model == found));
            }
            Err(other) => prop_assert!(false, "{}", other),
        }
    }
}

/// Linux keeps the pages of a failed sync in its cache, and no later sync writes them.
#[test]
fn what_a_restart_finds_after_a_failed_sync_is_durable() {
    let step = |first| {
        let change = Change::PutMany { bucket: 1, first, count: 60, len: 30 };
        Step { changes: vec![change], commit: true, after: After::Nothing }
    };
    let mut failures = 0;
    let mut commits_found = 0;
    for after in 0..8 {
        let disk = SimDisk::new();
        disk.inject(Fault { on: FaultOn::Sync, after, error: io::ErrorKind::Other, lasting: false });
        failures += usize::from(run(&disk, &[step(0), step(100)]).is_err());
        disk.clear_faults();
        let found = content(&open(&disk, CACHE_BYTES).unwrap().reader());
        commits_found += usize::from(found != Model::new());
        disk.crash(Crash::DropUnsynced);
        assert_eq!(reopened(&disk), found, "sync {after}");
    }
    assert!(failures >= 4 && commits_found >= 2, "{failures} failures, {commits_found} commits");
}

#[test]
fn a_full_disk_ends_a_defragmentation_and_nothing_else() {
    let disk = SimDisk::new();
    let mut store = open(&disk, CACHE_BYTES).unwrap();
    let mut model = Model::new();
    let change = Change::PutMany { bucket: 0, first: 0, count: 500, len: 100 };
    let step = Step { changes: vec![change], commit: true, after: After::Nothing };
    transact(&mut store, &mut model, &step, 0).unwrap();
    disk.inject(Fault { on: FaultOn::Write, after: 3, error: io::ErrorKind::StorageFull, lasting: true });
    assert!(!store.defragment().unwrap());
    assert_eq!(disk.list(Path::new("")).unwrap().len(), 1, "nothing is left of the copy");
    disk.clear_faults();
    transact(&mut store, &mut model, &step, 1).unwrap();
    assert!(store.defragment().unwrap());
    assert_eq!(content(&store.reader()), model);
}

#[test]
fn on_smb_only_a_closed_file_is_defragmented() {
    let disk = SimDisk::new();
    disk.protect_open_files();
    let mut store = open(&disk, CACHE_BYTES).unwrap();
    let mut model = Model::new();
    let change = Change::PutMany { bucket: 0, first: 0, count: 500, len: 100 };
    let step = Step { changes: vec![change], commit: true, after: After::Nothing };
    transact(&mut store, &mut model, &step, 0).unwrap();

    assert!(matches!(store.defragment(), Err(bolt::Error::NotReplaced(_))));
    assert_eq!(disk.list(Path::new("")).unwrap().len(), 1, "nothing is left of the copy");
    transact(&mut store, &mut model, &step, 1).unwrap();

    let before = store.reader().size();
    let store = store.into_defragmented(|_| {}).unwrap();
    assert!(store.reader().size() < before);
    assert_eq!(store.check_file(), Ok(()));
    disk.crash(Crash::DropUnsynced);
    assert_eq!(reopened(&disk), model);
}

#[test]
fn a_defragmentation_replaces_no_other_file() {
    let disk = SimDisk::new();
    let mut store = open(&disk, CACHE_BYTES).unwrap();
    let name = disk.list(Path::new("")).unwrap().remove(0);
    disk::small_file::replace(&disk, Path::new(&name), b"restored").unwrap();

    assert!(matches!(store.defragment(), Err(bolt::Error::NotReplaced(_))));
    assert!(matches!(store.into_defragmented(|_| {}), Err(bolt::Error::NotReplaced(_))));
    assert_eq!(disk::small_file::read(&disk, Path::new(&name)).unwrap().unwrap(), b"restored");
    assert_eq!(disk.list(Path::new("")).unwrap(), [name]);
}

#[test]
fn a_store_refuses_writes_after_a_failed_commit() {
    let disk = SimDisk::new();
    let mut store = open(&disk, CACHE_BYTES).unwrap();
    let mut model = Model::new();
    let change = Change::Put { bucket: 0, key: 1, len: 1 };
    let step = Step { changes: vec![change], commit: true, after: After::Nothing };
    disk.inject(Fault { on: FaultOn::Sync, after: 0, error: io::ErrorKind::Other, lasting: false });
    assert!(matches!(transact(&mut store, &mut model, &step, 0), Err(bolt::Error::Io(_))));
    assert!(matches!(transact(&mut store, &mut model, &step, 0), Err(bolt::Error::Invalid(_))));
    assert!(store.defragment().is_err());
    assert_eq!(content(&store.reader()), Model::new(), "readers keep the last committed state");
}
