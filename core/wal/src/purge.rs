//! Purges old segments and snapshot files, in the order of their names.

use crate::Result;
use disk::{BACKGROUND_STEP_BYTES, Disk, File, LockKind, OpenMode};
use std::path::Path;

/// Deletes all but the newest `keep` files with `suffix` in `dir`, oldest first, stopping at the first locked one.
/// Returns the deleted names.
pub fn purge(disk: &dyn Disk, dir: &Path, suffix: &str, keep: usize) -> Result<Vec<String>> {
    let mut names = disk.list(dir)?;
    names.retain(|name| name.ends_with(suffix));
    names.truncate(names.len().saturating_sub(keep));
    let mut deleted = Vec::new();
    for name in names {
        let path = dir.join(&name);
        // Hold the lock until the file is removed, so that no other process starts using it in between.
        let file = disk.open(&path, OpenMode::ReadWrite)?;
        if !file.try_lock(LockKind::OpenFileDescription)? {
            break;
        }
        disk.remove_file(&path)?;
        // Sync after each removal, so that a power loss cannot undo an earlier removal and keep a later one: a log with
        // a missing segment cannot be opened.
        disk.sync_dir(dir)?;
        shrink(&*file)?;
        deleted.push(name);
    }
    Ok(deleted)
}

/// Frees a removed file's space in steps. Freeing a segment at once can stall the log's syncs for 50 ms or more.
fn shrink(file: &dyn File) -> Result<()> {
    let mut len = file.len()?;
    while len > BACKGROUND_STEP_BYTES && !file.is_used_elsewhere() {
        len -= BACKGROUND_STEP_BYTES;
        // Some file systems cannot truncate when they are full. Closing the file frees the rest.
        if file.set_len(len).is_err() {
            break;
        }
        file.sync_data()?;
    }
    Ok(())
}
