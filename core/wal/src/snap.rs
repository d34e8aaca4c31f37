//! `.snap` files: a CRC-protected `raftpb.Snapshot` whose data, opaque here, is the v2 store as JSON.
//!
//! `<term>-<index>.snap` (16 hex digits each) holds a `snappb.Snapshot`: the encoded `raftpb.Snapshot` and its CRC-32C
//! with seed 0.

use crate::{Result, directory::is_numbered};
use disk::{Disk, OpenMode};
use prost::Message;
use proto::{raftpb, snappb, walpb};
use std::{io, path::Path};
use units::{Index, Term};

const SUFFIX: &str = "snap";

fn file_name(term: Term, index: Index) -> String {
    format!("{term:016x}-{index:016x}.{SUFFIX}")
}

/// Writes `<term>-<index>.snap` durably. A snapshot at index 0 is empty and is not written.
///
/// # Errors
/// Any I/O error. An incomplete file is removed.
pub fn save(disk: &dyn Disk, dir: &Path, snapshot: &raftpb::Snapshot) -> Result<()> {
    save_encoded(disk, dir, snapshot, &encode(snapshot))
}

/// The content of a snapshot's file.
pub fn encode(snapshot: &raftpb::Snapshot) -> Vec<u8> {
    let data = bytes::Bytes::from(snapshot.encode_to_vec());
    snappb::Snapshot { crc: Some(crc32c::crc32c(&data)), data: Some(data) }.encode_to_vec()
}

/// Like [`save`], for a caller that has already encoded the snapshot: `content` must be the result of [`encode`].
pub fn save_encoded(disk: &dyn Disk, dir: &Path, snapshot: &raftpb::Snapshot, content: &[u8]) -> Result<()> {
    let (term, index) = position(snapshot);
    if index == Index::ZERO {
        return Ok(());
    }

    let path = dir.join(file_name(term, index));
    if let Err(error) = write(disk, &path, content) {
        log::warn!(path:% = path.display(), error:% = error; "failed to write a snap file");
        if let Err(error) = disk.remove_file(&path) {
            log::warn!(path:% = path.display(), error:% = error; "failed to remove a broken snap file");
        }
        return Err(error.into());
    }

    disk.sync_dir(dir)?;
    Ok(())
}

fn write(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let file = disk.open(path, OpenMode::Truncate)?;
    file.write_at(bytes, 0)?;
    file.sync_data()
}

/// Loads the newest intact `.snap` file whose term and index match one of `records`, the snapshot records of the WAL.
/// Damaged files are renamed to `*.broken` and skipped.
///
/// # Errors
/// Fails if the directory cannot be listed, or if a file that one of `records` names cannot be read.
pub fn load_newest(
    disk: &dyn Disk,
    dir: &Path,
    records: &[walpb::Snapshot],
) -> Result<Option<raftpb::Snapshot>> {
    let mut names = disk.list(dir)?;
    names.retain(|name| is_numbered(name, SUFFIX));

    for name in names.iter().rev() {
        let path = dir.join(name);
        let decoded = match read_file(disk, &path) {
            Ok(bytes) => decode(bytes),
            // Fail rather than fall back to an older snapshot. The file may be intact: the error may be transient, or the
            // file may belong to another user.
            Err(error)
                if records
                    .iter()
                    .any(|record| file_name(record.raft_term(), record.raft_index()) == *name) =>
            {
                return Err(error.into());
            }
            Err(_) => continue,
        };

        match decoded {
            Ok(snapshot) => {
                let (term, index) = position(&snapshot);
                if records.iter().any(|record| record.raft_term() == term && record.raft_index() == index) {
                    return Ok(Some(snapshot));
                }
            }
            Err(why) => {
                let broken = dir.join(format!("{name}.broken"));
                log::warn!(path:% = path.display(), error:% = why; "failed to read a snap file");
                match disk.rename(&path, &broken) {
                    Ok(()) => log::warn!(path:% = path.display(), "broken-path":% = broken.display();
                        "renamed to a broken snap file"),
                    Err(error) => log::warn!(error:%; "failed to rename a broken snap file"),
                }
            }
        }
    }
    Ok(None)
}

/// Why a snapshot file is invalid, and is renamed to `*.broken`.
#[derive(Debug, thiserror::Error)]
enum Broken {
    #[error(transparent)]
    Malformed(#[from] prost::DecodeError),
    #[error("snap: empty snapshot")]
    Empty,
    #[error("snap: crc mismatch")]
    Checksum,
}

/// Decodes and verifies the content of a snapshot file.
fn decode(bytes: Vec<u8>) -> Result<raftpb::Snapshot, Broken> {
    if bytes.is_empty() {
        return Err(Broken::Empty);
    }

    let guarded = snappb::Snapshot::decode(bytes::Bytes::from(bytes))?;
    let crc = guarded.crc();
    let data = guarded.data.unwrap_or_default();

    if data.is_empty() || crc == 0 {
        return Err(Broken::Empty);
    }
    if crc32c::crc32c(&data) != crc {
        return Err(Broken::Checksum);
    }
    Ok(raftpb::Snapshot::decode(data)?)
}

fn read_file(disk: &dyn Disk, path: &Path) -> io::Result<Vec<u8>> {
    let file = disk.open(path, OpenMode::Read)?;
    let len = usize::try_from(file.len()?).map_err(|_| io::ErrorKind::FileTooLarge)?;
    let mut bytes = vec![0; len];
    let read = file.read_at(&mut bytes, 0)?;
    bytes.truncate(read);
    Ok(bytes)
}

/// Returns the snapshot's (term, index).
fn position(snapshot: &raftpb::Snapshot) -> (Term, Index) {
    match &snapshot.metadata {
        Some(metadata) => (metadata.raft_term(), metadata.raft_index()),
        None => (Term::ZERO, Index::ZERO),
    }
}
