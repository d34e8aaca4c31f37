//! Purges old files, except the WAL segments that other members may need.
//!
//! Segments kept for an absent member only speed up its catch-up, so they are deleted if a defragmentation or a snapshot
//! may need the space. A follower that has just received a snapshot depends on the segments after that snapshot: without
//! them it would need another one. So those segments stay until the disk is short of space, or until they are far larger
//! than a new snapshot.

use data_dir::Layout;
use disk::{Disk, Space};
use units::Index;
use wal::SegmentSize;

/// WAL segments are kept for an absent member only while the disk's free space is at least this multiple of its safety
/// margin, [`Space::margin_bytes`].
const MARGINS_FOR_ABSENT: u64 = 2;
/// WAL segments are kept for an absent member only while the disk still has room for this many copies of the database. An
/// automatic defragmentation needs that much free space to start.
const DATABASE_COPIES: u64 = 2;
/// A follower that has received a snapshot needs the WAL written since. That WAL is kept up to this multiple of the
/// database's size, or up to [`BACKLOG_BYTES_MIN`] if that is more.
const BACKLOG_DATABASES: u64 = 2;
const BACKLOG_BYTES_MIN: u64 = 256 << 20;

/// Says which files a purge keeps in addition to the configured numbers of WAL segments and snapshots.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Retention {
    /// The index of the received database that is being installed.
    pub installing: Option<Index>,
    /// Database files received with a snapshot below this index were refused or superseded. A purge deletes them regardless
    /// of the configured number of snapshots to keep.
    pub obsolete_below: Index,
    /// The oldest entry that a follower may still need to catch up after its snapshot.
    pub for_receiver: Option<Index>,
    /// True if about `database_bytes` of WAL should be kept for an absent member. Beyond that size, a snapshot is
    /// cheaper to send.
    pub for_absent: bool,
    pub database_bytes: u64,
}

impl Retention {
    /// Deletes the WAL segments that are not needed and exceed `wals_max`, and the snapshot files that exceed
    /// `snapshots_max`. Returns their names. Deleting a segment is slow, so do not call this on the log writer's thread.
    pub fn purge(
        &self,
        disk: &dyn Disk,
        layout: &Layout,
        wals_max: usize,
        snapshots_max: usize,
    ) -> wal::Result<Vec<String>> {
        let first_spared = self.first_spared(disk, layout);
        let mut gone = wal::purge_before(disk, &layout.wal_dir, "wal", wals_max, first_spared.as_deref())?;

        // Each repair of a torn write leaves a `.wal.broken` copy of the segment, which is only useful for diagnosis. Keep one.
        gone.extend(wal::purge(disk, &layout.wal_dir, "wal.broken", 1)?);

        gone.extend(wal::purge(disk, &layout.snap_dir, "snap", snapshots_max)?);

        let first_current = Layout::received_name(self.obsolete_below);
        gone.extend(wal::purge_before(disk, &layout.snap_dir, "snap.db", 0, Some(&first_current))?);
        let spared = self.installing.map(Layout::received_name);
        gone.extend(wal::purge_except(disk, &layout.snap_dir, "snap.db", snapshots_max, spared.as_deref())?);
        Ok(gone)
    }

    /// True if WAL segments are kept for other members although the disk is short of space. The caller should then purge at once.
    pub fn is_pressed(&self, log: Option<Space>, database: Option<Space>) -> bool {
        let lacks = Lacks::new(log, database, self.database_bytes);
        (self.for_absent && lacks.for_absent > 0) || (self.for_receiver.is_some() && lacks.for_receiver > 0)
    }

    /// The name of the oldest WAL segment to keep for other members. It is a name and not a count, because the WAL may
    /// grow meanwhile.
    fn first_spared(&self, disk: &dyn Disk, layout: &Layout) -> Option<String> {
        if !self.for_absent && self.for_receiver.is_none() {
            return None;
        }

        let lacks =
            Lacks::new(disk.space(&layout.wal_dir), disk.space(&layout.snap_dir), self.database_bytes);
        let segments = wal::segment_sizes(disk, &layout.wal_dir).ok()?;
        Some(segments[self.choose(&segments, lacks)?].name.clone())
    }

    fn choose(&self, segments: &[SegmentSize], lacks: Lacks) -> Option<usize> {
        let first_needed =
            self.for_receiver.and_then(|index| segments.iter().rposition(|segment| segment.index <= index));
        let backlog_bytes_max = BACKLOG_BYTES_MIN.max(BACKLOG_DATABASES * self.database_bytes);

        // Leave out the open segment: it is preallocated, so it may be nearly empty whatever its size.
        let (_, closed) = segments.split_last()?;
        let mut later_bytes: u64 = closed.iter().map(|segment| segment.bytes).sum();
        let mut freed_bytes = 0;
        for (position, segment) in closed.iter().enumerate() {
            later_bytes -= segment.bytes;

            let serves_absent = self.for_absent && later_bytes < self.database_bytes;
            let stays_for_absent = serves_absent && freed_bytes >= lacks.for_absent;
            let serves_receiver = first_needed == Some(position) && later_bytes < backlog_bytes_max;
            let stays_for_receiver = serves_receiver && freed_bytes >= lacks.for_receiver;
            if stays_for_absent || stays_for_receiver {
                return Some(position);
            }

            freed_bytes += segment.bytes;
        }

        Some(closed.len())
    }
}

/// The bytes of disk space that a purge must free before it may keep a WAL segment for an absent member, or for the
/// receiver of a snapshot.
#[derive(Clone, Copy, Debug, Default)]
struct Lacks {
    for_absent: u64,
    for_receiver: u64,
}

impl Lacks {
    fn new(log: Option<Space>, database: Option<Space>, database_bytes: u64) -> Lacks {
        let Some(log) = log else { return Lacks::default() };
        let margin = log.margin_bytes();

        // If the WAL's and the database's volumes have the same size, assume that they are one volume. That errs on the
        // safe side.
        let is_shared = database.is_none_or(|database| database.total_bytes == log.total_bytes);
        let copies = if is_shared { DATABASE_COPIES * database_bytes } else { 0 };
        Lacks {
            for_absent: (MARGINS_FOR_ABSENT * margin + copies).saturating_sub(log.free_bytes),
            for_receiver: margin.saturating_sub(log.free_bytes),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Ten segments of 10 bytes and 100 entries each, on a disk of 1,000 bytes, beside a database of 35.
    fn kept(for_absent: bool, for_receiver: Option<u64>, free_bytes: u64, database_disk: u64) -> usize {
        let segments: Vec<_> =
            (0..10).map(|n| SegmentSize { name: String::new(), index: Index(100 * n), bytes: 10 }).collect();
        let [log, database] =
            [1000, database_disk].map(|total_bytes| Some(Space { free_bytes, total_bytes }));
        let retention = Retention {
            for_receiver: for_receiver.map(Index),
            for_absent,
            database_bytes: 35,
            ..Retention::default()
        };
        10 - retention.choose(&segments, Lacks::new(log, database, 35)).unwrap()
    }

    #[test]
    fn an_absent_member_keeps_the_databases_size_while_two_copies_fit() {
        assert_eq!([900, 220, 219, 200, 100].map(|free| kept(true, None, free, 1000)), [5, 5, 4, 3, 1]);
        assert_eq!(kept(true, None, 150, 5000), 5, "the copies go to another disk");
        assert_eq!(kept(false, None, 900, 1000), 1);
    }

    #[test]
    fn a_receiver_keeps_all_that_it_needs_until_the_disk_is_short() {
        assert_eq!([99, 100, 850].map(|index| kept(false, Some(index), 200, 1000)), [10, 9, 2]);
        assert_eq!([90, 89].map(|free| kept(false, Some(100), free, 1000)), [9, 1]);
    }

    #[test]
    fn a_receiver_may_lag_by_twice_the_database_or_256_mebibytes() {
        let segments: Vec<_> =
            (0..10).map(|n| SegmentSize { name: String::new(), index: Index(n), bytes: 64 << 20 }).collect();
        for (needed, mebibytes, first) in [(5, 1, 5), (4, 1, 9), (3, 192, 3), (2, 192, 9)] {
            let for_receiver = Some(Index(needed));
            let retention =
                Retention { for_receiver, database_bytes: mebibytes << 20, ..Retention::default() };
            assert_eq!(retention.choose(&segments, Lacks::default()), Some(first));
        }
    }
}
