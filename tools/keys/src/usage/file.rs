//! Tallies a snapshot file, and fetches one.

use std::{
    collections::HashMap,
    hash::{BuildHasher as _, RandomState},
    path::Path,
    time::Duration,
};

use backend::{Bucket, ReadTx, row_key::RowKey};
use client::{CallOptions, ServerStream, method};
use disk::RealDisk;
use follow::Scratch;
use messages::usage::Sums;
use mvcc::KeyValueRef;
use proto::etcdserverpb::SnapshotRequest;
use tokio::time::timeout;

use super::{Question, Source, Usage};
use crate::{
    cluster::Cluster,
    error::Error,
    progress::{OnProgress, report},
};

/// Each page is read once in a pass, so a cache would not help.
const CACHE_BYTES: usize = 1 << 20;
/// The longest wait for a further piece of a snapshot.
const PIECE_TIMEOUT: Duration = Duration::from_secs(60);
/// A snapshot is requested this often, while it overtakes the login before it.
const ATTEMPTS_MAX: usize = 5;
/// The progress is reported after this many rows.
const REPORT_ROWS: u64 = 1024;

/// Reads a snapshot, or the database of a stopped member. It blocks, and needs up to 50 bytes of memory for each key. The
/// progress is in bytes.
pub fn of_snapshot(path: &Path, question: Question<'_>, on_progress: OnProgress<'_>) -> Result<Usage, Error> {
    let unreadable = |source| Error::Snapshot { path: path.into(), source };
    let database = bolt::Store::read(&RealDisk, path, CACHE_BYTES).map_err(unreadable)?;

    let mut tally = question.tally();
    let mut revision = 1;
    let mut read_bytes = 0;
    // The number of each key's newest row, by a 64-bit hash of the key.
    let mut newest = HashMap::new();
    let hasher = RandomState::new();

    // The rows are in the order of their revisions. So the first pass finds the live ones, and the second sums.
    for is_first_pass in [true, false] {
        let mut rows = Rows::new(&database).map_err(unreadable)?;
        let mut number = 0;
        while let Some((at, row)) = rows.next().map_err(unreadable)? {
            let KeyValueRef { key, value, .. } = KeyValueRef::decode(&row).map_err(unreadable)?;
            revision = revision.max(at.main);
            number += 1;
            read_bytes += row.len() as u64;
            if number % REPORT_ROWS == 0 {
                report(on_progress, read_bytes / 2, database.size_in_use())?;
            }

            if !tally.covers(key) {
                continue;
            }
            let hash = hasher.hash_one(key);
            if !is_first_pass {
                let is_live = newest.get(&hash) == Some(&number);
                tally.add(key, Sums::of(key.len() + value.len(), is_live));
            } else if at.tombstone {
                newest.remove(&hash);
            } else {
                newest.insert(hash, number);
            }
        }
    }

    Ok(question.answer(revision, Source::Snapshot, tally.finish(question.limit)))
}

struct Rows(bolt::Cursor);

impl Rows {
    fn new(database: &ReadTx) -> Result<Rows, backend::Error> {
        let mut cursor = database.cursor(Bucket::Key.name())?;
        cursor.seek(&[])?;
        Ok(Rows(cursor))
    }

    fn next(&mut self) -> Result<Option<(RowKey, bytes::Bytes)>, backend::Error> {
        let Some((key, row)) = self.0.next()? else { return Ok(None) };
        Ok(Some((RowKey::read(&key)?, row)))
    }
}

pub async fn download(
    cluster: &Cluster,
    work_dir: &Path,
    on_progress: OnProgress<'_>,
) -> Result<Scratch, Error> {
    for _ in 1..ATTEMPTS_MAX {
        match attempt(cluster, work_dir, on_progress).await {
            Err(error) if error.is_unknown_token() => {}
            outcome => return outcome,
        }
    }
    attempt(cluster, work_dir, on_progress).await
}

async fn attempt(cluster: &Cluster, work_dir: &Path, on_progress: OnProgress<'_>) -> Result<Scratch, Error> {
    let open =
        ServerStream::open(&cluster.client, &method::SNAPSHOT, CallOptions::default(), SnapshotRequest {});
    let mut stream = timeout(cluster.timeout, open).await.unwrap_or(Err(client::Error::DeadlineExceeded))?;

    let mut copy = Scratch::new(work_dir)?;
    let mut done = 0;
    while let Some(piece) =
        timeout(PIECE_TIMEOUT, stream.next()).await.unwrap_or(Err(client::Error::DeadlineExceeded))?
    {
        if done == 0 {
            copy.limit_space(piece.remaining_bytes)?;
        }
        copy.append(&piece.blob)?;
        done += piece.blob.len() as u64;
        report(on_progress, done, done + piece.remaining_bytes)?;
    }
    Ok(copy)
}
