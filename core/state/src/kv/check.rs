//! Stateless validation of KV requests, which the receiving member runs before it proposes or serves them.

use super::{duplicates, invalid::Invalid};
use crate::command::Put;
use proto::etcdserverpb::{
    DeleteRangeRequest, RangeRequest, RequestOp, TxnRequest,
    range_request::{SortOrder, SortTarget},
    request_op::Request,
};

pub fn range(request: &RangeRequest) -> Result<(), Invalid> {
    if request.key.is_empty() {
        return Err(Invalid::EmptyKey);
    }
    if SortOrder::try_from(request.sort_order).is_err() || SortTarget::try_from(request.sort_target).is_err()
    {
        return Err(Invalid::SortOption);
    }
    Ok(())
}

pub fn range_stream(request: &RangeRequest) -> Result<(), Invalid> {
    range(request)?;

    if request.sort_order != SortOrder::None as i32 && !super::select::is_in_key_order(request) {
        return Err(Invalid::StreamSortOrder);
    }
    if super::select::has_filters(request) {
        return Err(Invalid::StreamFilter);
    }
    Ok(())
}

pub fn put(request: Put<'_>) -> Result<(), Invalid> {
    if request.key.is_empty() {
        return Err(Invalid::EmptyKey);
    }
    if request.ignore_value && !request.value.is_empty() {
        return Err(Invalid::ValueProvided);
    }
    if request.ignore_lease && request.lease != 0 {
        return Err(Invalid::LeaseProvided);
    }
    Ok(())
}

pub fn delete_range(request: &DeleteRangeRequest) -> Result<(), Invalid> {
    if request.key.is_empty() { Err(Invalid::EmptyKey) } else { Ok(()) }
}

/// Validates a transaction. `ops_max` is `--max-txn-ops`. For a nested transaction, that limit is reduced by the number
/// of operations in each enclosing transaction.
pub fn txn(request: &TxnRequest, ops_max: usize) -> Result<(), Invalid> {
    shape(request, ops_max)?;
    duplicates::check(&request.success)?;
    duplicates::check(&request.failure)?;
    ignore_flags(request)
}

/// Refuses a put with `ignore_value` or `ignore_lease` if an earlier open-ended delete (`range_end` is `\0`) covers its
/// key. The key then has no value or lease to keep, and Go etcd crashes on the entry. Other kinds of delete are already
/// caught by the duplicate-key check.
pub(crate) fn ignore_flags(request: &TxnRequest) -> Result<(), Invalid> {
    deleted_from(request, None).map(drop)
}

/// Returns the lowest key from which open-ended deletes may have removed everything by the end of `txn`. `before` is
/// the corresponding key at the start of `txn`. Fails as described at [`ignore_flags`].
fn deleted_from<'a>(txn: &'a TxnRequest, before: Option<&'a [u8]>) -> Result<Option<&'a [u8]>, Invalid> {
    let lower = |a: Option<&'a [u8]>, b| a.into_iter().chain(b).min();

    let mut after = before;
    // Either branch may run, so both start from `before`, and the lower result counts.
    for branch in [&txn.success, &txn.failure] {
        let mut from = before;
        for op in branch {
            match &op.request {
                Some(Request::RequestDeleteRange(delete)) if delete.range_end[..] == [0] => {
                    from = lower(from, Some(&delete.key[..]));
                }
                Some(Request::RequestPut(put))
                    if (put.ignore_value || put.ignore_lease)
                        && from.is_some_and(|from| *from <= put.key[..]) =>
                {
                    return Err(Invalid::DuplicateKey);
                }
                Some(Request::RequestTxn(nested)) => from = deleted_from(nested, from)?,
                _ => {}
            }
        }

        after = lower(after, from);
    }
    Ok(after)
}

fn shape(request: &TxnRequest, ops_max: usize) -> Result<(), Invalid> {
    let ops = request.compare.len().max(request.success.len()).max(request.failure.len());
    let Some(left) = ops_max.checked_sub(ops) else {
        return Err(Invalid::TooManyOps);
    };

    if request.compare.iter().any(|compare| compare.key.is_empty()) {
        return Err(Invalid::EmptyKey);
    }
    request.success.iter().chain(&request.failure).try_for_each(|op| op_shape(op, left))
}

fn op_shape(op: &RequestOp, ops_left: usize) -> Result<(), Invalid> {
    match &op.request {
        Some(Request::RequestRange(request)) => range(request),
        Some(Request::RequestPut(request)) => put(request.into()),
        Some(Request::RequestDeleteRange(request)) => delete_range(request),
        Some(Request::RequestTxn(request)) => shape(request, ops_left),
        None => Err(Invalid::EmptyOp),
    }
}
