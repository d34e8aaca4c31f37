//! Detects that an open file was deleted, moved or replaced. Writes and syncs of such a file still succeed, but a restart
//! would not find the data.

use crate::{Disk, File, OpenMode};
use std::{
    fmt,
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};

/// The path of an open file, which is now missing or names another file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lost(pub PathBuf);

impl fmt::Display for Lost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} was deleted, moved or replaced while it was in use", self.0.display())
    }
}

impl std::error::Error for Lost {}

impl From<Lost> for io::Error {
    fn from(lost: Lost) -> io::Error {
        io::Error::other(lost)
    }
}

/// Fails if `path` is missing, or names another file than `file`. Other errors, such as a lack of file descriptors, prove
/// nothing and are ignored.
///
/// If this process itself replaces the file at times, only the thread that does so may call this function. Another thread
/// could see a replacement half done.
pub fn check(disk: &dyn Disk, path: &Path, file: &dyn File) -> Result<(), Lost> {
    // Use `open` rather than `stat`: NFS may serve a `stat` from its cache for a minute, but asks its server at an `open`.
    let is_lost = match disk.open(path, OpenMode::Read) {
        Ok(found) => found.identity().zip(file.identity()).is_some_and(|(found, own)| found != own),
        Err(error) => {
            matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::IsADirectory)
        }
    };
    if is_lost { Err(Lost(path.to_owned())) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::RealDisk;
    use std::{fs, os::unix::fs::symlink};

    /// Changes a directory in which `d/file` is open, and returns true if that file then counts as lost.
    fn is_lost_after(change: impl FnOnce(&Path) -> io::Result<()>) -> bool {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("d");
        fs::create_dir(&dir).unwrap();
        let file = RealDisk.open(&dir.join("file"), OpenMode::Create).unwrap();

        change(&dir).unwrap();
        check(&RealDisk, &dir.join("file"), &*file).is_err()
    }

    #[test]
    fn a_file_is_lost_if_its_path_is_missing_or_names_another() {
        let move_file = |dir: &Path| fs::rename(dir.join("file"), dir.join("old"));
        let move_dir = |dir: &Path| fs::rename(dir, dir.with_extension("old"));

        assert!(is_lost_after(|dir| fs::remove_dir_all(dir)));
        assert!(is_lost_after(move_file));
        assert!(is_lost_after(move_dir));
        assert!(is_lost_after(|dir| move_file(dir).and_then(|()| fs::write(dir.join("file"), ""))));
        assert!(is_lost_after(|dir| move_file(dir).and_then(|()| fs::create_dir(dir.join("file")))));
        assert!(is_lost_after(|dir| move_dir(dir).and_then(|()| fs::write(dir, ""))));
        assert!(!is_lost_after(|_| Ok(())));
        assert!(!is_lost_after(|dir| move_dir(dir).and_then(|()| symlink("d.old", dir))));
    }

    #[test]
    fn another_error_proves_nothing() {
        let make_loop =
            |dir: &Path| fs::rename(dir, dir.with_extension("old")).and_then(|()| symlink("d", dir));
        assert!(!is_lost_after(make_loop));
    }
}
