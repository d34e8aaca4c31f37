//! The `meta` bucket, which records the progress of apply and compaction.
//!
//! Indexes and terms are eight bytes, big-endian. A compaction mark is the revision of the last scheduled or finished
//! compaction, encoded like the row key of a put with sub revision 0. The conf state (JSON) and the storage version
//! (text) are encoded by the crates that use them.

use crate::{
    Bucket, Buffer, Error, ReadTx, Result,
    row_key::{self, RowKey},
};
use bytes::Bytes;

/// Index of the last entry whose changes are in the file; never written as 0.
pub const CONSISTENT_INDEX: &[u8] = b"consistent_index";
/// Term of the entry at the consistent index. The key is absent if the term is 0, or if etcd before 3.5 wrote the file.
pub const TERM: &[u8] = b"term";
pub const CONF_STATE: &[u8] = b"confState";
/// The version of the file's schema, as `major.minor.0`. etcd writes it since 3.6.
pub const STORAGE_VERSION: &[u8] = b"storageVersion";
pub const SCHEDULED_COMPACT: &[u8] = b"scheduledCompactRev";
pub const FINISHED_COMPACT: &[u8] = b"finishedCompactRev";

/// Reads the consistent index or its term from the `meta` bucket; `key` is [`CONSISTENT_INDEX`] or [`TERM`]. Returns 0 if
/// the key is absent.
pub fn number(read_tx: &ReadTx, key: &[u8]) -> Result<u64> {
    let Some(value) = read_tx.get(Bucket::Meta.name(), key)? else { return Ok(0) };
    let value = <[u8; 8]>::try_from(&value[..]).map_err(|_| invalid(key, &value))?;
    Ok(u64::from_be_bytes(value))
}

/// Reads the revision of the last scheduled or finished compaction; `key` is [`SCHEDULED_COMPACT`] or [`FINISHED_COMPACT`].
pub fn compaction_mark(read_tx: &ReadTx, key: &[u8]) -> Result<Option<i64>> {
    let Some(value) = read_tx.get(Bucket::Meta.name(), key)? else { return Ok(None) };
    let mark = RowKey::decode(&value).ok_or_else(|| invalid(key, &value))?;
    Ok(Some(mark.main))
}

/// Stores `revision` under `key`, which is [`SCHEDULED_COMPACT`] or [`FINISHED_COMPACT`].
pub fn put_compaction_mark(buffer: &mut Buffer, key: &'static [u8], revision: i64) {
    let value = Bytes::copy_from_slice(&row_key::encode_put(revision, 0));
    buffer.put(Bucket::Meta, Bytes::from_static(key), value);
}

fn invalid(key: &[u8], value: &[u8]) -> Error {
    Error::Invalid(format!("meta bucket: {} holds {value:02x?}", key.escape_ascii()))
}
