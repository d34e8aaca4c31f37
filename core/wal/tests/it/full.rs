//! Full disks: the log uses all available space, and recovers every synced entry once a little space is freed.

use super::*;
use disk::sim::{Crash, SimDisk};
use wal::Wal;

const SEGMENT: u64 = 16384;
const BLOCK: u64 = 4096;
const DIR: &str = "wal";

/// Appends until the disk is full, and returns the number of entries synced.
fn fill(disk: &SimDisk) -> u64 {
    let mut synced = 0;
    let mut run = || -> wal::Result<()> {
        let mut wal = Wal::create_sized(Arc::new(disk.clone()), Path::new(DIR), &metadata(), SEGMENT)?;
        loop {
            wal.reserve_spare();
            wal.append_entry(&entry(1, synced + 1, vec![7; 900]));
            wal.sync()?;
            synced += 1;
        }
    };
    assert!(run().is_err(), "the disk is full some day");
    synced
}

#[test]
fn works_on_a_disk_smaller_than_a_segment() {
    let disk = SimDisk::new();
    disk.set_capacity(Some(SEGMENT - BLOCK));
    assert_eq!(fill(&disk), 13, "all of it is used");
}

#[test]
fn recovers_from_a_full_disk_with_little_free_space() {
    for blocks in 1..30 {
        for crash in [Crash::Killed, Crash::DropUnsynced, Crash::KeepUnsynced, Crash::Torn { seed: blocks }] {
            let disk = SimDisk::new();
            disk.set_capacity(Some(blocks * BLOCK));
            let synced = fill(&disk);
            disk.crash(crash);
            disk.set_capacity(Some((blocks + 3) * BLOCK));
            let opened = Wal::open_sized(Arc::new(disk.clone()), Path::new(DIR), &snapshot(0, 0), SEGMENT);
            let (mut wal, replay) =
                opened.unwrap_or_else(|error| panic!("{blocks} blocks, {crash:?}: {error}"));
            let found = replay.entries.len() as u64;
            assert!(found >= synced, "{blocks} blocks, {crash:?}: {found} of {synced} entries");
            wal.append_entry(&entry(2, found + 1, vec![8; 900]));
            wal.sync().unwrap_or_else(|error| panic!("{blocks} blocks, {crash:?}: {error}"));
        }
    }
}
