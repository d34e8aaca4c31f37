//! Renames files from one directory into another.

use disk::Disk;
use std::{
    io::{self, ErrorKind},
    path::Path,
};

/// Durably moves the entries of `from` that `is_moved` selects, if that directory exists.
pub(super) fn move_files(
    disk: &dyn Disk,
    from: &Path,
    to: &Path,
    is_moved: impl Fn(&str) -> bool,
) -> io::Result<()> {
    if !disk.exists(from)? {
        return Ok(());
    }
    disk.create_dir_all(to)?;
    disk::ancestors::sync(disk, to, 1)?;

    for name in disk.list(from)?.iter().filter(|name| is_moved(name)) {
        let is_data = name == "db" || name.ends_with(".wal");
        match disk.rename(&from.join(name), &to.join(name)) {
            // A directory of another user cannot be moved.
            Err(error) if error.kind() == ErrorKind::PermissionDenied && !is_data => {
                log::warn!(
                    error:%,
                    action = "correct the owner of the file and of its directory, or move the file away";
                    "failed to set a file aside; it stays"
                );
            }
            moved => moved?,
        }
    }

    // Sync the new names first, so that a crash cannot leave a file in neither directory.
    disk.sync_dir(to)?;
    disk.sync_dir(from)
}
