//! Purges old segments and snapshot files, in the order of their names.
//!
//! A file that cannot be deleted is logged and stays. Only a failed sync of the directory is an error, because it may
//! have lost other changes too.

use crate::{Result, directory::is_numbered};
use disk::{BACKGROUND_STEP_BYTES, Disk, File, LockKind, OpenMode};
use std::{io, path::Path, sync::Arc};

/// Deletes all but the newest `keep` of etcd's files with `suffix` in `dir`, oldest first, stopping at the first locked
/// one. Returns the deleted names.
pub fn purge(disk: &dyn Disk, dir: &Path, suffix: &str, keep: usize) -> Result<Vec<String>> {
    purge_except(disk, dir, suffix, keep, None)
}

/// Like [`purge`], but neither deletes nor counts the file with the name `spared`.
pub fn purge_except(
    disk: &dyn Disk,
    dir: &Path,
    suffix: &str,
    keep: usize,
    spared: Option<&str>,
) -> Result<Vec<String>> {
    let mut names = list(disk, dir, suffix);
    names.retain(|name| Some(name.as_str()) != spared);
    delete(disk, dir, &names, keep, suffix == "wal")
}

/// Like [`purge`], but also keeps all files whose names sort at or after `first_spared`.
pub fn purge_before(
    disk: &dyn Disk,
    dir: &Path,
    suffix: &str,
    keep: usize,
    first_spared: Option<&str>,
) -> Result<Vec<String>> {
    let names = list(disk, dir, suffix);
    let spared = names.iter().filter(|name| first_spared.is_some_and(|first| name.as_str() >= first)).count();
    delete(disk, dir, &names, keep.max(spared), suffix == "wal")
}

fn list(disk: &dyn Disk, dir: &Path, suffix: &str) -> Vec<String> {
    let mut names = disk.list(dir).inspect_err(warn).unwrap_or_default();
    names.retain(|name| is_numbered(name, suffix));
    names
}

fn delete(disk: &dyn Disk, dir: &Path, names: &[String], keep: usize, is_log: bool) -> Result<Vec<String>> {
    let mut deleted = Vec::new();
    for (at, name) in names.iter().enumerate().take(names.len().saturating_sub(keep)) {
        let path = dir.join(name);
        // Hold the lock until the file is removed, so that no other process starts using it in between.
        let file = match lock(disk, &path) {
            Ok(None) => break,
            // A file that belongs to another user cannot be opened to test its lock. Delete it anyway, unless it is a WAL
            // segment that may be in use. A member unlocks its segments oldest first, so this segment is unused if a later
            // one is unlocked.
            Err(error)
                if error.kind() == io::ErrorKind::PermissionDenied
                    && (!is_log || has_released(disk, dir, &names[at + 1..])) =>
            {
                Ok(None)
            }
            locked => locked,
        };

        let file = match file.and_then(|file| disk.remove_file(&path).map(|()| file)).inspect_err(warn) {
            Ok(file) => file,
            // Stop here: deleting a later segment would leave a gap, and a log with a gap cannot be opened.
            Err(_) if is_log => break,
            Err(_) => continue,
        };

        // Sync after each removal, so that a power loss cannot undo an earlier removal and keep a later one.
        disk.sync_dir(dir)?;
        if let Some(file) = file {
            // Free the deleted file's space gradually, and ignore errors: some file systems cannot truncate when they are
            // full, and closing the file frees the rest anyway.
            _ = shrink(&*file);
        }
        deleted.push(name.clone());
    }
    Ok(deleted)
}

fn warn(error: &io::Error) {
    log::warn!(
        error:%,
        action = "correct the owner of the file and of its directory, or move the file away; until then no later \
                  file is purged, and the disk fills up";
        "failed to purge an old file; it stays"
    );
}

/// Opens and locks a file. Returns `None` if it is in use.
fn lock(disk: &dyn Disk, path: &Path) -> io::Result<Option<Arc<dyn File>>> {
    let file = disk.open(path, OpenMode::ReadWrite)?;
    Ok(file.try_lock(LockKind::OpenFileDescription)?.then_some(file))
}

/// Finds the first file in `names` that can be opened, and returns true if nobody holds its lock.
fn has_released(disk: &dyn Disk, dir: &Path, names: &[String]) -> bool {
    names.iter().find_map(|name| lock(disk, &dir.join(name)).ok()).is_some_and(|file| file.is_some())
}

/// Frees a removed file's space in steps. Freeing a segment at once can stall the log's syncs for 50 ms or more.
fn shrink(file: &dyn File) -> io::Result<()> {
    let mut len = file.len()?;
    while len > BACKGROUND_STEP_BYTES && !file.is_used_elsewhere() {
        len -= BACKGROUND_STEP_BYTES;
        file.set_len(len)?;
        file.sync_data()?;
    }
    Ok(())
}
