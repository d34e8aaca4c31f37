//! The note with the member's choice of [`messages::apply_checks`]. It outlasts the Go members, since the log may still hold
//! their entries. It is no row of the database, because a snapshot from a Go leader would remove that.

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

/// Returns `None` also for a note that cannot be read. The member then learns the choice from its peers.
pub fn read(disk: &dyn Disk, layout: &Layout) -> Option<Choice> {
    serde_json::from_slice(&small_file::read(disk, &path(layout)).ok()??).ok()
}
