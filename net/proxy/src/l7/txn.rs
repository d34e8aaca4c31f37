//! Decodes a client's transaction, unless it is long and the cluster would refuse it.
//!
//! Only the members know their `--max-txn-ops`. So the proxy asks one of them before it decodes a long transaction.

use super::upstream::Upstream;
use crate::serve::grpc::{Caller, clientv3_status};
use client::{
    Error, EtcdError, Raw,
    method::{Rpc, Unary},
};
use proto::{
    etcdserverpb::TxnRequest,
    txn::{self, Lengths},
};
use tonic::Status;

/// A compare without a key, as a field of a `TxnRequest`. It has a `result`, so that it also passes a second proxy.
const KEYLESS_COMPARE: [u8; ITEM_BYTES_MIN] = [1 << 3 | 2, 2, 1 << 3, 1];
/// The encoded size of the shortest compare or operation that is not empty.
const ITEM_BYTES_MIN: usize = 4;

pub async fn decode(upstream: &Upstream, caller: &Caller, Raw(body): Raw) -> Result<TxnRequest, Status> {
    let undecodable = |error: txn::Error| Status::internal(error.to_string());
    if txn::may_be_long(&body) {
        let (lengths, items) = txn::fold::<Lengths>(body.clone()).map_err(undecodable)?;
        if items > txn::UNCHECKED_ITEMS_MAX {
            let checked = check_long(upstream, caller, body.len(), items, lengths.ops()).await;
            checked.map_err(|error| clientv3_status(&error))?;
        }
    }
    txn::decode(body).map_err(undecodable)
}

/// Checks a transaction of `bytes` bytes and `items` items, which needs a `--max-txn-ops` of `ops`.
async fn check_long(
    upstream: &Upstream,
    caller: &Caller,
    bytes: usize,
    items: usize,
    ops: usize,
) -> Result<(), Error> {
    upstream.client().check_size(bytes)?;
    if items > bytes / ITEM_BYTES_MIN {
        // Some of the items are empty, which no member accepts.
        return Err(Error::of(EtcdError::TooManyOperations));
    }

    // A member checks the number of compares before their keys, so it refuses this probe in either case.
    let probe = Raw(KEYLESS_COMPARE.repeat(ops).into());
    match upstream.call(caller, &Unary::<Raw, Raw>::of(Rpc::Txn), probe).await {
        Err(error) if !error.is(EtcdError::EmptyKey) => Err(error),
        _ => Ok(()),
    }
}
