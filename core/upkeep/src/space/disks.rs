//! Watches the free space on the disks of the log and the database.
//!
//! The free space is measured outside the server loop, because a hung file system would block the system call. At most
//! one measurement is in flight.

use super::{SpaceNotice, notify};
use crate::{Event, Outputs};
use data_dir::Layout;
use disk::{Disk, Space};
use units::Time;

/// The time between two measurements of the free disk space.
const INTERVAL_MS: u64 = 1000;
/// The percentages of free disk space at which a warning is logged, ascending.
const THRESHOLDS: [u64; 2] = [5, 10];
/// Once a low-disk warning has been logged for a threshold, it is logged again only if the free space has meanwhile risen
/// this many percentage points above that threshold.
const RECOVERY_PERCENT: u64 = 2;
/// A disk counts as about to fill if it has fewer free bytes than this, and at most 10 % of it is free. This many bytes
/// suffice for the next WAL segment and for a second or two of writes at full speed.
const ABOUT_TO_FILL_BYTES: u64 = 256 << 20;

/// The disk that holds the WAL, or the one that holds the database. They may be the same disk.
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

/// The size and the free space of the WAL's disk and of the database's disk. `None` where they are unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskSpace {
    pub log: Option<Space>,
    pub database: Option<Space>,
}

impl DiskSpace {
    /// Measures both disks, as [`Event::MeasureDisks`] requests. It may block on a hung file system.
    pub fn measure(disk: &dyn Disk, layout: &Layout) -> DiskSpace {
        DiskSpace { log: disk.space(&layout.wal_dir), database: disk.space(&layout.snap_dir) }
    }
}

#[derive(Debug, Default)]
pub struct Disks {
    latest: DiskSpace,
    /// For the WAL's disk and the database's disk, the lowest threshold of free space, in percent, for which a warning
    /// was logged.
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

            // Once the free space has risen `RECOVERY_PERCENT` points above a warning threshold, forget that the warning
            // was logged, so that it is logged again if the free space drops again.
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

    /// True if a write to the WAL or to the database may soon fail for lack of space, which would make the member exit.
    pub fn is_about_to_fill(&self) -> bool {
        let mut spaces = Volume::ALL.into_iter().filter_map(|volume| self.space(volume));
        spaces.any(|space| space.free_bytes < ABOUT_TO_FILL_BYTES && has_at_most(space, THRESHOLDS[1]))
    }
}

fn has_at_most(space: Space, free_percent: u64) -> bool {
    u128::from(space.free_bytes) * 100 <= u128::from(space.total_bytes) * u128::from(free_percent)
}
