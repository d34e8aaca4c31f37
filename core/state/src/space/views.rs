//! Keeps the views of slow clients from raising the NOSPACE alarm.
//!
//! The pages that a view reaches are not reused, even after they are freed. The file grows instead, and the quota counts the
//! file. Go etcd holds such a response in memory. Ours moves on to the newest view, unless a compaction has passed its revision.
//! That compaction then yields first, since it rewrites pages fastest. The call ends if its client has stopped, or if the room still goes.

use backend::ReadTx;

/// A step of a compaction removes one row for so many bytes of room. Each row can cost a new leaf, and several steps are in
/// flight before the first one's pages are free.
const ROOM_PER_ROW: u64 = 256 << 10;
const STEP_ROWS_MIN: u64 = 64;
/// A client that has read nothing for this many milliseconds counts as frozen.
const FROZEN_MS: u64 = 1000;
/// A client that has kept a view for this many milliseconds may not delay a compaction any longer.
const VIEW_AGE_MAX_MS: u64 = 60_000;
/// Views that move on release their pages within a few commits. Room that is still missing after this many ticks has another
/// holder, such as a snapshot.
const TICKS_WITHOUT_STALE_VIEW_MAX: u32 = 10;

/// How much of the room under the quota has gone since views have been open without a break.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PinnedSpace {
    Low,
    /// A third is gone, and a compaction waits.
    High,
    /// Three quarters are gone.
    Critical,
}

impl PinnedSpace {
    /// True if a call must fail that waits for its client, and cannot do without its view.
    pub fn ends_call(self, silent_ms: u64, age_ms: u64) -> bool {
        match self {
            PinnedSpace::Low => false,
            PinnedSpace::High => silent_ms >= FROZEN_MS || age_ms >= VIEW_AGE_MAX_MS,
            PinnedSpace::Critical => true,
        }
    }
}

/// The views that responses hold. Their owners report them at each tick, so none has to report its end.
#[derive(Debug)]
pub struct Views {
    quota_bytes: u64,
    /// The most room that a view has begun with, less what new rows have taken since. It is 0 without views. All views share it,
    /// or each newcomer could take a share of what the others have left.
    first_room: u64,
    is_reported: bool,
    /// The ticks in a row in which room was missing although all views were current.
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

    /// The most rows that the next step of a compaction may remove. A file beyond its quota has no room left to protect.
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
            // Also if the quota was full already. An operator may be listing what to delete.
            _ => PinnedSpace::Low,
        }
    }
}
