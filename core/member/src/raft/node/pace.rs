//! Tracks the WAL writes that are not durable yet, and estimates from their ages how slow the disk is. Times are in ticks.

use std::collections::VecDeque;
use units::Index;

/// The local disk counts as *outrun* if a WAL write is still pending after this multiple of the time that a majority took
/// to commit the same entries. With equally slow disks the ratio stays below 2, because a write waits only for the sync in
/// progress and then for its own.
const OUTRUN_FACTOR: u64 = 3;

#[derive(Debug)]
struct Job {
    number: u64,
    since: u64,
    /// The index of the first entry in this WAL write; `None` if it has no entries.
    first_index: Option<Index>,
    committed_at: Option<u64>,
    /// The tick at which another voter was first seen to have stored this write's first entry. Only a leader knows this.
    copied_at: Option<u64>,
}

#[derive(Debug, Default)]
pub struct Pace {
    jobs: VecDeque<Job>,
    now: u64,
    /// The last WAL sync is used as an estimate of the disk's speed until it is this many ticks old.
    memory: u64,
    /// The ticks that the last finished WAL write took to become durable.
    last_wait: u64,
    last_finished_at: u64,
    /// The number of ticks during which a local WAL write was still pending long after a majority had committed its
    /// entries. A write that finishes in time resets it.
    outrun_ticks: u64,
}

impl Pace {
    pub fn new(memory: u64) -> Pace {
        Pace { memory, ..Pace::default() }
    }

    pub fn begin(&mut self, number: u64, first_index: Option<Index>) {
        self.jobs.push_back(Job {
            number,
            since: self.now,
            first_index,
            committed_at: None,
            copied_at: None,
        });
    }

    /// Records that the WAL write with this number, and all before it, are durable.
    pub fn finish(&mut self, number: u64) {
        self.last_wait = self.wait();
        self.last_finished_at = self.now;

        if self.outrun_ticks > 0 && self.is_outrun() == Some(false) {
            self.outrun_ticks = 0;
        }
        self.jobs.drain(..self.jobs.partition_point(|job| job.number <= number));
    }

    pub fn tick(&mut self, commit: Index, copied: Index) {
        for job in self.jobs.iter_mut().filter(|job| job.first_index.is_some_and(|index| index <= copied)) {
            job.copied_at.get_or_insert(self.now);
        }
        for job in self.jobs.iter_mut().filter(|job| job.first_index.is_some_and(|index| index <= commit)) {
            job.committed_at.get_or_insert(self.now);
        }

        self.now += 1;
        self.outrun_ticks += u64::from(self.is_outrun() == Some(true));
    }

    fn is_outrun(&self) -> Option<bool> {
        self.is_behind(|job| job.committed_at)
    }

    pub fn is_outrun_by_one_voter(&self) -> bool {
        self.is_behind(|job| job.copied_at) == Some(true)
    }

    /// Whether the oldest pending write of entries has waited [`OUTRUN_FACTOR`] times as long as other members took to
    /// store them. `stored_at` gives the tick at which they had. Returns `None` if no such write is pending.
    fn is_behind(&self, stored_at: fn(&Job) -> Option<u64>) -> Option<bool> {
        let job = self.jobs.iter().find(|job| job.first_index.is_some())?;
        // Round up the time that the other members took, since it is often less than a tick.
        Some(stored_at(job).is_some_and(|at| self.now - job.since >= OUTRUN_FACTOR * (at - job.since + 1)))
    }

    pub fn outrun_ticks(&self) -> u64 {
        self.outrun_ticks
    }

    pub fn oldest(&self) -> Option<u64> {
        self.jobs.front().map(|job| job.number)
    }

    pub fn newest(&self) -> Option<u64> {
        self.jobs.back().map(|job| job.number)
    }

    /// The ticks for which the oldest pending WAL write has been waiting; 0 if none is pending.
    pub fn wait(&self) -> u64 {
        self.jobs.front().map_or(0, |job| self.now - job.since)
    }

    /// The current duration of a WAL write, in whole ticks: the longer of the last write, if it is recent, and the
    /// oldest pending one.
    pub fn sync_ticks(&self) -> u64 {
        let recent = if self.now - self.last_finished_at <= self.memory { self.last_wait } else { 0 };
        // Subtract one, because even the fastest sync can span the boundary between two ticks.
        recent.max(self.wait()).saturating_sub(1)
    }
}
