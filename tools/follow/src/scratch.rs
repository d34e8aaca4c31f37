//! A working copy of a database.
//!
//! It may share a disk with a member's log, whose syncs would wait behind a large write or a large deletion. So the copy is
//! synced and freed in steps.

use std::{
    fs::{File, OpenOptions, Permissions},
    io::{self, Seek as _, Write as _},
    os::{
        fd::AsRawFd as _,
        unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _},
    },
    path::{Path, PathBuf},
};

use disk::{BACKGROUND_STEP_BYTES, Disk as _, RealDisk};
use rustix::fs::{AtFlags, CWD, linkat};

use crate::Error;

const FILE_MODE: u32 = 0o600;

#[derive(Debug)]
pub struct Scratch {
    pub file: File,
    /// The directory that holds the file, for messages.
    pub(crate) dir: PathBuf,
    /// True if the copy may take only half of the free space.
    is_limited: bool,
}

impl Scratch {
    /// Creates a file without a name in `dir`, so that no copy of the keys outlives a killed process.
    pub fn new(dir: &Path) -> Result<Scratch, Error> {
        let file = tempfile::tempfile_in(dir).map_err(|source| Error::Scratch { dir: dir.into(), source })?;
        Ok(Scratch { file, dir: dir.into(), is_limited: false })
    }

    /// Refuses a database that would take more than half of the free space, now or as it grows. A member may need the
    /// same disk.
    pub fn limit_space(&mut self, database_bytes: u64) -> Result<(), Error> {
        self.is_limited = true;
        self.check_free(database_bytes.saturating_mul(2))
    }

    /// Refuses a limited copy that has become larger than the space that it leaves.
    pub(crate) fn check_growth(&self) -> Result<(), Error> {
        let bytes = self.file.metadata().map_err(|error| self.failed(error))?.len();
        if self.is_limited { self.check_free(bytes) } else { Ok(()) }
    }

    fn check_free(&self, needed_bytes: u64) -> Result<(), Error> {
        match RealDisk.space(&self.dir).map(|space| space.free_bytes) {
            Some(free_bytes) if free_bytes < needed_bytes => {
                Err(Error::NoSpace { dir: self.dir.clone(), free_bytes, needed_bytes })
            }
            _ => Ok(()),
        }
    }

    pub fn append(&self, bytes: &[u8]) -> Result<(), Error> {
        let write = |piece: &[u8]| {
            (&self.file).write_all(piece)?;
            let is_step_full = (&self.file).stream_position()? % BACKGROUND_STEP_BYTES < piece.len() as u64;
            if is_step_full { self.file.sync_data() } else { Ok(()) }
        };
        bytes.chunks(BACKGROUND_STEP_BYTES as usize).try_for_each(write).map_err(|error| self.failed(error))
    }

    /// Durably gives the content the new name `path`, in the same directory. Only its owner can read it.
    pub fn publish(mut self, path: &Path) -> io::Result<()> {
        self.file.set_permissions(Permissions::from_mode(FILE_MODE))?;
        self.file.sync_all()?;

        // Some file systems cannot link a file that has no name.
        let copied = match linkat(CWD, self.path(), CWD, path, AtFlags::SYMLINK_FOLLOW) {
            Ok(()) => Ok(()),
            Err(_) => {
                let mut copy = OpenOptions::new().write(true).create_new(true).mode(FILE_MODE).open(path)?;
                self.file
                    .rewind()
                    .and_then(|()| io::copy(&mut self.file, &mut copy))
                    .and_then(|_| copy.sync_all())
            }
        };

        copied
            .and_then(|()| File::open(&self.dir)?.sync_all())
            .inspect_err(|_| drop(std::fs::remove_file(path)))
    }

    /// A path by which this process can open the file again.
    pub fn path(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.file.as_raw_fd()).into()
    }

    pub fn failed(&self, source: io::Error) -> Error {
        Error::Scratch { dir: self.dir.clone(), source }
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // A published file has a link, and must keep its content.
        let bytes = self.file.metadata().map_or(0, |file| if file.nlink() == 0 { file.len() } else { 0 });
        let mut sizes = (1..=bytes / BACKGROUND_STEP_BYTES).rev().map(|steps| steps * BACKGROUND_STEP_BYTES);
        let _freed_at_once =
            sizes.try_for_each(|size| self.file.set_len(size).and_then(|()| self.file.sync_data()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limited_copy_leaves_half_of_the_free_space() {
        let dir = std::env::temp_dir();
        let mut scratch = Scratch::new(&dir).unwrap();
        let free_bytes = RealDisk.space(&dir).unwrap().free_bytes;
        // The file is sparse, so it takes no space.
        scratch.file.set_len(free_bytes * 3 / 2).unwrap();
        let unlimited = scratch.check_growth();
        let small = scratch.limit_space(1);
        let grown = scratch.check_growth();
        let large = scratch.limit_space(free_bytes * 3 / 4);
        scratch.file.set_len(0).unwrap();
        assert!(unlimited.is_ok() && small.is_ok() && scratch.check_growth().is_ok());
        assert!(matches!((grown, large), (Err(Error::NoSpace { .. }), Err(Error::NoSpace { .. }))));
    }
}
