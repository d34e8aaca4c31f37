//! The walks that `/quorate/usage` has begun. A client polls for its walk, which ends if nobody does.
//!
//! A walk pins no revision, so it never holds up the compaction of a full database. It fails if a compaction passes it.

use member::{Member, reader::ReadJob};
use mvcc::{Largest, Tally, UsageWalk};
use std::collections::BTreeMap;
use units::Time;

/// Limits the walks at a time, and so their memory.
const WALKS_MAX: usize = 2;
/// A walk ends this long after its last poll.
const PATIENCE_MS: u64 = 5000;

#[derive(Debug)]
pub enum Progress {
    /// A reader job is in flight.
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
    /// Each walk's progress, and the time of its last poll.
    walks: BTreeMap<u64, (Progress, Time)>,
}

impl Walks {
    /// Returns the walk's ID and its first job, or `None` if too many are running.
    pub fn begin(
        &mut self,
        tally: Tally,
        limit: usize,
        member: &mut Member,
        now: Time,
    ) -> Option<(u64, ReadJob)> {
        // A walk whose job is in flight still holds memory, so only `on_slice` may remove it.
        self.walks.retain(|_, (progress, polled_at)| {
            matches!(progress, Progress::Reading { .. }) || now < *polled_at + PATIENCE_MS
        });
        if self.walks.len() == WALKS_MAX {
            return None;
        }

        let tag = member.next_id();
        let walk = Box::new(UsageWalk::new(member.state().revision(), tally, limit));
        self.walks.insert(tag, (Progress::Reading { read_bytes: 0 }, now));
        Some((tag, ReadJob::Usage { tag, view: member.state_mut().view(), walk }))
    }

    /// Returns the walk's next job, if it goes on.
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
            walk.judge(member.state().mvcc());
            return Some(ReadJob::Usage { tag, view: member.state_mut().view(), walk });
        }
        None
    }

    /// Forgets a walk that has ended.
    pub fn poll(&mut self, id: u64, now: Time) -> Option<Progress> {
        if let (Progress::Reading { read_bytes }, polled_at) = self.walks.get_mut(&id)? {
            *polled_at = now;
            return Some(Progress::Reading { read_bytes: *read_bytes });
        }
        self.walks.remove(&id).map(|(progress, _)| progress)
    }
}
