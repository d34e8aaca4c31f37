//! A batch: the changes that one bolt transaction commits.

use crate::{Bucket, Place, rows::Segment};
use bytes::Bytes;

/// Default number of changes at which a batch is sealed (closed and handed to the committer) without waiting for the
/// commit interval.
pub const BATCH_CHANGES_MAX: usize = 10_000;

/// One change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    Put { bucket: Bucket, key: Bytes, value: Bytes },
    Delete { bucket: Bucket, key: Bytes },
}

/// Changes not yet committed.
#[derive(Clone, Debug, Default)]
pub struct Batch {
    /// New rows of the `key` bucket, which the buffer keeps readable until they are committed.
    pub(crate) rows: Vec<Segment>,
    /// All other changes, oldest first.
    pub ops: Vec<Op>,
    /// Pages to write again, unchanged, so that they get a checksum.
    pub(crate) rewrites: Vec<Place>,
    /// True if the batch contains a delete. The member seals such a batch early, unless a commit is in flight.
    pub has_delete: bool,
}

impl Batch {
    pub fn put(&mut self, bucket: Bucket, key: Bytes, value: Bytes) {
        self.ops.push(Op::Put { bucket, key, value });
    }

    pub fn delete(&mut self, bucket: Bucket, key: Bytes) {
        self.has_delete = true;
        self.ops.push(Op::Delete { bucket, key });
    }
}
