//! A working copy of a database.

use std::{
    fs::File,
    io,
    os::fd::AsRawFd as _,
    path::{Path, PathBuf},
};

use disk::{Disk as _, RealDisk};

use crate::Error;

#[derive(Debug)]
pub struct Scratch {
    pub file: File,
    /// The directory that holds the file, for messages.
    pub dir: PathBuf,
}

impl Scratch {
    /// Creates a file without a name in `dir`, so that no copy of the keys outlives a killed process.
    pub fn new(dir: &Path) -> Result<Scratch, Error> {
        let file = tempfile::tempfile_in(dir).map_err(|source| Error::Scratch { dir: dir.into(), source })?;
        Ok(Scratch { file, dir: dir.into() })
    }

    /// Refuses a database that would take more than half of the free space. A member may need the same disk.
    pub fn check_space(&self, database_bytes: u64) -> Result<(), Error> {
        let needed_bytes = database_bytes.saturating_mul(2);
        match RealDisk.space(&self.dir).map(|space| space.free_bytes) {
            Some(free_bytes) if free_bytes < needed_bytes => {
                Err(Error::NoSpace { dir: self.dir.clone(), free_bytes, needed_bytes })
            }
            _ => Ok(()),
        }
    }

    /// A path by which this process can open the file again.
    pub(crate) fn path(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.file.as_raw_fd()).into()
    }

    pub fn failed(&self, source: io::Error) -> Error {
        Error::Scratch { dir: self.dir.clone(), source }
    }
}
