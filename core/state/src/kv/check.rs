//! Stateless validation of KV requests, which the receiving member runs before it proposes or serves them.

use super::{duplicates, invalid::Invalid};
use crate::{command::Put, put_cost};
use proto::{
    etcdserverpb::{
        Compare, DeleteRangeRequest, RangeRequest, RequestOp, TxnRequest,
        range_request::{SortOrder, SortTarget},
        request_op::Request,
    },
    txn::{Branch, Fold, Operation},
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
    Outline::of(request).check(ops_max)?;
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

/// Tracks the open-ended deletes (`range_end` is `\0`) of `txn`. Returns the lowest key from which all keys may have been
/// deleted once `txn` has run; `before` is the same bound before `txn` runs. Fails if a put with `ignore_value` or
/// `ignore_lease` is on a key that may have been deleted this way.
fn deleted_from<'a>(txn: &'a TxnRequest, before: Option<&'a [u8]>) -> Result<Option<&'a [u8]>, Invalid> {
    let lower = |a: Option<&'a [u8]>, b| a.into_iter().chain(b).min();

    let mut after = before;
    // Either branch may run, so check each from the same starting state. For the operations after this transaction, keep
    // the lowest key at which an open-ended range deletion of either branch begins.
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

/// A fixed-size summary of a transaction, enough to validate its size and each operation. It yields the same error as
/// etcd's `checkTxnRequest`, which at each nesting level checks the operation counts, then the compares, then the
/// branches, and stops at the first error.
#[derive(Debug, Default)]
pub struct Outline {
    compares: List,
    branches: [List; 2],
}

/// The summary of a transaction's compares, or of one of its branches.
#[derive(Debug, Default)]
struct List {
    len: usize,
    /// The error of the first malformed compare or operation in the list, including those in nested transactions.
    invalid: Option<Invalid>,
    /// The highest `--max-txn-ops` that any nested transaction in the list needs. Items after the first malformed one
    /// do not count.
    nested_ops: usize,
    cost: u64,
}

impl List {
    fn add(&mut self, invalid: Option<Invalid>, nested_ops: usize, cost: u64) {
        self.len += 1;
        self.cost += cost;
        if self.invalid.is_none() {
            self.invalid = invalid;
            self.nested_ops = self.nested_ops.max(nested_ops);
        }
    }

    fn add_compare(&mut self, compare: &Compare) {
        self.add(compare.key.is_empty().then_some(Invalid::EmptyKey), 0, 0);
    }

    fn add_operation(&mut self, op: &RequestOp) {
        match &op.request {
            Some(Request::RequestRange(request)) => self.add(range(request).err(), 0, 0),
            Some(Request::RequestPut(request)) => {
                self.add(put(request.into()).err(), 0, put_cost(&request.key, &request.value))
            }
            Some(Request::RequestDeleteRange(request)) => self.add(delete_range(request).err(), 0, 0),
            Some(Request::RequestTxn(request)) => self.add_nested(&Outline::of(request)),
            None => self.add(Some(Invalid::EmptyOp), 0, 0),
        }
    }

    fn add_nested(&mut self, nested: &Outline) {
        let (ops, invalid) = nested.until_invalid();
        self.add(invalid, ops, nested.cost());
    }
}

impl Outline {
    fn of(request: &TxnRequest) -> Outline {
        let mut outline = Outline::default();
        request.compare.iter().for_each(|compare| outline.compares.add_compare(compare));
        for (list, ops) in outline.branches.iter_mut().zip([&request.success, &request.failure]) {
            ops.iter().for_each(|op| list.add_operation(op));
        }
        outline
    }

    /// The transaction's estimated bytes for the quota check. It equals [`crate::txn_cost`] of the full request.
    pub fn cost(&self) -> u64 {
        self.branches[0].cost.max(self.branches[1].cost)
    }

    /// Checks the operation counts against `ops_max`, and each compare and operation on its own. Unlike [`txn`], it
    /// does not check for duplicate keys.
    pub fn check(&self, ops_max: usize) -> Result<(), Invalid> {
        let (ops, invalid) = self.until_invalid();
        if ops > ops_max { Err(Invalid::TooManyOps) } else { invalid.map_or(Ok(()), Err) }
    }

    /// Returns the lowest `--max-txn-ops` that would admit the transaction, and the error of its first malformed compare or
    /// operation, if any. Nested transactions after that malformed item are not counted.
    fn until_invalid(&self) -> (usize, Option<Invalid>) {
        let [success, failure] = &self.branches;
        let own_ops = self.compares.len.max(success.len).max(failure.len);

        let mut whole = List::default();
        for list in [&self.compares, success, failure] {
            whole.add(list.invalid, list.nested_ops, 0);
        }
        (own_ops + whole.nested_ops, whole.invalid)
    }
}

impl Fold for Outline {
    fn add_compare(&mut self, compare: Compare) {
        self.compares.add_compare(&compare);
    }

    fn add_operation(&mut self, branch: Branch, operation: Operation<Outline>) {
        let list = &mut self.branches[branch as usize];
        match operation {
            Operation::Plain(op) => list.add_operation(&op),
            Operation::Nested(nested) => list.add_nested(&nested),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{collection::vec, prelude::*};
    use proto::{Message, etcdserverpb::PutRequest};

    /// A reference implementation: validates the transaction from the outermost level inwards, and stops at the first error.
    fn in_order(txn: &TxnRequest, ops_max: usize) -> Result<(), Invalid> {
        let ops = txn.compare.len().max(txn.success.len()).max(txn.failure.len());
        let left = ops_max.checked_sub(ops).ok_or(Invalid::TooManyOps)?;
        if txn.compare.iter().any(|compare| compare.key.is_empty()) {
            return Err(Invalid::EmptyKey);
        }

        txn.success.iter().chain(&txn.failure).try_for_each(|op| match &op.request {
            Some(Request::RequestTxn(nested)) => in_order(nested, left),
            Some(Request::RequestPut(request)) => put(request.into()),
            _ => Err(Invalid::EmptyOp),
        })
    }

    fn transactions() -> impl Strategy<Value = TxnRequest> {
        Just(TxnRequest::default()).prop_recursive(4, 40, 4, |nested| {
            let put = |ignore_value| {
                let put =
                    PutRequest { key: "k".into(), value: "v".into(), ignore_value, ..Default::default() };
                Some(Request::RequestPut(put))
            };
            let request = prop_oneof![
                1 => Just(None),
                8 => prop::bool::weighted(0.1).prop_map(put),
                8 => nested.prop_map(|txn| Some(Request::RequestTxn(txn))),
            ];
            let ops = vec(request.prop_map(|request| RequestOp { request }), 0..4);
            let compare =
                (0..12).prop_map(|len| Compare { key: vec![1; len as usize].into(), ..Default::default() });
            (vec(compare, 0..3), ops.clone(), ops).prop_map(|(compare, success, failure)| TxnRequest {
                compare,
                success,
                failure,
            })
        })
    }

    proptest! {
        #[test]
        fn an_outline_finds_the_first_fault(txn in transactions(), ops_max in 0..12usize) {
            let (folded, _) = proto::txn::fold::<Outline>(txn.encode_to_vec().into()).unwrap();
            for outline in [folded, Outline::of(&txn)] {
                prop_assert_eq!(outline.check(ops_max), in_order(&txn, ops_max));
                prop_assert_eq!(outline.cost(), crate::txn_cost(&txn));
            }
        }
    }
}
