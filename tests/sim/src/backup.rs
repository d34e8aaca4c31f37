//! Verifies a downloaded backup and extracts its history.

use crate::evidence::{self, Changes};
use backend::Committer;
use bytes::Bytes;
use disk::{Disk, OpenMode, sim::SimDisk};
use proto::{Message, etcdserverpb as pb};
use sha2::{Digest, Sha256};
use state::State;
use std::{error::Error, path::Path, sync::Arc};

/// Bytes of the checksum at a backup's end.
const CHECKSUM_BYTES: usize = 32;

/// Returns the backup's revision and changes, or an error if it is damaged.
pub fn read(messages: &[Bytes]) -> Result<(i64, Changes), Box<dyn Error>> {
    let mut file = Vec::new();
    for message in messages {
        file.extend_from_slice(&pb::SnapshotResponse::decode(&message[..])?.blob);
    }
    let end = file.len().checked_sub(CHECKSUM_BYTES).ok_or("it is too short")?;
    let checksum = file.split_off(end);
    if Sha256::digest(&file)[..] != checksum[..] {
        return Err("its checksum is wrong".into());
    }
    let (disk, path) = (Arc::new(SimDisk::new()), Path::new("db"));
    disk.open(path, OpenMode::Truncate)?.write_at(&file, 0)?;
    let committer = Committer::open(disk, path, bolt::Options::default())?;
    let mut state = State::open(committer.reader(), state::Options::default())?;
    let changes = evidence::history(&mut state, 0)?;
    Ok((state.revision(), changes))
}
