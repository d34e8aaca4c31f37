//! Finds the keys that a transaction may read or write.

use proto::{
    etcdserverpb::{RequestOp, TxnRequest, request_op::Request},
    keys::KeyRange,
};

/// Returns the ranges that either branch of a transaction may write.
pub fn written_by(txn: &TxnRequest) -> Vec<KeyRange> {
    let ranges = |RequestOp { request }: &RequestOp| match request {
        Some(Request::RequestPut(put)) => vec![KeyRange::one(put.key.clone())],
        Some(Request::RequestDeleteRange(delete)) => {
            vec![KeyRange::new(delete.key.clone(), delete.range_end.clone())]
        }
        Some(Request::RequestTxn(txn)) => written_by(txn),
        Some(Request::RequestRange(_)) | None => Vec::new(),
    };
    txn.success.iter().chain(&txn.failure).flat_map(ranges).collect()
}

/// Returns the ranges that a transaction compares, and those that either branch may read.
pub fn read_by(txn: &TxnRequest) -> Vec<KeyRange> {
    let ranges = |RequestOp { request }: &RequestOp| match request {
        Some(Request::RequestRange(range)) => vec![KeyRange::new(range.key.clone(), range.range_end.clone())],
        Some(Request::RequestTxn(txn)) => read_by(txn),
        Some(Request::RequestPut(_) | Request::RequestDeleteRange(_)) | None => Vec::new(),
    };
    let compared =
        txn.compare.iter().map(|compare| KeyRange::new(compare.key.clone(), compare.range_end.clone()));
    compared.chain(txn.success.iter().chain(&txn.failure).flat_map(ranges)).collect()
}
