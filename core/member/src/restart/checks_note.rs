//! The marker file that stores which permission checks the member makes when it applies entries; see
//! [`messages::apply_checks`]. The file is kept after the last Go etcd member has left, since the log may still hold
//! entries from that time. The choice is not stored in the database, because a snapshot from a Go leader would remove it.

use super::{Layout, markers};
use disk::{Disk, small_file};
use messages::apply_checks::Choice;
use std::{io, path::PathBuf};

fn path(layout: &Layout) -> PathBuf {
    layout.snap_dir.with_file_name(markers::APPLY_CHECKS)
}

pub fn write(disk: &dyn Disk, layout: &Layout, choice: Choice) -> io::Result<()> {
    small_file::replace(disk, &path(layout), &serde_json::to_vec(&choice)?)
}

/// Reads the stored choice of permission checks. Returns `None` if the file is missing or unreadable. The member then
/// learns the choice from its peers.
pub fn read(disk: &dyn Disk, layout: &Layout) -> Option<Choice> {
    serde_json::from_slice(&small_file::read(disk, &path(layout)).ok()??).ok()
}
