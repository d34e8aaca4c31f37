//! Applies transactions in three phases: evaluate the compares, validate the chosen branches, and run their operations.
//!
//! All compares, including nested ones, see the state before the transaction. Nothing can be rejected after validation,
//! which makes transactions atomic without a rollback. Nesting is bounded by [`proto::txn::DEPTH_MAX`] (see
//! [`crate::STACK_BYTES`]) and, in the API layer, by `--max-txn-ops`.

use super::{
    KvStore, compare, delete,
    draft::{Draft, Part},
    put, select,
};
use crate::{Error, Failure, Leases, Reject, Reply};
use mvcc::{KeyRange, Write};
use proto::etcdserverpb::{self as pb, RequestOp, TxnRequest, request_op::Request};

/// True if both branches contain only ranges, so that the transaction needs no log entry. A nested transaction always
/// counts as a write, even if it only reads.
pub fn is_read_only(request: &TxnRequest) -> bool {
    ops(request).all(|op| matches!(op.request, Some(Request::RequestRange(_))))
}

/// True when the client has asked for a read of local state: the transaction has operations, and each is a serializable
/// range.
pub fn is_serializable(request: &TxnRequest) -> bool {
    ops(request).next().is_some()
        && ops(request)
            .all(|op| matches!(&op.request, Some(Request::RequestRange(range)) if range.serializable))
}

pub(super) fn ops(request: &TxnRequest) -> impl Iterator<Item = &RequestOp> {
    request.success.iter().chain(&request.failure)
}

impl KvStore {
    /// If the compares hold, the store's revision first rises to `raised`. The success branch must then begin with a put.
    pub(crate) fn txn(
        &mut self,
        request: TxnRequest,
        raised: Option<i64>,
        range_keys_max: usize,
    ) -> Result<Reply, Failure> {
        let compacted = self.mvcc.compact_revision();
        // `left` is the number of keys that the transaction's ranges may still visit during the apply. It must start above
        // 0, because 0 means that a range was too long and is read after the apply.
        let mut left = range_keys_max.max(1);

        let mut write = self.mvcc.write(&mut self.buffer);
        let done = run(&mut write, &mut self.leases, compacted, request, raised, &mut left);
        let changed = write.changed();
        write.end();
        assert!(!changed || !matches!(done, Err(Failure::Reject(_))), "a refused transaction wrote");
        let draft = done?;

        // `left` is 0 if and only if the transaction's ranges have used up their limit of keys, so that at least one of them
        // is still to be read after the apply.
        if left == 0 {
            return Ok(Reply::Deferred(Box::new(self.defer_ranges(draft))));
        }
        Ok(Reply::Txn(self.respond_to_write(draft)?))
    }
}

fn run(
    write: &mut Write<'_>,
    leases: &mut Leases,
    compacted: i64,
    request: TxnRequest,
    raised: Option<i64>,
    keys_left: &mut usize,
) -> Result<Draft, Failure> {
    let mut path = Vec::with_capacity(1);
    decide(write, &request, &mut path)?;

    let checks = Checks { write, leases, compacted };
    checks.branch(&request, &mut path.iter().copied())?;
    write.count();
    if let Some(revision) = raised.filter(|_| path[0]) {
        write.raise(revision);
    }

    let mut draft = execute(write, leases, request, &mut path.iter().copied(), keys_left)?;
    draft.revision = write.revision();
    Ok(draft)
}

/// Evaluates the compares of a transaction and of the nested transactions in its chosen branch. Appends each outcome to
/// `path` (true for the success branch), outer transactions first.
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

/// Validates the chosen branches before the first write.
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

/// Checks that the revision of a range in a transaction is readable. A negative revision is refused as compacted if it is
/// below `compacted`, although outside a transaction it means the current revision.
pub(crate) fn check_revision(request: &pb::RangeRequest, current: i64, compacted: i64) -> Result<(), Reject> {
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

/// Runs the operations of the branch that `path` selects. They are already validated, so any error is fatal.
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

/// Reads a range inside a transaction; it sees the earlier operations. `keys_left` limits the keys that all ranges of the
/// transaction visit. Once it is used up, ranges over more than a single key are left to be read after the apply.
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
