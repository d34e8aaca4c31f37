//! Moves a member's files to `aside/N`, which is then a data directory of its own.
//!
//! The directories stay, because each may be a mount point or a link. Files on another file system go to `aside-N` in
//! their own directory. The ticket records `N` during the move, so that the next start completes it after a crash.
//!
//! A copy is marked as *expendable* if the cluster has all its writes. Only the newest of those stays, so a host that
//! joins again and again cannot fill its disk. It goes too if the next member needs its room. The other copies are never deleted.
//!
//! A removed member cannot tell whether its cluster has gone on, or was forced anew from older data. So the mark counts
//! only after it was checked against the cluster that admits the host.

use super::{DataDir, Ticket};
use disk::OpenMode;
use member::restart::{markers, recover};
use std::{
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};
use units::{MemberId, Term};

/// The beginning of the name of a directory that keeps old files on their own file system.
const NEARBY: &str = "aside-";
/// The segments that a new member's log needs at first: the open one, the spare, and the next.
const LOG_SEGMENTS: u64 = 3;
/// The name of the file in `aside/N` that says that the copy may be deleted.
const EXPENDABLE: &str = "expendable";
/// The name of the file in `aside/N` that suspends [`EXPENDABLE`] until that check.
const UNCHECKED: &str = "unchecked";

/// A copy whose mark has yet to be checked.
#[derive(Debug)]
pub(crate) struct MarkedCopy {
    number: u32,
    content: Content,
}

#[derive(Debug)]
enum Content {
    NoWrites,
    Writes { voters: Vec<MemberId> },
    Unreadable,
}

impl Content {
    fn is_continued_by(&self, members: &[MemberId]) -> bool {
        match self {
            Content::NoWrites => true,
            // One common voter of several proves nothing, because `--force-new-cluster` keeps its ID.
            Content::Writes { voters } => {
                voters.iter().filter(|voter| members.contains(voter)).count() >= voters.len().clamp(1, 2)
            }
            Content::Unreadable => false,
        }
    }
}

impl DataDir {
    pub(crate) fn marked_copies(&self) -> io::Result<Vec<MarkedCopy>> {
        // A copy of another user may be unreadable. It then stays, and must not keep the host from starting.
        let is_unchecked =
            |number: &u32| self.disk.exists(&self.target(*number).join(UNCHECKED)).unwrap_or(false);
        let numbers = self.numbers()?.into_iter().filter(is_unchecked);
        Ok(numbers.map(|number| MarkedCopy { number, content: self.content(number) }).collect())
    }

    fn content(&self, number: u32) -> Content {
        let paths = self.database_paths(number);
        let remains = paths.iter().find_map(|path| recover::read_file(&*self.disk, path).ok());
        let Some(recover::Remains { survivor, state, .. }) = remains else { return Content::Unreadable };

        // A failed founding has only the entries of term 1. A restored database has that term too, but keys.
        if survivor.last.term <= Term(1) && survivor.revision <= 1 {
            return Content::NoWrites;
        }
        Content::Writes { voters: state.members().voters().map(|voter| voter.id).collect() }
    }

    /// Confirms the copy's mark if the cluster with these members continues its data, and removes it otherwise.
    pub(crate) fn check_mark(&self, copy: &MarkedCopy, members: &[MemberId]) -> io::Result<()> {
        let target = self.target(copy.number);
        if !copy.content.is_continued_by(members) {
            self.remove_mark(&target, EXPENDABLE)?;
            log::warn!(
                path:% = target.display(), action = "delete it when you no longer need it", see = "docs/auto.md";
                "the data that was set aside may have writes that this cluster lacks; it stays"
            );
        }
        self.confirm_mark(&target)
    }

    pub(super) fn confirm_mark(&self, target: &Path) -> io::Result<()> {
        self.remove_mark(target, UNCHECKED)
    }

    /// The operator may have deleted the file, or the whole copy.
    fn remove_mark(&self, target: &Path, name: &str) -> io::Result<()> {
        if self.disk.exists(&target.join(name))? {
            self.disk.remove_file(&target.join(name))?;
            self.disk.sync_dir(target)?;
        }
        Ok(())
    }

    /// The two places in which a copy's database may be.
    fn database_paths(&self, number: u32) -> [PathBuf; 2] {
        [self.target(number).join("member/snap/db"), nearby(&self.layout.snap_dir, number).join("db")]
    }

    /// Returns `aside/N`.
    pub(super) fn move_aside(&self) -> io::Result<PathBuf> {
        let ticket = self.read_ticket()?.unwrap_or_default();
        let number = ticket.moving_to.map_or_else(|| self.unused_number(), Ok)?;
        self.delete_expendable(|older| older != number)?;
        self.write_ticket(&Ticket { moving_to: Some(number), ..ticket.clone() })?;

        let disk = &*self.disk;
        let wal_dir = &self.layout.wal_dir;
        let target = self.target(number);
        disk.create_dir_all(&target.join("member"))?;
        disk::ancestors::sync(disk, &target.join("member"), 3)?;

        // The log goes first, because a log must never lose its database.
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

        if !ticket.keeps_moved {
            for name in [UNCHECKED, EXPENDABLE] {
                disk.open(&target.join(name), OpenMode::Create)?;
                disk.sync_dir(&target)?;
            }
        }
        self.write_ticket(&Ticket { moving_to: None, keeps_moved: false, ..ticket })?;
        Ok(target)
    }

    /// Deletes the expendable copies if the disk may lack the room for a new member: its log, and its database twice.
    pub(super) fn make_room(&self) -> io::Result<()> {
        let is_short =
            |dir: &Path, bytes: u64| self.disk.space(dir).is_some_and(|space| space.free_bytes < bytes);
        self.delete_expendable(|number| {
            let copies = self.database_paths(number);
            let size = |path: &PathBuf| {
                self.disk.open(path, OpenMode::Read).and_then(|file| file.len()).unwrap_or(0)
            };

            let log_bytes = LOG_SEGMENTS * self.layout.segment_bytes;
            is_short(&self.path, 2 * copies.iter().map(size).sum::<u64>() + log_bytes)
                || is_short(&self.layout.wal_dir, log_bytes)
        })
    }

    fn delete_expendable(&self, which: impl Fn(u32) -> bool) -> io::Result<()> {
        for number in self.numbers()?.into_iter().filter(|number| which(*number)) {
            if let Err(error) = self.delete_if_expendable(number) {
                log::warn!(error:%, see = "docs/errors.md"; "failed to purge an old file; it stays");
            }
        }
        Ok(())
    }

    /// Deletes a member's files in a copy, and the directories that are then empty. [`EXPENDABLE`] goes last.
    fn delete_if_expendable(&self, number: u32) -> wal::Result<()> {
        let disk = &*self.disk;
        let target = self.target(number);
        if !disk.exists(&target.join(EXPENDABLE))? || disk.exists(&target.join(UNCHECKED))? {
            return Ok(());
        }

        let [wal_dir, snap_dir, member] = self.member_dirs().map(|dir| nearby(&dir, number));
        let within = |dir| target.join(dir);
        let damaged = [&snap_dir, &within("member/snap")].map(|dir| dir.join(wal::DAMAGED_DIR));
        let others = [snap_dir, member, within("member/snap"), within("member")];
        let own_files: Vec<_> = markers::ALL.iter().map(|(name, _)| *name).chain(["db"]).collect();

        for dir in [wal_dir, within("member/wal")].iter().chain(&damaged).chain(&others) {
            if !disk.exists(dir)? {
                continue;
            }

            for suffix in ["wal", "snap", "snap.db"] {
                wal::purge(disk, dir, suffix, 0)?;
            }
            // A segment that stays is locked by a member that runs on the copy.
            if !wal::segment_names(disk, dir)?.is_empty() {
                return Ok(());
            }
            self.remove_named(dir, &own_files)?;
        }

        log::info!(path:% = target.display(); "deleted expendable data that had been set aside");
        Ok(self.remove_named(&target, &[EXPENDABLE])?)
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

    /// The `N` of all `aside/N`.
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
    use member::restart::Layout;
    use std::sync::Arc;
    use units::Index;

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

    #[test]
    fn only_the_newest_expendable_copy_stays() {
        let disk = disk_with_member();
        let create = |path: &Path| _ = disk.open(path, OpenMode::Create).unwrap();
        for reason in [Rejoin::Removed, Rejoin::Recovered, Rejoin::Cloned, Rejoin::Removed, Rejoin::Removed] {
            create(&Path::new("ssd").join(SEGMENTS[0]));
            create(Path::new("d/member/snap/db"));
            create(Path::new("d/member/snap/0000000000000002-0000000000000009.snap"));
            create(Path::new("d/member/apply-checks.json"));
            create(Path::new("d/member/repairs"));
            if reason == Rejoin::Cloned {
                create(Path::new("d/member/snap/notes"));
            }
            let dir = data_dir(&disk);
            dir.confirm_mark(&set_aside(&dir, reason).unwrap()).unwrap();
        }
        assert_eq!(list(&disk, "d/aside"), ["2", "3", "5"]);
        assert_eq!(list(&disk, "d/aside/3/member"), ["snap"]);
        assert_eq!(list(&disk, "d/aside/3/member/snap"), ["notes"]);
        for kept in ["d/aside/2/member", "d/aside/5/member"] {
            assert_eq!(list(&disk, &format!("{kept}/wal")), SEGMENTS[..1]);
            assert_eq!(list(&disk, &format!("{kept}/snap")).len(), 2);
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
    fn an_expendable_copy_gives_way_to_the_next_member() {
        for (reason, capacity, stays) in [
            (Rejoin::Removed, 1 << 20, true),
            (Rejoin::Removed, 12_000, false),
            (Rejoin::Recovered, 12_000, true),
        ] {
            let disk = disk_with_member();
            let dir = data_dir(&disk);
            dir.confirm_mark(&set_aside(&dir, reason).unwrap()).unwrap();
            disk.set_capacity(Some(capacity));
            data_dir(&disk).clear_remains().unwrap();
            assert_eq!(!list(&disk, "d/aside").is_empty(), stays, "{reason:?} {capacity}");
        }
    }

    #[test]
    fn a_mark_stays_only_if_the_admitting_cluster_continues_the_copy() {
        let ids = |ids: &[u64]| ids.iter().copied().map(MemberId).collect::<Vec<_>>();
        let writes = |voters| Content::Writes { voters: ids(voters) };
        for (content, members, stays) in [
            (writes(&[1, 2, 3]), ids(&[1, 3, 4]), true),
            (writes(&[1, 2, 3]), ids(&[1, 4, 5]), false),
            (writes(&[1]), ids(&[1]), true),
            (writes(&[1]), ids(&[]), false),
            (writes(&[]), ids(&[1]), false),
            (Content::Unreadable, ids(&[1, 2]), false),
            (Content::NoWrites, ids(&[]), true),
        ] {
            let dir = data_dir(&disk_with_member());
            let mark = set_aside(&dir, Rejoin::Removed).unwrap().join(EXPENDABLE);
            let copy = MarkedCopy { content, ..dir.marked_copies().unwrap().remove(0) };

            dir.check_mark(&copy, &members).unwrap();
            assert_eq!(dir.disk.exists(&mark).unwrap(), stays, "{copy:?} {members:?}");
            assert!(dir.marked_copies().unwrap().is_empty());
        }
    }

    #[test]
    fn an_unchecked_copy_outlasts_the_next_one() {
        let disk = disk_with_member();
        for _ in 0..2 {
            set_aside(&data_dir(&disk), Rejoin::Removed).unwrap();
        }
        assert_eq!(list(&disk, "d/aside/1/member/wal"), SEGMENTS);
    }

    #[test]
    fn a_log_on_another_file_system_stays_there() {
        let disk = disk_with_member();
        disk.create_dir_all(Path::new("ssd/aside-1")).unwrap();
        disk.create_dir_all(Path::new("d/aside")).unwrap();
        // The ticket changes two names, and `aside/2/member/wal` three. The next change moves a segment.
        disk.inject(Fault { on: FaultOn::Name, after: 5, error: ErrorKind::CrossesDevices, lasting: false });
        assert_eq!(data_dir(&disk).move_aside().unwrap(), Path::new("d/aside/2"));
        assert_eq!(list(&disk, "ssd"), ["aside-1", "aside-2", "table"]);
        assert_eq!(list(&disk, "ssd/aside-2"), SEGMENTS);
    }
}
