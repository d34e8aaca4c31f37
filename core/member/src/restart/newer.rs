//! Recognizes the data of a newer release, before any file is changed.
//!
//! Such data may have records, rows and buckets that look like corruption to this release. Only the version numbers stored
//! in the database distinguish newer data from corrupted data.

use super::{Error, Layout, peek};
use backend::{Bucket, meta};
use disk::Disk;
use state::{Version, version::SERVER};

const VERSION_ROWS: [(Bucket, &[u8]); 2] =
    [(Bucket::Meta, meta::STORAGE_VERSION), (Bucket::Cluster, b"clusterVersion")];

/// Fails if the database names a storage or cluster version above this program's.
pub fn check_release(disk: &dyn Disk, layout: &Layout) -> Result<(), Error> {
    let Some(read_tx) = peek(disk, layout)? else { return Ok(()) };

    for (bucket, key) in VERSION_ROWS {
        let row = read_tx.get(bucket.name(), key)?.unwrap_or_default();
        if let Ok(version) = Version::parse(&String::from_utf8_lossy(&row))
            && version.minor_only() > SERVER.minor_only()
        {
            return Err(Error::NewerData(version.short()));
        }
    }

    Ok(())
}
