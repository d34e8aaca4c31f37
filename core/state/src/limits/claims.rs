//! Examines a write before it is proposed: whether it sets or removes size limits of key prefixes, and how many bytes
//! it may add to each prefix that has a limit.

use super::{Limits, cost, parse};
use crate::{
    command::{Command, Put},
    kv::KvStore,
};
use messages::limits::{Invalid, NEW_KEYS_PERCENT, Pattern, RULES, RULES_MAX, reaches};
use mvcc::{KeyRange, KeyValueRef};
use proto::etcdserverpb::{DeleteRangeRequest, TxnRequest, request_op::Request};
use std::collections::BTreeSet;

/// A request that changes keys.
#[derive(Clone, Copy, Debug)]
pub enum Write<'a> {
    Put(Put<'a>),
    Delete(&'a DeleteRangeRequest),
    Txn(&'a TxnRequest),
}

impl<'a> Write<'a> {
    pub fn of_command(command: &'a Command<'_>) -> Option<Write<'a>> {
        match command {
            Command::Put(put) => Some(Write::Put(*put)),
            Command::DeleteRange(delete) => Some(Write::Delete(delete)),
            Command::Txn(txn) => Some(Write::Txn(txn)),
            _ => None,
        }
    }

    fn of(request: &'a Request) -> Option<Write<'a>> {
        match request {
            Request::RequestPut(put) => Some(Write::Put(put.into())),
            Request::RequestDeleteRange(delete) => Some(Write::Delete(delete)),
            Request::RequestTxn(txn) => Some(Write::Txn(txn)),
            Request::RequestRange(_) => None,
        }
    }

    /// Yields the writes in each of the two branches of a transaction.
    pub(crate) fn branches(txn: &'a TxnRequest) -> [impl Iterator<Item = Write<'a>>; 2] {
        [&txn.success, &txn.failure].map(|ops| ops.iter().filter_map(|op| Write::of(op.request.as_ref()?)))
    }
}

/// The bytes that a write may add to one key prefix with a size limit, together with that prefix's limit and current size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Claim<'a> {
    /// The limited key prefix. For a wildcard limit such as `/tenants/*/`, it is the matching sub-prefix, such as
    /// `/tenants/a/`.
    pub prefix: &'a [u8],
    pub limit_bytes: u64,
    pub used_bytes: u64,
    /// True if `prefix` is a sub-prefix under a wildcard limit (such as `/tenants/*/`), and stores nothing yet.
    pub is_new_folder: bool,
    /// The bytes that the write adds to the prefix. For a transaction, the branch that adds more is assumed to run.
    pub bytes: u64,
    /// True if the write may create a key although the prefix is too full for new keys.
    pub has_unwanted_key: bool,
    /// True if the write has a put with `ignore_value`, which stores the key's current value again. `bytes` may then be
    /// too low, because another write may make that value larger first.
    pub repeats_value: bool,
}

/// Merges the entries of `claims[start..]` that are for the same key prefix into one. `join` combines the bytes that they add.
fn merge(claims: &mut Vec<Claim<'_>>, start: usize, join: fn(u64, u64) -> u64) {
    if claims.len() - start < 2 {
        return;
    }

    let mut merged = claims.split_off(start);
    merged.sort_by_key(|claim| claim.prefix);
    merged.dedup_by(|other, kept| {
        let is_same = other.prefix == kept.prefix;
        if is_same {
            kept.bytes = join(kept.bytes, other.bytes);
            kept.has_unwanted_key |= other.has_unwanted_key;
            kept.repeats_value |= other.repeats_value;
        }
        is_same
    });
    claims.append(&mut merged);
}

impl Limits {
    /// True if the write may put or delete a key under `quorate/limits/`, which defines a size limit. A deletion counts
    /// only if such keys exist.
    #[inline]
    pub fn may_change_rules(&self, write: Write<'_>) -> bool {
        match write {
            Write::Put(put) => put.key.starts_with(RULES),
            Write::Delete(delete) => !self.is_empty() && covers(delete, RULES),
            Write::Txn(txn) => self.txn_may_change_rules(txn),
        }
    }

    fn txn_may_change_rules(&self, txn: &TxnRequest) -> bool {
        Write::branches(txn).into_iter().flatten().any(|write| self.may_change_rules(write))
    }

    /// Fails if the write may put a key under `quorate/limits/` that is not a valid size limit, or if its new rules
    /// would together exceed the maximum number. The rules in both branches of a transaction count.
    #[inline]
    pub fn check_rules(&self, write: Write<'_>) -> Result<(), Invalid> {
        if self.may_change_rules(write) { self.check_new_rules(write, &mut BTreeSet::new()) } else { Ok(()) }
    }

    /// `added` collects the patterns that have no rule yet.
    fn check_new_rules<'a>(
        &self,
        write: Write<'a>,
        added: &mut BTreeSet<Pattern<'a>>,
    ) -> Result<(), Invalid> {
        match write {
            Write::Put(put) => {
                let Some(text) = put.key.strip_prefix(RULES) else { return Ok(()) };
                if put.ignore_value || put.ignore_lease {
                    return Err(Invalid::Partial);
                }
                let (pattern, _) = parse(text, put.value, put.lease)?;
                let rules = self.table.rules();
                let is_new = rules.get(pattern).is_none() && added.insert(pattern);
                if is_new && rules.len() + added.len() > RULES_MAX { Err(Invalid::TooMany) } else { Ok(()) }
            }
            Write::Delete(_) => Ok(()),
            Write::Txn(txn) => Write::branches(txn)
                .into_iter()
                .flatten()
                .try_for_each(|write| self.check_new_rules(write, added)),
        }
    }

    /// For each size-limited key prefix that the write may add bytes to, appends one entry to `claims` that says how many.
    pub(crate) fn claim<'a>(&self, write: Write<'a>, store: &KvStore, claims: &mut Vec<Claim<'a>>) {
        match write {
            Write::Put(put) if !put.key.starts_with(RULES) => self.claim_put(put, store, claims),
            Write::Put(_) | Write::Delete(_) => {}
            Write::Txn(txn) => {
                let start = claims.len();
                for branch in Write::branches(txn) {
                    let branch_start = claims.len();
                    branch.for_each(|write| self.claim(write, store, claims));
                    merge(claims, branch_start, u64::saturating_add);
                }
                merge(claims, start, u64::max);
            }
        }
    }

    fn claim_put<'a>(&self, put: Put<'a>, store: &KvStore, claims: &mut Vec<Claim<'a>>) {
        let current = || store.mvcc.row(put.key, store.mvcc.revision());
        // The size of the key's current value, for a put with `ignore_value`. A read error can be ignored here, because
        // applying the put will fail on the same row.
        let current_value_bytes = || {
            let row = store.mvcc.value(&store.buffer, current()?).ok()?;
            KeyValueRef::decode(&row).ok().map(|kv| kv.value.len() as u64)
        };

        let mut bytes = None;
        self.table.each_of_key(put.key, |found, rule| {
            let Some(limit_bytes) = rule.size.0 else { return };
            let stored = rule.used_bytes(found.folder);
            let used_bytes = stored.unwrap_or(0);
            claims.push(Claim {
                prefix: found.prefix,
                limit_bytes,
                used_bytes,
                is_new_folder: stored.is_none(),
                bytes: *bytes.get_or_insert_with(|| {
                    cost(put.key, put.value.len())
                        + put.ignore_value.then(current_value_bytes).flatten().unwrap_or(0)
                }),
                has_unwanted_key: reaches(used_bytes, NEW_KEYS_PERCENT, limit_bytes) && current().is_none(),
                repeats_value: put.ignore_value,
            });
        });
    }
}

/// True if a delete may remove a key under `prefix`.
pub fn covers(delete: &DeleteRangeRequest, prefix: &[u8]) -> bool {
    let range = KeyRange::new(delete.key.clone(), delete.range_end.clone());
    range.key.starts_with(prefix) || range.contains(prefix)
}
