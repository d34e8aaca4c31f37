//! The room that rows of any size take after appends, removals and a defragmentation.

use bolt::{Defragmentation, Options, Progress, Store};
use disk::{Disk, sim::SimDisk};
use proptest::prelude::*;
use std::sync::Arc;

const PAGE_BYTES: usize = 4096;
/// A row's element and key.
const ROW_OVERHEAD: usize = 24;

fn appended(disk: &SimDisk, sizes: &[usize], rows_per_commit: usize) -> Store {
    let mut store = Store::open(Arc::new(disk.clone()), "db".as_ref(), Options::default()).unwrap();
    for rows in Vec::from_iter(sizes.iter().enumerate()).chunks(rows_per_commit) {
        let mut tx = store.begin();
        tx.create_bucket_if_missing(b"key").unwrap();
        rows.iter().for_each(|(n, size)| tx.put(b"key", &n.to_be_bytes(), &vec![7; **size]).unwrap());
        tx.commit().unwrap();
    }
    store
}

fn remove(store: &mut Store, rows: &[usize]) {
    let mut tx = store.begin();
    rows.iter().for_each(|n| tx.delete(b"key", &n.to_be_bytes()).unwrap());
    tx.commit().unwrap();
}

/// The share of its pages that a bucket with these values fills, apart from a few pages that every file has.
fn fill_percent(store: &Store, sizes: &[usize]) -> usize {
    assert_eq!(store.reader().check().unwrap(), [""; 0]);
    let bytes: usize = sizes.iter().map(|size| size + ROW_OVERHEAD).sum();
    100 * (bytes + 6 * PAGE_BYTES) / store.reader().size_in_use() as usize
}

fn leaf_bytes(store: &Store, row: usize) -> usize {
    let read_tx = store.reader();
    let mut reader = read_tx.list_reader(bolt::Listed { bucket: b"key", numbering: |_| None });
    reader.load(&row.to_be_bytes()).unwrap().unwrap();
    reader.bytes_read()
}

#[test]
fn rows_just_above_a_part_of_a_page_waste_little() {
    for (size, percent) in [(1100, 90), (1400, 90), (2100, 88), (4100, 74), (8200, 84), (16_400, 90)] {
        for rows_per_commit in [1, 60] {
            let filled = fill_percent(&appended(&SimDisk::new(), &[size; 60], rows_per_commit), &[size; 60]);
            assert!(filled >= percent, "{size} bytes, {rows_per_commit} in a commit: {filled} %");
        }
    }
}

#[test]
fn small_rows_meet_when_the_large_ones_between_them_go() {
    let mut store = appended(&SimDisk::new(), &[100, 55_000].repeat(20), 40);
    for large in (1..39).step_by(2) {
        remove(&mut store, &[large]);
        assert_eq!(leaf_bytes(&store, large + 1), PAGE_BYTES, "they stay out of a large row's leaf");
    }
    assert_eq!(store.reader().size_in_use() as usize / PAGE_BYTES, 4 + 1 + 14);
}

#[test]
fn a_copy_is_abandoned_if_it_outgrows_both_the_file_and_its_limit() {
    for (bytes_max, is_done) in [(0, false), (u64::MAX, true)] {
        // The copy takes several commits, which leave free pages in it.
        let disk = SimDisk::new();
        let mut store = appended(&disk, &[200_000; 7], 7);
        let size = store.reader().size();
        let mut copy = Defragmentation::begin_beside_writers(&store, false, bytes_max);
        let end =
            (0..9).map(|_| copy.step(&mut store).unwrap()).find(|step| !matches!(step, Progress::InProgress));

        assert_eq!(matches!(end, Some(Progress::Outgrown)), !is_done, "{end:?}");
        assert_eq!(store.reader().size() > size, is_done);
        assert!(disk.open("db.tmp.defrag".as_ref(), disk::OpenMode::Read).is_err());
    }
}

proptest! {
    #![proptest_config(sample::cases(6, 300))]

    #[test]
    fn pages_stay_filled_through_removals(
        sizes in (5..15u32).prop_flat_map(|bits| 1usize << bits..2 << bits)
            .prop_flat_map(|size| prop::collection::vec(prop_oneof![Just(size), 0..size, 0..500usize], 300)),
        order in Just(Vec::from_iter(0..300usize)).prop_shuffle(),
        removed in 50..280usize,
        rows_per_commit in 1..100usize,
    ) {
        let mut store = appended(&SimDisk::new(), &sizes, rows_per_commit);
        prop_assert!(fill_percent(&store, &sizes) >= 85);

        let (gone, kept) = order.split_at(removed);
        gone.chunks(rows_per_commit).for_each(|rows| remove(&mut store, rows));
        let kept_sizes = Vec::from_iter(kept.iter().map(|n| sizes[*n]));
        prop_assert!(fill_percent(&store, &kept_sizes) >= 65);
        if sizes.iter().all(|size| *size <= 500) {
            prop_assert!(kept.iter().all(|n| leaf_bytes(&store, *n) <= PAGE_BYTES));
        }

        store.defragment().unwrap();
        prop_assert!(fill_percent(&store, &kept_sizes) >= 85);
    }
}
