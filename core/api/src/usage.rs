//! The *walks* that `/quorate/usage` has started: background scans that sum the database's space by key prefix. A
//! client polls for the result of its walk, and a walk that nobody polls is abandoned.
//!
//! A walk pins no revision, so it never holds up the compaction of a full database. It fails if its revision is compacted.

use member::{Member, reader::ReadJob};
use mvcc::{Largest, Tally, UsageWalk};
use std::collections::BTreeMap;
use units::Time;

/// Maximum number of concurrent scans for `/quorate/usage`, which sum the database's space by key prefix. This bounds
/// their memory.
const WALKS_MAX: usize = 2;
/// A usage scan is abandoned this many milliseconds after its client's last poll.
const PATIENCE_MS: u64 = 5000;

#[derive(Debug)]
pub enum Progress {
    /// The scan is still running on a reader thread, and has read `read_bytes` so far.
    Reading {
        read_bytes: u64,
    },
    Done {
        revision: i64,
        largest: Largest,
    },
    Compacted,
}

#[derive(Debug, Default)]
pub struct Walks {
    /// The progress of each usage scan and the time of its last poll, by the scan's ID.
    walks: BTreeMap<u64, (Progress, Time)>,
}

impl Walks {
    /// Starts a usage scan. Returns its ID and its first reader job, or `None` if too many are running.
    pub fn begin(
        &mut self,
        tally: Tally,
        limit: usize,
        member: &mut Member,
        now: Time,
    ) -> Option<(u64, ReadJob)> {
        // Drop the finished scans whose client has stopped polling. A scan that still runs on a reader thread keeps its
        // memory until that job returns, so only `on_slice` may remove it.
        self.walks.retain(|_, (progress, polled_at)| {
            matches!(progress, Progress::Reading { .. }) || now < *polled_at + PATIENCE_MS
        });
        if self.walks.len() == WALKS_MAX {
            return None;
        }

        let tag = member.next_id();
        let walk = Box::new(UsageWalk::new(member.state().revision(), tally, limit));
        self.walks.insert(tag, (Progress::Reading { read_bytes: 0 }, now));
        Some((tag, member.continue_walk(tag, walk)))
    }

    /// Handles the end of a usage scan's reader job. Returns the next job, unless the scan has finished, failed or been
    /// abandoned.
    pub fn on_slice(
        &mut self,
        tag: u64,
        mut walk: Box<UsageWalk>,
        member: &mut Member,
        now: Time,
    ) -> Option<ReadJob> {
        let (progress, polled_at) = self.walks.get_mut(&tag)?;
        if now >= *polled_at + PATIENCE_MS {
            self.walks.remove(&tag);
        } else if let Some(largest) = walk.take_result() {
            *progress = Progress::Done { revision: walk.revision, largest };
        } else if member.state().mvcc().readable(walk.revision).is_err() {
            *progress = Progress::Compacted;
        } else {
            *progress = Progress::Reading { read_bytes: walk.read_bytes() };
            return Some(member.continue_walk(tag, walk));
        }
        None
    }

    /// Returns the progress of a usage scan, or `None` for an unknown ID. A scan that has ended is reported once, and
    /// then forgotten.
    pub fn poll(&mut self, id: u64, now: Time) -> Option<Progress> {
        if let (Progress::Reading { read_bytes }, polled_at) = self.walks.get_mut(&id)? {
            *polled_at = now;
            return Some(Progress::Reading { read_bytes: *read_bytes });
        }
        self.walks.remove(&id).map(|(progress, _)| progress)
    }
}
