//! Records when recent entries were logged, synced and committed, to break down the latency of slow requests.
//!
//! Events of one kind within the same millisecond share a record. Only the newest [`RECORDS_MAX`] records of each kind
//! are kept.

use std::collections::VecDeque;
use units::{Index, Time};

const RECORDS_MAX: usize = 4096;

/// The times at which a write was handed to the log writer, and at which it became durable.
#[derive(Clone, Copy, Debug)]
struct Logged {
    job: u64,
    last_index: Index,
    handed_at: Time,
    durable_at: Option<Time>,
}

/// A commit index, and the time at which this member learned of it.
#[derive(Clone, Copy, Debug)]
struct Committed {
    last_index: Index,
    at: Time,
}

#[derive(Debug, Default)]
pub struct Timeline {
    logged: VecDeque<Logged>,
    committed: VecDeque<Committed>,
}

/// The duration of each step of a write request. Their sum is the request's latency.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Steps {
    /// Time until raft appended the entry to the local log.
    pub queue_ms: u64,
    /// Time until the entry was durable locally.
    pub sync_ms: u64,
    /// Time until a quorum had the entry.
    pub commit_ms: u64,
    /// Time until the entry was applied.
    pub apply_ms: u64,
}

impl Timeline {
    /// Records that `job`, whose entries end at `last_index`, was handed to the log writer.
    pub fn handed(&mut self, job: u64, last_index: Index, now: Time) {
        let logged = Logged { job, last_index, handed_at: now, durable_at: None };
        record(&mut self.logged, logged, |last| last.handed_at == now);
    }

    /// Marks this job and all earlier ones as durable.
    pub fn durable(&mut self, job: u64, now: Time) {
        for logged in self.logged.iter_mut().rev().skip_while(|logged| logged.job > job) {
            if logged.durable_at.is_some() {
                break;
            }
            logged.durable_at = Some(now);
        }
    }

    pub fn committed(&mut self, last_index: Index, now: Time) {
        record(&mut self.committed, Committed { last_index, at: now }, |last| last.at == now);
    }

    /// Returns the latency breakdown of an applied entry that was requested at `since`.
    pub fn steps(&self, index: Index, since: Time, now: Time) -> Option<Steps> {
        let logged = find(&self.logged, |logged| logged.last_index >= index)?;
        let committed_at = find(&self.committed, |committed| committed.last_index >= index)?.at;

        let handed = logged.handed_at.clamp(since, now);
        // A quorum of other members may commit the entry before it is durable here. In that case, count the time for the
        // local sync only up to the commit.
        let durable = logged.durable_at.unwrap_or(now).min(committed_at).clamp(handed, now);
        let committed = committed_at.clamp(durable, now);

        Some(Steps {
            queue_ms: handed - since,
            sync_ms: durable - handed,
            commit_ms: committed - durable,
            apply_ms: now - committed,
        })
    }
}

/// Appends a record, or replaces the last one if it has the same time.
fn record<T>(records: &mut VecDeque<T>, record: T, is_same: impl Fn(&T) -> bool) {
    if records.back().is_some_and(is_same) {
        records.pop_back();
    } else if records.len() == RECORDS_MAX {
        records.pop_front();
    }
    records.push_back(record);
}

/// Returns the oldest record for which `reaches` is true. Returns `None` if that is the first record of a full queue,
/// because the right record may then have been evicted.
fn find<T>(records: &VecDeque<T>, reaches: impl Fn(&T) -> bool) -> Option<&T> {
    let first = records.iter().position(reaches)?;
    (first > 0 || records.len() < RECORDS_MAX).then(|| &records[first])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_steps_of_a_request_are_its_time() {
        let mut timeline = Timeline::default();
        timeline.handed(1, Index(10), Time(100));
        timeline.handed(2, Index(20), Time(150));
        timeline.durable(2, Time(400));
        timeline.committed(Index(20), Time(450));
        let steps = |queue_ms, sync_ms, commit_ms, apply_ms| Steps { queue_ms, sync_ms, commit_ms, apply_ms };
        assert_eq!(timeline.steps(Index(15), Time(90), Time(500)), Some(steps(60, 250, 50, 50)));
        assert_eq!(timeline.steps(Index(10), Time(90), Time(500)), Some(steps(10, 300, 50, 50)));
        assert_eq!(timeline.steps(Index(21), Time(90), Time(500)), None, "not logged");
    }

    #[test]
    fn evicted_records_give_no_steps() {
        let mut timeline = Timeline::default();
        let records = RECORDS_MAX as u64;
        for turn in 0..6 * records {
            timeline.handed(turn, Index(turn), Time(turn / 3));
            timeline.durable(turn, Time(turn / 3));
            timeline.committed(Index(turn), Time(turn / 3));
        }
        assert_eq!(timeline.logged.len(), RECORDS_MAX);
        let end = 2 * records;
        assert_eq!(
            timeline.steps(Index(3 * records - 1), Time::ZERO, Time(end)),
            None,
            "it went its way before the first note"
        );
        let way = timeline.steps(Index(4 * records), Time::ZERO, Time(end)).unwrap();
        assert_eq!((way.queue_ms, way.apply_ms), (4 * records / 3, end - 4 * records / 3));
    }
}
