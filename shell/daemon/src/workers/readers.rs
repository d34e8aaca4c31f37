//! The reader threads and their queues.

use crate::workers::stages::{Done, ResultSender};
use member::reader::{self, ReadJob, Waiter};
use std::{
    io,
    sync::{Arc, Mutex, mpsc},
    thread,
    time::Instant,
};

/// The number of threads for large reads. There are two, so that a running backup does not delay a hash job.
const MANY_THREADS: usize = 2;

/// Sends jobs to the reader threads. The queues need no limit of their own: the server submits at most one job per call
/// in flight, plus one scan of the history for lagging watchers and the reads of the watch events that are held back.
#[derive(Debug)]
pub struct Readers {
    /// The queue for reads that the next log entry needs before it can be applied.
    entry: mpsc::Sender<ReadJob>,
    /// The queue for client reads of a few values.
    few: mpsc::Sender<ReadJob>,
    /// The queue for client reads of many values, and for background work.
    many: mpsc::Sender<ReadJob>,
}

impl Readers {
    pub fn start(to_main: &ResultSender) -> io::Result<Readers> {
        let (entry, few) = (start_thread("reader-entry", to_main)?, start_thread("reader-few", to_main)?);
        let (many, queue) = mpsc::channel();
        // A thread holds the lock only while it waits for the next job.
        let queue = Arc::new(Mutex::new(queue));
        for n in 0..MANY_THREADS {
            let (queue, to_main) = (queue.clone(), to_main.clone());
            thread::Builder::new()
                .name(format!("reader-{n}"))
                .spawn(move || {
                    // Lower the priority, so that large reads do not delay small reads and writes.
                    link::lower_thread_priority();
                    work(&to_main, || queue.lock().ok()?.recv().ok());
                })
                .map_err(notation::os_context(format!("start thread reader-{n}")))?;
        }
        Ok(Readers { entry, few, many })
    }

    pub fn submit(&self, job: ReadJob) {
        let queue = match job.waiter() {
            Waiter::Entry => &self.entry,
            Waiter::Few => &self.few,
            Waiter::Many => &self.many,
        };
        // The result is ignored: the threads receive jobs until these senders are dropped.
        let _ = queue.send(job);
    }
}

/// Starts a reader thread with its own queue.
fn start_thread(name: &str, to_main: &ResultSender) -> io::Result<mpsc::Sender<ReadJob>> {
    let (jobs, queue) = mpsc::channel();
    let to_main = to_main.clone();
    thread::Builder::new()
        .name(name.into())
        .spawn(move || work(&to_main, || queue.recv().ok()))
        .map_err(notation::os_context(format!("start thread {name}")))?;
    Ok(jobs)
}

/// Runs jobs until `next` returns `None`.
fn work(to_main: &ResultSender, next: impl Fn() -> Option<ReadJob>) {
    while let Some(job) = next() {
        let started = Instant::now();
        match reader::run(job) {
            Ok(done) => to_main.send(Done::Read { done, took: started.elapsed() }),
            Err(fault) => crate::damage::stop(fault),
        }
    }
}
