//! Moves a member's files to `aside/N`, which is then a data directory of its own.
//!
//! The member's directories stay in place, because each may be a mount point or a link. Files on another file system go
//! to `aside-N` inside their own directory. `newcomer.json` records `N` during the move, so that the next start
//! completes the move after a crash.
//!
//! Each `aside/N` is a *copy*. The newest copy is never deleted, and an older one only if the newest has all its writes.

use super::{DataDir, Ticket};
use member::restart::{
    Layout, markers,
    recover::{self, Remains},
};
use std::{
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};

/// The name prefix of the directories `aside-N`. Old member files normally move to `aside/N` in the data directory. Files
/// on another file system cannot be renamed to there, and move to an `aside-N` inside their own directory instead.
const NEARBY: &str = "aside-";
/// The names of empty marker files that a directory of old member data (`aside/N`) may contain. They have no effect, and
/// are deleted with the directory.
const OLD_MARKS: [&str; 2] = ["expendable", "unchecked"];

impl DataDir {
    /// Deletes each directory of old member data (`aside/N`) whose writes are all contained in the newest such directory.
    /// To compare the directories, it replays their WALs in memory.
    pub(crate) fn delete_contained(&self) -> io::Result<()> {
        let mut numbers = self.numbers()?;
        if numbers.len() < 2 {
            return Ok(());
        }

        numbers.sort_unstable();
        let Some(newest) = numbers.pop().and_then(|newest| self.read_copy(newest)) else { return Ok(()) };

        for number in numbers {
            if self.read_copy(number).is_some_and(|copy| newest.contains(&copy))
                && let Err(error) = self.delete_copy(number)
            {
                log::warn!(error:%, see = "docs/errors.md"; "failed to purge an old file; it stays");
            }
        }
        Ok(())
    }

    /// Reads the data in `aside/<number>`. Returns `None` if it is corrupt, in use, or owned by another user.
    fn read_copy(&self, number: u32) -> Option<Remains> {
        let [wal_dir, snap_dir] =
            [(&self.layout.wal_dir, "member/wal"), (&self.layout.snap_dir, "member/snap")].map(
                |(own, within)| match nearby(own, number) {
                    dir if self.disk.exists(&dir).unwrap_or(true) => dir,
                    _ => self.target(number).join(within),
                },
            );

        let layout = Layout { wal_dir, snap_dir, ..self.layout };
        match recover::read_member(&self.disk, &layout) {
            Err(recover::Error::NoLog(_)) => recover::read_file(&*self.disk, &layout.backend()).ok(),
            read => read.ok().filter(|copy| copy.flaw.is_none()),
        }
    }

    /// Moves the member's files to a new `aside/N`, or completes an interrupted move. Returns that directory.
    pub(super) fn move_aside(&self) -> io::Result<PathBuf> {
        let ticket = self.read_ticket()?.unwrap_or_default();
        let number = ticket.moving_to.map_or_else(|| self.unused_number(), Ok)?;
        self.write_ticket(&Ticket { moving_to: Some(number), ..ticket.clone() })?;

        let disk = &*self.disk;
        let wal_dir = &self.layout.wal_dir;
        let target = self.target(number);
        disk.create_dir_all(&target.join("member"))?;
        disk::ancestors::sync(disk, &target.join("member"), 3)?;

        // Move the WAL first, so that a crash cannot leave a WAL in place without its database.
        match wal::move_segments(disk, wal_dir, &target.join("member/wal")) {
            Err(error) if error.kind() == ErrorKind::CrossesDevices => {
                wal::move_segments(disk, wal_dir, &nearby(wal_dir, number))?;
                log_nearby(wal_dir, number);
            }
            moved => moved?,
        }

        for (from, to) in [(&self.layout.snap_dir, "member/snap"), (&self.path.join("member"), "member")] {
            match self.move_files(from, &target.join(to)) {
                Err(error) if error.kind() == ErrorKind::CrossesDevices => {
                    self.move_files(from, &nearby(from, number))?;
                    log_nearby(from, number);
                }
                moved => moved?,
            }
        }

        self.write_ticket(&Ticket { moving_to: None, ..ticket })?;
        Ok(target)
    }

    /// Deletes the member's files in `aside/<number>`, and the directories that become empty. Unknown files are kept.
    fn delete_copy(&self, number: u32) -> wal::Result<()> {
        let disk = &*self.disk;
        let target = self.target(number);
        let [wal_dir, snap_dir, member] = self.member_dirs().map(|dir| nearby(&dir, number));
        let within = |dir| target.join(dir);
        let own_files: Vec<_> = markers::ALL.iter().map(|(name, _)| *name).chain(["db"]).collect();

        for dir in &[wal_dir, within("member/wal"), snap_dir, member, within("member/snap"), within("member")]
        {
            if !disk.exists(dir)? {
                continue;
            }

            for suffix in ["wal", "snap", "snap.db"] {
                wal::purge(disk, dir, suffix, 0)?;
            }
            // A WAL segment survives the purge only if it is locked, which means that a member is running on these files.
            if !wal::segment_names(disk, dir)?.is_empty() {
                return Ok(());
            }
            self.remove_named(dir, &own_files)?;
        }

        log::info!(path:% = target.display(); "deleted old data that had been set aside, because a newer copy contains it");
        Ok(self.remove_named(&target, &OLD_MARKS)?)
    }

    /// Removes the files with these names, and then `dir` if nothing else is in it.
    fn remove_named(&self, dir: &Path, names: &[&str]) -> io::Result<()> {
        let (named, others): (Vec<_>, Vec<_>) =
            self.disk.list(dir)?.into_iter().partition(|name| names.contains(&name.as_str()));
        for name in &named {
            self.disk.remove_file(&dir.join(name))?;
        }
        if others.is_empty() { self.disk.remove_dir_all(dir) } else { Ok(()) }
    }

    fn member_dirs(&self) -> [PathBuf; 3] {
        [self.layout.wal_dir.clone(), self.layout.snap_dir.clone(), self.path.join("member")]
    }

    /// Returns the `N` of each existing directory `aside/N`.
    fn numbers(&self) -> io::Result<Vec<u32>> {
        let aside = self.path.join("aside");
        let names = if self.disk.exists(&aside)? { self.disk.list(&aside)? } else { Vec::new() };
        Ok(names.iter().filter_map(|name| name.parse().ok()).collect())
    }

    fn target(&self, number: u32) -> PathBuf {
        self.path.join(format!("aside/{number}"))
    }

    fn unused_number(&self) -> io::Result<u32> {
        let mut number = self.numbers()?.into_iter().max().map_or(1, |last| last.wrapping_add(1));
        loop {
            let mut is_used = self.disk.exists(&self.target(number))?;
            for dir in self.member_dirs() {
                is_used |= self.disk.exists(&nearby(&dir, number))?;
            }
            if !is_used {
                return Ok(number);
            }
            number += 1;
        }
    }

    /// Durably moves the entries of `from`, except for the directories that stay in use.
    fn move_files(&self, from: &Path, to: &Path) -> io::Result<()> {
        if !self.disk.exists(from)? {
            return Ok(());
        }
        self.disk.create_dir_all(to)?;
        disk::ancestors::sync(&*self.disk, to, 1)?;

        for name in self.disk.list(from)? {
            let path = from.join(&name);
            let is_in_use = self.layout.wal_dir.starts_with(&path) || self.layout.snap_dir == path;
            if is_in_use || name.starts_with(NEARBY) || matches!(name.as_str(), "wal" | "lost+found") {
                continue;
            }

            match self.disk.rename(&path, &to.join(&name)) {
                // A directory of another user cannot be moved.
                Err(error)
                    if error.kind() == ErrorKind::PermissionDenied && path != self.layout.backend() =>
                {
                    log::warn!(error:%; "failed to set a file aside; it stays");
                }
                moved => moved?,
            }
        }

        self.disk.sync_dir(to)?;
        self.disk.sync_dir(from)
    }
}

fn nearby(dir: &Path, number: u32) -> PathBuf {
    dir.join(format!("{NEARBY}{number}"))
}

fn log_nearby(dir: &Path, number: u32) {
    log::warn!(path:% = nearby(dir, number).display(); "set old files aside on their own file system");
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Rejoin, has_data, set_aside};
    use disk::{
        Disk, OpenMode,
        sim::{Crash, Fault, FaultOn, SimDisk},
    };
    use proto::{Message, etcdserverpb as pb, raftpb};
    use std::sync::Arc;
    use units::{Index, MemberId, Term};

    const SEGMENTS: [&str; 2] =
        ["0000000000000000-0000000000000000.wal", "0000000000000001-0000000000000009.wal"];

    fn data_dir(disk: &SimDisk) -> DataDir {
        let layout = Layout { wal_dir: "ssd".into(), snap_dir: "d/member/snap".into(), segment_bytes: 4096 };
        DataDir { disk: Arc::new(disk.clone()), path: "d".into(), layout }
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
        set_aside(&data_dir(&disk), Rejoin::FoundingFailed).unwrap();
        let mut moved = 0;
        for (changes, point) in disk.take_crash_points() {
            for seed in 0..10 {
                let left = point.fork();
                left.crash(Crash::Torn { seed });
                let dir = data_dir(&left);
                let has_begun = dir.read_ticket().unwrap().is_some_and(|ticket| ticket.moving_to.is_some());
                if !has_begun && list(&left, "ssd").len() == 3 {
                    assert_eq!(list(&left, "d/member/snap"), ["db"]);
                    continue;
                }
                assert!(!has_data(&dir).unwrap(), "call {changes}");
                assert_eq!(list(&left, "ssd"), ["table"]);
                assert_eq!(list(&left, "d/aside"), ["1"]);
                assert_eq!(list(&left, "d/aside/1/member"), ["recovered-from", "snap", "wal"]);
                assert_eq!(list(&left, "d/aside/1/member/wal"), SEGMENTS);
                assert_eq!(list(&left, "d/aside/1/member/snap"), ["db"]);
                assert_eq!(dir.read_ticket().unwrap().unwrap().moving_to, None);
                moved += 1;
            }
        }
        assert!(moved > 100, "{moved}");
    }

    /// Creates a member whose log puts each of `values` into the same key, and then moves its data to a new `aside/N`.
    fn set_aside_with(dir: &DataDir, values: &[&'static str]) {
        let join = || Ok(member::restart::Bootstrap::Join { member_id: MemberId(1), cluster_id: 1 });
        let mut opened =
            member::restart::open(&dir.disk, &dir.layout, Default::default(), Default::default(), join)
                .unwrap();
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

        dir.delete_contained().unwrap();
        assert_eq!(list(&disk, "d/aside"), ["2", "3", "4", "6"]);
        assert_eq!(list(&disk, "d/aside/2/member/snap"), ["db.before-snapshot"]);
        for (number, revision) in [(3, 3), (4, 5), (6, 4)] {
            assert_eq!(dir.read_copy(number).unwrap().state.revision(), revision);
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
            assert_eq!(has_data(&dir).unwrap(), stays);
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
        assert_eq!(data_dir(&disk).move_aside().unwrap(), Path::new("d/aside/2"));
        assert_eq!(list(&disk, "ssd"), ["aside-1", "aside-2", "table"]);
        assert_eq!(list(&disk, "ssd/aside-2"), SEGMENTS);
    }
}
