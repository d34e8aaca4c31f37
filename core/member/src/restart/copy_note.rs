//! The note that names the member from which the database was copied.
//!
//! A copy repeats the faults of its source, so their equal hashes prove nothing. The note is durable before the copy
//! becomes the database, and stays until a comparison of hashes has confirmed the copy.

use super::Layout;
use disk::{Disk, small_file};
use std::{io, path::PathBuf};

/// The source of a copy whose installation a restart has finished. No member has this ID.
pub const UNKNOWN_SOURCE: u64 = 0;

fn path(layout: &Layout) -> PathBuf {
    layout.snap_dir.with_file_name("copied-from")
}

pub(super) fn write(disk: &dyn Disk, layout: &Layout, source: u64) -> io::Result<()> {
    small_file::replace(disk, &path(layout), notation::hex(source).as_bytes())
}

/// Returns the source, or `None` if the database is no unconfirmed copy.
pub fn read(disk: &dyn Disk, layout: &Layout) -> Option<u64> {
    let parse =
        |bytes: Vec<u8>| u64::from_str_radix(&String::from_utf8_lossy(&bytes), 16).unwrap_or(UNKNOWN_SOURCE);
    small_file::read(disk, &path(layout)).map_or(Some(UNKNOWN_SOURCE), |bytes| bytes.map(parse))
}

/// Does not wait for the disk. If a crash brings the note back, the next comparison removes it again.
pub fn remove(disk: &dyn Disk, layout: &Layout) -> io::Result<()> {
    if disk.exists(&path(layout))? { disk.remove_file(&path(layout)) } else { Ok(()) }
}
