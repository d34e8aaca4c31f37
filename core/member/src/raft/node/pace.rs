//! The log jobs that are not durable yet, and what their ages say about the disk. Times are in ticks.

use std::collections::VecDeque;
use units::Index;

/// A job is *outrun* once it has waited this many times as long as a majority needed to commit its entries. Among
/// equally slow disks the factor stays below 2: a job waits for the sync in progress, and then for its own.
const OUTRUN_FACTOR: u64 = 3;

#[derive(Debug)]
struct Job {
    number: u64,
    since: u64,
    /// The index of the job's first entry, if it has entries.
    first_index: Option<Index>,
    committed_at: Option<u64>,
    /// When the first other voter had stored that entry. Only a leader knows.
    copied_at: Option<u64>,
}

#[derive(Debug, Default)]
pub struct Pace {
    jobs: VecDeque<Job>,
    now: u64,
    /// The duration of a sync says something about the next one for this long.
    memory: u64,
    /// How long the last finished job waited.
    last_wait: u64,
    last_finished_at: u64,
    /// The ticks in which a job was outrun, since the last job that finished in time.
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

    /// The job with this number, and all before it, are durable.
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

    /// Judges the oldest job that has entries, by the time at which others had them.
    fn is_behind(&self, stored_at: fn(&Job) -> Option<u64>) -> Option<bool> {
        let job = self.jobs.iter().find(|job| job.first_index.is_some())?;
        // Round the time of the others up, since it is often less than a tick.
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

    /// How long the oldest job has been waiting.
    pub fn wait(&self) -> u64 {
        self.jobs.front().map_or(0, |job| self.now - job.since)
    }

    /// The whole ticks that a job takes at present.
    pub fn sync_ticks(&self) -> u64 {
        let recent = if self.now - self.last_finished_at <= self.memory { self.last_wait } else { 0 };
        // Even the fastest sync can span the boundary between two ticks.
        recent.max(self.wait()).saturating_sub(1)
    }
}
