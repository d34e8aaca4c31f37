//! Estimates the bytes that a request adds, and checks them against the backend quota. `member::space` decides which
//! database size counts against the quota.
//!
//! A request's *cost* is etcd's estimate of the bytes that it adds, and is the same on every member. File sizes differ
//! between members, so they must not affect the replicated state directly. A member whose file is too large can only
//! propose the NOSPACE alarm.

mod views;

pub use views::{PinnedSpace, Views};

use crate::command::Command;
use proto::etcdserverpb::{RequestOp, TxnRequest, request_op::Request};

/// Estimated bytes of a key's metadata.
const KEY_OVERHEAD_BYTES: u64 = 256;
/// Estimated bytes of a lease.
const LEASE_BYTES: u64 = 64;

/// Bytes of free space above which a server may defragment its database automatically. Reclaiming less is not worth the
/// copying.
pub const FREE_BYTES_MIN: u64 = 16 << 20;
/// A database counts as nearly full from this percentage of its quota on. Only below it can a NOSPACE alarm be cleared
/// automatically.
pub const NEARLY_FULL_PERCENT: u64 = 90;

/// True if there is a quota, and `bytes` are at least this percentage of it.
#[inline]
pub fn reaches(bytes: u64, percent: u64, quota_bytes: Option<u64>) -> bool {
    quota_bytes.is_some_and(|quota| u128::from(bytes) * 100 >= u128::from(quota) * u128::from(percent))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the new member's quota of {quota} bytes is below the database's size of {database_bytes} bytes, so it \
     would stop all writes; start it with the cluster's --quota-backend-bytes"
)]
pub struct QuotaTooLow {
    pub quota: u64,
    pub database_bytes: u64,
}

/// Refuses a new member whose quota `new` is too small for a running member's database of `database_bytes`. `running`
/// is the running member's quota. A new quota of at least that size is always accepted, so that the members of a full
/// cluster can be replaced. `None` means no quota, or an unknown one.
pub fn check_new_quota(
    new: Option<u64>,
    database_bytes: u64,
    running: Option<u64>,
) -> Result<(), QuotaTooLow> {
    match new {
        Some(quota) if quota <= database_bytes && running.is_none_or(|running| quota < running) => {
            Err(QuotaTooLow { quota, database_bytes })
        }
        _ => Ok(()),
    }
}

/// True if the database should be defragmented at startup. `threshold` is `--bootstrap-defrag-threshold-megabytes`,
/// converted to bytes.
pub fn defragments_at_start(size: u64, used: u64, threshold: u64) -> bool {
    size - used >= threshold
}

/// True for the commands that an active NOSPACE alarm refuses.
pub(crate) fn needs_space(command: &Command<'_>) -> bool {
    match command {
        Command::Put(_) | Command::LeaseGrant(_) => true,
        Command::Txn(request) => txn_cost(request) > 0,
        _ => false,
    }
}

pub fn put_cost(key: &[u8], value: &[u8]) -> u64 {
    KEY_OVERHEAD_BYTES + key.len() as u64 + value.len() as u64
}

pub fn lease_grant_cost() -> u64 {
    LEASE_BYTES
}

/// The estimated bytes that a transaction adds to the database: those of its more expensive branch, including nested
/// transactions.
pub fn txn_cost(request: &TxnRequest) -> u64 {
    if crate::moves::is_beyond_quota(request) {
        return 0;
    }
    branch_cost(&request.success).max(branch_cost(&request.failure))
}

fn branch_cost(ops: &[RequestOp]) -> u64 {
    ops.iter()
        .map(|op| match &op.request {
            Some(Request::RequestPut(put)) => put_cost(&put.key, &put.value),
            Some(Request::RequestTxn(txn)) => txn_cost(txn),
            Some(Request::RequestRange(_) | Request::RequestDeleteRange(_)) | None => 0,
        })
        .sum()
}

/// True when a request of this cost fits the quota. A cost of 0 always does.
#[inline]
pub fn available(cost: u64, backend_bytes: u64, quota_bytes: Option<u64>) -> bool {
    match quota_bytes {
        None => true,
        Some(quota) => cost == 0 || backend_bytes.saturating_add(cost) < quota,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use proto::etcdserverpb::PutRequest;

    fn put(key: &'static str, value: &'static str) -> RequestOp {
        let put = PutRequest { key: Bytes::from(key), value: Bytes::from(value), ..PutRequest::default() };
        RequestOp { request: Some(Request::RequestPut(put)) }
    }

    #[test]
    fn a_new_quota_must_hold_the_database_or_match_the_running_one() {
        for (new, running, is_accepted) in [
            (Some(101), Some(200), true),
            (Some(100), Some(200), false),
            (Some(100), None, false),
            (Some(90), Some(90), true),
            (None, Some(90), true),
        ] {
            assert_eq!(check_new_quota(new, 100, running).is_ok(), is_accepted, "{new:?} {running:?}");
        }
    }

    #[test]
    fn a_txn_costs_its_more_expensive_branch() {
        let nested = TxnRequest { failure: vec![put("k", "12345")], ..TxnRequest::default() };
        let txn = TxnRequest {
            success: vec![put("a", "bc")],
            failure: vec![
                RequestOp { request: Some(Request::RequestTxn(nested)) },
                RequestOp { request: None },
            ],
            ..TxnRequest::default()
        };
        assert_eq!(txn_cost(&txn), 256 + 6);
        assert_eq!(txn_cost(&TxnRequest::default()), 0);
    }

    #[test]
    fn the_quota_is_an_exclusive_bound() {
        assert!(available(9, 90, Some(100)));
        assert!(!available(10, 90, Some(100)));
        assert!(available(0, 200, Some(100)));
        assert!(available(u64::MAX, u64::MAX, None));
        assert!(!available(u64::MAX, 1, Some(u64::MAX)));
    }
}
