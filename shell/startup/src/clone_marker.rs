//! Keeps a copy of a running member's data from starting again.
//!
//! A service manager restarts the copy until the original happens to be down. The copy would then take its place without
//! its log and votes. The marker is directly in `member/`, a directory that Go etcd never lists.

use crate::Error;
use config::Config;
use disk::{Disk, OpenMode};
use std::{io, path::PathBuf};

fn marker(config: &Config) -> PathBuf {
    config.member.member_dir().join("cloned")
}

/// Explains why the member does not run, and what to do.
pub fn reason(config: &Config) -> Error {
    Error::Cloned { data_dir: config.member.data_dir.clone(), marker: marker(config) }
}

pub fn write(config: &Config, disk: &dyn Disk) -> io::Result<()> {
    disk.open(&marker(config), OpenMode::Create)?.sync_data()?;
    disk.sync_dir(&config.member.member_dir())
}

/// Fails if the marker exists. Call this before the data directory is opened.
pub fn check(config: &Config, disk: &dyn Disk) -> Result<(), Error> {
    match disk.exists(&marker(config))? {
        true => Err(reason(config)),
        false => Ok(()),
    }
}
