//! Applies deletes. Each deleted key gets a tombstone, in key order.

use super::{
    KvStore,
    draft::{Draft, Part},
};
use crate::{Failure, Leases, Reply};
use mvcc::{KeyRange, Write};
use proto::etcdserverpb as pb;

impl KvStore {
    pub(crate) fn delete_range(&mut self, request: pb::DeleteRangeRequest) -> Result<Reply, Failure> {
        let mut write = self.mvcc.write(&mut self.buffer);
        let draft = execute(&mut write, &mut self.leases, request);
        write.end();
        Ok(Reply::DeleteRange(self.respond_to_write(draft)?))
    }
}

/// Deletes the keys and detaches them from their leases.
pub(super) fn execute(write: &mut Write<'_>, leases: &mut Leases, request: pb::DeleteRangeRequest) -> Draft {
    let pb::DeleteRangeRequest { key, range_end, prev_kv } = request;
    let mut previous = Vec::new();
    let deleted = write.delete_range(&KeyRange::new(key, range_end), |key, last| {
        leases.detach(key);
        if prev_kv {
            previous.push(last);
        }
    });

    Draft { revision: write.revision(), part: Part::DeleteRange { deleted: deleted as i64, previous } }
}
