//! Individual scenarios, checked against etcd's behaviour.

use crate::world::{World, range};
use bytes::Bytes;
use mvcc::{Collect, CompactionStep, HashJob, KeyInfo, Mvcc, Operations, Reject, Scan};

/// The expected hashes come from Go etcd 3.4.23 after the same commands.
#[test]
fn hash_kv_equals_gos_at_every_step() {
    let mut world = World::new();
    let hash = |world: &mut World, revision| {
        let hash = world.hash(revision).unwrap();
        (hash.hash, hash.compact_revision, hash.hash_revision)
    };
    assert_eq!(hash(&mut world, 0), (1_084_519_789, -1, 1));
    world.put("foo", "bar");
    assert_eq!(hash(&mut world, 2), (3_305_255_506, -1, 2));
    world.put("foo", "baz");
    assert_eq!(hash(&mut world, 3), (2_020_292_994, -1, 3));
    world.delete("foo", "");
    assert_eq!(hash(&mut world, 4), (3_153_096_970, -1, 4));
    world.put("a", "1");
    assert_eq!(hash(&mut world, 5), (1_967_179_850, -1, 5));
    world.mvcc.compact(&mut world.buffer, 3).unwrap();
    assert_eq!(hash(&mut world, 5), (3_151_081_578, 3, 5));
    // No key exists at revision 4, so the hash depends on which rows are already removed.
    assert_eq!(hash(&mut world, 4), (3_153_096_970, 3, 4));
    assert!(matches!(
        world.finish_compaction(),
        Some(CompactionStep::Finished { revision: 3, removed: 1, .. })
    ));
    assert_eq!(hash(&mut world, 4), (588_758_777, 3, 4));
    assert_eq!(world.hash(2), Err(Reject::Compacted));
    assert_eq!(world.hash(6), Err(Reject::FutureRevision));
}

#[test]
fn rows_are_gos_bytes() {
    let mut world = World::new();
    let put = world.put("foo", "bar");
    assert_eq!(&put[0].kv[..], b"\x0a\x03foo\x10\x02\x18\x02\x20\x01\x2a\x03bar");
    let tombstone = world.delete("foo", "");
    assert_eq!(&tombstone[0].kv[..], b"\x0a\x03foo");
    world.commit_all();
    let keys = world.row_keys();
    assert_eq!(&keys[0][..], b"\0\0\0\0\0\0\0\x02_\0\0\0\0\0\0\0\0");
    assert_eq!(&keys[1][..], b"\0\0\0\0\0\0\0\x03_\0\0\0\0\0\0\0\0t");
}

/// `snapshot restore --bump-revision --mark-compacted` leaves a row with an empty value.
#[test]
fn a_row_without_bytes_is_tolerated() {
    let mut world = World::new();
    world.put("foo", "bar");
    let raised = mvcc::Revision { main: 1000, sub: 0 };
    world.buffer.put_row(raised.into(), Bytes::new());
    backend::meta::put_compaction_mark(&mut world.buffer, backend::meta::SCHEDULED_COMPACT, 1000);
    let mut world = world.restart();
    assert_eq!((world.mvcc.revision(), world.mvcc.compact_revision()), (1000, 1000));
    assert!(matches!(
        world.finish_compaction(),
        Some(CompactionStep::Finished { revision: 1000, removed: 0, .. })
    ));
    let found = world.mvcc.find(b"foo", 1000).unwrap();
    assert_eq!((found.modified.main, found.version), (2, 1));
    let mut world = world.restart();
    assert_eq!(world.mvcc.revision(), 1000);
    assert_eq!(world.put("foo", "baz")[0].revision.main, 1001);
}

/// The last write is a delete, and the store is compacted at that revision. After a restart, the store's revision must
/// be unchanged.
#[test]
fn the_revision_survives_the_removal_of_the_newest_rows() {
    let mut world = World::new();
    world.put("foo", "bar");
    world.delete("foo", "");
    world.put("a", "1");
    world.delete("a", "");
    world.mvcc.compact(&mut world.buffer, 5).unwrap();
    world.finish_compaction();
    let world = world.restart();
    assert_eq!((world.mvcc.revision(), world.mvcc.compact_revision()), (5, 5));
    assert_eq!(world.row_keys().len(), 1, "a tombstone at the compacted revision stays");
    assert_eq!(world.mvcc.index_len(), 1);
    assert_eq!(world.mvcc.keys_live(), 0);
}

#[test]
fn a_scan_holds_back_the_removal_but_not_the_compaction() {
    let mut world = World::new();
    world.put("a", "1");
    world.put("a", "2");
    world.put("b", "1");
    let mut scan = world.begin_scan(range("a", "\0"), 2, Collect::Keys(9)).unwrap();
    world.mvcc.compact(&mut world.buffer, 3).unwrap();
    assert_eq!(world.mvcc.readable(2), Err(Reject::Compacted));
    assert_eq!(world.step(), CompactionStep::Pause);
    world.mvcc.step_scan(&mut scan, 10);
    assert!(scan.done);
    let value = world.mvcc.value(&world.buffer, scan.hits.keys[0].modified).unwrap();
    assert_eq!(&value[value.len() - 1..], b"1");
    world.mvcc.unpin(scan.revision);
    assert!(matches!(world.finish_compaction(), Some(CompactionStep::Finished { removed: 1, .. })));
}

#[test]
fn the_last_ten_compaction_hashes_are_served() {
    let mut world = World::new();
    for _ in 0..12 {
        world.put("a", "x");
    }
    let mut hashes = Vec::new();
    for revision in 2..=13 {
        world.mvcc.compact(&mut world.buffer, revision).unwrap();
        let Some(CompactionStep::Finished { hash: Some(hash), .. }) = world.finish_compaction() else {
            panic!()
        };
        hashes.push(hash);
    }
    assert_eq!(world.mvcc.compaction_hashes().len(), mvcc::COMPACTION_HASHES_MAX);
    for revision in 4..=13 {
        let HashJob::Done(served) = world.mvcc.hash_kv(&mut world.buffer, revision).unwrap() else {
            panic!()
        };
        assert_eq!(served.hash, hashes[revision as usize - 2]);
        assert_eq!((served.compact_revision, served.current_revision), (revision - 1, 13));
    }
    assert_eq!(world.hash(3), Err(Reject::Compacted));
}

/// A resumed compaction stores no hash, because rows may have been removed before the interruption.
#[test]
fn an_interrupted_compaction_is_resumed_and_not_hashed() {
    let mut world = World::new();
    for _ in 0..4 {
        world.put("a", "x");
    }
    world.mvcc.compact(&mut world.buffer, 4).unwrap();
    world.commit_all();
    let mut world = world.crash();
    assert_eq!(world.mvcc.compact_revision(), 4);
    assert!(matches!(
        world.finish_compaction(),
        Some(CompactionStep::Finished { revision: 4, removed: 2, .. })
    ));
    assert!(world.mvcc.compaction_hashes().is_empty());
    assert!(matches!(world.mvcc.hash_kv(&mut world.buffer, 4), Ok(HashJob::Work(_))));
    world.mvcc.compact(&mut world.buffer, 5).unwrap();
    world.finish_compaction();
    assert_eq!(world.mvcc.compaction_hashes().len(), 1);
}

#[test]
fn a_compaction_of_many_rows_pauses_between_batches() {
    let mut world = World::new();
    for _ in 0..25 {
        world.put("a", "x");
    }
    world.commit_all();
    world.mvcc.set_compaction_batch(10);
    world.mvcc.compact(&mut world.buffer, 26).unwrap();
    world.commit_all();
    let mut steps = Vec::new();
    loop {
        match world.step() {
            CompactionStep::NeedsCommit => world.commit_all(),
            CompactionStep::Finished { removed, .. } => break assert_eq!(removed, 24),
            step => steps.push((step, world.buffer.pending())),
        }
    }
    assert_eq!(
        steps,
        [(CompactionStep::Again, 0), (CompactionStep::Pause, 10), (CompactionStep::Pause, 20),]
    );
}

#[test]
fn a_range_in_a_write_is_complete_after_a_page_has_left_its_count() {
    let mut world = World::new();
    for n in 0..2000 {
        world.put(&format!("k{n:04}"), "v");
    }
    let mut page = Scan::new(range("k", "l"), world.mvcc.revision(), Collect::Rows(500));
    world.mvcc.step_scan(&mut page, usize::MAX);
    world.mvcc.remember_count(&page);

    let write = world.mvcc.write(&mut world.buffer);
    let hits = write.range(range("k", "l"), 0, Collect::Rows(3));
    write.end();
    assert_eq!((hits.count, hits.rows.len()), (2000, 3));
}

#[test]
fn the_count_ignores_the_limit() {
    let mut world = World::new();
    for n in 0..10 {
        world.put(&format!("k{n}"), "v");
        world.put(&format!("k{n}"), "w");
    }
    for collect in [Collect::Nothing, Collect::Rows(3), Collect::Keys(3), Collect::Rows(0), Collect::Keys(0)]
    {
        let mut scan = Scan::new(range("k1", "l"), 21, collect);
        let (keys, rows) = match collect {
            Collect::Nothing => (0, 0),
            Collect::Rows(limit) => (0, limit),
            Collect::Keys(limit) => (limit, 0),
        };
        for (walked, count, done) in [(5, 5, false), (4, 9, true), (0, 9, true)] {
            assert_eq!(world.mvcc.step_scan(&mut scan, 5), walked);
            assert_eq!((scan.hits.count, scan.done), (count, done));
            assert_eq!((scan.hits.keys.len(), scan.hits.rows.len()), (keys, rows));
        }
        assert!(scan.hits.rows.iter().map(|at| at.main).eq([5, 7, 9].into_iter().take(rows)));
        assert!(scan.hits.bytes() >= keys * size_of::<KeyInfo>() + keys * 2 + rows * 16);
    }
}

#[test]
#[should_panic(expected = "a write is ended, not dropped")]
fn a_write_must_be_ended() {
    let mut world = World::new();
    let mut write = world.mvcc.write(&mut world.buffer);
    write.put(b"a", b"", 0);
}

#[test]
fn requested_revisions_are_resolved_or_refused() {
    let mut world = World::new();
    for _ in 0..4 {
        world.put("a", "x");
    }
    let readable = |mvcc: &Mvcc| (-1..=6).map(|r| mvcc.readable(r)).collect::<Vec<_>>();
    let future = Err(Reject::FutureRevision);
    assert_eq!(readable(&world.mvcc), [Ok(5), Ok(5), Ok(1), Ok(2), Ok(3), Ok(4), Ok(5), future]);
    assert_eq!(world.mvcc.compact(&mut world.buffer, 6), future.map(|_: i64| ()));
    world.mvcc.compact(&mut world.buffer, 0).unwrap();
    world.mvcc.compact(&mut world.buffer, 3).unwrap();
    let compacted = Err(Reject::Compacted);
    assert_eq!(world.mvcc.compact(&mut world.buffer, 3), compacted.map(|_: i64| ()));
    assert_eq!(readable(&world.mvcc), [Ok(5), Ok(5), compacted, compacted, Ok(3), Ok(4), Ok(5), future]);
}

/// The counters behind the `etcd_debugging_mvcc_…_total` metrics.
#[test]
fn operations_are_counted_as_etcd_counts_them() {
    let mut world = World::new();
    world.put("key", "value");
    world.put("key", "value");
    world.delete("none", "nowhere");
    world.mvcc.count_read(1);
    let mut write = world.mvcc.write(&mut world.buffer);
    // A nested transaction, followed by an operation of the outer one.
    write.put(b"a", b"b", 0);
    write.range(range("a", "z"), 0, Collect::Keys(1));
    write.count();
    write.delete_range(&range("a", "b"), |_, _| {});
    write.end();
    world.mvcc.count_read(2);
    let operations = world.mvcc.operations();
    let expected = Operations { ranges: 4, puts: 3, put_bytes: 18, deletes: 2, txns: 2 };
    assert_eq!(operations, expected);
    assert_eq!(operations + expected, Operations { ranges: 8, puts: 6, put_bytes: 36, deletes: 4, txns: 4 });
}

#[test]
fn a_large_database_serves_all_waiting_compactions_in_one_pass() {
    for (hashed_bytes_max, expected) in [(u64::MAX, [1, 2, 2, 2]), (0, [1, 6, 0, 0])] {
        let mut world = World::new();
        world.mvcc.set_hashed_bytes_max(hashed_bytes_max);
        (0..9).for_each(|_| _ = world.put("k", "v"));

        let revisions = [3, 5, 7, 9];
        revisions.iter().for_each(|revision| world.mvcc.compact(&mut world.buffer, *revision).unwrap());
        for expected in revisions.into_iter().zip(expected) {
            let step = world.finish_compaction().unwrap();
            assert!(
                matches!(step, CompactionStep::Finished { revision, removed, .. } if (revision, removed) == expected),
                "{step:?}"
            );
        }
        assert_eq!((world.mvcc.compactions_queued(), world.row_keys().len()), (0, 2));
    }
}
