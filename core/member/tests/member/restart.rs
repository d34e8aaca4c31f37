//! Data directories that a member takes over, and those it refuses.

use crate::{World, layout};
use data_dir::DataDir;
use disk::{Disk, OpenMode, sim::SimDisk};
use member::{
    Notice,
    proposal::Payload,
    restart::{self, Error},
};
use proto::membershippb::DowngradeInfoSetRequest;
use state::version::{V3_6, V3_7};
use std::{path::PathBuf, sync::Arc};
use units::{Index, Time};
use wal::Wal;

fn reopen(disk: &SimDisk) -> Result<restart::Opened, Error> {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    restart::open(&DataDir::new(&disk, &layout()), bolt::Options::default(), state::Options::default(), None)
}

/// The first segment of the log.
fn segment() -> PathBuf {
    layout().wal_dir.join("0000000000000000-0000000000000000.wal")
}

fn read(disk: &SimDisk, bytes: usize) -> Vec<u8> {
    let mut content = vec![0; bytes];
    let read = disk.open(&segment(), OpenMode::Read).unwrap().read_at(&mut content, 0).unwrap();
    content.truncate(read);
    content
}

fn write(disk: &SimDisk, content: &[u8]) {
    disk.open(&segment(), OpenMode::Truncate).unwrap().write_at(content, 0).unwrap();
}

/// An older release refuses a log that names a higher cluster version, so a snapshot must cover that entry.
#[test]
fn a_lower_cluster_version_forces_a_snapshot() {
    let disk = SimDisk::new();
    let mut world = World::start(Arc::new(disk.clone()), Time::ZERO);
    world.until(|w| w.member.state().members().version() == Some(V3_7));
    let names_the_newer = || {
        let markers = Wal::valid_snapshots(&disk, &layout().wal_dir).unwrap();
        let replay = Wal::read(&disk, &layout().wal_dir, markers.last().unwrap()).unwrap();
        replay.entries.iter().any(|entry| entry.data().windows(5).any(|part| part == b"3.7.0"))
    };
    assert!(names_the_newer());
    let downgrade = DowngradeInfoSetRequest { enabled: true, ver: "3.6.0".into() };
    world.call(Payload::Downgrade(&downgrade)).unwrap();
    world.until(|w| w.member.state().members().version() == Some(V3_6));
    let forced =
        |w: &World| w.notices.iter().any(|n| matches!(n, Notice::SnapshotTriggered { forced: true, .. }));
    assert!(forced(&world));
    world.turn();
    assert!(!names_the_newer());

    // A restart forces a snapshot too, because the member may have been killed before it wrote one.
    let now = world.now;
    drop(world);
    let mut world = World::new(Arc::new(disk.clone()), now);
    world.until(|w| w.member.state().consistent_index() > w.snapshot_index);
    assert!(forced(&world));
}

/// A sole voter whose log ends before its consistent index would lead, but skip new entries.
#[test]
fn a_log_that_lost_its_end_is_refused() {
    let disk = SimDisk::new();
    let mut world = World::start(Arc::new(disk.clone()), Time::ZERO);
    world.put("early", 0);
    let early = read(&disk, 1 << 16);
    for n in 0..10 {
        world.put(&format!("k{n}"), 0);
    }
    world.until(|w| w.member.state().buffer_pending() == 0);
    drop(world);
    let whole = read(&disk, 1 << 16);
    write(&disk, &early);
    let error = reopen(&disk).unwrap_err();
    assert!(matches!(error, Error::LogEndsEarly { .. }), "{error}");
    write(&disk, &whole);
    assert!(reopen(&disk).is_ok());
}

/// The commit index is logged only together with the next entry, so the backend can be ahead of it.
#[test]
fn applied_entries_count_as_committed_after_a_restart() {
    let disk = SimDisk::new();
    let mut world = World::start(Arc::new(disk.clone()), Time::ZERO);
    world.until(|w| {
        w.member.state().members().version() == Some(V3_7) && w.member.state().buffer_pending() == 0
    });
    world.turn();
    let applied = world.member.applied_index();
    drop(world);
    assert_eq!(reopen(&disk).unwrap().log.hard_state.commit_index(), applied);
}

#[test]
fn a_database_that_is_older_than_its_snapshot_replaces_nothing() {
    for replaces_damaged in [false, true] {
        let disk = SimDisk::new();
        let mut world = World::start(Arc::new(disk.clone()), Time::ZERO);
        let received =
            disk.open(&layout().snap_dir.join("0000000000000100.snap.db"), OpenMode::Create).unwrap();
        received.write_at(&crate::image(&world), 0).unwrap();
        world.put("newer", 0);
        world.until(|w| w.member.state().buffer_pending() == 0);
        drop(world);

        let restart::Opened { committer, .. } = reopen(&disk).unwrap();
        let job = member::InstallJob {
            index: Index(0x100),
            options: state::Options::default(),
            replaces_damaged,
            checked: None,
        };
        let shared: Arc<dyn Disk> = Arc::new(disk.clone());
        let error =
            restart::install(&shared, &layout(), committer, bolt::Options::default(), job).unwrap_err();
        assert!(matches!(error, Error::BackendMismatch { .. }), "{error}");
        assert_eq!(reopen(&disk).unwrap().state.revision(), 2);
    }
}
