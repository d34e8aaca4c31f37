//! The note that a majority has other keys than this member. It keeps a restart from making the member ready again.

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
