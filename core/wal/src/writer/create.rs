//! Creates a log. Its first segment is written under a temporary name and then renamed, so a crash leaves a whole log or
//! none.
//!
//! All of this happens inside the log's directory. That directory may be a mount point or a link, its parent may be
//! read-only, and its other files may belong to someone else.

use super::{Wal, Zeroing, lock, remove_spares};
use crate::{
    Result,
    decoder::Segment,
    encoder::{Encoder, Kind},
    segment::{SEGMENT_BYTES, SegmentName, reserve},
    segment_names,
};
use bytes::Bytes;
use disk::{Disk, OpenMode};
use prost::Message;
use proto::{etcdserverpb, raftpb, walpb};
use std::{io, path::Path, sync::Arc};
use units::Index;

const FIRST: SegmentName = SegmentName { seq: 0, index: Index::ZERO };

impl Wal {
    /// True if `dir` exists and holds at least one segment.
    pub fn exists(disk: &dyn Disk, dir: &Path) -> Result<bool> {
        Ok(!segment_names(disk, dir)?.is_empty())
    }

    /// Creates a log atomically, and `dir` if it is missing. The first records are a CRC record with the value 0, the
    /// metadata and an empty snapshot.
    ///
    /// # Errors
    /// `AlreadyExists` when `dir` holds a log, [`crate::Error::Locked`], or any I/O error.
    pub fn create(disk: Arc<dyn Disk>, dir: &Path, metadata: &etcdserverpb::Metadata) -> Result<Wal> {
        Wal::create_sized(disk, dir, metadata, SEGMENT_BYTES)
    }

    /// [`Wal::create`] with segments of another size: simulations and tests cannot afford 64 MB each.
    ///
    /// # Errors
    /// As [`Wal::create`].
    pub fn create_sized(
        disk: Arc<dyn Disk>,
        dir: &Path,
        metadata: &etcdserverpb::Metadata,
        segment_bytes: u64,
    ) -> Result<Wal> {
        Wal::create_with(disk, dir, metadata, segment_bytes, &[], raftpb::HardState::default())
    }

    /// [`Wal::create_sized`] with the first entries and their hard state. A crash leaves all of them, or no log.
    ///
    /// # Errors
    /// As [`Wal::create`].
    pub fn create_with(
        disk: Arc<dyn Disk>,
        dir: &Path,
        metadata: &etcdserverpb::Metadata,
        segment_bytes: u64,
        entries: &[raftpb::Entry],
        state: raftpb::HardState,
    ) -> Result<Wal> {
        refuse_existing(&*disk, dir)?;

        let metadata = Bytes::from(metadata.encode_to_vec());
        let mut encoder = Encoder::new(0);
        encoder.crc_mark();
        encoder.bytes(Kind::Metadata, &metadata);
        let nothing = walpb::Snapshot { index: Some(0), term: Some(0), conf_state: None };
        encoder.message(Kind::Snapshot, &nothing);
        for entry in entries {
            encoder.message(Kind::Entry, entry);
        }
        if !state.is_empty() {
            encoder.message(Kind::State, &state);
        }

        let first = write_first(&*disk, dir, encoder.pending(), segment_bytes)?;
        let offset = encoder.pending().len() as u64;
        encoder.clear();

        Ok(Wal {
            disk,
            dir: dir.to_path_buf(),
            segment_bytes,
            metadata,
            state,
            last_index: entries.last().map_or(Index::ZERO, raftpb::Entry::raft_index),
            encoder,
            zeroing: Zeroing::new(&*first.file, offset)?,
            unnoted_bytes: Some(first.file.len()?),
            segments: vec![first],
            offset,
            synced_offset: offset,
            wants_spare: true,
            failure: None,
        })
    }
}

fn refuse_existing(disk: &dyn Disk, dir: &Path) -> Result<()> {
    if Wal::exists(disk, dir)? {
        return Err(disk::error::failed("create a WAL in", dir, io::ErrorKind::AlreadyExists.into()).into());
    }
    Ok(())
}

/// Durably creates the first segment with `records`, and returns it locked.
fn write_first(disk: &dyn Disk, dir: &Path, records: &[u8], segment_bytes: u64) -> Result<Segment> {
    disk.create_dir_all(dir)?;
    let temporary = dir.join(format!("{FIRST}.tmp"));
    disk.open(&temporary, OpenMode::Create)?;
    // Lock the file before emptying it, because another process may have been given the same directory.
    let first = lock(disk, &temporary, FIRST)?;

    let publish = || -> Result<()> {
        first.file.set_len(0)?;
        reserve(&*first.file, segment_bytes)?;
        first.file.write_at(records, 0)?;
        first.file.sync_data()?;

        // Check again that the directory holds no log. Another process may have created one meanwhile, and the rename would
        // replace its first segment.
        refuse_existing(disk, dir)?;
        remove_spares(disk, dir)?;
        Ok(disk.rename(&temporary, &dir.join(FIRST.to_string()))?)
    };
    publish().inspect_err(|_| {
        // Delete the temporary file to free its space. If that fails too, still report the original error.
        _ = disk.remove_file(&temporary);
    })?;

    disk.sync_dir(dir)?;
    disk::ancestors::sync(disk, dir, 1)?;
    Ok(first)
}
