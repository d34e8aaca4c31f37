//! Decisions about database space: what a request costs, whether it fits the quota, when the NOSPACE alarm is proposed,
//! and when free pages are worth a defragmentation. Callers carry the decisions out.
//!
//! A request's *cost* is etcd's estimate of the bytes that it adds, and is the same on every member. File sizes differ
//! between members, so they must not affect the replicated state directly. A member whose file is too large can only
//! propose the alarm.

use crate::command::Command;
use proto::etcdserverpb::{RequestOp, TxnRequest, request_op::Request};

/// Estimated bytes of a key's metadata.
const KEY_OVERHEAD_BYTES: u64 = 256;
/// Estimated bytes of a lease.
const LEASE_BYTES: u64 = 64;

/// Bytes of free space above which a server may defragment its database automatically. Reclaiming less is not worth the
/// copying.
pub const FREE_BYTES_MIN: u64 = 16 << 20;
/// The average rate at which automatic defragmentation may write: 5 MB a second.
const DEFRAGMENT_BYTES_PER_MS: u64 = 5000;
/// The shortest time between two automatic defragmentations.
const DEFRAGMENT_INTERVAL_MS: u64 = 30_000;
/// A database with more bytes in use is not defragmented while writes are refilling its free space. Under Kubernetes,
/// every compaction frees over a third of the file, and the next five minutes of writes reuse it.
const LARGE_BYTES: u64 = 256 << 20;
/// Free space counts as being refilled if writes at the current rate would use it up within this time.
const REFILL_MS: u64 = 15 * 60_000;
/// The time over which that rate is measured.
const REFILL_WINDOW_MS: u64 = 10_000;

/// One member's space limits and the actions it has started. It is not replicated.
#[derive(Debug)]
pub struct Space {
    quota_bytes: Option<u64>,
    free_bytes_min: u64,
    alarm_in_flight: bool,
    next_defragmentation_ms: u64,
    /// The time and the free bytes at the start of the current measurement.
    refill_from: Option<(u64, u64)>,
}

impl Space {
    pub fn new(quota_bytes: Option<u64>, free_bytes_min: u64) -> Space {
        Space {
            quota_bytes,
            free_bytes_min,
            alarm_in_flight: false,
            next_defragmentation_ms: 0,
            refill_from: None,
        }
    }

    /// True if a request of this cost may be proposed while the database has `size` bytes.
    pub fn has_room(&self, cost: u64, size: u64) -> bool {
        available(cost, size, self.quota_bytes)
    }

    /// True if the caller must propose the NOSPACE alarm; false while an earlier proposal is in flight.
    pub fn begin_alarm(&mut self) -> bool {
        !std::mem::replace(&mut self.alarm_in_flight, true)
    }

    /// Records that the alarm's proposal was applied, was refused or may be lost.
    pub fn end_alarm(&mut self) {
        self.alarm_in_flight = false;
    }

    /// True if the caller must defragment now: more than a third of the file and more than `free_bytes_min` are free,
    /// no compaction is about to free more, enough time has passed since the last defragmentation, and the space is
    /// not being refilled.
    pub fn begin_defragmentation(&mut self, size: u64, used: u64, compacting: bool, now_ms: u64) -> bool {
        let worthwhile = size - used > self.free_bytes_min.max(size / 3);
        if !worthwhile || compacting || now_ms < self.next_defragmentation_ms {
            self.refill_from = None;
            return false;
        }
        // The quota applies to the file's size, so a file near the quota does not wait.
        if used > LARGE_BYTES && self.has_room(LARGE_BYTES, size) && self.may_refill(size - used, now_ms) {
            return false;
        }
        self.refill_from = None;
        self.next_defragmentation_ms = now_ms + DEFRAGMENT_INTERVAL_MS.max(used / DEFRAGMENT_BYTES_PER_MS);
        true
    }

    /// True if [`Space::begin_defragmentation`] must be called again even if nothing is committed.
    pub fn is_measuring_refill(&self) -> bool {
        self.refill_from.is_some()
    }

    /// False once the free space has shrunk too slowly over a whole window.
    fn may_refill(&mut self, free: u64, now_ms: u64) -> bool {
        let (since_ms, free_before) = *self.refill_from.get_or_insert((now_ms, free));
        let elapsed_ms = now_ms.saturating_sub(since_ms);
        if elapsed_ms < REFILL_WINDOW_MS {
            return true;
        }
        self.refill_from = Some((now_ms, free));
        free_before.saturating_sub(free) / elapsed_ms * REFILL_MS >= free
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

/// The cost of the more expensive branch, computed recursively.
pub fn txn_cost(request: &TxnRequest) -> u64 {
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
pub(crate) fn available(cost: u64, backend_bytes: u64, quota_bytes: Option<u64>) -> bool {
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

    const GB: u64 = 1_000_000_000;

    fn put(key: &'static str, value: &'static str) -> RequestOp {
        let put = PutRequest { key: Bytes::from(key), value: Bytes::from(value), ..PutRequest::default() };
        RequestOp { request: Some(Request::RequestPut(put)) }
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
    fn one_alarm_is_in_flight_at_a_time() {
        let mut space = Space::new(Some(1), 0);
        assert!(space.begin_alarm());
        assert!(!space.begin_alarm());
        space.end_alarm();
        assert!(space.begin_alarm());
    }

    #[test]
    fn defragmentation_needs_free_space_and_is_rate_limited() {
        let mut space = Space::new(Some(2 * GB), 100);
        for (size, used, compacting, now_ms, due) in [
            (110, 10, false, 0, false),
            (900, 600, false, 0, false),
            (900, 599, true, 0, false),
            (900, 599, false, 0, true),
            (2 * GB, GB, false, 29_999, false),
            (2 * GB, GB, false, 30_000, true),
            (2 * GB, GB, false, 229_999, false),
            (2 * GB, GB, false, 230_000, true),
        ] {
            assert_eq!(
                space.begin_defragmentation(size, used, compacting, now_ms),
                due,
                "{size} {used} {now_ms}"
            );
        }
    }

    #[test]
    fn a_large_database_is_not_defragmented_while_writes_refill_it() {
        let mut space = Space::new(None, 100);
        for second in 0..=60 {
            assert!(!space.begin_defragmentation(3 * GB, GB + second * 5_000_000, false, second * 1000));
        }
        // The writes slow down from 5 MB to 1 MB a second.
        assert!(!space.begin_defragmentation(3 * GB, 1_309_000_000, false, 69_000));
        assert!(space.is_measuring_refill());
        assert!(space.begin_defragmentation(3 * GB, 1_310_000_000, false, 70_000));
        assert!(!space.is_measuring_refill());

        // Writes that extend the file, because the free pages are too scattered, refill nothing.
        let mut space = Space::new(None, 100);
        assert!(!space.begin_defragmentation(3 * GB, GB, false, 0));
        assert!(space.begin_defragmentation(4 * GB, 2 * GB, false, 10_000));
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
