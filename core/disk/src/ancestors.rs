//! Makes the names of directories durable, by syncing the directories above them.
//!
//! The upper directories often belong to another user. Such a directory may forbid listing (mode 0711), or lie on a
//! read-only file system that has no sync (squashfs). It is then skipped: it cannot be synced, and it rarely holds an
//! entry that this process created.

use crate::Disk;
use std::{io, path::Path};

/// The directory that holds `path`. For a relative path with one component, this is the working directory.
pub fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.is_empty()).unwrap_or(Path::new("."))
}

/// Syncs up to `levels` directories above `dir`, nearest first.
pub fn sync(disk: &dyn Disk, dir: &Path, levels: usize) -> io::Result<()> {
    use io::ErrorKind::{InvalidInput, PermissionDenied, ReadOnlyFilesystem, Unsupported};
    for below in dir.ancestors().take_while(|below| below.parent().is_some()).take(levels) {
        if let Err(error) = disk.sync_dir(parent(below))
            && !matches!(error.kind(), PermissionDenied | InvalidInput | ReadOnlyFilesystem | Unsupported)
        {
            return Err(error);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::{Crash, Fault, FaultOn, SimDisk};

    #[test]
    fn only_a_directory_that_cannot_be_synced_is_skipped() {
        use io::ErrorKind::{InvalidInput, Other, PermissionDenied, StorageFull};
        for (error, is_skipped) in
            [(PermissionDenied, true), (InvalidInput, true), (StorageFull, false), (Other, false)]
        {
            let disk = SimDisk::new();
            let dir = Path::new("a/b/c");
            disk.create_dir_all(dir).unwrap();
            disk.inject(Fault { on: FaultOn::Sync, after: 0, error, lasting: false });
            assert_eq!(sync(&disk, dir, 3).is_ok(), is_skipped, "{error}");
            disk.crash(Crash::DropUnsynced);
            assert_eq!(disk.exists(Path::new("a/b")).unwrap(), is_skipped, "{error}");
        }
    }
}
