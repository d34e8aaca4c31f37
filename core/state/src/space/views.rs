//! Keeps slow clients from raising the NOSPACE alarm by holding old views (read snapshots) of the database.
//!
//! The pages of a view are not reused while it is open, even after they are freed. The file grows instead, and the quota
//! counts the file. Go etcd avoids that by holding each response in memory. Here a response switches to the newest view,
//! unless a compaction has passed its revision. If it cannot switch and space gets short, the compaction is paused first,
//! because it rewrites pages fastest. The request itself fails if its client has stopped reading, or if the *room*, the
//! space left under the quota, keeps shrinking.

use backend::ReadTx;

/// Limits a compaction step near the quota: it may remove at most (bytes left under the quota) / (this constant) rows. Each
/// removed row can cost a new B+tree leaf, and several steps are in flight before the pages that the first one freed can be
/// reused.
const ROOM_PER_ROW: u64 = 256 << 10;
const STEP_ROWS_MIN: u64 = 64;
/// A client that has read nothing of its response for this many milliseconds is treated as having stopped.
const FROZEN_MS: u64 = 1000;
/// A response that has held a database snapshot for this many milliseconds is failed rather than allowed to delay a
/// compaction further.
const VIEW_AGE_MAX_MS: u64 = 60_000;
/// If space under the quota stays short for this many ticks although no response holds an outdated read snapshot, responses
/// and compactions stop being held back for it. Responses release their pages within a few commits, so something else must
/// hold the space, such as a snapshot transfer.
const TICKS_WITHOUT_STALE_VIEW_MAX: u32 = 10;

/// How much of the space left under the quota has been used up while responses have continuously held database snapshots open.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PinnedSpace {
    Low,
    /// While responses have held read snapshots open, at least a third of the space left under the quota has been used up.
    /// Compaction pauses, unless another compaction is queued behind it.
    High,
    /// While responses have held read snapshots open, at least three quarters of the space left under the quota have been
    /// used up. Compaction pauses, and requests that still need an old snapshot fail.
    Critical,
}

impl PinnedSpace {
    /// Whether to fail a request that holds a database snapshot while it waits for its client. `silent_ms` is the time
    /// since the client last read, and `age_ms` the time for which the request has held the snapshot.
    pub fn ends_call(self, silent_ms: u64, age_ms: u64) -> bool {
        match self {
            PinnedSpace::Low => false,
            PinnedSpace::High => silent_ms >= FROZEN_MS || age_ms >= VIEW_AGE_MAX_MS,
            PinnedSpace::Critical => true,
        }
    }
}

/// Tracks how much quota the database snapshots of responses in flight keep from being reused. The holder of a snapshot
/// reports it at every tick, and a snapshot that is not reported any more counts as closed.
#[derive(Debug)]
pub struct Views {
    quota_bytes: u64,
    /// The bytes that were left under the quota when the open read snapshots (views) were taken, and against which
    /// [`PinnedSpace`] is measured. It is the highest such value among the snapshots, lowered as new data fills the quota,
    /// and 0 if none is open. With a separate baseline for each snapshot, each new one could use up a further share of what
    /// the others have left.
    first_room: u64,
    is_reported: bool,
    /// The number of consecutive ticks in which space under the quota was short although all read snapshots held by
    /// responses were up to date.
    ticks_without_stale_view: u32,
}

impl Views {
    pub fn new(quota_bytes: Option<u64>) -> Views {
        Views {
            quota_bytes: quota_bytes.unwrap_or(u64::MAX),
            first_room: 0,
            is_reported: false,
            ticks_without_stale_view: 0,
        }
    }

    pub fn tick(&mut self) {
        self.ticks_without_stale_view += 1;
        if !std::mem::take(&mut self.is_reported)
            || self.ticks_without_stale_view > TICKS_WITHOUT_STALE_VIEW_MAX
        {
            self.ticks_without_stale_view = 0;
            self.first_room = 0;
        }
    }

    pub fn report(&mut self, view: &ReadTx, current: &ReadTx) -> PinnedSpace {
        if !view.has_same_file(current) {
            return PinnedSpace::Low;
        }

        self.is_reported = true;
        let unused = self.quota_bytes.saturating_sub(current.size_in_use());
        self.first_room = self.first_room.max(self.room(view)).min(unused);

        let pinned = self.pinned_space(current);
        if pinned == PinnedSpace::Low || !view.has_same_commit(current) {
            self.ticks_without_stale_view = 0;
        }
        pinned
    }

    /// The maximum number of rows that the next compaction step may remove, so that its rewritten pages do not push the
    /// file over the quota. There is no limit once the file has reached the quota.
    pub fn compaction_rows_max(&self, current: &ReadTx) -> u64 {
        match current.size() < self.quota_bytes {
            true => (self.room(current) / ROOM_PER_ROW).max(STEP_ROWS_MIN),
            false => u64::MAX,
        }
    }

    fn room(&self, read_tx: &ReadTx) -> u64 {
        self.quota_bytes.saturating_sub(read_tx.size_in_use() + read_tx.size_held())
    }

    pub fn pinned_space(&self, current: &ReadTx) -> PinnedSpace {
        let gone = self.first_room.saturating_sub(self.room(current));
        match (gone * 100).checked_div(self.first_room) {
            Some(75..) => PinnedSpace::Critical,
            Some(33..) => PinnedSpace::High,
            // This arm also covers the case that the quota was already full when the read snapshots were taken (`first_room`
            // is 0). Reads must still work then, so that an operator can list the keys to delete.
            _ => PinnedSpace::Low,
        }
    }
}
