//! The log writer, the committer and the readers. In production these stages are threads that block on the disk; here
//! they are job queues with random durations.
//!
//! As in production, the log writer takes all queued jobs and the committer takes one at a time. A job changes the disk
//! either at its start or at its end, so a crash in between can leave either state.

use crate::{
    promise::Promise,
    schedule::{MS, Micros},
};
use backend::{Batch, Committer};
use data_dir::Layout;
use disk::{Disk, Lost};
use member::{
    Fault, InstallJob,
    log_writer::{LogDone, LogJob, LogWriter},
    reader::{self, ReadDone, ReadJob},
    restart,
    retention::Retention,
};
use seeded::Rng;
use server::JobResult;
use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

/// Draws a disk latency, which is usually short and occasionally long.
fn disk_time(draw: &mut Rng) -> Micros {
    match draw.below(40) {
        0 => draw.between(5 * MS, 150 * MS),
        _ => draw.between(100, 3 * MS),
    }
}

/// How long the syncs of a file take.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Pace {
    #[default]
    Fast,
    /// A sync takes between four fifths of this time and all of it.
    Slow(Micros),
    /// No further job starts.
    Hung,
}

impl Pace {
    /// Draws the duration of a job that makes this many syncs.
    fn job_time(self, syncs: u64, draw: &mut Rng) -> Micros {
        match self {
            Pace::Slow(sync) => syncs * draw.between(sync * 4 / 5, sync),
            Pace::Fast | Pace::Hung => disk_time(draw),
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskPace {
    pub log: Pace,
    pub database: Pace,
}

#[derive(Debug)]
enum Log {
    ToDo(Vec<LogJob>),
    Done(Vec<LogDone>),
}

#[derive(Debug)]
pub struct LogStage {
    writer: LogWriter,
    queue: Vec<LogJob>,
    running: Option<Log>,
    /// Extra latency for the next write.
    hang: Micros,
    pub pace: Pace,
    pub promise: Promise,
}

impl LogStage {
    pub fn new(writer: LogWriter, promise: Promise) -> LogStage {
        LogStage { writer, queue: Vec::new(), running: None, hang: 0, pace: Pace::Fast, promise }
    }

    pub fn queue(&mut self, job: LogJob) {
        self.queue.push(job);
    }

    /// Starts all queued jobs and returns their duration. Returns `None` if the writer is busy or has no jobs.
    pub fn begin(&mut self, draw: &mut Rng) -> Result<Option<Micros>, Fault> {
        if self.running.is_some() || self.queue.is_empty() || self.pace == Pace::Hung {
            return Ok(None);
        }
        let jobs = std::mem::take(&mut self.queue);
        self.running = Some(if draw.percent(50) { Log::ToDo(jobs) } else { Log::Done(self.write(jobs)?) });
        Ok(Some(self.pace.job_time(1, draw) + std::mem::take(&mut self.hang)))
    }

    pub fn writer(&self) -> &LogWriter {
        &self.writer
    }

    pub fn hang(&mut self, hang: Micros) {
        self.hang = hang;
    }

    pub fn end(&mut self) -> Result<Vec<LogDone>, Fault> {
        match self.running.take().expect("the log writer was at work") {
            Log::ToDo(jobs) => self.write(jobs),
            Log::Done(done) => Ok(done),
        }
    }

    /// Completes all queued jobs at once, as a process does before it exits.
    pub fn finish(&mut self, draw: &mut Rng) -> Result<(), Fault> {
        self.pace = Pace::Fast;
        while self.running.is_some() || !self.queue.is_empty() {
            self.begin(draw)?;
            self.end()?;
        }
        Ok(())
    }

    fn write(&mut self, jobs: Vec<LogJob>) -> Result<Vec<LogDone>, Fault> {
        let after;
        (self.promise, after) = self.promise.around(&jobs);
        let done = self.writer.handle(jobs)?;
        self.promise = after;
        Ok(done)
    }
}

#[derive(Debug)]
enum Work {
    Batch(Batch),
    Install(InstallJob),
    Defragment,
    DefragmentStep,
}

#[derive(Debug)]
enum Commit {
    ToDo(Work),
    Done(Option<JobResult>),
}

#[derive(Debug)]
pub struct CommitStage {
    disk: Arc<dyn Disk>,
    layout: Layout,
    bolt: bolt::Options,
    /// `None` only while a job has taken the committer.
    committer: Option<Committer>,
    queue: VecDeque<Work>,
    running: Option<Commit>,
    copy_bytes_max: u64,
    /// True if the last job was a step of a defragmentation. As in the daemon, a queued job then comes first.
    has_stepped: bool,
    pub pace: Pace,
}

impl CommitStage {
    pub fn new(
        disk: Arc<dyn Disk>,
        layout: Layout,
        bolt: bolt::Options,
        committer: Committer,
    ) -> CommitStage {
        CommitStage {
            disk,
            layout,
            bolt,
            committer: Some(committer),
            copy_bytes_max: u64::MAX,
            has_stepped: false,
            queue: VecDeque::new(),
            running: None,
            pace: Pace::Fast,
        }
    }

    pub fn check_file(&self) -> Result<(), Lost> {
        self.committer.as_ref().map_or(Ok(()), Committer::check_file)
    }

    /// Deletes old log segments and snapshot files.
    pub fn purge(&self, retention: Retention) -> Result<(), Fault> {
        retention.purge(&*self.disk, &self.layout, 2, 2).map(drop).map_err(Fault::from)
    }

    pub fn queue(&mut self, batch: Batch) {
        self.queue.push_back(Work::Batch(batch));
    }

    pub fn queue_install(&mut self, job: InstallJob) {
        self.queue.push_back(Work::Install(job));
    }

    pub fn queue_defragment(&mut self, bytes_max: u64) {
        self.copy_bytes_max = bytes_max;
        self.queue.push_back(Work::Defragment);
    }

    /// Starts the next job and returns its duration. Returns `None` if the committer is busy or has no job.
    pub fn begin(&mut self, draw: &mut Rng) -> Result<Option<Micros>, Fault> {
        if self.running.is_some() || self.pace == Pace::Hung {
            return Ok(None);
        }
        let defragments = self.committer.as_ref().is_some_and(Committer::is_defragmenting);
        self.has_stepped = defragments && (self.queue.is_empty() || (draw.percent(50) && !self.has_stepped));
        let next = if self.has_stepped { Some(Work::DefragmentStep) } else { self.queue.pop_front() };
        let Some(work) = next else { return Ok(None) };
        // The start of a defragmentation syncs nothing.
        let pace = if matches!(work, Work::Defragment) { Pace::Fast } else { self.pace };
        self.running =
            Some(if draw.percent(50) { Commit::ToDo(work) } else { Commit::Done(self.work(work)?) });
        // A commit syncs its pages, and then its meta page.
        Ok(Some(pace.job_time(2, draw)))
    }

    pub fn end(&mut self) -> Result<Option<JobResult>, Fault> {
        match self.running.take().expect("the committer was at work") {
            Commit::ToDo(work) => self.work(work),
            Commit::Done(done) => Ok(done),
        }
    }

    /// Completes all queued jobs at once, as a process does before it exits.
    pub fn finish(&mut self, draw: &mut Rng) -> Result<(), Fault> {
        self.pace = Pace::Fast;
        while self.running.is_some() || !self.queue.is_empty() {
            self.begin(draw)?;
            self.end()?;
        }
        Ok(())
    }

    fn work(&mut self, work: Work) -> Result<Option<JobResult>, Fault> {
        let mut committer = self.committer.take().expect("a committer");
        match work {
            Work::Batch(batch) => {
                let read_tx = committer.commit(&batch)?;
                self.committer = Some(committer);
                Ok(Some(JobResult::Committed(read_tx)))
            }
            Work::Defragment => {
                committer.begin_defragmentation(false, self.copy_bytes_max);
                self.committer = Some(committer);
                Ok(None)
            }
            Work::DefragmentStep => {
                committer.shrink_replaced_file();
                let end = committer.defragment_step()?;
                self.committer = Some(committer);
                Ok(end.map(JobResult::Defragmented))
            }
            Work::Install(job) => {
                let defragments = committer.is_defragmenting();
                committer.abandon_defragmentation();
                let installed = restart::install(&self.disk, &self.layout, committer, self.bolt.clone(), job);
                let (mut committer, state) = installed?;
                if defragments {
                    committer.begin_defragmentation(false, self.copy_bytes_max);
                }
                self.committer = Some(committer);
                Ok(Some(JobResult::Installed(Box::new(state))))
            }
        }
    }
}

/// The reader threads, whose jobs finish in any order.
#[derive(Debug, Default)]
pub struct ReadStage {
    running: BTreeMap<u64, ReadJob>,
    /// The number of jobs started so far, which is also the number of the newest job.
    begun: u64,
}

impl ReadStage {
    /// Starts a job and returns its number and duration.
    pub fn begin(&mut self, job: ReadJob, draw: &mut Rng) -> (u64, Micros) {
        self.begun += 1;
        self.running.insert(self.begun, job);
        (self.begun, draw.between(50, 20 * MS))
    }

    pub fn end(&mut self, number: u64) -> Result<ReadDone, Fault> {
        let job = self.running.remove(&number).expect("the reader was at work");
        reader::run(job).map_err(Fault::from)
    }
}
