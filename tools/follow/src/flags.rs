//! The flags that name a member's files and a working directory.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use cobra::{
    exit::{self, Failure},
    flag::{Flag, Flags, Values},
};
use disk::RealDisk;
use notation::os_error;

use crate::{Log, Scratch};

pub const DATA_DIR: Flag =
    Flag::string("data-dir", "", "the member's data directory; it is only read, never changed")
        .values(Values::Directories)
        .required();
pub const WAL_DIR: Flag =
    Flag::string("wal-dir", "", "the member's --wal-dir, if it has one").values(Values::Directories);
pub const WORK_DIR: Flag = Flag::string(
    "work-dir",
    "",
    "directory for a temporary copy of the database; by default $TMPDIR or /var/tmp",
)
.values(Values::Directories);

/// # Errors
/// The data directory cannot be read.
pub fn check_data_dir(flags: &Flags) -> Result<(), Failure> {
    let dir = flags.string(DATA_DIR.name);
    let unreadable =
        |error| Failure::new(exit::BAD_ARGS, format!("--data-dir {dir:?}: {}", os_error(&error)));
    std::fs::read_dir(dir).map(drop).map_err(unreadable)
}

/// Returns the member's log. The member need not have written it yet.
pub fn log(flags: &Flags) -> Log {
    let dir = match flags.string(WAL_DIR.name) {
        "" => Path::new(flags.string(DATA_DIR.name)).join("member/wal"),
        given => given.into(),
    };
    Log { disk: Arc::new(RealDisk), dir }
}

/// # Errors
/// No file can be created in the directory.
pub fn work_dir(flags: &Flags) -> Result<PathBuf, Failure> {
    WorkDir::parse(flags).check()
}

/// The directory of [`WORK_DIR`], for a command that checks it only if it needs a working copy.
pub struct WorkDir(PathBuf);

impl WorkDir {
    pub fn parse(flags: &Flags) -> WorkDir {
        // /tmp is often in memory.
        let usual = || if Path::new("/var/tmp").is_dir() { "/var/tmp" } else { "/tmp" };
        let dir = match flags.string(WORK_DIR.name) {
            "" => std::env::var_os("TMPDIR")
                .filter(|dir| !dir.is_empty())
                .unwrap_or_else(|| usual().into())
                .into(),
            given => PathBuf::from(given),
        };
        WorkDir(dir)
    }

    /// # Errors
    /// No file can be created in the directory.
    pub fn check(&self) -> Result<PathBuf, Failure> {
        Scratch::new(&self.0)
            .map_err(|error| Failure::new(exit::BAD_ARGS, format!("{error}; choose another --work-dir")))?;
        Ok(self.0.clone())
    }
}
