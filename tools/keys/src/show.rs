//! One version of one key.

use kube::Secrets;
use proto::mvccpb::KeyValue;
use serde::Serialize;
use terminal::Raw;

use crate::{cluster::Cluster, error::Error, value::Value};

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
        let (lease, bytes) = (lease_name(row.lease), row.value.len());
        Version { create_revision, mod_revision, version, lease, bytes, value }
    }
}

pub fn lease_name(id: i64) -> Option<String> {
    (id != 0).then(|| format!("{id:016x}"))
}

/// Reads `key` at `revision`, or now if that is 0.
///
/// # Errors
/// The key does not exist at that revision, or the call fails.
pub async fn show(cluster: &Cluster, key: &[u8], revision: i64, secrets: Secrets) -> Result<Version, Error> {
    match cluster.get(key, revision).await? {
        (Some(row), _) => Ok(Version::new(&row, Value::served(&row, secrets))),
        (None, revision) => Err(Error::NotFound { key: Raw(key.to_vec()), revision }),
    }
}
