//! How many keys an entry looks at: one that looks at many takes long to apply.
//!
//! It never reads a row. Ranges are counted as they are before the entry; of a transaction both branches count.

use super::{KvStore, txn::ops};
use crate::command::Command;
use bytes::Bytes;
use mvcc::KeyRange;
use proto::etcdserverpb::{TxnRequest, request_op::Request};

impl KvStore {
    /// Keys of the ranges that a command compares or deletes, and of the lease that it revokes; none of the ranges' are counted beyond `max`.
    pub(crate) fn keys_visited(&self, command: &Command<'_>, max: usize) -> usize {
        match command {
            Command::DeleteRange(request) => self.keys(&request.key, &request.range_end, max),
            Command::Txn(request) => self.keys_visited_by_txn(request, max),
            Command::LeaseRevoke(request) => self.leases.get(request.id).map_or(0, |lease| lease.keys.len()),
            _ => 0,
        }
    }

    fn keys_visited_by_txn(&self, request: &TxnRequest, max: usize) -> usize {
        let compares = request.compare.iter();
        let compared =
            compares.fold(0, |keys, compare| keys + self.keys(&compare.key, &compare.range_end, max - keys));
        ops(request).fold(compared, |keys, op| {
            let max = max - keys;
            keys + match &op.request {
                Some(Request::RequestDeleteRange(range)) => self.keys(&range.key, &range.range_end, max),
                Some(Request::RequestTxn(nested)) => self.keys_visited_by_txn(nested, max),
                // Long ranges are not read by the entry.
                Some(Request::RequestRange(_) | Request::RequestPut(_)) | None => 0,
            }
        })
    }

    fn keys(&self, key: &Bytes, range_end: &Bytes, max: usize) -> usize {
        match range_end.is_empty() {
            true => 0,
            false => self.mvcc.keys_within(&KeyRange::new(key.clone(), range_end.clone()), max),
        }
    }
}
