//! A changed byte in a page that we wrote is an error on every path that reads the page.
use crate::{
    golden::{FILES, disk_with, load},
    history::{Model, PAGE_SIZE, PATH, assert_consistent, content, key, open, open_reading},
};
use bolt::{Error, ReadTx, Result, Store};
use disk::{
    Disk, OpenMode, PIECE_BYTES, RealDisk,
    sim::{SECTOR_BYTES, SimDisk},
};
use std::path::Path;

pub fn image(reader: &ReadTx) -> Result<Vec<u8>> {
    let mut image = reader.image();
    let mut bytes = Vec::new();
    while image.remaining() > 0 {
        bytes.extend_from_slice(&image.read(1500)?);
    }
    Ok(bytes)
}

/// Runs a whole pass, and returns the number of its slices.
pub fn scrub(store: &Store, slice_bytes: u64) -> Result<u64> {
    let mut next = Some(0);
    let mut slices = 0;
    while let Some(from) = next {
        next = store.reader().scrub(from, slice_bytes)?.next;
        slices += 1;
    }
    Ok(slices)
}

fn put(store: &mut Store, bucket: &[u8], rows: impl IntoIterator<Item = (u16, usize)>, byte: u8) {
    let mut tx = store.begin();
    tx.create_bucket_if_missing(bucket).unwrap();
    for (number, len) in rows {
        tx.put(bucket, &key(number), &vec![byte; len]).unwrap();
    }
    tx.commit().unwrap();
}

/// A file with a branch, leaves, a leaf of one row with overflow pages, inline buckets and free pages.
struct Sample {
    bytes: Vec<u8>,
    model: Model,
    /// Whether each page is part of a tree.
    in_use: Vec<bool>,
}

fn sample() -> Sample {
    let mut store = open(&SimDisk::new(), 0).unwrap();
    put(&mut store, b"alarm", [], 0);
    put(&mut store, b"meta", [(1, 8)], 1);
    put(&mut store, b"large", [(1, 2500)], 0);
    put(&mut store, b"key", (0..30).map(|number| (number, 30)), 7);
    let reader = store.reader();
    let bytes = image(&reader).unwrap();
    let is_needed = |page: usize| {
        let mut bytes = bytes.clone();
        bytes[page * PAGE_SIZE..][..PAGE_SIZE].fill(0xee);
        page >= 2 && open(&disk_with(&bytes), 0).is_err()
    };
    let in_use: Vec<bool> = (0..bytes.len() / PAGE_SIZE).map(is_needed).collect();
    let count = in_use.iter().filter(|used| **used).count();
    assert_eq!(((count + 2) * PAGE_SIZE) as u64, reader.size_in_use());
    Sample { model: content(&reader), bytes, in_use }
}

/// Each single flipped bit and each zeroed sector outside the meta pages, as an offset and the new bytes. The
/// step of a sample is odd, so that it meets every position of a bit in a byte.
fn damages(bytes: &[u8]) -> impl Iterator<Item = (usize, Vec<u8>)> {
    let pages = 2 * PAGE_SIZE..bytes.len();
    let flips = pages.clone().flat_map(move |at| (0..8).map(move |bit| (at, vec![bytes[at] ^ (1 << bit)])));
    let sectors = pages.step_by(SECTOR_BYTES).map(|at| (at, vec![0; SECTOR_BYTES]));
    flips
        .step_by(sample::size(23, 1))
        .chain(sectors)
        .filter(move |(at, new)| bytes[*at..][..new.len()] != new[..])
}

fn overwrite(disk: &dyn Disk, path: &Path, at: usize, bytes: &[u8]) {
    disk.open(path, OpenMode::ReadWrite).unwrap().write_at(bytes, at as u64).unwrap();
}

fn is_corrupt<T>(result: Result<T>) -> bool {
    matches!(result, Err(Error::Corrupt { .. }))
}

#[test]
fn opening_finds_every_flipped_bit_and_zeroed_sector() {
    let Sample { bytes, model, in_use } = sample();
    for (at, new) in damages(&bytes) {
        let mut damaged = bytes.clone();
        damaged[at..][..new.len()].copy_from_slice(&new);
        let disk = disk_with(&damaged);
        if in_use[at / PAGE_SIZE] {
            assert!(is_corrupt(open(&disk, 0)), "at {at}");
            let row = &mut |key: &[u8], value: &[u8]| assert_eq!(model[&b"key"[..]][key], value);
            assert!(is_corrupt(open_reading(&disk, 0, b"key", row)), "at {at}");
        } else {
            assert_eq!(content(&open(&disk, 0).unwrap().reader()), model, "at {at}");
        }
    }
}

#[test]
fn an_open_file_never_returns_damage() {
    let Sample { bytes, model, in_use } = sample();
    let disk = disk_with(&bytes);
    let store = open(&disk, 0).unwrap();
    let reader = store.reader();
    for (at, new) in damages(&bytes) {
        overwrite(&disk, Path::new(PATH), at, &new);
        let is_damaged = in_use[at / PAGE_SIZE];
        assert_eq!(is_corrupt(image(&reader)), is_damaged, "at {at}");
        assert_eq!(is_corrupt(reader.scrub(0, u64::MAX)), is_damaged, "at {at}");
        assert_eq!(!reader.check().unwrap().is_empty(), is_damaged, "at {at}");
        for (bucket, rows) in &model {
            let _ = reader.for_each(bucket, |key, value| assert_eq!(rows[key], value));
            for (key, value) in rows.iter().step_by(7) {
                if let Ok(found) = reader.get(bucket, key) {
                    assert_eq!(found.as_deref(), Some(&value[..]), "at {at}");
                }
            }
        }
        overwrite(&disk, Path::new(PATH), at, &bytes[at..][..new.len()]);
    }
}

/// The offset of a byte in a value of the bucket `key`.
fn in_a_value(bytes: &[u8]) -> usize {
    bytes.windows(30).position(|window| window == [7; 30]).unwrap() + 10
}

#[test]
fn the_cache_hides_no_damage_from_a_pass_or_an_image() {
    let Sample { bytes, model, .. } = sample();
    let disk = disk_with(&bytes);
    let store = open(&disk, 1 << 20).unwrap();
    // Only lookups fill the cache.
    let look_up_all = || {
        for (bucket, rows) in &model {
            for (key, value) in rows {
                assert_eq!(store.reader().get(bucket, key).unwrap().as_deref(), Some(&value[..]));
            }
        }
    };
    look_up_all();
    overwrite(&disk, Path::new(PATH), in_a_value(&bytes), &[8]);
    look_up_all();
    assert!(is_corrupt(image(&store.reader())));
    assert!(is_corrupt(scrub(&store, 1)));
}

#[test]
fn damage_is_not_copied_by_a_defragmentation_or_a_commit() {
    let Sample { bytes, .. } = sample();
    let disk = disk_with(&bytes);
    let mut store = open(&disk, 0).unwrap();
    overwrite(&disk, Path::new(PATH), in_a_value(&bytes), &[8]);
    let mut tx = store.begin();
    assert!((0..30).any(|number| is_corrupt(tx.put(b"key", &key(number), b""))));
    assert!(is_corrupt(bolt::Defragmentation::begin(&store, false).step(&mut store)));
    assert_eq!(disk.list(Path::new("")).unwrap(), [PATH]);
}

#[test]
fn a_read_without_waiting_returns_no_damage() {
    let Sample { mut bytes, .. } = sample();
    let at = in_a_value(&bytes);
    bytes[at] = 8;
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let path = dir.path().join("db");
    RealDisk.open(&path, OpenMode::Truncate).unwrap().write_at(&bytes, 0).unwrap();
    let reader = Store::read(&RealDisk, &path, 1 << 20).unwrap();
    let values: Vec<_> = (0..30).map(|number| reader.get_without_waiting(b"key", &key(number))).collect();
    assert!(values.contains(&None));
    assert!(values.into_iter().flatten().all(|value| value.unwrap() == [7; 30][..]));
}

/// The whole file, up to the end of the database.
fn file_bytes(disk: &SimDisk, store: &Store) -> Vec<u8> {
    let mut bytes = vec![0; store.reader().size() as usize];
    disk.open(Path::new(PATH), OpenMode::Read).unwrap().read_at(&mut bytes, 0).unwrap();
    bytes
}

/// Commit 3 writes its pages but not its meta, and the meta of commit 2 is damaged.
#[test]
fn an_older_meta_is_used_only_if_its_tree_is_intact() {
    let disk = SimDisk::new();
    let mut store = open(&disk, 0).unwrap();
    let mut commit = |byte| {
        put(&mut store, b"key", [(1, 600)], byte);
        (file_bytes(&disk, &store), content(&store.reader()))
    };
    (0..4).for_each(|_| drop(commit(0)));
    let [(first, model), (mut second, _), (mut third, _)] = [1, 2, 3].map(commit);
    let newest = usize::from(first[..PAGE_SIZE] == second[..PAGE_SIZE]);
    second[newest * PAGE_SIZE + 40] ^= 1;
    assert_eq!(content(&open(&disk_with(&second), 0).unwrap().reader()), model);
    third[..2 * PAGE_SIZE].copy_from_slice(&second[..2 * PAGE_SIZE]);
    assert!(is_corrupt(open(&disk_with(&third), 0)));
}

#[test]
fn either_meta_of_a_defragmented_file_or_an_image_is_complete() {
    let Sample { bytes, model, .. } = sample();
    let disk = disk_with(&bytes);
    let mut store = open(&disk, 0).unwrap();
    store.defragment().unwrap();
    for (mut bytes, lost) in
        [file_bytes(&disk, &store), bytes].iter().flat_map(|b| [0, 1].map(|n| (b.clone(), n)))
    {
        bytes[lost * PAGE_SIZE..][..PAGE_SIZE].fill(0);
        assert_eq!(content(&open(&disk_with(&bytes), 0).unwrap().reader()), model);
    }
}

#[test]
fn a_shortened_or_zeroed_file_is_invalid() {
    let Sample { bytes, .. } = sample();
    for len in (SECTOR_BYTES..bytes.len()).step_by(SECTOR_BYTES) {
        assert!(matches!(open(&disk_with(&bytes[..len]), 0), Err(Error::Invalid(_))), "{len} bytes");
    }
    assert!(matches!(open(&disk_with(&vec![0; bytes.len()]), 0), Err(Error::Invalid(_))));
    let emptied = open(&disk_with(&[]), 0).unwrap().reader();
    assert!(content(&emptied).is_empty() && !emptied.is_last_commit_checksummed());
}

/// A file whose leaves are scattered.
fn aged(disk: &SimDisk) -> Store {
    let mut store = open(disk, 0).unwrap();
    for round in 0..12 {
        put(
            &mut store,
            b"key",
            (0..200).map(|n| ((n * 101 + round * 37) % 1000, 300 * (1 + n as usize % 6))),
            7,
        );
    }
    store
}

#[test]
fn a_pass_over_an_aged_file_needs_one_slice_for_each_piece() {
    let store = aged(&SimDisk::new());
    assert!(scrub(&store, PIECE_BYTES).unwrap() <= store.reader().size().div_ceil(PIECE_BYTES));
}

#[test]
fn each_reading_of_the_whole_file_loads_each_piece_once() {
    let disk = SimDisk::new();
    let size = aged(&disk).reader().size();
    let pieces: Vec<_> = (0..size).step_by(PIECE_BYTES as usize).map(|at| (at, PIECE_BYTES)).collect();
    assert!(pieces.len() > 3);
    let loaded = || {
        let mut loaded = disk.take_prefetched(Path::new(PATH)).unwrap();
        loaded.sort_unstable();
        loaded
    };
    loaded();
    let reader = open(&disk, 0).unwrap().reader();
    assert_eq!(loaded(), pieces, "a start");
    image(&reader).unwrap();
    assert_eq!(loaded(), pieces, "a snapshot");
    reader.begin_pass();
    content(&reader);
    assert_eq!(loaded(), pieces, "cursors");
    reader.begin_pass();
    (0..1000).for_each(|number| _ = reader.get(b"key", &key(number)).unwrap());
    assert_eq!(loaded(), [], "the gets of clients");
    (0..1000).for_each(|number| _ = reader.get_in_pass(b"key", &key(number)).unwrap());
    assert_eq!(loaded(), pieces, "a compaction");
}

#[test]
fn a_pass_fails_only_at_a_bad_sector_in_use() {
    let Sample { bytes, in_use, .. } = sample();
    for page in 2..bytes.len() / PAGE_SIZE {
        let disk = disk_with(&bytes);
        let store = open(&disk, 0).unwrap();
        disk.make_unreadable(Path::new(PATH), (page * PAGE_SIZE) as u64).unwrap();
        assert_eq!(scrub(&store, 5000).is_err(), in_use.get(page) == Some(&true), "page {page}");
    }
}

#[test]
fn a_defragmentation_gives_checksums_to_the_pages_of_go() {
    for name in &FILES[1..] {
        let disk = disk_with(&load(name));
        let mut store = open(&disk, 0).unwrap();
        let before = store.reader();
        assert!(!before.is_last_commit_checksummed() && before.unchecked_pages() > 0, "{name}");
        scrub(&store, 20_000).unwrap();
        assert!(store.defragment().unwrap());
        assert_eq!(store.reader().unchecked_pages(), 0, "{name}");
        drop(store);
        let after = open(&disk, 0).unwrap().reader();
        assert!(after.is_last_commit_checksummed(), "{name}");
        assert_eq!(after.unchecked_pages(), 0, "{name}");
        assert_eq!(content(&after), content(&before), "{name}");
        assert_consistent(&after);
    }
}
