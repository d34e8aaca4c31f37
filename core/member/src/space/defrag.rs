//! The thresholds and pauses of automatic defragmentation. [`super::Space`] decides when to apply them.

use super::Observation;
use backend::{Abandoned, ReadTx};
use state::space::{NEARLY_FULL_PERCENT, available, reaches};
use units::Time;

/// The average rate at which automatic defragmentation may write: 5 MB a second.
const BYTES_PER_MS: u64 = 5000;
/// The shortest time between two automatic defragmentations.
const INTERVAL_MS: u64 = 30_000;
/// A database with more bytes in use is not defragmented while writes are refilling its free space. Under Kubernetes,
/// every compaction frees over a third of the file, and the next five minutes of writes reuse it.
const LARGE_BYTES: u64 = 256 << 20;
/// Free space counts as being refilled if writes at the current rate would use it up within this time.
const REFILL_MS: u64 = 15 * 60_000;
/// The time over which the rate is measured at which writes reuse free pages.
const REFILL_WINDOW_MS: u64 = 10_000;
/// A database file that is near its quota is defragmented when that would reclaim this percentage of the quota.
const NEARLY_FULL_FREE_PERCENT: u64 = 5;
/// A database file that is near its quota is defragmented only if that would reclaim more than this many bytes.
const NEARLY_FULL_FREE_BYTES_MIN: u64 = 128 << 10;
/// The pause between two defragmentations is divided by this number while the database file is near its quota.
const NEARLY_FULL_SPEEDUP: u64 = 10;

/// A request to defragment the database, which the server runs on the member's behalf.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DefragJob {
    /// True if a client has requested this defragmentation, and waits for it.
    pub is_for_client: bool,
    /// The defragmented copy may be larger than the original file only up to this size.
    pub bytes_max: u64,
}

impl DefragJob {
    pub(super) const FOR_CLIENT: DefragJob = DefragJob { is_for_client: true, bytes_max: u64::MAX };
}

#[derive(Clone, Copy, Debug)]
pub enum DefragOutcome {
    /// The defragmentation has left this many free bytes in the file, which another one would not remove. This outcome
    /// also covers a copy that was abandoned because it was larger than the original file.
    Leaves {
        free_bytes: u64,
    },
    Failed,
}

impl DefragOutcome {
    pub fn of(result: &Result<ReadTx, Abandoned>, old: &ReadTx) -> DefragOutcome {
        let file = match result {
            Ok(new) => new,
            Err(Abandoned::Larger) => old,
            Err(Abandoned::NoSpace | Abandoned::Failed(_)) => return DefragOutcome::Failed,
        };
        DefragOutcome::Leaves { free_bytes: file.size() - file.size_in_use() }
    }
}

/// The free bytes of the file at one time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FreeSample {
    at: Time,
    free_bytes: u64,
}

impl FreeSample {
    pub fn of(seen: &Observation) -> FreeSample {
        FreeSample { at: seen.now, free_bytes: seen.sizes.free }
    }

    /// Whether the writes since this sample reuse free pages fast enough to make a defragmentation needless. Returns
    /// `None` until [`REFILL_WINDOW_MS`] has passed.
    pub fn is_refilled(self, seen: &Observation) -> Option<bool> {
        let elapsed_ms = seen.now.since(self.at);
        let refilled_bytes = self.free_bytes.saturating_sub(seen.sizes.free);
        (elapsed_ms >= REFILL_WINDOW_MS).then(|| refilled_bytes / elapsed_ms * REFILL_MS >= seen.sizes.free)
    }
}

#[derive(Debug)]
pub(super) struct DefragPolicy {
    quota_bytes: Option<u64>,
    /// The file may be defragmented once it has more free bytes than this; `None` if automatic defragmentation is off. Even
    /// then, a file that is near its quota may be defragmented; see [`DefragPolicy::is_urgent`].
    free_bytes_min: Option<u64>,
    is_requested: bool,
    /// When the last automatic defragmentation began, and how long after that time the next one may begin.
    begun_at: Time,
    pause_ms: u64,
    /// The bytes that the last defragmentation has left free, and that another one would not remove either.
    leftover_bytes: u64,
}

impl DefragPolicy {
    pub fn new(quota_bytes: Option<u64>, free_bytes_min: Option<u64>) -> DefragPolicy {
        DefragPolicy {
            quota_bytes,
            free_bytes_min,
            is_requested: false,
            begun_at: Time::ZERO,
            pause_ms: 0,
            leftover_bytes: 0,
        }
    }

    pub fn request(&mut self) {
        self.is_requested = true;
    }

    /// True if enough of the file is free, and enough time has passed since the last defragmentation.
    #[inline]
    pub fn is_due(&self, seen: &Observation, counts_file: bool) -> bool {
        if self.is_urgent(seen, counts_file) {
            return seen.now >= self.begun_at + self.pause_ms / NEARLY_FULL_SPEEDUP;
        }

        let is_much_free =
            |bytes: u64| seen.sizes.free > bytes.max(self.leftover_bytes + seen.sizes.file / 3);
        (self.is_requested || self.free_bytes_min.is_some_and(is_much_free))
            && seen.now >= self.begun_at + self.pause_ms
    }

    /// True if the file is near its quota, and a defragmentation would free much space or allow a NOSPACE alarm to be
    /// cleared. `counts_file` is true if the member counts its file's size against the quota, and not only the bytes in
    /// use.
    #[inline]
    pub fn is_urgent(&self, seen: &Observation, counts_file: bool) -> bool {
        let free_bytes_min = match self.free_bytes_min {
            Some(bytes) => bytes.min(NEARLY_FULL_FREE_BYTES_MIN),
            // Allow a defragmentation although automatic defragmentation is off. This member counts only the bytes in use
            // against the quota, so nothing limits the file's size. Once it counts the file's size, as the leader, the free
            // pages would block all writes.
            None if !counts_file => NEARLY_FULL_FREE_BYTES_MIN,
            None => return false,
        };

        let quota = self.quota_bytes;
        let gain = seen.sizes.free.saturating_sub(self.leftover_bytes);
        if gain <= free_bytes_min || !reaches(seen.sizes.file, NEARLY_FULL_PERCENT, quota) {
            return false;
        }

        let ends_alarm = seen.has_alarm && !reaches(seen.sizes.in_use(), NEARLY_FULL_PERCENT, quota);
        ends_alarm || reaches(gain, NEARLY_FULL_FREE_PERCENT, quota)
    }

    /// True if a due defragmentation may be postponed to see whether new writes reuse the file's free pages. It is never
    /// postponed for a file near the quota, because the quota applies to the file's size.
    pub fn may_wait(&self, seen: &Observation) -> bool {
        !self.is_requested
            && seen.sizes.in_use() > LARGE_BYTES
            && !reaches(seen.sizes.file, NEARLY_FULL_PERCENT, self.quota_bytes)
            && available(LARGE_BYTES, seen.sizes.file, self.quota_bytes)
    }

    pub fn begin(&mut self, seen: &Observation) -> DefragJob {
        self.begun_at = seen.now;
        self.pause_ms = INTERVAL_MS.max(seen.sizes.in_use() / BYTES_PER_MS);

        let bytes_max = self.quota_bytes.map_or(u64::MAX, |quota| quota / 100 * NEARLY_FULL_PERCENT);
        DefragJob { is_for_client: false, bytes_max }
    }

    /// Records the end of a defragmentation. `has_compacted` is true if a compaction has run at the same time.
    pub fn end(&mut self, outcome: DefragOutcome, has_compacted: bool) {
        self.is_requested = false;
        self.leftover_bytes = match outcome {
            DefragOutcome::Leaves { free_bytes } if !has_compacted => free_bytes,
            // A concurrent compaction has freed pages of the new file, which another defragmentation could reclaim.
            DefragOutcome::Leaves { .. } | DefragOutcome::Failed => 0,
        };
    }
}
