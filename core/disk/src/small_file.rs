//! Small files that are read and replaced whole, such as the marker files in a data directory.

use crate::{Disk, OpenMode, ancestors::parent};
use std::{io, path::Path};

/// Returns the file's content, or `None` if it does not exist.
pub fn read(disk: &dyn Disk, path: &Path) -> io::Result<Option<Vec<u8>>> {
    if !disk.exists(path)? {
        return Ok(None);
    }

    let file = disk.open(path, OpenMode::Read)?;
    let mut bytes = vec![0; file.len()? as usize];
    let count = file.read_at(&mut bytes, 0)?;
    bytes.truncate(count);
    Ok(Some(bytes))
}

/// Creates or replaces the file durably. A crash leaves the old content or the new.
pub fn replace(disk: &dyn Disk, path: &Path, content: &[u8]) -> io::Result<()> {
    let temporary = path.with_extension("tmp");
    // Remove a leftover temporary file instead of reusing it. It may belong to another user, whose process was killed.
    if disk.exists(&temporary)? {
        disk.remove_file(&temporary)?;
    }

    let file = disk.open(&temporary, OpenMode::Truncate)?;
    file.write_at(content, 0)?;
    file.sync_data()?;

    disk.rename(&temporary, path)?;
    disk.sync_dir(parent(path))
}

/// Removes the file durably, if it exists.
pub fn remove(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    if !disk.exists(path)? {
        return Ok(());
    }
    disk.remove_file(path)?;
    disk.sync_dir(parent(path))
}
