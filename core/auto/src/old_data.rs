//! The data that a host under `auto` has set aside, as *copies* in `aside/N`.
//!
//! The newest copy is never deleted, and an older one only if the newest has all its writes. After a crash in any function here,
//! the next start either finds the old WAL intact, or starts as an empty host. `tests/models/founding.pml` checks these rules.

use crate::Rejoin;
use data_dir::{DataDir, Old, Ticket};
use member::restart::recover::{self, Remains};
use std::{io, path::PathBuf};

/// Moves a stopped member's data to `aside/N`, so that the host starts again as an empty one. Returns that directory.
pub fn set_aside(dir: &DataDir, reason: Rejoin) -> io::Result<PathBuf> {
    if reason == Rejoin::FoundingFailed && !dir.has_only_bootstrap_entries() {
        return Err(io::Error::other(
            "the bootstrap seemed to have failed, but this member has an entry of a leader; its data stays. Start it again",
        ));
    }

    let ticket: Ticket = Ticket { joins_only: reason != Rejoin::FoundingFailed, ..Ticket::default() };
    dir.write_ticket(&ticket)?;
    dir.set_aside(Old::Member)
}

/// Deletes each copy whose writes are all contained in the newest one. To compare the copies, it replays their WALs in memory.
pub(crate) fn delete_contained(dir: &DataDir) -> io::Result<()> {
    let numbers = dir.copy_numbers()?;
    let [older @ .., newest] = &numbers[..] else { return Ok(()) };
    if older.is_empty() {
        return Ok(());
    }
    let Some(newest) = read_copy(dir, *newest) else { return Ok(()) };

    for number in older {
        if read_copy(dir, *number).is_some_and(|copy| newest.contains(&copy))
            && let Err(error) = dir.delete_copy(*number)
        {
            log::warn!(
                error:%,
                action = "correct the owner of the file and of its directory, or move the file away";
                "failed to purge an old file; it stays"
            );
        }
    }
    Ok(())
}

/// Returns `None` if the copy is corrupt, in use, or owned by another user.
fn read_copy(dir: &DataDir, number: u32) -> Option<Remains> {
    let layout = dir.copy_layout(number);
    match recover::read_member(&dir.disk, &layout) {
        Err(recover::Error::NoLog(_)) => recover::read_file(&*dir.disk, &layout.backend()).ok(),
        read => read.ok().filter(|copy| copy.flaw.is_none()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use data_dir::{Data, Layout, Unfinished};
    use disk::{
        Disk, OpenMode,
        sim::{Crash, Fault, FaultOn, SimDisk},
    };
    use proto::{Message, etcdserverpb as pb, raftpb};
    use std::{io::ErrorKind, path::Path, sync::Arc};
    use units::{Index, MemberId, Term};

    const SEGMENTS: [&str; 2] =
        ["0000000000000000-0000000000000000.wal", "0000000000000001-0000000000000009.wal"];

    fn data_dir(disk: &SimDisk) -> DataDir {
        let layout = Layout { wal_dir: "ssd".into(), snap_dir: "d/member/snap".into(), segment_bytes: 4096 };
        DataDir { disk: Arc::new(disk.clone()), layout }
    }

    fn disk_with_member() -> SimDisk {
        let disk = SimDisk::new();
        let others = ["ssd/table", "d/member/snap/db", "d/member/recovered-from"].map(PathBuf::from);
        for path in SEGMENTS.map(|name| Path::new("ssd").join(name)).iter().chain(&others) {
            disk.create_dir_all(path.parent().unwrap()).unwrap();
            disk.open(path, OpenMode::Create).unwrap();
        }
        disk.crash(Crash::KeepUnsynced);
        disk
    }

    fn list(disk: &SimDisk, dir: &str) -> Vec<String> {
        disk.list(Path::new(dir)).unwrap()
    }

    #[test]
    fn after_a_crash_the_files_are_all_in_place_or_all_aside() {
        let disk = disk_with_member();
        disk.record_crash_points(200);
        set_aside(&data_dir(&disk), Rejoin::Removed).unwrap();
        let mut moved = 0;
        for (changes, point) in disk.take_crash_points() {
            for seed in 0..10 {
                let left = point.fork();
                left.crash(Crash::Torn { seed });
                let dir = data_dir(&left);
                let has_begun = dir.inspect(0).unwrap().unfinished == Some(Unfinished::MoveAside);
                if !has_begun && list(&left, "ssd").len() == 3 {
                    assert_eq!(list(&left, "d/member/snap"), ["db"]);
                    continue;
                }
                if has_begun {
                    dir.set_aside(Old::Member).unwrap();
                }
                let found = dir.inspect(0).unwrap();
                assert_eq!((found.unfinished, found.data), (None, Data::Missing), "call {changes}");
                assert_eq!(list(&left, "ssd"), ["table"]);
                assert_eq!(list(&left, "d/aside"), ["1"]);
                assert_eq!(list(&left, "d/aside/1/member"), ["recovered-from", "snap", "wal"]);
                assert_eq!(list(&left, "d/aside/1/member/wal"), SEGMENTS);
                assert_eq!(list(&left, "d/aside/1/member/snap"), ["db"]);
                moved += 1;
            }
        }
        assert!(moved > 100, "{moved}");
    }

    /// Creates a member whose log puts each of `values` into the same key, and then moves its data to a new `aside/N`.
    fn set_aside_with(dir: &DataDir, values: &[&'static str]) {
        let join = Some(member::restart::Bootstrap::Join { member_id: MemberId(1), cluster_id: 1 });
        let mut opened = member::restart::open(dir, Default::default(), Default::default(), join).unwrap();
        for (index, value) in (1..).zip(values) {
            let put = pb::PutRequest { key: "k".into(), value: (*value).into(), ..Default::default() };
            let data = pb::InternalRaftRequest { put: Some(put), ..Default::default() }.encode_to_vec();
            let kind = raftpb::EntryType::EntryNormal;
            opened.wal.append_entry(&raftpb::Entry::new(kind, Term(2), Index(index), data.into()));
        }

        opened.wal.sync().unwrap();
        drop(opened);
        set_aside(dir, Rejoin::Removed).unwrap();
    }

    #[test]
    fn a_copy_is_deleted_only_if_the_newest_contains_it() {
        let disk = SimDisk::new();
        let dir = data_dir(&disk);
        for values in
            [&[][..], &["a"], &["a", "lost"], &["a", "b", "c", "later"], &["a", "b"], &["a", "b", "c"]]
        {
            set_aside_with(&dir, values);
        }
        for name in ["3/expendable", "5/expendable", "2/member/snap/db.before-snapshot"] {
            disk.open(&Path::new("d/aside").join(name), OpenMode::Create).unwrap();
        }

        delete_contained(&dir).unwrap();
        assert_eq!(list(&disk, "d/aside"), ["2", "3", "4", "6"]);
        assert_eq!(list(&disk, "d/aside/2/member/snap"), ["db.before-snapshot"]);
        for (number, revision) in [(3, 3), (4, 5), (6, 4)] {
            assert_eq!(read_copy(&dir, number).unwrap().state.revision(), revision);
        }
    }

    #[test]
    fn a_founder_with_an_entry_of_a_leader_keeps_its_data() {
        use proto::raftpb::{Entry, EntryType};
        for (term, stays) in [(1, false), (2, true)] {
            let dir = data_dir(&SimDisk::new());
            dir.disk.create_dir_all(&dir.layout.snap_dir).unwrap();
            let mut log =
                wal::Wal::create_sized(dir.disk.clone(), &dir.layout.wal_dir, &Default::default(), 4096)
                    .unwrap();
            log.append_entry(&Entry::new(EntryType::EntryNormal, Term(term), Index(1), Default::default()));
            log.close().unwrap();
            assert_eq!(set_aside(&dir, Rejoin::FoundingFailed).is_err(), stays);
            assert_eq!(dir.has_log().unwrap(), stays);
        }
    }

    #[test]
    fn a_log_on_another_file_system_stays_there() {
        let disk = disk_with_member();
        disk.create_dir_all(Path::new("ssd/aside-1")).unwrap();
        disk.create_dir_all(Path::new("d/aside")).unwrap();
        // Fail the move of the first WAL segment. Five directory changes come before it: two to write `newcomer.json`,
        // and three to create `aside/2/member/wal`.
        disk.inject(Fault { on: FaultOn::Name, after: 5, error: ErrorKind::CrossesDevices, lasting: false });
        assert_eq!(data_dir(&disk).set_aside(Old::Member).unwrap(), Path::new("d/aside/2"));
        assert_eq!(list(&disk, "ssd"), ["aside-1", "aside-2", "table"]);
        assert_eq!(list(&disk, "ssd/aside-2"), SEGMENTS);
    }
}
