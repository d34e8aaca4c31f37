//! Commits made during a defragmentation must all reach the new file.

use crate::history::{BUCKETS, Model, assert_consistent, content, histories, open, transact};
use bolt::{Copied, Defragmentation, Progress, Result, WriteTx};
use disk::{
    Disk,
    sim::{Fault, FaultOn, SimDisk},
};
use proptest::prelude::*;
use std::{io::ErrorKind, path::Path};

const CACHE_BYTES: usize = 64 << 10;

/// Applies the difference between `before` and `after` to the keys that were already copied.
fn mirror(tx: &mut WriteTx<'_>, copied: &Copied, before: &Model, after: &Model) -> Result<()> {
    for bucket in BUCKETS {
        let before = before.get(bucket);
        let after = after.get(bucket);
        let keys = before.into_iter().chain(after).flat_map(|rows| rows.keys());
        for key in keys.filter(|key| copied.covers(bucket, key)) {
            match after.and_then(|rows| rows.get(key)) {
                Some(value) => tx.put(bucket, key, value)?,
                None => tx.delete(bucket, key)?,
            }
        }
    }
    Ok(())
}

proptest! {
    #![proptest_config(sample::cases(30, 300))]

    #[test]
    fn commits_during_a_defragmentation_reach_the_copy(history in histories(1..40)) {
        let disk = SimDisk::new();
        let mut store = open(&disk, CACHE_BYTES).unwrap();
        let (mut model, mut defragmentation) = (Model::new(), None);
        for (salt, step) in history.iter().enumerate() {
            let before = model.clone();
            transact(&mut store, &mut model, step, salt).unwrap();
            let running = defragmentation.get_or_insert_with(|| Defragmentation::begin(&store, salt % 2 == 0));
            running.mirror(|tx, copied| mirror(tx, copied, &before, &model));
            match running.step(&mut store).unwrap() {
                Progress::InProgress => {}
                Progress::Done(replaced) => {
                    defragmentation = None;
                    prop_assert!((0..3).any(|_| replaced.shrink().unwrap()), "nobody reads it");
                }
                other => panic!("{other:?}"),
            }
            prop_assert_eq!(&content(&store.reader()), &model);
        }
        assert_consistent(&store.reader());
        drop(store);
        prop_assert_eq!(&content(&open(&disk, CACHE_BYTES).unwrap().reader()), &model);
    }
}

#[test]
fn an_error_in_the_copy_leaves_the_store_usable() {
    for (on, after) in [(FaultOn::Write, 0), (FaultOn::Write, 2), (FaultOn::Sync, 0)] {
        let disk = SimDisk::new();
        let mut store = open(&disk, CACHE_BYTES).unwrap();
        let mut tx = store.begin();
        tx.create_bucket_if_missing(b"key").unwrap();
        for row in 0u16..2000 {
            tx.put(b"key", &row.to_be_bytes(), b"value").unwrap();
        }
        tx.commit().unwrap();
        let before = content(&store.reader());
        disk.inject(Fault { on, after, error: ErrorKind::Other, lasting: false });
        let mut defragmentation = Defragmentation::begin(&store, false);
        let reason = loop {
            match defragmentation.step(&mut store).unwrap() {
                Progress::Outgrown => panic!("the copy has no limit"),
                Progress::InProgress => {}
                Progress::Done(_) => panic!("it was to fail"),
                Progress::Abandoned(reason) => break reason,
            }
        };
        assert!(matches!(reason, bolt::Error::Io(error) if error.kind() == ErrorKind::Other));
        assert_eq!(disk.list(Path::new("")).unwrap().len(), 1, "nothing is left of the copy");
        let mut tx = store.begin();
        tx.delete(b"key", &7u16.to_be_bytes()).unwrap();
        tx.commit().unwrap();
        assert_eq!(content(&store.reader())[&b"key"[..]].len(), before[&b"key"[..]].len() - 1);
        assert!(store.defragment().unwrap());
    }
}

#[test]
fn a_copy_leaves_room_for_other_writers() {
    let disk = SimDisk::new();
    let mut store = open(&disk, CACHE_BYTES).unwrap();
    let mut tx = store.begin();
    tx.create_bucket_if_missing(b"key").unwrap();
    for row in 0u16..2000 {
        tx.put(b"key", &row.to_be_bytes(), &[7; 100]).unwrap();
    }
    tx.commit().unwrap();
    let used = store.reader().size_in_use();
    let leave_free = |bytes: u64| {
        disk.set_capacity(Some(u64::MAX));
        let space = disk.space(Path::new("")).unwrap();
        disk.set_capacity(Some(space.total_bytes - space.free_bytes + bytes));
    };
    // The free space at the start, and after the first step.
    for (before, later, succeeds) in
        [(used * 3 / 2, used * 3, false), (used * 3, used / 3, false), (used * 3, used * 2, true)]
    {
        leave_free(before);
        let mut defragmentation = Defragmentation::begin_beside_writers(&store, false, u64::MAX);
        let mut progress = defragmentation.step(&mut store).unwrap();
        leave_free(later);
        while matches!(progress, Progress::InProgress) {
            progress = defragmentation.step(&mut store).unwrap();
        }
        match progress {
            Progress::Abandoned(reason) => {
                assert!(!succeeds && reason.to_string().contains("the defragmentation needs"))
            }
            _ => assert!(succeeds),
        }
        assert_eq!(disk.list(Path::new("")).unwrap().len(), 1, "nothing is left of the copy");
    }
}

#[test]
fn a_copy_that_has_missed_a_commit_does_not_replace_the_file() {
    let mut store = open(&SimDisk::new(), 0).unwrap();
    let fill = |store: &mut bolt::Store, byte: u8| {
        let mut tx = store.begin();
        tx.create_bucket_if_missing(b"key").unwrap();
        (0..200u8).for_each(|key| tx.put(b"key", &[key], &[byte; 100]).unwrap());
        tx.commit().unwrap();
    };
    fill(&mut store, 1);
    let mut running = Defragmentation::begin(&store, false);
    assert!(matches!(running.step(&mut store).unwrap(), Progress::InProgress));
    fill(&mut store, 2);
    let mut steps = std::iter::repeat_with(|| running.step(&mut store).unwrap());
    let end = steps.find(|progress| !matches!(progress, Progress::InProgress));
    assert!(matches!(end, Some(Progress::Abandoned(bolt::Error::Invalid(_)))));
    assert_eq!(store.reader().get(b"key", &[0]).unwrap().unwrap(), [2; 100][..]);
}
