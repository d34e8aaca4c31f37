//! Keeps data from starting again once it is known not to be the member's.
//!
//! A service manager restarts a member until the others happen to be down. A copy of a member's data would then take the
//! original's place without its log and votes. A stray, which has bootstrapped a second cluster with the IDs of a running
//! one, would serve its empty store.
//!
//! A stray with restored data is not banned, since the operator wants that data. Its marker only makes the next start wait
//! for callers before it serves.

use crate::Error;
use config::Config;
use disk::{Disk, small_file};
use member::restart::{markers, restored::began_empty};
use server::Exit;
use std::{io, path::PathBuf};

#[derive(Clone, Copy, Debug)]
pub enum Ban {
    Cloned,
    Stray,
}

impl Ban {
    pub fn after(exit: Exit) -> Option<Ban> {
        match exit {
            Exit::Cloned => Some(Ban::Cloned),
            Exit::Stray => Some(Ban::Stray),
            _ => None,
        }
    }

    fn marker(self, config: &Config) -> PathBuf {
        config.member.member_dir().join(match self {
            Ban::Cloned => markers::CLONED,
            Ban::Stray => markers::STRAY,
        })
    }

    /// Explains why the member does not run, and what to do.
    pub fn reason(self, config: &Config) -> Error {
        let data_dir = config.member.data_dir.clone();
        let marker = self.marker(config);
        match self {
            Ban::Cloned => Error::Cloned { data_dir, marker },
            Ban::Stray if self.lasts(config) => Error::Stray { data_dir },
            Ban::Stray => Error::RestoredStray { data_dir },
        }
    }

    /// True if the marker prevents later starts.
    fn lasts(self, config: &Config) -> bool {
        match self {
            Ban::Cloned => true,
            Ban::Stray => began_empty(&disk::RealDisk, &config.member.wal_dir()).unwrap_or(true),
        }
    }

    pub fn write(self, config: &Config, disk: &dyn Disk) -> io::Result<()> {
        small_file::replace(disk, &self.marker(config), b"")
    }
}

/// The marker of data that an operator has once made a cluster of its own. Such data is never taken for a stray.
fn forced_marker(config: &Config) -> PathBuf {
    config.member.member_dir().join(markers::FORCED)
}

pub fn was_forced(config: &Config) -> io::Result<bool> {
    disk::RealDisk.exists(&forced_marker(config))
}

/// Returns true if the last run has ended as a stray, and forgets that. Call this after [`check`].
pub fn take_stray_marker(config: &Config) -> io::Result<bool> {
    let marker = Ban::Stray.marker(config);
    let was_stray = disk::RealDisk.exists(&marker)?;
    small_file::remove(&disk::RealDisk, &marker)?;
    Ok(was_stray)
}

/// Fails if the data is banned. `--force-new-cluster` lifts the ban of a stray for good. Call this before the data
/// directory is opened.
pub fn check(config: &Config, disk: &dyn Disk) -> Result<(), Error> {
    if config.cluster.force_new && !disk.exists(&forced_marker(config))? {
        small_file::remove(disk, &Ban::Stray.marker(config))?;
        small_file::replace(disk, &forced_marker(config), b"")?;
    }

    for ban in [Ban::Cloned, Ban::Stray] {
        if disk.exists(&ban.marker(config))? && ban.lasts(config) {
            return Err(ban.reason(config));
        }
    }
    Ok(())
}
