//! Prepares the last segment for appending, by zeroing everything after its last valid record.

use crate::{
    Result,
    decoder::Segment,
    segment::{self, CHUNK_BYTES},
};
use disk::{Disk, File, OpenMode};
use std::{io, path::Path};

/// Copies the torn segment to `<name>.broken` if the disk has space, and zeroes the original from offset `end` on.
/// Unlike truncation, zeroing keeps the segment's blocks allocated.
pub(crate) fn repair(
    disk: &dyn Disk,
    dir: &Path,
    segment: &Segment,
    end: u64,
    segment_bytes: u64,
) -> Result<()> {
    let path = dir.join(segment.name.to_string());
    let broken = dir.join(format!("{}.broken", segment.name));
    log::info!(path:% = path.display(); "repairing");

    match copy(&*segment.file, &*disk.open(&broken, OpenMode::Truncate)?) {
        Err(error) if error.kind() == io::ErrorKind::StorageFull => {
            log::warn!(path:% = broken.display(), error:% = error; "no room to keep a copy of the broken WAL file");
            disk.remove_file(&broken)?;
        }
        outcome => outcome?,
    }
    disk.sync_dir(dir)?;

    // Erase the torn write only after the `.broken` copy, if there is one, is durable.
    zero(&*segment.file, end, segment_bytes)?;
    log::info!(path:% = path.display(), error = "unexpected EOF"; "repaired");
    Ok(())
}

fn copy(from: &dyn File, to: &dyn File) -> io::Result<()> {
    let len = from.len()?;
    to.set_len(len)?;
    each_dirty_chunk(from, 0, len, |bytes, offset| to.write_at(bytes, offset))?;
    to.sync_data()
}

/// Zeroes the file from `end` on, and extends it to `segment_bytes` if the disk has space. The caller syncs.
///
/// The log ends at the first frame whose length field is 0, but a torn write may have left unacknowledged bytes beyond
/// that point. If a later append overwrote only some of those bytes, the rest would look like corruption.
pub(crate) fn zero(file: &dyn File, end: u64, segment_bytes: u64) -> Result<()> {
    let len = file.len()?;
    let zeroes = vec![0; CHUNK_BYTES];
    each_dirty_chunk(file, end, len, |bytes, offset| file.write_at(&zeroes[..bytes.len()], offset))?;
    if len < segment_bytes {
        segment::reserve(file, segment_bytes)?;
    }
    Ok(())
}

/// Calls `visit` for each chunk of `from..to` that is not all zero.
fn each_dirty_chunk(
    file: &dyn File,
    from: u64,
    to: u64,
    mut visit: impl FnMut(&[u8], u64) -> io::Result<()>,
) -> io::Result<()> {
    let mut buffer = vec![0; CHUNK_BYTES];
    let mut offset = from;
    while offset < to {
        let count = (to - offset).min(CHUNK_BYTES as u64) as usize;
        let count = file.read_at(&mut buffer[..count], offset)?;
        if count == 0 {
            break;
        }

        if buffer[..count].iter().any(|byte| *byte != 0) {
            visit(&buffer[..count], offset)?;
        }
        offset += count as u64;
    }
    Ok(())
}
