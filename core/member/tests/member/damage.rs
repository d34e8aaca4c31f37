//! With a damaged data directory, a member either serves its data or reports an error.

use crate::{World, layout};
use disk::{Disk, OpenMode, sim::SimDisk};
use proptest::{prelude::*, sample::Index};
use std::{
    path::{Path, PathBuf},
    sync::{Arc, LazyLock},
};
use units::Time;

const PUTS: usize = 150;
/// Number of turns that a restarted member runs: enough to apply its log and win the election.
const TURNS: usize = 40;

#[derive(Clone, Copy, Debug)]
enum Damage {
    Cut,
    Flip(u8),
    /// Overwrites up to this many bytes with zeros.
    Hole(usize),
    Gone,
}

/// A member's disk with several segments, snapshots and a database, with all writes committed.
static WHOLE: LazyLock<SimDisk> = LazyLock::new(|| {
    let disk = SimDisk::new();
    let mut world = World::start(Arc::new(disk.clone()), Time::ZERO);
    for n in 0..PUTS {
        world.put(&format!("key{n:04}"), 0);
    }
    world.until(|w| w.member.state().buffer_pending() == 0);
    disk
});

fn files(disk: &SimDisk, dir: &Path) -> Vec<PathBuf> {
    disk.list(dir).unwrap().iter().map(|name| dir.join(name)).collect()
}

fn harm(disk: &SimDisk, path: &Path, at: Index, damage: Damage) {
    let file = disk.open(path, OpenMode::ReadWrite).unwrap();
    let mut bytes = vec![0; file.len().unwrap() as usize];
    file.read_at(&mut bytes, 0).unwrap();
    // Damage only the written part of the file, because most of it may be preallocated zeros.
    let used = bytes.iter().rposition(|byte| *byte != 0).map_or(1, |last| last + 1);
    let at = at.index(used);
    match damage {
        Damage::Cut => file.set_len(at as u64).unwrap(),
        Damage::Flip(bits) => file.write_at(&[bytes[at] ^ bits], at as u64).unwrap(),
        Damage::Hole(len) => file.write_at(&vec![0; len.min(used - at)], at as u64).unwrap(),
        Damage::Gone => disk.remove_file(path).unwrap(),
    }
}

/// Starts a member on this disk and returns its key count, or `None` if it reports an error.
fn keys_served(disk: &SimDisk) -> Option<usize> {
    let mut world = World::open(Arc::new(disk.clone()), Time(1_000_000)).ok()?;
    for _ in 0..TURNS {
        world.now += 100;
        world.member.tick();
        world.quiet_turn().ok()?;
    }
    assert!(world.member.consensus().is_leader(), "a member that starts serves");
    Some(world.member.state().mvcc().keys_live())
}

fn damages() -> impl Strategy<Value = Damage> {
    prop_oneof![
        Just(Damage::Cut),
        (1..=u8::MAX).prop_map(Damage::Flip),
        (1..2000usize).prop_map(Damage::Hole),
        Just(Damage::Gone),
    ]
}

/// The properties below accept any error, so they would also hold if no member could start.
#[test]
fn an_undamaged_directory_is_served() {
    assert_eq!(keys_served(&WHOLE.fork()), Some(PUTS));
}

proptest! {
    #![proptest_config(sample::cases(50, 500))]

    /// Damage to the log is either reported or harmless, because its records have checksums and the database already
    /// holds all writes.
    #[test]
    fn a_damaged_log_loses_nothing_silently(file: Index, at: Index, damage in damages()) {
        let disk = WHOLE.fork();
        let logs = files(&disk, &layout().wal_dir);
        let path = &logs[file.index(logs.len())];
        harm(&disk, path, at, damage);
        if let Some(keys) = keys_served(&disk) {
            prop_assert_eq!(keys, PUTS);
        }
    }

    /// Pages have no checksum, so a wrong value can be served; but nothing panics.
    #[test]
    fn a_damaged_database_causes_no_panic(file: Index, at: Index, damage in damages()) {
        let disk = WHOLE.fork();
        let snaps = files(&disk, &layout().snap_dir);
        harm(&disk, &snaps[file.index(snaps.len())], at, damage);
        keys_served(&disk);
    }
}
