//! Estimates how many keys an entry compares or deletes. Such work cannot be spread over several turns of the main
//! loop, so the member applies an entry with many keys (a *long entry*) on a separate thread.
//!
//! Ranges are counted in the index as it is before the entry, and both branches of a transaction count.

use super::{KvStore, txn::ops};
use crate::command::Command;
use bytes::Bytes;
use mvcc::KeyRange;
use proto::etcdserverpb::{TxnRequest, request_op::Request};

impl KvStore {
    /// Counts the keys in the ranges that a command compares or deletes, stopping at `max`. Operations on a single key
    /// are not counted. For a lease revocation, returns the number of attached keys.
    pub(crate) fn keys_visited(&self, command: &Command<'_>, max: usize) -> usize {
        match command {
            Command::DeleteRange(request) => self.keys(&request.key, &request.range_end, max),
            Command::Txn(request) => self.keys_visited_by_txn(request, max),
            Command::LeaseRevoke(request) => self.leases.get(request.id).map_or(0, |lease| lease.keys.len()),
            _ => 0,
        }
    }

    fn keys_visited_by_txn(&self, request: &TxnRequest, max: usize) -> usize {
        let mut keys = 0;
        for compare in &request.compare {
            keys += self.keys(&compare.key, &compare.range_end, max - keys);
        }

        for op in ops(request) {
            let left = max - keys;
            keys += match &op.request {
                Some(Request::RequestDeleteRange(range)) => self.keys(&range.key, &range.range_end, left),
                Some(Request::RequestTxn(nested)) => self.keys_visited_by_txn(nested, left),
                // A put touches one key, and a long range read is deferred until after the apply, so neither makes the
                // apply slow.
                Some(Request::RequestRange(_) | Request::RequestPut(_)) | None => 0,
            };
        }
        keys
    }

    fn keys(&self, key: &Bytes, range_end: &Bytes, max: usize) -> usize {
        if range_end.is_empty() {
            return 0;
        }
        self.mvcc.keys_within(&KeyRange::new(key.clone(), range_end.clone()), max)
    }
}
