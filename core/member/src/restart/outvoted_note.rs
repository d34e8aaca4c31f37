//! The marker file that says that this member's keys differ from the majority's. It keeps the member unready across restarts.

use super::{Layout, markers};
use disk::{Disk, small_file};
use std::{io, path::PathBuf};

fn path(layout: &Layout) -> PathBuf {
    layout.snap_dir.with_file_name(markers::DIFFERS)
}

pub fn set(disk: &dyn Disk, layout: &Layout, is_outvoted: bool) -> io::Result<()> {
    if is_outvoted {
        small_file::replace(disk, &path(layout), b"")
    } else {
        small_file::remove(disk, &path(layout))
    }
}

pub fn exists(disk: &dyn Disk, layout: &Layout) -> io::Result<bool> {
    disk.exists(&path(layout))
}
