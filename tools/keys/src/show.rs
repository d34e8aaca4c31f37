//! One version of one key.

use bytes::Bytes;
use proto::{etcdserverpb::RangeRequest, mvccpb::KeyValue};
use serde::Serialize;
use terminal::Raw;

use crate::{
    cluster::Cluster,
    error::Error,
    value::{Reveal, Value},
};

#[derive(Clone, Debug, Serialize)]
pub struct Version {
    pub create_revision: i64,
    pub mod_revision: i64,
    /// Counts the puts since the key was created.
    pub version: i64,
    /// The ID in hexadecimal, as `etcdctl lease` takes it.
    pub lease: Option<String>,
    /// The size of the stored value.
    pub bytes: usize,
    pub value: Value,
}

impl Version {
    pub(crate) fn new(row: &KeyValue, value: Value) -> Version {
        let KeyValue { create_revision, mod_revision, version, .. } = *row;
        let lease = lease_name(row.lease);
        let bytes = row.value.len();
        Version { create_revision, mod_revision, version, lease, bytes, value }
    }
}

pub fn lease_name(id: i64) -> Option<String> {
    (id != 0).then(|| format!("{id:016x}"))
}

/// A version with its exact bytes.
#[derive(Clone, Debug)]
pub struct Stored {
    pub version: Version,
    /// `None` if the version's value hides anything.
    pub bytes: Option<Bytes>,
    /// 0 without a lease.
    pub lease_id: i64,
}

/// Reads `key` at `revision`, or now if that is 0.
///
/// # Errors
/// The key does not exist at that revision, or the call fails.
pub async fn stored(cluster: &Cluster, key: &[u8], revision: i64, reveal: Reveal) -> Result<Stored, Error> {
    let (row, revision) = cluster.get(key, revision).await?;
    let row = row.ok_or_else(|| Error::NotFound { key: Raw(key.to_vec()), revision })?;
    let version = Version::new(&row, Value::served(&row, reveal));
    Ok(Stored { bytes: (!version.value.is_hidden()).then_some(row.value), version, lease_id: row.lease })
}

/// Like [`stored`], without the bytes.
///
/// # Errors
/// As [`stored`].
pub async fn show(cluster: &Cluster, key: &[u8], revision: i64, reveal: Reveal) -> Result<Version, Error> {
    Ok(stored(cluster, key, revision, reveal).await?.version)
}

/// Returns the revision of the last put of `key`, or 0 if it does not exist. The value is not sent.
///
/// # Errors
/// The call fails.
pub async fn mod_revision(cluster: &Cluster, key: &[u8]) -> Result<i64, Error> {
    let request = RangeRequest { key: key.to_vec().into(), keys_only: true, ..RangeRequest::default() };
    Ok(cluster.range(request).await?.kvs.first().map_or(0, |row| row.mod_revision))
}
