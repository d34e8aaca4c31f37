//! The reader threads and their queues.

use super::stages::{Done, ResultSender};
use member::reader::{self, ReadJob, Waiter};
use std::{
    io,
    sync::{Arc, Mutex, mpsc},
    thread,
    time::Instant,
};

/// Threads for those who ask for much. Two, so that one backup does not hold up a hash.
const MANY_THREADS: usize = 2;

/// Sends jobs to the reader threads; their results come with the other stages'. The queues are bounded by what asks:
/// one pass over history, one job per call under way.
#[derive(Debug)]
pub struct Readers {
    entry: mpsc::Sender<ReadJob>,
    few: mpsc::Sender<ReadJob>,
    many: mpsc::Sender<ReadJob>,
}

impl Readers {
    pub fn start(to_main: &ResultSender) -> io::Result<Readers> {
        let (entry, few) = (start("reader-entry", to_main)?, start("reader-few", to_main)?);
        let (many, queue) = mpsc::channel();
        // Shared by the threads; held only while one waits for the next job.
        let queue = Arc::new(Mutex::new(queue));
        for n in 0..MANY_THREADS {
            let (queue, to_main) = (queue.clone(), to_main.clone());
            thread::Builder::new().name(format!("reader-{n}")).spawn(move || {
                // Whoever asks for little, or writes, does not wait for whoever asks for much.
                link::give_way();
                work(&to_main, || queue.lock().ok()?.recv().ok());
            })?;
        }
        Ok(Readers { entry, few, many })
    }

    pub fn submit(&self, job: ReadJob) {
        let queue = match job.waiter() {
            Waiter::Entry => &self.entry,
            Waiter::Few => &self.few,
            Waiter::Many => &self.many,
        };
        // The threads end only when these senders are dropped.
        let _ = queue.send(job);
    }
}

/// A thread with a queue of its own.
fn start(name: &str, to_main: &ResultSender) -> io::Result<mpsc::Sender<ReadJob>> {
    let (jobs, queue) = mpsc::channel();
    let to_main = to_main.clone();
    thread::Builder::new().name(name.into()).spawn(move || work(&to_main, || queue.recv().ok()))?;
    Ok(jobs)
}

/// Until there is no next job.
fn work(to_main: &ResultSender, next: impl Fn() -> Option<ReadJob>) {
    while let Some(job) = next() {
        let started = Instant::now();
        match reader::run(job) {
            Ok(done) => to_main.send(Done::Read { done, took: started.elapsed() }),
            Err(fault) => super::fault::die(&fault),
        }
    }
}
