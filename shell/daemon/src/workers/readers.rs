//! The reader threads and their queues.
//!
//! Connections take turns, and a job reads a few megabytes, so one client cannot occupy the readers. Background work has
//! its own thread. That thread times the rests of a hash, as the committer times the rests of a defragmentation.

use crate::{
    os::priority,
    workers::stages::{Done, ResultSender},
};
use call::fair_queue::FairQueue;
use member::reader::{self, ReadJob, Waiter};
use std::{
    io,
    ops::ControlFlow,
    sync::{Arc, Mutex, mpsc},
    thread,
    time::{Duration, Instant},
};

/// The number of threads for small reads. They mostly wait for the disk, and one slow read must not hold up the others.
const FEW_THREADS: usize = 4;
/// The number of threads for large reads. There are two, because one may be building a long response that has no chunks.
const MANY_THREADS: usize = 2;

/// Sends jobs to the threads of their [`Waiter`]. The queues need no limit of their own: the server submits at most one job
/// per call in flight, plus one scan of the history for lagging watchers.
#[derive(Debug)]
pub struct Readers {
    entry: mpsc::Sender<ReadJob>,
    few: mpsc::Sender<(u64, ReadJob)>,
    many: mpsc::Sender<(u64, ReadJob)>,
    background: mpsc::Sender<ReadJob>,
}

impl Readers {
    pub fn start(to_main: &ResultSender) -> io::Result<Readers> {
        let (entry, queue) = mpsc::channel();
        start_thread("reader-entry", to_main, move |to_main| run_whole(queue.iter(), to_main))?;

        let (few, turns) = Turns::shared();
        for n in 0..FEW_THREADS {
            let jobs = Turns::jobs(turns.clone());
            start_thread(&format!("reader-few-{n}"), to_main, move |to_main| run_whole(jobs, to_main))?;
        }

        let (background, queue) = mpsc::channel();
        start_thread("reader-upkeep", to_main, move |to_main| run_in_slices(&queue, to_main))?;

        let (many, turns) = Turns::shared();
        for n in 0..MANY_THREADS {
            let jobs = Turns::jobs(turns.clone());
            start_thread(&format!("reader-{n}"), to_main, move |to_main| {
                // Lower the priority, so that large reads do not delay small reads and writes.
                priority::lower_thread_priority();
                run_whole(jobs, to_main);
            })?;
        }

        Ok(Readers { entry, few, many, background })
    }

    pub fn submit(&self, job: ReadJob) {
        // The results are ignored: the threads receive jobs until these senders are dropped.
        match job.waiter() {
            Waiter::Entry => _ = self.entry.send(job),
            Waiter::Few { party } => _ = self.few.send((party, job)),
            Waiter::Many { party } => _ = self.many.send((party, job)),
            Waiter::Background => _ = self.background.send(job),
        }
    }
}

/// The queue of several threads. Each job arrives with its party.
struct Turns {
    arrivals: mpsc::Receiver<(u64, ReadJob)>,
    queue: FairQueue<ReadJob>,
}

impl Turns {
    fn shared() -> (mpsc::Sender<(u64, ReadJob)>, Arc<Mutex<Turns>>) {
        let (sender, arrivals) = mpsc::channel();
        (sender, Arc::new(Mutex::new(Turns { arrivals, queue: FairQueue::default() })))
    }

    /// A thread holds the lock only while it waits for the next job.
    fn jobs(turns: Arc<Mutex<Turns>>) -> impl Iterator<Item = ReadJob> {
        std::iter::from_fn(move || turns.lock().ok()?.next())
    }

    fn next(&mut self) -> Option<ReadJob> {
        for (party, job) in self.arrivals.try_iter() {
            self.queue.push(party, job);
        }
        self.queue.pop().or_else(|| self.arrivals.recv().ok().map(|(_, job)| job))
    }
}

fn start_thread(
    name: &str,
    to_main: &ResultSender,
    work: impl FnOnce(&ResultSender) + Send + 'static,
) -> io::Result<()> {
    let to_main = to_main.clone();
    let thread = thread::Builder::new().name(name.into()).spawn(move || work(&to_main));
    thread.map(drop).map_err(notation::os_context(format!("start thread {name}")))
}

fn run_whole(jobs: impl Iterator<Item = ReadJob>, to_main: &ResultSender) {
    for job in jobs {
        let started = Instant::now();
        let done = reader::run(job).unwrap_or_else(|fault| crate::damage::stop(fault));
        to_main.send(Done::Read { done, took: started.elapsed() });
    }
}

/// A job between two slices.
struct Paused {
    job: ReadJob,
    due: Instant,
    /// The time of its slices so far.
    took: Duration,
}

/// Lets the jobs take turns. There are only a few: one of each policy, and those of single clients.
fn run_in_slices(queue: &mpsc::Receiver<ReadJob>, to_main: &ResultSender) {
    priority::lower_thread_priority();
    let mut jobs: Vec<Paused> = Vec::new();
    loop {
        jobs.sort_by_key(|paused| paused.due);
        let wait =
            jobs.first().map_or(Duration::MAX, |first| first.due.saturating_duration_since(Instant::now()));
        let Paused { job, took, .. } = match queue.recv_timeout(wait) {
            Ok(job) => {
                jobs.push(Paused { job, due: Instant::now(), took: Duration::ZERO });
                continue;
            }
            Err(mpsc::RecvTimeoutError::Timeout) => jobs.remove(0),
            Err(mpsc::RecvTimeoutError::Disconnected) => return,
        };

        let started = Instant::now();
        let outcome = reader::run_slice(job).unwrap_or_else(|fault| crate::damage::stop(fault));
        let slice = started.elapsed();
        match outcome {
            ControlFlow::Break(done) => to_main.send(Done::Read { done, took: took + slice }),
            ControlFlow::Continue(job) => {
                let rest = if job.rests() { slice } else { Duration::ZERO };
                jobs.push(Paused { job, due: Instant::now() + rest, took: took + slice });
            }
        }
    }
}
