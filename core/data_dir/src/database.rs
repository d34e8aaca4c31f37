//! Reads a few rows of a database that is not opened yet.

use crate::DataDir;
use backend::{Bucket, ReadTx, meta};
use disk::Disk;
use state::{Version, version::SERVER};
use std::path::Path;
use units::Index;

/// Bytes of pages that are cached meanwhile.
const PEEK_CACHE_BYTES: usize = 1 << 20;

const VERSION_ROWS: [(Bucket, &[u8]); 2] =
    [(Bucket::Meta, meta::STORAGE_VERSION), (Bucket::Cluster, b"clusterVersion")];

/// The data of a newer release. It may have records, rows and buckets that look like corruption to this release, so only the
/// version numbers in the database tell the two apart.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "this data is of etcd {0}, and this program reads data up to {release}; nothing was changed. Start the newer \
     release on it again. To go back, first run `etcdctl downgrade` with that release; see docs/migrate.md#downgrade",
    release = SERVER.short()
)]
pub struct NewerData(pub String);

impl NewerData {
    /// Finds a storage or cluster version above this program's.
    pub fn find(read_tx: &ReadTx) -> backend::Result<Option<NewerData>> {
        for (bucket, key) in VERSION_ROWS {
            let row = read_tx.get(bucket.name(), key)?.unwrap_or_default();
            if let Ok(version) = Version::parse(&String::from_utf8_lossy(&row))
                && version.minor_only() > SERVER.minor_only()
            {
                return Ok(Some(NewerData(version.short())));
            }
        }
        Ok(None)
    }
}

pub fn consistent_index(read_tx: &ReadTx) -> backend::Result<Index> {
    let row = read_tx.get(Bucket::Meta.name(), meta::CONSISTENT_INDEX)?;
    Ok(row.and_then(|row| row[..].try_into().ok()).map(u64::from_be_bytes).map_or(Index::ZERO, Index))
}

/// True if the database has no user or role, and has never held a key.
pub fn is_blank(read_tx: &ReadTx) -> backend::Result<bool> {
    for bucket in [Bucket::Key, Bucket::AuthUsers, Bucket::AuthRoles] {
        let mut rows = read_tx.cursor(bucket.name())?;
        rows.seek_last()?;
        if rows.next()?.is_some() {
            return Ok(false);
        }
    }
    Ok(meta::compaction_mark(read_tx, meta::SCHEDULED_COMPACT)?.is_none_or(|revision| revision <= 1))
}

/// True if the file can be read, and [is blank](is_blank).
pub(crate) fn is_blank_file(disk: &dyn Disk, path: &Path) -> bool {
    bolt::Store::read(disk, path, PEEK_CACHE_BYTES).and_then(|read_tx| is_blank(&read_tx)).unwrap_or(false)
}

impl DataDir {
    /// Opens the database read-only. Returns `None` if it is missing, locked or corrupted, because opening it for writing
    /// reports that later. A failed read is an error, since it may not occur again.
    pub fn peek(&self) -> backend::Result<Option<ReadTx>> {
        match bolt::Store::read(&*self.disk, &self.layout.backend(), PEEK_CACHE_BYTES) {
            Err(backend::Error::Io(error)) if disk::error::is_unreadable(&error) => Err(error.into()),
            found => Ok(found.ok()),
        }
    }

    /// True if the database is proven to have no user or role, and never to have held a key. The WAL may have more.
    pub fn is_database_blank(&self) -> bool {
        is_blank_file(&*self.disk, &self.layout.backend())
    }

    /// True while a process that is repairing this member runs on a temporary database. Such a process holds no lock on the
    /// member's real files.
    pub fn is_running_on_scratch(&self) -> bool {
        let scratch = bolt::Store::read(&*self.disk, &self.layout.scratch().backend(), PEEK_CACHE_BYTES);
        matches!(scratch, Err(bolt::Error::Locked(_)))
    }
}
