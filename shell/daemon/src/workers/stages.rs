//! Threads for blocking disk work, called stages: `wal` writes the log, `wal-prepare` preallocates segments, purges
//! old files and measures free space, and `commit` writes the database.
//!
//! Only `wal` accesses the open segment, and only `commit` the write transaction. Each thread has a job channel. All
//! results return through one channel and wake the main loop once per batch. A disk fault ends the process at once,
//! because no response may follow a failed write.

mod commit;

pub use commit::Backend;

use api::auth::secret::SecretResult;
use backend::{Abandoned, Batch, ReadTx};
use call::{CallId, HttpResponse};
use disk::Disk;
use member::{
    InstallJob,
    log_writer::{LogDone, LogJob, LogWriter},
    reader::ReadDone,
    restart::Layout,
};
use state::State;
use std::{
    io,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
        mpsc,
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

/// The pauses in zeroing a segment add up to the time that the log took to fill the last one, divided by this. The disk
/// then has no burst of writes, and the segment is ready in time unless the write rate multiplies.
const ZEROING_PAUSE_DIVISOR: u32 = 4;
/// Upper bound on the sum of those pauses.
const ZEROING_PAUSE_MAX: Duration = Duration::from_secs(2);

/// A result that a worker thread sends to the main loop.
#[derive(Debug)]
pub enum Done {
    Log {
        done: Vec<LogDone>,
        took: LogTiming,
    },
    /// The names of the deleted files.
    Purged(Vec<String>),
    DiskSpace(upkeep::DiskSpace),
    Committed {
        read_tx: ReadTx,
        took: CommitTiming,
        /// The number of database versions that readers hold, including the version just committed.
        open_commits: usize,
    },
    /// A defragmentation has ended. `read_tx` is a read transaction on the new file. On error the database is unchanged.
    Defragmented {
        read_tx: Result<ReadTx, Abandoned>,
        took: Duration,
    },
    Installed(Box<State>),
    Read {
        done: ReadDone,
        took: Duration,
    },
    Secret {
        ticket: u64,
        result: SecretResult,
    },
    Gateway(::gateway::Turn),
    /// The response to a plain HTTP request that a worker thread has handled.
    HttpResponse {
        call: CallId,
        response: HttpResponse,
    },
}

/// The timing of one batch of the log writer.
#[derive(Clone, Copy, Debug)]
pub struct LogTiming {
    /// The number of WAL records in this batch.
    pub records: u64,
    /// Total bytes written to the WAL since startup, not only by this batch.
    pub bytes: u64,
    /// The time to write the batch, without the WAL sync.
    pub write: Duration,
    /// The duration of the WAL sync.
    pub sync: Duration,
    /// True if a snapshot file was written and synced, which then accounts for most of `write`.
    pub saved: bool,
    /// The part of `write` spent encoding the snapshot file.
    pub encode: Duration,
}

/// The timing of a commit, measured from its start: `until_phase` to the start of each [`bolt::Phase`], and `whole` to
/// the commit's end.
#[derive(Debug, Default)]
pub struct CommitTiming {
    pub until_phase: [Duration; 3],
    pub whole: Duration,
}

/// Sends a result to the main loop and wakes it.
#[derive(Clone, Debug)]
pub struct ResultSender {
    done: mpsc::Sender<Done>,
    waker: Arc<mio::Waker>,
}

impl ResultSender {
    pub fn new(done: mpsc::Sender<Done>, waker: Arc<mio::Waker>) -> Self {
        ResultSender { done, waker }
    }

    pub fn send(&self, done: Done) {
        // Sending fails only after the main loop has ended.
        if self.done.send(done).is_ok()
            && let Err(error) = self.waker.wake()
        {
            logging::fault::die(&error);
        }
    }
}

/// A background job for the thread `wal-prepare`.
#[derive(Debug)]
enum FileJob {
    /// Preallocate the next WAL segment.
    Segment(PathBuf),
    MeasureDisks,
    Purge {
        wals_max: usize,
        snapshots_max: usize,
        installing: Option<u64>,
    },
}

/// Input for the thread `wal`. `Segment` reports whether preallocation succeeded.
#[derive(Debug)]
enum LogWork {
    Job(Box<LogJob>),
    Segment { ready: bool },
    Stop,
}

/// Handles to the stage threads, which end with [`Stages::stop`].
#[derive(Debug)]
pub struct Stages {
    log: mpsc::Sender<LogWork>,
    commit: mpsc::Sender<commit::Work>,
    file_jobs: mpsc::Sender<FileJob>,
    /// Makes a running preallocation skip its pauses.
    stopping: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

impl Stages {
    pub fn start(
        disk: Arc<dyn Disk>,
        writer: LogWriter,
        backend: Backend,
        to_main: &ResultSender,
    ) -> io::Result<Stages> {
        let (log, log_queue) = mpsc::channel();
        let (commit, commit_queue) = mpsc::channel();
        let (file_jobs, file_queue) = mpsc::channel();
        let (prepared, layout, file_sender) = (log.clone(), backend.layout.clone(), to_main.clone());
        let stopping = Arc::new(AtomicBool::new(false));
        let hurry = stopping.clone();
        // `Stages::stop` does not join `wal-prepare`. A running preallocation (64 MB of zeroes) still finishes first,
        // because the thread `wal` waits for it in `close_log`.
        thread::Builder::new()
            .name("wal-prepare".into())
            .spawn(move || run_file_jobs(&*disk, &layout, &file_queue, &prepared, &file_sender, &hurry))
            .map_err(notation::os_context("start thread wal-prepare"))?;
        let segments = file_jobs.clone();
        let (log_sender, commit_sender) = (to_main.clone(), to_main.clone());
        let log_thread = thread::Builder::new()
            .name("wal".into())
            .spawn(move || write_log(writer, &log_queue, &segments, &log_sender))
            .map_err(notation::os_context("start thread wal"))?;
        let commit_thread = thread::Builder::new()
            .name("commit".into())
            .spawn(move || commit::run(backend, &commit_queue, &commit_sender))
            .map_err(notation::os_context("start thread commit"))?;
        Ok(Stages { log, commit, file_jobs, stopping, threads: vec![log_thread, commit_thread] })
    }

    pub fn log(&self, job: LogJob) {
        let _ = self.log.send(LogWork::Job(Box::new(job)));
    }

    /// Deletes the oldest WAL segments and snapshot files beyond these limits.
    pub fn purge(&self, wals_max: usize, snapshots_max: usize, installing: Option<u64>) {
        let _ = self.file_jobs.send(FileJob::Purge { wals_max, snapshots_max, installing });
    }

    pub fn measure_disks(&self) {
        let _ = self.file_jobs.send(FileJob::MeasureDisks);
    }

    pub fn commit(&self, batch: Batch) {
        let _ = self.commit.send(commit::Work::Batch(batch));
    }

    /// Queues a defragmentation. `requested` is true if a client asked for it.
    pub fn defragment(&self, requested: bool) {
        let _ = self.commit.send(commit::Work::Defragment { requested });
    }

    /// Installs a received snapshot after the batches that are already queued.
    pub fn install(&self, job: InstallJob) {
        let _ = self.commit.send(commit::Work::Install(job));
    }

    /// Lets the threads finish what is queued and waits for them.
    pub fn stop(self) {
        self.stopping.store(true, Relaxed);
        let _ = self.log.send(LogWork::Stop);
        let _ = self.commit.send(commit::Work::Stop);
        for thread in self.threads {
            let _ = thread.join();
        }
    }
}

fn run_file_jobs(
    disk: &dyn Disk,
    layout: &Layout,
    queue: &mpsc::Receiver<FileJob>,
    prepared: &mpsc::Sender<LogWork>,
    to_main: &ResultSender,
    stopping: &AtomicBool,
) {
    let mut last_segment = Instant::now();
    while let Ok(file_job) = queue.recv() {
        match file_job {
            FileJob::Segment(path) => {
                let pauses = (last_segment.elapsed() / ZEROING_PAUSE_DIVISOR).min(ZEROING_PAUSE_MAX);
                last_segment = Instant::now();
                let outcome = wal::prepare_segment(disk, &path, |share| {
                    if !stopping.load(Relaxed) {
                        thread::sleep(pauses.mul_f64(share));
                    }
                });
                if let Err(error) = &outcome {
                    log::error!(
                        size = wal::SEGMENT_BYTES, error:% = error;
                        "failed to preallocate space when creating a new WAL"
                    );
                }
                if prepared.send(LogWork::Segment { ready: outcome.is_ok() }).is_err() {
                    return;
                }
            }
            FileJob::MeasureDisks => to_main.send(Done::DiskSpace(upkeep::DiskSpace::measure(disk, layout))),
            FileJob::Purge { wals_max, snapshots_max, installing } => {
                match layout.purge(disk, wals_max, snapshots_max, installing) {
                    Ok(names) => to_main.send(Done::Purged(names)),
                    Err(fault) => logging::fault::die(&fault),
                }
            }
        }
    }
}

/// The loop of the thread `wal`. It uses group commit: the jobs that arrive during one sync are written together and
/// share the next sync. The thread never delays a job to wait for more.
fn write_log(
    mut writer: LogWriter,
    queue: &mpsc::Receiver<LogWork>,
    file_jobs: &mpsc::Sender<FileJob>,
    to_main: &ResultSender,
) {
    let mut requested: Option<PathBuf> = None;
    loop {
        if let Some(path) = writer.wants_segment()
            && requested.as_ref() != Some(&path)
        {
            requested = Some(path.clone());
            let _ = file_jobs.send(FileJob::Segment(path));
        }
        let Ok(first) = queue.recv() else { return };
        let mut jobs = Vec::new();
        let mut stop = false;
        for work in std::iter::once(first).chain(queue.try_iter()) {
            match work {
                LogWork::Job(job) => jobs.push(*job),
                LogWork::Segment { ready } => {
                    writer.segment_prepared(ready);
                    requested = None;
                }
                LogWork::Stop => stop = true,
            }
        }
        if !jobs.is_empty() {
            let (done, took) = handle(&mut writer, jobs).unwrap_or_else(|fault| logging::fault::die(&fault));
            to_main.send(Done::Log { done, took });
        }
        if stop {
            return close_log(writer, queue, requested.is_some());
        }
    }
}

fn handle(writer: &mut LogWriter, jobs: Vec<LogJob>) -> wal::Result<(Vec<LogDone>, LogTiming)> {
    let (started, before) = (Instant::now(), writer.written());
    let mut encode = Duration::ZERO;
    let pending = writer.write_with(jobs, &mut |snapshot| {
        let started = Instant::now();
        let file = wal::snap::encode(snapshot);
        encode += started.elapsed();
        file
    })?;
    let (write, saved) = (started.elapsed(), pending.saved.is_some());
    let done = writer.finish(pending)?;
    let sync = started.elapsed() - write;
    let now = writer.written();
    Ok((
        done,
        LogTiming { records: now.records - before.records, bytes: now.bytes, write, sync, saved, encode },
    ))
}

/// Closes the WAL. If a segment is being preallocated, waits for that first, so that closing can remove the unused
/// file.
fn close_log(mut writer: LogWriter, queue: &mpsc::Receiver<LogWork>, preparing: bool) {
    let outcome = |work| if let LogWork::Segment { ready } = work { Some(ready) } else { None };
    if preparing && let Some(ready) = queue.iter().find_map(outcome) {
        writer.segment_prepared(ready);
    }
    if let Err(fault) = writer.close() {
        logging::fault::die(&fault);
    }
}
