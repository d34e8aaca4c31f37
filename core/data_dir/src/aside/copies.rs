//! The directories `aside/N`, each a *copy* of a member's old data.
//!
//! Files on another file system cannot be renamed to there, and go to `aside-N` inside their own directory instead.

use super::moving::move_files;
use crate::{DataDir, Layout, marker};
use std::{
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};

const NEARBY: &str = "aside-";
/// The names of empty marker files that a directory of old member data (`aside/N`) may contain. They have no effect, and
/// are deleted with the directory.
const OLD_MARKS: [&str; 2] = ["expendable", "unchecked"];

impl DataDir {
    /// Returns the `N` of each directory `aside/N`, in ascending order.
    pub fn copy_numbers(&self) -> io::Result<Vec<u32>> {
        let aside = self.layout.aside();
        let names = if self.disk.exists(&aside)? { self.disk.list(&aside)? } else { Vec::new() };
        let mut numbers: Vec<u32> = names.iter().filter_map(|name| name.parse().ok()).collect();
        numbers.sort_unstable();
        Ok(numbers)
    }

    /// The places of the files of `aside/<number>`.
    pub fn copy_layout(&self, number: u32) -> Layout {
        let place = |own: &Path, within: PathBuf| match nearby(own, number) {
            dir if self.disk.exists(&dir).unwrap_or(true) => dir,
            _ => within,
        };

        let within = self.target(number);
        Layout {
            wal_dir: place(&self.layout.wal_dir, within.wal_dir),
            snap_dir: place(&self.layout.snap_dir, within.snap_dir),
            ..self.layout
        }
    }

    /// Moves the member's files to `aside/<number>`, and returns that directory.
    pub(super) fn move_to_copy(&self, number: u32) -> io::Result<PathBuf> {
        let (disk, own, target) = (&*self.disk, &self.layout, self.target(number));
        disk.create_dir_all(target.member_dir())?;
        disk::ancestors::sync(disk, target.member_dir(), 3)?;

        let move_to =
            |from: &Path, to: &Path, mover: &dyn Fn(&Path, &Path) -> io::Result<()>| match mover(from, to) {
                Err(error) if error.kind() == ErrorKind::CrossesDevices => {
                    mover(from, &nearby(from, number))?;
                    log::warn!(
                        path:% = nearby(from, number).display(),
                        action = "delete them when you no longer need them",
                        see = "docs/data-directory.md#the-directory-aside";
                        "set old files aside on their own file system"
                    );
                    Ok(())
                }
                moved => moved,
            };
        let stays = |path: &Path, name: &str| {
            let is_in_use = own.wal_dir.starts_with(path) || own.snap_dir == path;
            is_in_use || name.starts_with(NEARBY) || matches!(name, "wal" | "lost+found")
        };
        let move_all =
            |from: &Path, to: &Path| move_files(disk, from, to, |name| !stays(&from.join(name), name));

        move_to(&own.wal_dir, &target.wal_dir, &|from, to| wal::move_segments(disk, from, to))?;
        move_to(&own.snap_dir, &target.snap_dir, &move_all)?;
        move_to(own.member_dir(), target.member_dir(), &move_all)?;
        Ok(target.data_dir().to_owned())
    }

    /// Deletes the member's files in `aside/<number>`, and the directories that become empty. Unknown files are kept.
    pub fn delete_copy(&self, number: u32) -> wal::Result<()> {
        let disk = &*self.disk;
        let target = self.target(number);
        let [wal_dir, snap_dir, member] = self.member_dirs().map(|dir| nearby(dir, number));
        let own_files: Vec<_> = marker::names().chain(["db"]).collect();

        for dir in [&wal_dir, &target.wal_dir, &snap_dir, &member, &target.snap_dir, target.member_dir()] {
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

        log::info!(path:% = target.data_dir().display(); "deleted old data that had been set aside, because a newer copy contains it");
        Ok(self.remove_named(target.data_dir(), &OLD_MARKS)?)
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

    fn member_dirs(&self) -> [&Path; 3] {
        [&self.layout.wal_dir, &self.layout.snap_dir, self.layout.member_dir()]
    }

    fn target(&self, number: u32) -> Layout {
        Layout::new(&self.layout.aside().join(number.to_string()), None)
    }

    pub(super) fn unused_copy_number(&self) -> io::Result<u32> {
        let mut number = self.copy_numbers()?.pop().map_or(1, |last| last.wrapping_add(1));
        loop {
            let mut is_used = self.disk.exists(self.target(number).data_dir())?;
            for dir in self.member_dirs() {
                is_used |= self.disk.exists(&nearby(dir, number))?;
            }
            if !is_used {
                return Ok(number);
            }
            number += 1;
        }
    }
}

fn nearby(dir: &Path, number: u32) -> PathBuf {
    dir.join(format!("{NEARBY}{number}"))
}
