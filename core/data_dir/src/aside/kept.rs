//! The old databases that snapshots have replaced, although nothing showed that they continue them.
//!
//! A member keeps two: the first and the latest. The first may hold the only copy of a cluster that was bootstrapped again, so
//! it is never deleted. The later ones hold what the member has followed since. The latest is `db.before-snapshot`, and the
//! first gets a number when a second one arrives. A directory of release 0.6.0 may have any number of them, and blank ones.

use crate::{Layout, database::is_blank_file, layout::KEPT_NAME};
use disk::{Disk, small_file};
use std::{
    io,
    path::{Path, PathBuf},
};

/// Returns the kept databases in `snap_dir`, oldest first.
pub fn list(disk: &dyn Disk, snap_dir: &Path) -> io::Result<Vec<PathBuf>> {
    let age = |name: &str| match name.strip_prefix(KEPT_NAME)? {
        "" => Some(u32::MAX),
        suffix => suffix.strip_prefix('.')?.parse().ok().filter(|number| suffix == format!(".{number}")),
    };

    let names = disk.list(snap_dir)?;
    let mut kept: Vec<_> = names.iter().filter_map(|name| Some((age(name)?, snap_dir.join(name)))).collect();
    kept.sort();
    Ok(kept.into_iter().map(|(_, path)| path).collect())
}

/// Deletes all kept databases except the first that is not blank, and returns that one.
fn reduce_to_first(disk: &dyn Disk, snap_dir: &Path, reason: &str) -> io::Result<Option<PathBuf>> {
    let mut first = None;
    for path in list(disk, snap_dir)? {
        let is_blank = is_blank_file(disk, &path);
        if first.is_none() && !is_blank {
            first = Some(path);
            continue;
        }

        small_file::remove(disk, &path)?;
        let reason = if is_blank { "it has never held a key or a user" } else { reason };
        log::warn!(
            path:% = path.display(), reason,
            see = "docs/data-directory.md#the-database-before-a-snapshot";
            "deleted an old database"
        );
    }
    Ok(first)
}

/// Deletes the latest kept database if the disk is nearly full, or would be with `needed_bytes` more. Call this while a snapshot
/// is being received, and before a defragmentation.
pub fn make_room(disk: &dyn Disk, snap_dir: &Path, needed_bytes: u64) {
    let is_short =
        disk.space(snap_dir).is_some_and(|space| space.free_bytes < space.margin_bytes() + needed_bytes);
    if is_short
        && let Err(error) = reduce_to_first(disk, snap_dir, "a snapshot or a defragmentation needs the room")
    {
        log::warn!(
            error:%,
            action = "correct the owner of the file and of its directory, or move the file away";
            "failed to purge an old file; it stays"
        );
    }
}

/// Makes the member's database the latest kept one.
pub(super) fn keep(disk: &dyn Disk, layout: &Layout) -> io::Result<PathBuf> {
    let latest = layout.kept_database();
    if reduce_to_first(disk, &layout.snap_dir, "only the first and the latest are kept")?.as_ref()
        == Some(&latest)
    {
        disk.rename(&latest, &latest.with_added_extension("1"))?;
        disk.sync_dir(&layout.snap_dir)?;
    }

    disk.rename(&layout.backend(), &latest)?;
    disk.sync_dir(&layout.snap_dir)?;
    Ok(latest)
}

#[cfg(test)]
mod tests {
    use super::*;
    use disk::{OpenMode, sim::SimDisk};
    use std::sync::Arc;

    fn directory() -> (SimDisk, Layout) {
        let (disk, layout) = (SimDisk::new(), Layout::new("d".as_ref(), None));
        disk.create_dir_all(&layout.snap_dir).unwrap();
        (disk, layout)
    }

    fn keep_with(disk: &SimDisk, layout: &Layout, content: &str) {
        small_file::replace(disk, &layout.backend(), content.as_bytes()).unwrap();
        keep(disk, layout).unwrap();
    }

    fn contents(disk: &SimDisk, layout: &Layout) -> Vec<String> {
        let text =
            |path: &PathBuf| String::from_utf8(small_file::read(disk, path).unwrap().unwrap()).unwrap();
        list(disk, &layout.snap_dir).unwrap().iter().map(text).collect()
    }

    #[test]
    fn the_first_and_the_latest_stay() {
        let (disk, layout) = directory();
        for content in ["first", "second", "third", "fourth"] {
            keep_with(&disk, &layout, content);
        }
        assert_eq!(contents(&disk, &layout), ["first", "fourth"]);
    }

    #[test]
    fn a_pile_of_the_last_release_shrinks_and_a_blank_database_is_not_the_first() {
        let (disk, layout) = directory();
        let path = |suffix: &str| layout.snap_dir.join(format!("{KEPT_NAME}{suffix}"));
        backend::Committer::open(Arc::new(disk.clone()), &path(".1"), bolt::Options::default()).unwrap();
        for suffix in [".2", ".10", "", ".mine", ".007"] {
            small_file::replace(&disk, &path(suffix), suffix.as_bytes()).unwrap();
        }

        keep_with(&disk, &layout, "latest");
        assert_eq!(contents(&disk, &layout), [".2", "latest"]);
        assert!(disk.exists(&path(".mine")).unwrap() && disk.exists(&path(".007")).unwrap());
    }

    #[test]
    fn a_copy_that_would_not_fit_costs_the_latest() {
        let (disk, layout) = directory();
        keep_with(&disk, &layout, "first");
        keep_with(&disk, &layout, "latest");
        disk.set_capacity(Some(1 << 20));
        make_room(&disk, &layout.snap_dir, 1 << 20);
        assert_eq!(contents(&disk, &layout), ["first"]);
    }

    #[test]
    fn a_full_disk_costs_the_latest_and_never_the_first() {
        let (disk, layout) = directory();
        keep_with(&disk, &layout, "first");
        keep_with(&disk, &layout, "latest");
        disk.set_capacity(Some(1 << 20));
        make_room(&disk, &layout.snap_dir, 0);
        assert_eq!(contents(&disk, &layout), ["first", "latest"]);

        disk.open("filler".as_ref(), OpenMode::Create).unwrap().allocate(1_000_000).unwrap();
        for _ in 0..2 {
            make_room(&disk, &layout.snap_dir, 0);
            assert_eq!(contents(&disk, &layout), ["first"]);
        }
    }
}
