//! A log file that another program may rename or delete, as logrotate does.

use std::{
    fs::{self, File, OpenOptions},
    io::{self, Write as _},
    os::unix::fs::{MetadataExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
};

/// Appends to the file that has a path now.
#[derive(Debug)]
pub struct FollowedFile {
    path: PathBuf,
    file: File,
}

impl FollowedFile {
    pub fn open(path: &Path, options: &mut OpenOptions) -> io::Result<FollowedFile> {
        Ok(FollowedFile { path: path.into(), file: options.append(true).open(path)? })
    }

    /// Opens the path again if it leads to another file, or to none. If that fails, the old file is better than a lost line.
    fn follow(&mut self) {
        let Ok(own) = self.file.metadata() else { return };
        let is_named =
            fs::metadata(&self.path).is_ok_and(|named| (named.dev(), named.ino()) == (own.dev(), own.ino()));
        if own.is_file()
            && !is_named
            && self.path.parent().is_some_and(|dir| fs::create_dir_all(dir).is_ok())
            && let Ok(next) = FollowedFile::open(&self.path, OpenOptions::new().create(true).mode(own.mode()))
        {
            *self = next;
        }
    }

    pub fn write(&mut self, text: &[u8]) -> io::Result<()> {
        self.follow();
        self.file.write_all(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_line_goes_to_the_path_with_the_same_mode() {
        let scratch = tempfile::tempdir().unwrap();
        let path = scratch.path().join("log");
        let mut file = FollowedFile::open(&path, OpenOptions::new().create(true).mode(0o600)).unwrap();
        let changes: [fn(&Path) -> io::Result<()>; 3] = [
            |path| fs::rename(path, path.with_extension("1")),
            |path| fs::remove_file(path),
            |path| fs::write(path, ""),
        ];

        for change in changes {
            file.write(b"before").unwrap();
            change(&path).unwrap();
            file.write(b"after").unwrap();
            assert_eq!(fs::read(&path).unwrap(), b"after");
            assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, 0o600);
        }
    }
}
