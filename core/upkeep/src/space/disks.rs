//! Watches the free space on the disks of the log and the database.
//!
//! The driver measures it off the main loop, because a hung file system would block the call. At most one measurement
//! is in flight.

use super::{SpaceNotice, notify};
use crate::{Event, Outputs};
use disk::{Disk, Space};
use member::restart::Layout;
use units::Time;

/// The time between two measurements.
const INTERVAL_MS: u64 = 1000;
/// The percentages of free space at which a line is logged, ascending.
const THRESHOLDS: [u64; 2] = [5, 10];
/// A line is logged again only after the free space was this many percentage points above its threshold.
const RECOVERY_PERCENT: u64 = 2;
/// A disk is about to fill below this many free bytes, if that is at most 10 % of it. They suffice for the log's next
/// segment and for a second or two of the fastest writes.
const ABOUT_TO_FILL_BYTES: u64 = 256 << 20;

/// The disk that holds a part of the member's data. Both parts may be on one disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Volume {
    Log,
    Database,
}

impl Volume {
    pub const ALL: [Volume; 2] = [Volume::Log, Volume::Database];

    pub fn name(self) -> &'static str {
        match self {
            Volume::Log => "wal",
            Volume::Database => "database",
        }
    }
}

/// One measurement of both disks. `None` stands for a disk whose size is unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskSpace {
    pub log: Option<Space>,
    pub database: Option<Space>,
}

impl DiskSpace {
    /// Does the work that [`Event::MeasureDisks`] asks for.
    pub fn measure(disk: &dyn Disk, layout: &Layout) -> DiskSpace {
        DiskSpace { log: disk.space(&layout.wal_dir), database: disk.space(&layout.snap_dir) }
    }
}

#[derive(Debug, Default)]
pub struct Disks {
    latest: DiskSpace,
    /// The lowest threshold that was logged for each volume.
    reported: [Option<u64>; 2],
    is_measuring: bool,
    due_at: Time,
}

impl Disks {
    pub(super) fn tick(&mut self, now: Time, out: &mut Outputs) {
        if !self.is_measuring && now >= self.due_at {
            self.is_measuring = true;
            self.due_at = now + INTERVAL_MS;
            out.events.push(Event::MeasureDisks);
        }
    }

    pub(super) fn on_measured(&mut self, measured: DiskSpace, out: &mut Outputs) {
        self.is_measuring = false;
        self.latest = measured;

        for volume in Volume::ALL {
            let Some(space) = self.space(volume) else { continue };
            let reached =
                |margin| THRESHOLDS.into_iter().find(|percent| has_at_most(space, percent + margin));

            // A threshold that the free space has left by the margin is forgotten, so that it can be logged again.
            let reported = &mut self.reported[volume as usize];
            *reported = reported.zip(reached(RECOVERY_PERCENT)).map(|(logged, near)| logged.max(near));

            if let Some(percent) = reached(0)
                && reported.is_none_or(|logged| percent < logged)
            {
                *reported = Some(percent);
                notify(SpaceNotice::DiskLow { volume, percent, space }, out);
            }
        }
    }

    pub fn space(&self, volume: Volume) -> Option<Space> {
        match volume {
            Volume::Log => self.latest.log,
            Volume::Database => self.latest.database,
        }
    }

    /// True if a write to the log or to the database may soon fail, which would end the member.
    pub fn is_about_to_fill(&self) -> bool {
        let mut spaces = Volume::ALL.into_iter().filter_map(|volume| self.space(volume));
        spaces.any(|space| space.free_bytes < ABOUT_TO_FILL_BYTES && has_at_most(space, THRESHOLDS[1]))
    }
}

fn has_at_most(space: Space, free_percent: u64) -> bool {
    u128::from(space.free_bytes) * 100 <= u128::from(space.total_bytes) * u128::from(free_percent)
}
