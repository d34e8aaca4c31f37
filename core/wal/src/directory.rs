//! Lists, measures and moves the segment files of a log, and tells etcd's files from others in the same directory.
//!
//! Only the exact form of its name marks a file as etcd's. The directory itself is never renamed or removed, because it
//! may be a mount point or a link.

use crate::segment::{SegmentName, parse_hex};
use disk::{Disk, OpenMode};
use std::{io, path::Path};
use units::Index;

/// The names of the segments in `dir`, oldest first. A missing directory has none.
pub fn segment_names(disk: &dyn Disk, dir: &Path) -> io::Result<Vec<String>> {
    let mut names = if disk.exists(dir)? { disk.list(dir)? } else { Vec::new() };
    names.retain(|name| SegmentName::parse(name).is_some());
    Ok(names)
}

/// A segment file with its first index and its size, for deciding which segments to purge.
#[derive(Clone, Debug)]
pub struct SegmentSize {
    pub name: String,
    /// The raft index in the segment's file name. Every entry from this index on is in this segment or a later one; older
    /// segments hold at most overwritten versions of those entries.
    pub index: Index,
    pub bytes: u64,
}

/// Measures the segments in `dir`, oldest first. The size of the last one includes its preallocated space.
pub fn segment_sizes(disk: &dyn Disk, dir: &Path) -> io::Result<Vec<SegmentSize>> {
    let mut sizes = Vec::new();
    for name in disk.list(dir)? {
        if let Some(SegmentName { index, .. }) = SegmentName::parse(&name) {
            // Count a file that cannot be opened, such as another user's, as 0 bytes, so that the other segments are still
            // listed.
            let bytes = disk.open(&dir.join(&name), OpenMode::Read).and_then(|file| file.len()).unwrap_or(0);
            sizes.push(SegmentSize { name, index, bytes });
        }
    }
    Ok(sizes)
}

/// Durably moves all segments of `from` into `to`, whose parent must be durable. Other files stay.
///
/// The oldest segment goes first, so a crash leaves the log's end in `from`. A second call completes the move.
///
/// # Errors
/// `CrossesDevices` if `to` is on another file system; nothing has moved then. A directory inside `from` avoids that.
pub fn move_segments(disk: &dyn Disk, from: &Path, to: &Path) -> io::Result<()> {
    disk.create_dir_all(to)?;
    disk::ancestors::sync(disk, to, 1)?;

    for name in segment_names(disk, from)? {
        disk.rename(&from.join(&name), &to.join(&name))?;
        // Sync the new name first, so that a crash cannot leave the segment in neither directory.
        disk.sync_dir(to)?;
        disk.sync_dir(from)?;
    }
    Ok(())
}

/// True for `<number>.<suffix>` and `<number>-<number>.<suffix>`, with 16 hex digits in each number.
pub(crate) fn is_numbered(name: &str, suffix: &str) -> bool {
    let numbers = name.strip_suffix(suffix).and_then(|stem| stem.strip_suffix('.'));
    numbers.is_some_and(|numbers| numbers.splitn(2, '-').all(|digits| parse_hex(digits).is_some()))
}
