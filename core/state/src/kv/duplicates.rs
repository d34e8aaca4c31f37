//! etcd's duplicate-key rule for transactions: a branch must not put a key twice, or put a key that it also deletes.
//! Deletes may overlap, and the two branches of a nested transaction do not conflict.
//!
//! etcd has two exceptions, which are kept because clients may rely on them. An open-ended delete (`range_end` is `\0`)
//! conflicts with nothing. The puts of a nested transaction are not checked against the deletes of a later nested
//! transaction.

use super::invalid::Invalid;
use bytes::Bytes;
use proto::etcdserverpb::{DeleteRangeRequest, RequestOp, request_op::Request};
use std::collections::{BTreeMap, BTreeSet};

/// Checks one list of operations, nested transactions included.
pub(super) fn check(ops: &[RequestOp]) -> Result<(), Invalid> {
    if ops.len() < 2 && !ops.iter().any(|op| matches!(op.request, Some(Request::RequestTxn(_)))) {
        return Ok(());
    }
    collect(ops).map(drop)
}

/// The keys that a list of transaction operations may put, and the key intervals that it may delete.
#[derive(Default)]
struct Writes<'a> {
    puts: BTreeSet<&'a [u8]>,
    deletes: Intervals,
}

impl<'a> Writes<'a> {
    fn put(&mut self, key: &'a [u8]) -> Result<(), Invalid> {
        if self.deletes.contains(key) || !self.puts.insert(key) { Err(Invalid::DuplicateKey) } else { Ok(()) }
    }
}

fn collect(ops: &[RequestOp]) -> Result<Writes<'_>, Invalid> {
    // Collect the deletes at this nesting level first, because a delete also conflicts with a put that comes before it.
    let mut writes = Writes::default();
    for op in ops {
        if let Some(Request::RequestDeleteRange(delete)) = &op.request {
            writes.deletes.add_request(delete);
        }
    }

    for op in ops {
        let Some(Request::RequestTxn(txn)) = &op.request else { continue };
        let success = collect(&txn.success)?;
        let failure = collect(&txn.failure)?;

        for key in &success.puts {
            writes.put(key)?;
        }
        for key in &failure.puts {
            // Both branches of the nested transaction may put the same key, because only one runs. The loop above has
            // already checked such a key against the deletes.
            if !success.puts.contains(key) {
                writes.put(key)?;
            }
        }

        // Add the nested deletes only after the nested puts are checked, so that one branch's deletes do not conflict
        // with the other branch's puts.
        writes.deletes.merge(success.deletes);
        writes.deletes.merge(failure.deletes);
    }

    for op in ops {
        if let Some(Request::RequestPut(put)) = &op.request {
            writes.put(&put.key)?;
        }
    }
    Ok(writes)
}

/// Disjoint half-open intervals of keys, as a map from each inclusive start to its exclusive end.
#[derive(Default)]
struct Intervals {
    by_begin: BTreeMap<Bytes, Bytes>,
}

impl Intervals {
    fn add_request(&mut self, delete: &DeleteRangeRequest) {
        let end = if delete.range_end.is_empty() {
            // A single key is the interval from that key to the next possible key.
            let mut successor = Vec::with_capacity(delete.key.len() + 1);
            successor.extend_from_slice(&delete.key);
            successor.push(0);
            successor.into()
        } else {
            // An open-ended delete (its end is one zero byte) deliberately becomes an empty interval, because in etcd
            // it conflicts with nothing.
            delete.range_end.clone()
        };
        self.add(delete.key.clone(), end);
    }

    fn add(&mut self, mut begin: Bytes, mut end: Bytes) {
        if begin >= end {
            return;
        }

        // Merge all intervals that overlap or touch the new one.
        while let Some((other_begin, other_end)) = self.by_begin.range(..=end.clone()).next_back() {
            if *other_end < begin {
                break;
            }

            end = end.max(other_end.clone());
            let other_begin = other_begin.clone();
            self.by_begin.remove(&other_begin);
            begin = begin.min(other_begin);
        }

        self.by_begin.insert(begin, end);
    }

    fn merge(&mut self, other: Intervals) {
        for (begin, end) in other.by_begin {
            self.add(begin, end);
        }
    }

    fn contains(&self, key: &[u8]) -> bool {
        use std::ops::Bound::{Included, Unbounded};
        self.by_begin
            .range::<[u8], _>((Unbounded, Included(key)))
            .next_back()
            .is_some_and(|(_, end)| key < &end[..])
    }
}

#[cfg(test)]
mod tests;
