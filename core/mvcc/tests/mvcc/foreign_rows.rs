//! Compactions, hashes and watches of any rows that a file can hold, also those that only a defect of Go etcd leaves behind:
//! repeated tombstones, and versions that a finished compaction should have removed.

use crate::{
    watch::{STREAM, Watched, create},
    world::World,
};
use backend::{meta, row_key::RowKey};
use mvcc::{CompactionStep, HashJob, KeyValueRef};
use proptest::prelude::*;
use proto::{Message, mvccpb::KeyValue};
use std::collections::BTreeMap;

/// Each row is a key, whether it is a tombstone, and whether it starts a revision.
fn stored(rows: &[(u8, bool, bool)], compacted: i64) -> World {
    let mut world = World::new();
    let mut main = 0;
    for (sub, &(key, tombstone, is_next)) in (0..).zip(rows) {
        main += i64::from(is_next);
        let kv = KeyValue { key: vec![key].into(), mod_revision: main, version: 1, ..Default::default() };
        world.buffer.put_row(RowKey { main, sub, tombstone }, kv.encode_to_vec().into());
    }
    for mark in [meta::SCHEDULED_COMPACT, meta::FINISHED_COMPACT] {
        meta::put_compaction_mark(&mut world.buffer, mark, compacted);
    }
    world.restart()
}

/// Hashes with a table of all keys.
fn plain_hash(world: &mut World, revision: i64) -> u32 {
    let mut cursor = world.buffer.view().rows(0, 0).unwrap();
    let compacted = world.mvcc.compact_revision();
    let rows: Vec<_> =
        std::iter::from_fn(|| cursor.next().unwrap()).filter(|(row, _)| row.main <= revision).collect();
    let keyed = || rows.iter().map(|(row, value)| (KeyValueRef::decode(value).unwrap().key, *row));
    let mut kept: BTreeMap<_, _> = keyed().collect();
    kept.retain(|key, newest| {
        !newest.tombstone
            && !keyed().any(|(other, row)| other == *key && row.tombstone && row.main == revision)
    });
    let mut bytes = b"key".to_vec();
    for (row, value) in &rows {
        let counts = row.main > compacted || kept.is_empty() || kept.values().any(|kept| kept == row);
        if counts && !(row.tombstone && row.main == compacted) {
            bytes.extend([row.encode(&mut [0; 18]), value].concat());
        }
    }
    crc32c::crc32c(&bytes)
}

fn checked_hashes(world: &mut World) -> Vec<u32> {
    let revisions = world.mvcc.compact_revision() + 1..=world.mvcc.revision();
    let check = |revision| {
        let hash = world.hash(revision).unwrap();
        assert_eq!(hash.hash, plain_hash(world, hash.hash_revision), "{hash:?}");
        hash.hash
    };
    revisions.chain([0]).map(check).collect()
}

proptest! {
    #![proptest_config(sample::cases(100, 3000))]

    #[test]
    fn both_ways_of_compacting_leave_equal_rows_and_hashes(
        rows in prop::collection::vec((0..5u8, any::<bool>(), prop::bool::weighted(0.7)), 0..40),
        compacted in 0..10i64,
        strides in prop::collection::vec(1..9i64, 1..4),
    ) {
        let mut worlds = [0, u64::MAX].map(|hashed_bytes_max| (stored(&rows, compacted), hashed_bytes_max));
        for stride in strides {
            let [sought, walked] = worlds.each_mut().map(|(world, hashed_bytes_max)| {
                world.mvcc.set_hashed_bytes_max(*hashed_bytes_max);
                world.mvcc.set_compaction_batch(2);
                checked_hashes(world);
                let revision = world.mvcc.compact_revision() + stride;
                world.mvcc.compact(&mut world.buffer, revision).ok()?;
                (0..2).for_each(|_| _ = world.step());
                world.commit_all();
                checked_hashes(world);
                let Some(CompactionStep::Finished { removed, hash, .. }) = world.finish_compaction() else { panic!() };
                assert_eq!(hash.is_some(), *hashed_bytes_max > 0);
                let is_left_over = |row: RowKey| row.main == 0 || row.tombstone && row.main < revision;
                assert!(!world.row_keys().iter().any(|key| is_left_over(RowKey::read(key).unwrap())));
                Some((removed, world.row_keys(), checked_hashes(world)))
            });
            prop_assert_eq!(sought, walked);
        }
    }
}

#[test]
fn a_hash_holds_only_the_keys_that_have_changed_since_the_compaction() {
    let mut world = World::new();
    (0..1000).for_each(|n| _ = world.put(&format!("{}", n % 500), "old"));
    world.mvcc.compact(&mut world.buffer, 1001).unwrap();
    world.finish_compaction();
    (0..100).for_each(|n| _ = world.put(&format!("{}", 499 - n % 7), "new"));
    for _ in 0..2 {
        let Ok(HashJob::Work(mut work)) = world.mvcc.hash_kv(&mut world.buffer, 0) else { panic!() };
        let hash = (0..1000).find_map(|_| work.read_slice(1000).unwrap()).unwrap();
        assert_eq!((hash.hash, work.keys_held()), (plain_hash(&mut world, 1101), 7));
        world = world.restart();
    }
}

#[test]
fn a_watcher_of_one_key_gets_a_tombstone_that_the_index_lacks() {
    let mut watched = Watched::new();
    watched.world = stored(&[(b'a', false, true), (b'a', true, true), (b'a', true, true)], 3);
    watched.hub.create(STREAM, create("a", "", 3), 3).unwrap();
    watched.catch_up();
    assert_eq!(watched.sent(), ["0 created r3", "0 r3: del a r3"]);
}
