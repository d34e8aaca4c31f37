//! A snapshot of a running member, and its place in the member's log.
//!
//! The snapshot is saved to a local file at full speed. Go etcd cannot defragment or reuse pages while it sends one, so
//! it must not wait for a slower consumer. Besides, the snapshot's consistent index is known only once all of it has
//! arrived.

use std::path::Path;

use backend::{Bucket, ReadTx, meta, row_key::RowKey};
use disk::RealDisk;
use jiff::Timestamp;
use member::restart::recover::LABEL_KEY;
use sha2::{Digest as _, Sha256};
use terminal::Progress;
use units::{Index, Term};

use crate::{Error, Log, Member, Position, Probe, Scratch, Tail, held::Held};

/// A snapshot is a database, followed by its SHA-256 of this many bytes.
pub const CHECKSUM_BYTES: u64 = utl::checksum::BYTES;
/// The log is looked at again after this many bytes of the snapshot.
const KEEP_UP_BYTES: u64 = 4 << 20;
/// Bytes of pages cached while a few rows are read.
const CACHE_BYTES: usize = 1 << 20;

#[derive(Debug)]
pub struct Base {
    /// The file that `etcdctl snapshot save` would write.
    pub snapshot: Scratch,
    pub bytes: u64,
    pub checksum: [u8; CHECKSUM_BYTES as usize],
    /// The last entry whose effects the snapshot holds.
    pub position: Position,
    pub revision: i64,
    /// The snapshot holds no write after this time.
    pub time: Timestamp,
    /// The member, just before the snapshot.
    pub origin: Probe,
    /// See [`crate::Replica::into_labeled_snapshot`].
    pub label: Option<Vec<u8>>,
}

impl Base {
    /// Saves a snapshot in `work_dir`, and returns it with the entries after it.
    pub fn take(member: &dyn Member, log: &Log, work_dir: &Path) -> Result<(Base, Tail), Error> {
        let mut end = log.end()?;
        let origin = member.probe()?;
        end.check(&origin)?;

        let mut snapshot = Scratch::new(work_dir)?;
        let mut held = Held::new(log.disk.clone(), log.dir.clone());
        held.update();
        let Downloaded { time, bytes, checksum } = download(member, &mut snapshot, || {
            held.update();
            end.advance()
        })?;

        let unusable = |error: bolt::Error| Error::Snapshot(error.to_string());
        let database = bolt::Store::read(&RealDisk, &snapshot.path(), CACHE_BYTES).map_err(unusable)?;
        let (position, revision) = place(&database).map_err(unusable)?;
        let label = database.get(Bucket::Meta.name(), LABEL_KEY).map_err(unusable)?.map(|row| row.to_vec());
        if position.term == Term::ZERO {
            return Err(Error::Snapshot("it records no term; this needs etcd 3.5 or newer".into()));
        }

        let (tail, position) = Tail::after_held(log, held, position)?;
        // Fails if a restore has replaced the log since before the snapshot.
        end.advance()?;
        Ok((Base { snapshot, bytes, checksum, position, revision, time, origin, label }, tail))
    }
}

struct Downloaded {
    time: Timestamp,
    bytes: u64,
    checksum: [u8; CHECKSUM_BYTES as usize],
}

/// Saves the snapshot, and verifies its checksum. Calls `keep_up` several times a second.
fn download(
    member: &dyn Member,
    snapshot: &mut Scratch,
    mut keep_up: impl FnMut() -> Result<(), Error>,
) -> Result<Downloaded, Error> {
    let mut hash = Sha256::new();
    let mut bytes = 0;
    let mut progress = None;
    // The last bytes received, which are the checksum if no more follow.
    let mut held = Vec::new();

    let time = member.snapshot(&mut |piece, remaining_bytes| {
        if bytes == 0 {
            let total = piece.len() as u64 + remaining_bytes;
            snapshot.limit_space(total)?;
            progress = Some(Progress::bytes("saving a snapshot", total));
        }

        snapshot.append(piece)?;
        bytes += piece.len() as u64;
        if bytes % KEEP_UP_BYTES < piece.len() as u64 {
            keep_up()?;
        }
        if let Some(progress) = &mut progress {
            progress.add(piece.len() as u64);
        }

        held.extend_from_slice(piece);
        let count = held.len().saturating_sub(CHECKSUM_BYTES as usize);
        hash.update(held.drain(..count).as_slice());
        Ok(())
    })?;

    let checksum: [u8; 32] = hash.finalize().into();
    if held != checksum {
        return Err(Error::Snapshot("its checksum is wrong".into()));
    }
    Ok(Downloaded { time, bytes, checksum })
}

/// Reads a database's last entry and its revision, without building the key index.
fn place(database: &ReadTx) -> bolt::Result<(Position, i64)> {
    let index = meta::number(database, meta::CONSISTENT_INDEX).map(Index)?;
    let position = Position { index, term: meta::number(database, meta::TERM).map(Term)?, request: 0 };

    let mut rows = database.cursor(Bucket::Key.name())?;
    rows.seek_last()?;
    let last_row = rows.next()?.map(|(key, _)| RowKey::read(&key)).transpose()?.map(|row| row.main);
    // A compaction may have removed the newest rows.
    let compacted = meta::compaction_mark(database, meta::SCHEDULED_COMPACT)?;
    Ok((position, last_row.max(compacted).unwrap_or(1).max(1)))
}
