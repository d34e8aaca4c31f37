//! Builds the requests that implement a lock or an election. Its waiters form a queue: leased keys under one prefix,
//! ordered by create revision.
//!
//! A member's lock service and `etcdctl` both send these requests, so that their waiters can share a queue.

use crate::{
    etcdserverpb::{self as pb, compare, range_request, request_op::Request, response_op::Response},
    keys::prefix_range_end,
    mvccpb::KeyValue,
};
use bytes::Bytes;

pub fn prefix(name: &[u8]) -> Bytes {
    [name, b"/"].concat().into()
}

/// The key that a client with the lease `lease` creates to queue for the lock or election `name`. The lease ID is formatted
/// as by Go's `%x`.
pub fn key(name: &[u8], lease: i64) -> Bytes {
    let sign = if lease < 0 { "-" } else { "" };
    [name, format!("/{sign}{:x}", lease.unsigned_abs()).as_bytes()].concat().into()
}

/// A request for the oldest key under `prefix`: that of the lock's holder, or of the election's leader.
pub fn owner(prefix: &Bytes) -> pb::RangeRequest {
    pb::RangeRequest {
        key: prefix.clone(),
        range_end: prefix_range_end(prefix).into(),
        limit: 1,
        sort_order: range_request::SortOrder::Ascend as i32,
        sort_target: range_request::SortTarget::Create as i32,
        ..Default::default()
    }
}

/// A request for the key directly ahead of a client in the queue of a lock or an election: the newest key under `prefix`
/// that was created before `revision`, the create revision of the client's own key.
pub fn predecessor(prefix: &Bytes, revision: i64) -> pb::RangeRequest {
    pb::RangeRequest {
        sort_order: range_request::SortOrder::Descend as i32,
        max_create_revision: revision - 1,
        keys_only: true,
        ..owner(prefix)
    }
}

pub fn get(key: &Bytes) -> pb::RangeRequest {
    pb::RangeRequest { key: key.clone(), ..Default::default() }
}

/// Builds a transaction that runs `then` if `key` has the create revision `revision`, and `otherwise` if not. Revision 0
/// matches a missing key.
pub fn if_created(key: &Bytes, revision: i64, then: Vec<Request>, otherwise: Vec<Request>) -> pb::TxnRequest {
    let operations = |all: Vec<_>| all.into_iter().map(|op| pb::RequestOp { request: Some(op) }).collect();
    pb::TxnRequest {
        compare: vec![pb::Compare {
            result: compare::CompareResult::Equal as i32,
            target: compare::CompareTarget::Create as i32,
            key: key.clone(),
            target_union: Some(compare::TargetUnion::CreateRevision(revision)),
            ..Default::default()
        }],
        success: operations(then),
        failure: operations(otherwise),
    }
}

pub fn put(key: &Bytes, value: Bytes, lease: i64) -> Request {
    Request::RequestPut(pb::PutRequest { key: key.clone(), value, lease, ..Default::default() })
}

/// A transaction with which a client leaves the queue of a lock or an election. It deletes the client's key only if the
/// key's create revision is still `revision`, so a key that was created again stays.
pub fn leave(key: &Bytes, revision: i64) -> pb::TxnRequest {
    let delete = pb::DeleteRangeRequest { key: key.clone(), ..Default::default() };
    if_created(key, revision, vec![Request::RequestDeleteRange(delete)], Vec::new())
}

/// True if a client still has its place in the queue of a lock or an election: its key, as read in the response `own`,
/// still has the create revision `revision`. A key that was deleted and created again has lost its place.
pub fn has_kept_place(own: &pb::RangeResponse, revision: i64) -> bool {
    own.kvs.first().is_some_and(|kv| kv.create_revision == revision)
}

/// A transaction with which a client joins the queue of a lock or an election. It creates the client's key, or reads it if
/// it exists. The request `extra` runs afterwards in both cases.
pub fn enter(key: &Bytes, value: Bytes, lease: i64, extra: Option<Request>) -> pb::TxnRequest {
    let with = |first| [first].into_iter().chain(extra.clone()).collect();
    if_created(key, 0, with(put(key, value, lease)), with(Request::RequestRange(get(key))))
}

/// Returns the create revision of the key with which a client has queued for a lock or an election. `entered` is the
/// response to the transaction that [`enter`] builds.
pub fn create_revision(entered: &pb::TxnResponse) -> i64 {
    if !entered.succeeded
        && let Some(existing) = entered.responses.first().and_then(first_kv)
    {
        return existing.create_revision;
    }
    entered.header.unwrap_or_default().revision
}

/// Returns the first key of a range response within a transaction.
pub fn first_kv(response: &pb::ResponseOp) -> Option<&KeyValue> {
    match response.response.as_ref()? {
        Response::ResponseRange(range) => range.kvs.first(),
        _ => None,
    }
}
