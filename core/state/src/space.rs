//! Decisions about database space: what a request costs, whether it fits the quota, and when free pages are worth a
//! defragmentation. Callers carry the decisions out.
//!
//! A request's *cost* is etcd's estimate of the bytes that it adds, and is the same on every member. File sizes differ
//! between members, so they must not affect the replicated state directly. A member whose file is too large can only
//! propose the alarm.
//!
//! A follower that catches up applies entries faster than it compacts, so its file can pass the quota while the others have room.
//! It cannot tell that from its messages, which may have waited in a queue. So whenever a follower's file grows to be nearly full, that
//! size is *in doubt*. It counts only once the follower has compacted, has defragmented if that helps, and has then applied all that
//! its leader has committed. A new leader may have just caught up, so it too makes room once before it *guards* the quota.

mod crowding;

pub use crowding::{Crowding, Views};

use crate::command::Command;
use backend::{Abandoned, ReadTx};
use proto::etcdserverpb::{RequestOp, TxnRequest, request_op::Request};
use units::Time;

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
/// A file is nearly full from this percentage of its quota on. Below it, a NOSPACE alarm can end.
pub const NEARLY_FULL_PERCENT: u64 = 90;
/// A nearly full file is defragmented when this percentage of the quota is free.
const NEARLY_FULL_FREE_PERCENT: u64 = 5;
/// A nearly full file needs more free bytes than this, too.
const NEARLY_FULL_FREE_BYTES_MIN: u64 = 128 << 10;
/// The pause between two defragmentations is divided by this while the file is nearly full.
const NEARLY_FULL_SPEEDUP: u64 = 10;

/// The facts about a database file that decide on its defragmentation.
#[derive(Clone, Copy, Debug, Default)]
pub struct FileState {
    pub size: u64,
    pub used: u64,
    /// True while a compaction is about to free more, or a snapshot is about to replace the file.
    pub is_changing: bool,
    /// True during any compaction, also one for which a defragmentation need not wait.
    pub is_compacting: bool,
    /// True while any member has a NOSPACE alarm.
    pub has_alarm: bool,
}

/// The end of a defragmentation.
#[derive(Clone, Copy, Debug)]
pub enum CopyEnd {
    /// The new file has this many free bytes.
    Done {
        free: u64,
    },
    /// The copy was larger than the file, which has this many free bytes.
    Larger {
        free: u64,
    },
    Failed,
}

impl CopyEnd {
    pub fn of(result: &Result<ReadTx, Abandoned>, old: &ReadTx) -> CopyEnd {
        match result {
            Ok(new) => CopyEnd::Done { free: new.size() - new.size_in_use() },
            Err(Abandoned::Larger) => CopyEnd::Larger { free: old.size() - old.size_in_use() },
            Err(Abandoned::NoSpace | Abandoned::Failed(_)) => CopyEnd::Failed,
        }
    }
}

/// One member's space limits and the actions it has started. It is not replicated.
#[derive(Debug)]
pub struct Space {
    quota_bytes: Option<u64>,
    /// `None` if automatic defragmentation is off. [`Space::is_urgent`] has the one exception.
    free_bytes_min: Option<u64>,
    /// The last size of the file that was not in doubt.
    accepted_bytes: u64,
    expects_copy: bool,
    is_defragmenting: bool,
    /// True if a compaction has run since the last automatic defragmentation began.
    has_compacted: bool,
    /// See [`Space::want_copy`].
    wants_copy: bool,
    pause: Pause,
    /// The bytes that the last defragmentation has left free, and that another one would not remove either.
    leftover_bytes: u64,
    /// The start of the window over which the rate of refilling is measured.
    refill_from: Option<FreeSample>,
}

/// The pause that counts from the start of the last automatic defragmentation.
#[derive(Clone, Copy, Debug, Default)]
struct Pause {
    started_at: Time,
    length_ms: u64,
}

/// The free bytes of the file at one time.
#[derive(Clone, Copy, Debug)]
struct FreeSample {
    at: Time,
    free: u64,
}

impl Space {
    pub fn new(quota_bytes: Option<u64>, free_bytes_min: Option<u64>) -> Space {
        Space {
            quota_bytes,
            free_bytes_min,
            accepted_bytes: 0,
            expects_copy: false,
            is_defragmenting: false,
            has_compacted: false,
            wants_copy: false,
            pause: Pause::default(),
            leftover_bytes: 0,
            refill_from: None,
        }
    }

    /// True if a request of this cost may be proposed while the database has `size` bytes.
    pub fn has_room(&self, cost: u64, size: u64) -> bool {
        available(cost, size, self.quota_bytes)
    }

    /// Takes note of the file's size, and returns true if it is in doubt.
    #[inline]
    pub fn observe_size(&mut self, size: u64, guards: bool) -> bool {
        let is_in_doubt =
            !guards && size > self.accepted_bytes && reaches(size, NEARLY_FULL_PERCENT, self.quota_bytes);
        if !is_in_doubt {
            self.accept_size(size);
        }
        is_in_doubt
    }

    pub fn accept_size(&mut self, size: u64) {
        self.accepted_bytes = size;
    }

    /// The size that counts against the quota of a member that does not guard it.
    #[inline]
    pub fn unguarded_bytes(&self, is_compacting: bool) -> u64 {
        if is_compacting || self.expects_copy { 0 } else { self.accepted_bytes }
    }

    /// True while a defragmentation is about to make room, as of the last [`Space::begin_defragmentation`].
    pub fn expects_copy(&self) -> bool {
        self.expects_copy
    }

    /// Makes one defragmentation worthwhile, however little of the file is free.
    pub fn want_copy(&mut self) {
        self.wants_copy = true;
    }

    /// True if the caller must defragment now: enough of the file is free and stays so, and enough time has passed since
    /// the last defragmentation. Call this regularly, also if nothing is committed.
    #[inline]
    pub fn begin_defragmentation(&mut self, file: FileState, now: Time) -> bool {
        let FileState { size, used, .. } = file;
        let is_urgent = self.is_urgent(file);
        self.has_compacted |= file.is_compacting;
        self.expects_copy = self.is_defragmenting || is_urgent;

        let worthwhile = is_urgent
            || self.wants_copy
            || self
                .free_bytes_min
                .is_some_and(|bytes| size - used > bytes.max(self.leftover_bytes + size / 3));
        let Pause { started_at, length_ms } = self.pause;
        let due_at = started_at + if is_urgent { length_ms / NEARLY_FULL_SPEEDUP } else { length_ms };
        if !worthwhile || file.is_changing || self.is_defragmenting || now < due_at {
            self.refill_from = None;
            return false;
        }

        // The quota applies to the file's size, so a file near the quota does not wait.
        let may_wait =
            !is_urgent && !self.wants_copy && used > LARGE_BYTES && self.has_room(LARGE_BYTES, size);
        if may_wait && self.may_refill(size - used, now) {
            return false;
        }

        self.refill_from = None;
        self.is_defragmenting = true;
        self.has_compacted = file.is_compacting;
        self.pause =
            Pause { started_at: now, length_ms: DEFRAGMENT_INTERVAL_MS.max(used / DEFRAGMENT_BYTES_PER_MS) };
        true
    }

    pub fn end_defragmentation(&mut self, end: CopyEnd) {
        self.leftover_bytes = match end {
            // A compaction has freed pages of the copy too, and the next copy would remove those.
            _ if self.has_compacted => 0,
            CopyEnd::Done { free } | CopyEnd::Larger { free } => free,
            CopyEnd::Failed => 0,
        };
        self.is_defragmenting = false;
        self.wants_copy = false;
    }

    /// True if the file is nearly full, and a defragmentation would make much room or let an alarm end.
    fn is_urgent(&self, FileState { size, used, has_alarm, .. }: FileState) -> bool {
        let free_bytes_min = match self.free_bytes_min {
            Some(bytes) => bytes.min(NEARLY_FULL_FREE_BYTES_MIN),
            // A replay can bloat the file, and the alarm would then stop the writes of the whole cluster.
            None if size > self.accepted_bytes => NEARLY_FULL_FREE_BYTES_MIN,
            None => return false,
        };

        let free = (size - used).saturating_sub(self.leftover_bytes);
        let quota = self.quota_bytes;
        let is_nearly_full = reaches(size, NEARLY_FULL_PERCENT, quota);
        if !is_nearly_full || free <= free_bytes_min {
            return false;
        }

        let makes_much_room = reaches(free, NEARLY_FULL_FREE_PERCENT, quota);
        let ends_alarm = has_alarm && !reaches(used, NEARLY_FULL_PERCENT, quota);
        makes_much_room || ends_alarm
    }

    /// False once the free space has shrunk too slowly over a whole window.
    fn may_refill(&mut self, free: u64, now: Time) -> bool {
        let current = FreeSample { at: now, free };
        let before = *self.refill_from.get_or_insert(current);
        let elapsed_ms = now.since(before.at);
        if elapsed_ms < REFILL_WINDOW_MS {
            return true;
        }

        self.refill_from = Some(current);
        let refilled_per_ms = before.free.saturating_sub(free) / elapsed_ms;
        refilled_per_ms * REFILL_MS >= free
    }
}

/// True if there is a quota, and `bytes` are at least this percentage of it.
#[inline]
pub fn reaches(bytes: u64, percent: u64, quota_bytes: Option<u64>) -> bool {
    quota_bytes.is_some_and(|quota| u128::from(bytes) * 100 >= u128::from(quota) * u128::from(percent))
}

/// An automatic copy that outgrows the file is abandoned once it has more bytes than this.
pub fn copy_bytes_max(quota_bytes: Option<u64>) -> u64 {
    quota_bytes.map_or(u64::MAX, |quota| quota / 100 * NEARLY_FULL_PERCENT)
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

/// Refuses a new member whose quota cannot hold the database of a running one. A quota that is no lower than that member's
/// is accepted, so that the members of a full cluster remain replaceable. `None` stands for no quota, or an unknown one.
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

    fn file(size: u64, used: u64) -> FileState {
        FileState { size, used, ..FileState::default() }
    }

    #[test]
    fn a_nearly_full_file_is_defragmented_for_less_gain() {
        const MB: u64 = 1_000_000;
        for (size, used, has_alarm, due) in [
            (89, 70, true, false),
            (90, 85, false, true),
            (92, 89, false, false),
            (92, 89, true, true),
            (100, 97, true, false),
        ] {
            let file = FileState { has_alarm, ..file(size * MB, used * MB) };
            assert_eq!(
                Space::new(Some(100 * MB), Some(FREE_BYTES_MIN)).begin_defragmentation(file, Time::ZERO),
                due,
                "{file:?}"
            );
        }
        let mut space = Space::new(Some(100 * MB), Some(FREE_BYTES_MIN));
        let full = file(100 * MB, 80 * MB);
        assert!(space.begin_defragmentation(full, Time::ZERO));
        assert!(!space.begin_defragmentation(full, Time(60_000)), "a slow copy is not started again");
        space.end_defragmentation(CopyEnd::Done { free: 0 });
        assert!(!space.begin_defragmentation(full, Time(2999)));
        assert!(space.begin_defragmentation(full, Time(3000)));
        space.end_defragmentation(CopyEnd::Done { free: 6 * MB });
        assert!(
            !space.begin_defragmentation(file(96 * MB, 90 * MB), Time(60_000)),
            "another copy would gain nothing"
        );
        assert!(space.begin_defragmentation(file(96 * MB, 85 * MB), Time(60_000)));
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
    fn defragmentation_needs_free_space_and_is_rate_limited() {
        let mut space = Space::new(Some(2 * GB + GB / 4), Some(100));
        for (size, used, compacting, now, due) in [
            (110, 10, false, 0, false),
            (900, 600, false, 0, false),
            (900, 599, true, 0, false),
            (900, 599, false, 0, true),
            (2 * GB, GB, false, 29_999, false),
            (2 * GB, GB, false, 30_000, true),
            (2 * GB, GB, false, 229_999, false),
            (2 * GB, GB, false, 230_000, true),
        ] {
            let file = FileState { is_changing: compacting, ..file(size, used) };
            assert_eq!(space.begin_defragmentation(file, Time(now)), due, "{size} {used} {now}");
            space.end_defragmentation(CopyEnd::Done { free: 0 });
        }
    }

    #[test]
    fn a_large_database_is_not_defragmented_while_writes_refill_it() {
        let mut space = Space::new(None, Some(100));
        for second in 0..=60 {
            assert!(!space.begin_defragmentation(file(3 * GB, GB + second * 5_000_000), Time(second * 1000)));
        }
        // The writes slow down from 5 MB to 1 MB a second.
        assert!(!space.begin_defragmentation(file(3 * GB, 1_309_000_000), Time(69_000)));
        assert!(space.begin_defragmentation(file(3 * GB, 1_310_000_000), Time(70_000)));

        // Writes that extend the file, because the free pages are too scattered, refill nothing.
        let mut space = Space::new(None, Some(100));
        assert!(!space.begin_defragmentation(file(3 * GB, GB), Time::ZERO));
        assert!(space.begin_defragmentation(file(4 * GB, 2 * GB), Time(10_000)));
    }

    #[test]
    fn the_quota_is_an_exclusive_bound() {
        assert!(available(9, 90, Some(100)));
        assert!(!available(10, 90, Some(100)));
        assert!(available(0, 200, Some(100)));
        assert!(available(u64::MAX, u64::MAX, None));
        assert!(!available(u64::MAX, 1, Some(u64::MAX)));
    }

    #[test]
    fn switched_off_it_defragments_only_a_file_that_a_replay_has_filled() {
        for (leads, mebibytes, begins) in [(true, 200, false), (false, 80, false), (false, 200, true)] {
            let mut space = Space::new(Some(100 << 20), None);
            let file = file(mebibytes << 20, 1 << 20);
            assert_eq!(space.observe_size(file.size, leads), begins, "{leads}, {mebibytes}");
            assert_eq!(space.begin_defragmentation(file, Time::ZERO), begins, "{leads}, {mebibytes}");
            assert_eq!(space.expects_copy(), begins, "{leads}, {mebibytes}");
        }
    }

    #[test]
    fn a_copy_that_was_larger_is_tried_again_only_after_more_is_freed() {
        let mut space = Space::new(Some(100 * GB), Some(FREE_BYTES_MIN));
        assert!(space.begin_defragmentation(file(92 * GB, 84 * GB), Time::ZERO));
        space.end_defragmentation(CopyEnd::Larger { free: 8 * GB });

        assert!(!space.begin_defragmentation(file(92 * GB, 84 * GB), Time(GB)));
        assert!(space.begin_defragmentation(file(92 * GB, 79 * GB), Time(GB)));
    }

    #[test]
    fn pages_that_a_compaction_has_freed_in_a_copy_are_worth_another() {
        let mut space = Space::new(Some(100 * GB), Some(FREE_BYTES_MIN));
        assert!(space.begin_defragmentation(
            FileState { is_compacting: true, ..file(300 * GB, 200 * GB) },
            Time::ZERO
        ));
        space.end_defragmentation(CopyEnd::Done { free: 150 * GB });
        assert!(space.begin_defragmentation(file(200 * GB, 50 * GB), Time(GB)));
    }
}
