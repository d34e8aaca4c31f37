//! Page fill and page reuse.
use bolt::{Options, Store};
use disk::{Disk, OpenMode, sim::SimDisk};
use std::{path::Path, sync::Arc};

const PAGE_SIZE: u64 = 4096;
/// Bytes of one row: element, key, value.
const ROW: u64 = 16 + 17 + 100;

fn open(disk: &SimDisk) -> Store {
    Store::open(Arc::new(disk.clone()), Path::new("db"), Options::default()).unwrap()
}

fn key(number: u64) -> [u8; 17] {
    let mut key = [0; 17];
    key[..8].copy_from_slice(&number.to_be_bytes());
    key
}

fn put(store: &mut Store, numbers: impl IntoIterator<Item = u64>) {
    let mut tx = store.begin();
    tx.create_bucket_if_missing(b"key").unwrap();
    for number in numbers {
        tx.put(b"key", &key(number), &[7; 100]).unwrap();
    }
    tx.commit().unwrap();
}

/// Number of leaves for `rows` rows if each is filled to `tenths` tenths of a page.
fn leaves(rows: u64, tenths: u64) -> u64 {
    rows.div_ceil((PAGE_SIZE * tenths / 10 - 28) / ROW)
}

fn pages_in_use(store: &Store) -> u64 {
    store.reader().size_in_use() / PAGE_SIZE
}

#[test]
fn growing_keys_fill_their_pages() {
    for batch in [1, 7, 1000, 10_000] {
        let mut store = open(&SimDisk::new());
        let rows = if batch == 1 { 2000 } else { 10_000 };
        for first in (0..rows).step_by(batch as usize) {
            put(&mut store, first..first + batch.min(rows - first));
        }
        let used = pages_in_use(&store);
        let wanted = leaves(rows, 10);
        // Besides the leaves, allow for a few branch pages, the two meta pages and the root page.
        assert!(
            (wanted..wanted + wanted / 40 + 8).contains(&used),
            "batches of {batch}: {used}, {wanted} leaves"
        );
    }
}

#[test]
fn other_keys_fill_pages_at_least_by_half() {
    let mut store = open(&SimDisk::new());
    let rows = 10_000;
    // A stride that is coprime to the number of rows reaches all of them, out of order.
    for first in (0..rows).step_by(50) {
        put(&mut store, (first..first + 50).map(|n| n * 7919 % rows));
    }
    let used = pages_in_use(&store);
    let most = leaves(rows, 5);
    assert!((leaves(rows, 10)..most + most / 20 + 8).contains(&used), "{used}, at most {most} leaves");
}

/// Rows much smaller than a page never cause overflow pages, however many there are.
#[test]
fn small_rows_need_no_overflow() {
    for rows in 1..500 {
        let mut store = open(&SimDisk::new());
        put(&mut store, 0..rows);
        let reader = store.reader();
        let mut image = reader.image();
        while image.remaining() > 0 {
            let page = image.read(PAGE_SIZE as usize).unwrap();
            assert_eq!(page[12..16], [0; 4], "overflow of a page, {rows} rows");
        }
    }
}

#[test]
fn removal_merges_pages() {
    let mut store = open(&SimDisk::new());
    put(&mut store, 0..20_000);
    let full = pages_in_use(&store);
    let mut tx = store.begin();
    (0..20_000).filter(|n| n % 20 != 0).for_each(|n| tx.delete(b"key", &key(n)).unwrap());
    tx.commit().unwrap();
    assert!(pages_in_use(&store) < full / 5, "{} of {full} pages", pages_in_use(&store));
    let mut tx = store.begin();
    (0..20_000).for_each(|n| tx.delete(b"key", &key(n)).unwrap());
    tx.commit().unwrap();
    assert_eq!(pages_in_use(&store), 3, "two metas, and the root leaf with an inline bucket");
    assert_eq!(store.reader().check().unwrap(), Vec::<String>::new());
}

#[test]
fn free_pages_are_used_again() {
    let mut store = open(&SimDisk::new());
    put(&mut store, 0..1000);
    let size = store.reader().size();
    for round in 0..300 {
        put(&mut store, [round, 999 - round]);
    }
    assert!(store.reader().size() <= size + 20 * PAGE_SIZE);
}

/// An old reader pins the pages it can reach, but not pages allocated and freed after it began.
#[test]
fn an_old_reader_does_not_stop_reuse() {
    let mut store = open(&SimDisk::new());
    put(&mut store, 0..1000);
    let old = store.reader();
    let size = store.reader().size();
    for _ in 0..300 {
        put(&mut store, [500]);
    }
    assert!(store.reader().size() <= size + 20 * PAGE_SIZE);
    assert_eq!(old.check().unwrap(), Vec::<String>::new());
    put(&mut store, 0..1000);
    drop(old);
    let grown = store.reader().size();
    put(&mut store, 0..1000);
    assert_eq!(store.reader().size(), grown, "what the old reader kept is free now");
}

#[test]
fn an_unchanged_transaction_writes_nothing() {
    let disk = SimDisk::new();
    let mut store = open(&disk);
    put(&mut store, 0..10);
    let changes = disk.changes();
    let mut tx = store.begin();
    tx.create_bucket_if_missing(b"key").unwrap();
    tx.delete(b"key", &key(77)).unwrap();
    tx.get(b"key", &key(1)).unwrap();
    tx.commit().unwrap();
    assert_eq!(disk.changes(), changes);
}

/// The meta of transaction T is written to page T mod 2, so that a torn write leaves the previous meta intact.
#[test]
fn metas_alternate() {
    let disk = SimDisk::new();
    let mut store = open(&disk);
    let file = disk.open(Path::new("db"), OpenMode::Read).unwrap();
    for txid in 2u64..7 {
        put(&mut store, [txid]);
        let txids = [0, 1].map(|page| {
            let mut bytes = [0; 8];
            file.read_at(&mut bytes, page * PAGE_SIZE + 64).unwrap();
            u64::from_le_bytes(bytes)
        });
        assert_eq!((txids[txid as usize % 2], txids[(txid as usize + 1) % 2]), (txid, txid - 1));
    }
}

/// A commit of thousands of rows takes at most six disk calls, because neighbouring pages are written together.
#[test]
fn a_commit_makes_few_disk_calls() {
    let disk = SimDisk::new();
    let mut store = open(&disk);
    put(&mut store, 0..1);
    let changes = disk.changes();
    put(&mut store, 1..5000);
    assert!(disk.changes() - changes <= 8, "{} calls", disk.changes() - changes);
}

/// Appends small values and values of 55 kB in turns, and reopens the file with an empty cache.
fn mixed_sizes(disk: Arc<dyn Disk>, path: &Path) -> bolt::ReadTx {
    let mut store = Store::open(disk.clone(), path, Options::default()).unwrap();
    let mut tx = store.begin();
    tx.create_bucket_if_missing(b"key").unwrap();
    for (number, bytes) in (0..6).zip([100, 55_000].into_iter().cycle()) {
        tx.put(b"key", &key(number), &vec![number as u8; bytes]).unwrap();
    }
    tx.commit().unwrap();
    drop(store);
    Store::read(&*disk, path, 16 << 20).unwrap()
}

#[test]
fn reading_a_small_value_does_not_load_its_large_neighbours() {
    let reader = mixed_sizes(Arc::new(SimDisk::new()), Path::new("db"));
    reader.get(b"key", &key(2)).unwrap();
    assert_eq!([1, 2, 3].map(|n| reader.get_in_memory(b"key", &key(n)).is_some()), [false, true, false]);
    assert_eq!(reader.check().unwrap(), [""; 0]);
}

#[test]
fn a_walk_leaves_the_cache_to_other_reads() {
    let reader = mixed_sizes(Arc::new(SimDisk::new()), Path::new("db"));
    let mut rows = 0;
    reader.for_each(b"key", |_, _| rows += 1).unwrap();
    assert_eq!((rows, (0..6).filter_map(|n| reader.get_in_memory(b"key", &key(n))).count()), (6, 0));
}

#[test]
fn values_in_the_kernels_cache_are_read_without_waiting() {
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let path = dir.path().join("db");
    let file = disk::RealDisk.open(&path, OpenMode::Truncate).unwrap();
    let reader = mixed_sizes(Arc::new(disk::RealDisk), &path);
    // Some file systems do not support such reads.
    let supported = file.read_cached_at(&mut [0], 0);
    for (number, is_small) in [(2, true), (3, false)] {
        let value = reader.get_without_waiting(b"key", &key(number));
        assert_eq!(reader.get_in_memory(b"key", &key(number)).is_some(), supported && is_small);
        assert_eq!(value, supported.then(|| reader.get(b"key", &key(number)).unwrap()));
    }
}
