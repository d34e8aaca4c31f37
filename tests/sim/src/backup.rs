//! Verifies a backup, extracts its history, and restores it.

use crate::{
    boot,
    evidence::{self, Changes},
};
use backend::Committer;
use bytes::Bytes;
use disk::{
    Disk, OpenMode,
    sim::{Crash, SimDisk},
};
use member::restart::{
    NewCluster,
    restored::{self, Log},
};
use messages::log::EntryId;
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
    read_database(&file)
}

pub fn read_database(file: &[u8]) -> Result<(i64, Changes), Box<dyn Error>> {
    let disk = Arc::new(SimDisk::new());
    let path = Path::new("db");
    disk.open(path, OpenMode::Truncate)?.write_at(file, 0)?;
    let committer = Committer::open(disk, path, bolt::Options::default())?;
    let mut state = State::open(committer.reader(), state::Options::default())?;
    let changes = evidence::history(&mut state, 0)?;
    Ok((state.revision(), changes))
}

/// Returns the bytes of a member's database file.
pub fn copy_database(disk: &SimDisk) -> std::io::Result<Vec<u8>> {
    let file = disk.open(&boot::layout().backend(), OpenMode::Read)?;
    let mut bytes = vec![0; file.len()? as usize];
    file.read_at(&mut bytes, 0)?;
    Ok(bytes)
}

/// Writes a data directory onto an empty disk, as `etcdutl snapshot restore` does.
pub fn restore(empty: &SimDisk, database: &[u8], cluster: &NewCluster) -> Result<(), Box<dyn Error>> {
    let disk: Arc<dyn Disk> = Arc::new(empty.clone());
    let layout = boot::layout();
    disk.create_dir_all(&layout.snap_dir)?;
    disk.open(&layout.backend(), OpenMode::Create)?.write_at(database, 0)?;
    let members = cluster.members();
    let first = EntryId::FIRST;
    restored::write_database(&disk, &layout.backend(), &members, first, 0)?;
    let dir = &layout.wal_dir;
    let snap_dir = &layout.snap_dir;
    let segment_bytes = layout.segment_bytes;
    Log { dir, snap_dir, segment_bytes, first }.write(&disk, &members, cluster.local_id()?)?;
    empty.crash(Crash::KeepUnsynced);
    Ok(())
}
