//! Buffer, committer and views together, on a file in memory.

use backend::{
    BATCH_CHANGES_MAX, Batch, Bucket, Buffer, Committer, Op, View, meta,
    row_key::{RowKey, TOMBSTONE_BYTES},
};
use bytes::Bytes;
use std::{path::Path, sync::Arc};

fn committer() -> Committer {
    Committer::open(Arc::new(disk::sim::SimDisk::new()), Path::new("db"), bolt::Options::default()).unwrap()
}

fn row(main: i64) -> (RowKey, Bytes) {
    (RowKey { main, sub: 1, tombstone: main % 3 == 0 }, main.to_string().into())
}

fn put(buffer: &mut Buffer, main: i64) {
    let (at, value) = row(main);
    buffer.put_row(at, value);
}

fn mains(view: &View, from: i64) -> Vec<i64> {
    let mut rows = view.rows(from, 0).unwrap();
    let mut mains = Vec::new();
    while let Some((at, value)) = rows.next().unwrap() {
        assert_eq!((at, value), row(at.main));
        mains.push(at.main);
    }
    mains
}

/// Covers rows that are committed, in a sealed batch, and in the open batch before and after a view was taken.
#[test]
fn rows_are_readable_from_put_to_commit_and_after() {
    let mut committer = committer();
    let mut buffer = Buffer::new(committer.reader());
    let mut sealed = std::collections::VecDeque::<Batch>::new();
    let mut views = Vec::new();
    // Each view starts a new segment of buffered rows. This loop takes 75 views per batch, which also exercises the
    // merging of segments: the buffer merges them when a batch has more than 64.
    for main in 1..=400 {
        put(&mut buffer, main);
        if main % 2 == 0 {
            views.push((buffer.view(), main));
        }
        if main % 150 == 0 {
            sealed.extend(buffer.seal());
        }
        if main % 170 == 0 {
            buffer.committed(committer.commit(&sealed.pop_front().unwrap()).unwrap());
        }
        for wanted in [1, main / 2, main - 1, main] {
            let (at, value) = row(wanted.max(1));
            assert_eq!(buffer.row(at).unwrap(), Some(value));
        }
        assert_eq!(buffer.row(row(main + 1).0).unwrap(), None);
    }
    assert_eq!(buffer.first_uncommitted(), Some(301));
    for (view, last) in views {
        for from in [0, last / 2, last, last + 1] {
            assert_eq!(mains(&view, from), (from.max(1)..=last).collect::<Vec<_>>());
        }
        assert_eq!(view.row(row(last).0).unwrap(), Some(row(last).1));
        assert_eq!(view.row(row(last + 1).0).unwrap(), None);
    }
}

#[test]
fn tickets_tell_when_a_batch_is_committed() {
    let mut committer = committer();
    let mut buffer = Buffer::new(committer.reader());
    let empty = buffer.ticket();
    assert!(buffer.is_committed(empty), "nothing is pending");
    put(&mut buffer, 2);
    let first = buffer.ticket();
    let batch = buffer.seal().unwrap();
    put(&mut buffer, 4);
    let second = buffer.ticket();
    assert!(first < second);
    assert_eq!((buffer.is_committed(first), buffer.is_committed(second)), (false, false));
    buffer.committed(committer.commit(&batch).unwrap());
    assert_eq!((buffer.is_committed(first), buffer.is_committed(second)), (true, false));
    let batch = buffer.seal().unwrap();
    assert!(buffer.seal().is_none());
    assert_eq!((buffer.sealed(), buffer.pending()), (1, 0));
    buffer.committed(committer.commit(&batch).unwrap());
    assert!(buffer.is_committed(second));
}

/// The consistent index is put with every entry, but costs one change per batch.
#[test]
fn a_meta_key_is_written_once_per_batch() {
    let mut committer = committer();
    let mut buffer = Buffer::new(committer.reader());
    let index = |n: u64| Bytes::copy_from_slice(&n.to_be_bytes());
    for n in 1..=5 {
        buffer.put(Bucket::Meta, Bytes::from_static(meta::CONSISTENT_INDEX), index(n));
        buffer.put(Bucket::Meta, Bytes::from_static(meta::TERM), index(2));
    }
    buffer.delete(Bucket::Meta, Bytes::from_static(meta::TERM));
    buffer.put(Bucket::Meta, Bytes::from_static(meta::TERM), index(3));
    assert!(buffer.is_urgent());
    let batch = buffer.seal().unwrap();
    assert_eq!(batch.ops.len(), 4);
    let last = Op::Put { bucket: Bucket::Meta, key: Bytes::from_static(meta::TERM), value: index(3) };
    assert_eq!(batch.ops[3], last);
    buffer.committed(committer.commit(&batch).unwrap());
    assert_eq!(meta::number(buffer.read_tx(), meta::CONSISTENT_INDEX).unwrap(), 5);
    assert_eq!(meta::number(buffer.read_tx(), meta::TERM).unwrap(), 3);
    assert_eq!(meta::compaction_mark(buffer.read_tx(), meta::FINISHED_COMPACT).unwrap(), None);
    meta::put_compaction_mark(&mut buffer, meta::FINISHED_COMPACT, 7);
    let batch = buffer.seal().unwrap();
    buffer.committed(committer.commit(&batch).unwrap());
    assert_eq!(meta::compaction_mark(buffer.read_tx(), meta::FINISHED_COMPACT).unwrap(), Some(7));
    assert!(meta::number(buffer.read_tx(), meta::FINISHED_COMPACT).is_err());
}

#[test]
fn a_defragmentation_ends_however_fast_the_writes_are() {
    for rows_per_step in [2, 10, 100] {
        let options = bolt::Options { defragment_chunk_bytes: 4000, ..bolt::Options::default() };
        let mut committer =
            Committer::open(Arc::new(disk::sim::SimDisk::new()), Path::new("db"), options).unwrap();
        let mut buffer = Buffer::new(committer.reader());
        let mut main = 0;
        let mut write = |committer: &mut Committer, rows: i64| {
            for _ in 0..rows {
                main += 1;
                buffer.put_row(RowKey { main, sub: 0, tombstone: false }, vec![7; 1900].into());
            }
            let batch = buffer.seal().unwrap();
            buffer.committed(committer.commit(&batch).unwrap());
        };

        write(&mut committer, 200);
        committer.begin_defragmentation(false, u64::MAX);
        let steps_max = 220 / rows_per_step + 1;
        let ended = (0..steps_max).find_map(|_| {
            write(&mut committer, rows_per_step);
            committer.defragment_step().unwrap()
        });
        let file = ended.expect("it ends before the database has doubled").unwrap();
        assert!(
            file.get(
                Bucket::Key.name(),
                RowKey { main, sub: 0, tombstone: false }.encode(&mut [0; TOMBSTONE_BYTES])
            )
            .unwrap()
            .is_some()
        );
    }
}

#[test]
fn defragmentation_keeps_all_buckets_and_rows() {
    let mut committer = committer();
    let buckets = committer.reader().buckets().unwrap();
    assert!(buckets.iter().map(|b| &b[..]).eq(Bucket::ALL.map(Bucket::name)));
    let mut buffer = Buffer::new(committer.reader());
    for main in 1..=BATCH_CHANGES_MAX as i64 {
        put(&mut buffer, main);
    }
    let batch = buffer.seal().unwrap();
    buffer.committed(committer.commit(&batch).unwrap());
    for main in 1..=BATCH_CHANGES_MAX as i64 {
        if main % 5 != 0 {
            let key = Bytes::copy_from_slice(row(main).0.encode(&mut [0; TOMBSTONE_BYTES]));
            buffer.delete(Bucket::Key, key);
        }
    }
    let batch = buffer.seal().unwrap();
    buffer.committed(committer.commit(&batch).unwrap());
    let before = backend::hash(buffer.read_tx(), backend::HashScope::Everything).unwrap();
    buffer.defragmented(committer.defragment().unwrap().unwrap());
    assert_eq!(backend::hash(buffer.read_tx(), backend::HashScope::Everything).unwrap(), before);
    let mut sliced = backend::FileHash::new(buffer.read_tx().clone(), backend::HashScope::Everything);
    assert_eq!(sliced.read_slice(1).unwrap(), None);
    assert_eq!((0..10_000).find_map(|_| sliced.read_slice(1).unwrap()), Some(before));
    assert_eq!(
        mains(&buffer.view(), 0),
        (1..=BATCH_CHANGES_MAX as i64).filter(|m| m % 5 == 0).collect::<Vec<_>>()
    );
}

#[test]
#[should_panic(expected = "does not ascend")]
fn rows_must_ascend() {
    let mut buffer = Buffer::new(committer().reader());
    put(&mut buffer, 4);
    put(&mut buffer, 2);
}

#[test]
fn the_places_of_rows_are_known_after_commits_and_after_a_restart() {
    let disk = std::sync::Arc::new(disk::sim::SimDisk::new());
    let open = || {
        let options = bolt::Options { listed: Some(backend::LISTED), ..bolt::Options::default() };
        backend::Committer::open_reading(disk.clone(), "db".as_ref(), options, &mut |_, _| {}).unwrap()
    };
    let at = |main| backend::row_key::RowKey { main, sub: 0, tombstone: false };
    let value = |main: i64| vec![main as u8; 100 + main as usize % 900];
    let check = |committer: &backend::Committer, rows: &[i64]| {
        let view = backend::Buffer::new(committer.reader()).view();
        let mut reader = view.reader();
        // All places are taken first, because a read would enter its leaf into the table.
        for (main, place) in Vec::from_iter(rows.iter().map(|main| (*main, reader.place(at(*main))))) {
            assert_eq!(place.map(backend::Place::bytes), Some(value(main).len()), "row {main}");
            let mut row = Vec::new();
            reader.append(at(main), place, &mut row, |_, _| {}).unwrap();
            assert_eq!(row, value(main));
        }
    };

    let mut committer = open();
    let mut rows = Vec::new();
    for round in 0..6 {
        let mut buffer = backend::Buffer::new(committer.reader());
        for main in rows.extract_if(.., |main| *main % 17 == round) {
            buffer.delete(backend::Bucket::Key, at(main).encode(&mut [0; 18]).to_vec().into());
        }
        for main in round * 700 + 1..=round * 700 + 700 {
            buffer.put_row(at(main), value(main).into());
            rows.push(main);
        }
        committer.commit(&buffer.seal().unwrap()).unwrap();
        check(&committer, &rows);
    }

    drop(committer);
    check(&open(), &rows);
}
