//! Keeps the views of slow clients from raising the NOSPACE alarm.
//!
//! The pages that a view reaches are not reused, even after they are freed. The file grows instead, and the quota counts the
//! file. Go etcd holds such a response in memory. A compaction rewrites pages fastest, so it yields first. The call ends only if
//! its client has stopped, or if writes take the rest of the room.

use backend::ReadTx;

/// A step of a compaction removes one row for so many bytes of room. Each row can cost a new leaf, and several steps are in
/// flight before the first one's pages are free.
const ROOM_PER_ROW: u64 = 256 << 10;
const STEP_ROWS_MIN: u64 = 64;
/// A client that has read nothing for this many milliseconds counts as frozen.
const FROZEN_MS: u64 = 1000;
/// A view that is older than this many milliseconds may not delay a compaction.
const PATIENCE_MS: u64 = 60_000;

/// How much of the room under the quota has gone since a view was taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Crowding {
    None,
    /// A compaction waits.
    Third,
    ThreeQuarters,
}

impl Crowding {
    /// True if a call must fail that waits for its client, and cannot do without its view.
    pub fn ends_call(self, silent_ms: u64, age_ms: u64) -> bool {
        match self {
            Crowding::None => false,
            Crowding::Third => silent_ms >= FROZEN_MS || age_ms >= PATIENCE_MS,
            Crowding::ThreeQuarters => true,
        }
    }
}

/// The views that responses hold. Their owners report them at each tick, so none has to report its end.
#[derive(Debug)]
pub struct Views {
    quota_bytes: u64,
    /// The most room that a reported view began with, in this tick and in the one before. It is 0 without views.
    first_room: [u64; 2],
}

impl Views {
    pub fn new(quota_bytes: Option<u64>) -> Views {
        Views { quota_bytes: quota_bytes.unwrap_or(u64::MAX), first_room: [0; 2] }
    }

    pub fn tick(&mut self) {
        self.first_room = [0, self.first_room[0]];
    }

    pub fn report(&mut self, view: &ReadTx, current: &ReadTx) -> Crowding {
        let first_room = if view.has_same_file(current) { self.room(view) } else { 0 };
        self.first_room[0] = self.first_room[0].max(first_room);
        self.crowding_since(first_room, current)
    }

    /// The worst of all views.
    pub fn crowding(&self, current: &ReadTx) -> Crowding {
        self.crowding_since(self.first_room[0].max(self.first_room[1]), current)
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

    fn crowding_since(&self, first_room: u64, current: &ReadTx) -> Crowding {
        let room = self.room(current);
        // If new keys alone have taken the room, giving up the view gains nothing.
        let gone = if current.size_held() >= first_room / 10 { first_room.saturating_sub(room) } else { 0 };

        match (gone * 100).checked_div(first_room) {
            Some(75..) => Crowding::ThreeQuarters,
            Some(33..) => Crowding::Third,
            // Also if the quota was full already. An operator may be listing what to delete.
            _ => Crowding::None,
        }
    }
}
