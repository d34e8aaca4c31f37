//! Transactions: compares choose a branch on every level, checks refuse, then the operations run in order.
//!
//! The whole path is decided before any write, on the state before the transaction, nested compares included. Checks
//! look at the chosen path only. What passes them cannot be refused any more, so a transaction is done whole or not
//! at all. Nesting is bounded by [`proto::txn::DEPTH_MAX`] (see [`crate::STACK_BYTES`]) and, at the edge, by
//! `--max-txn-ops`.

use super::{
    KvStore, compare, delete,
    draft::{Draft, Part},
    put, select,
};
use crate::{Error, Failure, Leases, Reject, Reply};
use mvcc::{KeyRange, Write};
use proto::etcdserverpb::{self as pb, RequestOp, TxnRequest, request_op::Request};

/// True when no operation of either branch writes: such a transaction needs no log entry. A nested transaction makes
/// it a write even if that only reads.
pub fn is_read_only(request: &TxnRequest) -> bool {
    ops(request).all(|op| matches!(op.request, Some(Request::RequestRange(_))))
}

/// True when the client has asked for a read of local state: the transaction has operations, and each is a serializable range.
pub fn is_serializable(request: &TxnRequest) -> bool {
    ops(request).next().is_some()
        && ops(request)
            .all(|op| matches!(&op.request, Some(Request::RequestRange(range)) if range.serializable))
}

pub(super) fn ops(request: &TxnRequest) -> impl Iterator<Item = &RequestOp> {
    request.success.iter().chain(&request.failure)
}

impl KvStore {
    pub(crate) fn txn(&mut self, request: TxnRequest, range_keys_max: usize) -> Result<Reply, Failure> {
        let compacted = self.mvcc.compact_revision();
        let mut left = range_keys_max.max(1);
        let mut write = self.mvcc.write(&mut self.buffer);
        let done = run(&mut write, &mut self.leases, compacted, request, &mut left);
        let changed = write.changed();
        write.end();
        assert!(!changed || !matches!(done, Err(Failure::Reject(_))), "a refused transaction wrote");
        let draft = done?;
        // Nothing is left when a range was left out.
        if left == 0 {
            return Ok(Reply::Unread(Box::new(self.defer_ranges(draft))));
        }
        Ok(Reply::Txn(self.respond(draft)?))
    }
}

fn run(
    write: &mut Write<'_>,
    leases: &mut Leases,
    compacted: i64,
    request: TxnRequest,
    keys_left: &mut usize,
) -> Result<Draft, Failure> {
    let mut path = Vec::with_capacity(1);
    decide(write, &request, &mut path)?;
    let checks = Checks { write, leases, compacted };
    checks.branch(&request, &mut path.iter().copied())?;
    write.count();
    let mut draft = execute(write, leases, request, &mut path.iter().copied(), keys_left)?;
    draft.revision = write.revision();
    Ok(draft)
}

/// Appends the branch taken at every transaction on the way, outer before inner, in order.
fn decide(write: &Write<'_>, request: &TxnRequest, path: &mut Vec<bool>) -> Result<(), Error> {
    let succeeded = compare::all(write, &request.compare)?;
    path.push(succeeded);
    for op in branch(request, succeeded) {
        if let Some(Request::RequestTxn(nested)) = &op.request {
            decide(write, nested, path)?;
        }
    }
    Ok(())
}

fn branch(request: &TxnRequest, succeeded: bool) -> &[RequestOp] {
    if succeeded { &request.success } else { &request.failure }
}

fn next(path: &mut dyn Iterator<Item = bool>) -> bool {
    path.next().expect("the path has a step for every transaction on it")
}

/// What may refuse a transaction, seen before its first write.
struct Checks<'a, 'w> {
    write: &'a Write<'w>,
    leases: &'a Leases,
    compacted: i64,
}

impl Checks<'_, '_> {
    fn branch(&self, request: &TxnRequest, path: &mut dyn Iterator<Item = bool>) -> Result<(), Reject> {
        for op in branch(request, next(path)) {
            match &op.request {
                Some(Request::RequestRange(range)) => {
                    check_revision(range, self.write.revision(), self.compacted)?;
                }
                Some(Request::RequestPut(request)) => {
                    put::check(self.leases, request.into(), |key| self.write.row(key).is_some())?;
                }
                Some(Request::RequestTxn(nested)) => self.branch(nested, path)?,
                Some(Request::RequestDeleteRange(_)) | None => {}
            }
        }
        Ok(())
    }
}

/// Unlike a plain range, a negative revision below the compacted one is refused.
pub(super) fn check_revision(request: &pb::RangeRequest, current: i64, compacted: i64) -> Result<(), Reject> {
    if request.revision == 0 {
        Ok(())
    } else if request.revision > current {
        Err(Reject::FutureRevision)
    } else if request.revision < compacted {
        Err(Reject::Compacted)
    } else {
        Ok(())
    }
}

/// Runs the chosen branch. Only a fault can stop it.
fn execute(
    write: &mut Write<'_>,
    leases: &mut Leases,
    request: TxnRequest,
    path: &mut dyn Iterator<Item = bool>,
    keys_left: &mut usize,
) -> Result<Draft, Error> {
    let succeeded = next(path);
    let ops = if succeeded { request.success } else { request.failure };
    let mut responses = Vec::with_capacity(ops.len());
    for op in ops {
        responses.push(match op.request {
            Some(Request::RequestRange(request)) => Some(range(write, request, keys_left)),
            Some(Request::RequestPut(request)) => Some(put::execute(write, leases, (&request).into())?),
            Some(Request::RequestDeleteRange(request)) => Some(delete::execute(write, leases, request)),
            Some(Request::RequestTxn(request)) => Some(execute(write, leases, request, path, keys_left)?),
            None => None,
        });
    }
    // A nested response has an empty header; the outermost gets its revision from the caller.
    Ok(Draft { revision: 0, part: Part::Txn { succeeded, responses } })
}

/// A range inside a transaction: sees what came before it. When the transaction's ranges have looked at enough keys, all further
/// ones of several keys are read after it.
fn range(write: &Write<'_>, request: pb::RangeRequest, keys_left: &mut usize) -> Draft {
    let keys = KeyRange::new(request.key.clone(), request.range_end.clone());
    if !request.range_end.is_empty() {
        *keys_left -= write.keys_within(&keys, *keys_left);
        if *keys_left == 0 {
            write.count_range();
            return Draft {
                revision: write.revision(),
                part: Part::Deferred(Box::new(request), write.next()),
            };
        }
    }
    let hits = write.range(keys, request.revision, select::collect(&request));
    Draft::range(write.revision(), request, hits)
}
