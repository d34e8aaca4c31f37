//! A batch: the changes that one bolt transaction commits.

use crate::{Bucket, row_key::TOMBSTONE_BYTES, rows::Segment};
use bytes::Bytes;

/// Default number of buffered changes at which they are handed to the commit thread as one batch, without waiting for the
/// commit interval to end.
pub const BATCH_CHANGES_MAX: usize = 10_000;

/// One change to a bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    Put { bucket: Bucket, key: Bytes, value: Bytes },
    Delete { bucket: Bucket, key: Bytes },
}

/// Changes not yet committed.
#[derive(Clone, Debug, Default)]
pub struct Batch {
    /// New rows of the `key` bucket, which are shared with [`crate::Buffer`] so that they can be read before they are committed.
    pub(crate) rows: Vec<Segment>,
    /// All changes except the new rows of the `key` bucket, oldest first.
    pub ops: Vec<Op>,
}

impl Batch {
    pub fn put(&mut self, bucket: Bucket, key: Bytes, value: Bytes) {
        self.ops.push(Op::Put { bucket, key, value });
    }

    /// The size in bytes, key plus value, of each row that the batch puts.
    pub(crate) fn added_rows(&self) -> impl Iterator<Item = usize> {
        let rows = self.rows.iter().flat_map(|segment| segment.iter());
        let others = self.ops.iter().filter_map(|op| match op {
            Op::Put { key, value, .. } => Some(key.len() + value.len()),
            Op::Delete { .. } => None,
        });
        rows.map(|row| TOMBSTONE_BYTES + row.value.len()).chain(others)
    }

    pub fn delete(&mut self, bucket: Bucket, key: Bytes) {
        self.ops.push(Op::Delete { bucket, key });
    }
}
