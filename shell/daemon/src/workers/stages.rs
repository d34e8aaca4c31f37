//! Threads for blocking disk work, called stages: `wal` writes the log, `purge` deletes
//! old files, measures space and counts descriptors, and `commit` writes the database.
//!
//! Only `wal` accesses the open segment, and only `commit` the write transaction. Each thread has a job channel. All
//! results return through one channel and wake the main loop once per batch. A disk fault ends the process at once,
//! because no response may follow a failed write.
//!
//! `wal` and `commit` each check that their file still has its path. Only `wal` ends the process for a lost file, because
//! the log may be lost together with the database, and that must be recorded first.

mod commit;

pub use commit::Backend;

use crate::{damage, os::descriptors::UsageWarning};
use api::auth::secret::SecretResult;
use backend::{Abandoned, Batch, ReadTx};
use call::{CallId, HttpResponse};
use data_dir::{Layout, kept};
use disk::{Disk, Lost};
use member::{
    InstallJob,
    log_writer::{LogDone, LogJob, LogWriter},
    reader::ReadDone,
    retention::Retention,
};
use state::State;
use std::{
    fs, io,
    os::unix::fs::MetadataExt,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
        mpsc,
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

/// A result that a worker thread sends to the main loop.
#[derive(Debug)]
pub enum Done {
    Log {
        done: Vec<LogDone>,
        took: LogTiming,
    },
    /// The names of the deleted files.
    Purged(Vec<String>),
    DiskSpace {
        space: upkeep::DiskSpace,
        aside_bytes: u64,
    },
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

/// A job for the thread `wal`.
#[derive(Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "nearly every job is a write, which a box would cost an allocation"
)]
enum LogWork {
    Write(LogJob),
    CheckFile,
    DatabaseLost(Lost),
    PurgeFailed(wal::Error),
}

/// A background job for the thread `purge`.
#[derive(Debug)]
enum FileJob {
    MeasureDisks,
    Purge { wals_max: usize, snapshots_max: usize, retention: Retention, log: mpsc::Sender<LogWork> },
}

/// Handles to the stage threads, which end with [`Stages::stop`].
#[derive(Debug)]
pub struct Stages {
    log: mpsc::Sender<LogWork>,
    commit: mpsc::Sender<commit::Work>,
    file_jobs: mpsc::Sender<FileJob>,
    request_count: Arc<AtomicU64>,
    threads: Vec<JoinHandle<()>>,
}

impl Stages {
    pub fn start(
        disk: Arc<dyn Disk>,
        writer: LogWriter,
        backend: Backend,
        to_main: &ResultSender,
    ) -> io::Result<Stages> {
        let (file_jobs, file_queue) = mpsc::channel();
        let layout = backend.layout.clone();
        let file_sender = to_main.clone();
        // `Stages::stop` does not join `purge`, which may end anywhere.
        thread::Builder::new()
            .name("purge".into())
            .spawn(move || run_file_jobs(&*disk, &layout, &file_queue, &file_sender))
            .map_err(notation::os_context("start thread purge"))?;

        let (log, log_queue) = mpsc::channel();
        let log_sender = to_main.clone();
        let log_thread = thread::Builder::new()
            .name("wal".into())
            .spawn(move || write_log(writer, &log_queue, &log_sender))
            .map_err(notation::os_context("start thread wal"))?;

        let (commit, commit_queue) = mpsc::channel();
        let commit_sender = to_main.clone();
        let request_count = Arc::new(AtomicU64::new(0));
        let requests = request_count.clone();
        let commit_thread = thread::Builder::new()
            .name("commit".into())
            .stack_size(state::STACK_BYTES)
            .spawn(move || commit::run(backend, &commit_queue, &requests, &commit_sender))
            .map_err(notation::os_context("start thread commit"))?;

        Ok(Stages { log, commit, file_jobs, request_count, threads: vec![log_thread, commit_thread] })
    }

    pub fn log(&self, job: LogJob) {
        let _ = self.log.send(LogWork::Write(job));
    }

    /// Deletes the oldest WAL segments and snapshot files beyond these limits.
    pub fn purge(&self, wals_max: usize, snapshots_max: usize, retention: Retention) {
        let log = self.log.clone();
        let _ = self.file_jobs.send(FileJob::Purge { wals_max, snapshots_max, retention, log });
    }

    /// Measures the free space, and checks that the open WAL segment and the database still have their paths.
    pub fn measure_disks(&self) {
        let _ = self.file_jobs.send(FileJob::MeasureDisks);
        let _ = self.log.send(LogWork::CheckFile);
        let _ = self.commit.send(commit::Work::CheckFile(self.log.clone()));
    }

    pub fn commit(&self, batch: Batch) {
        let _ = self.commit.send(commit::Work::Batch(batch));
    }

    /// Queues a defragmentation. `requested` is true if a client asked for it.
    pub fn defragment(&self, requested: bool, bytes_max: u64) {
        let _ = self.commit.send(commit::Work::Defragment { requested, bytes_max });
    }

    /// Tells a defragmentation [`member::Member::request_count`].
    pub fn set_request_count(&self, count: u64) {
        self.request_count.store(count, Relaxed);
    }

    /// Installs a received snapshot after the batches that are already queued.
    pub fn install(&self, job: InstallJob) {
        let _ = self.commit.send(commit::Work::Install(job));
    }

    /// Lets the threads finish what is queued and waits for them.
    pub fn stop(self) {
        drop(self.log);
        let _ = self.commit.send(commit::Work::Stop);
        for thread in self.threads {
            let _ = thread.join();
        }
    }
}

fn run_file_jobs(disk: &dyn Disk, layout: &Layout, queue: &mpsc::Receiver<FileJob>, to_main: &ResultSender) {
    let mut descriptors = UsageWarning::default();
    while let Ok(file_job) = queue.recv() {
        descriptors.check();
        match file_job {
            FileJob::MeasureDisks => to_main.send(Done::DiskSpace {
                space: upkeep::DiskSpace::measure(disk, layout),
                aside_bytes: tree_bytes(&layout.aside()) + kept_bytes(disk, layout),
            }),
            FileJob::Purge { wals_max, snapshots_max, retention, log } => {
                match retention.purge(disk, layout, wals_max, snapshots_max) {
                    Ok(names) => to_main.send(Done::Purged(names)),
                    Err(fault) => _ = log.send(LogWork::PurgeFailed(fault)),
                }
            }
        }
    }
}

/// The size of the old databases that snapshots have replaced.
fn kept_bytes(disk: &dyn Disk, layout: &Layout) -> u64 {
    kept::list(disk, &layout.snap_dir)
        .iter()
        .flatten()
        .flat_map(fs::metadata)
        .map(|file| file_bytes(&file))
        .sum()
}

/// Leaves out the holes of a sparse file, such as a log segment.
fn file_bytes(file: &fs::Metadata) -> u64 {
    // `st_blocks` has this unit on every file system.
    const BLOCK_BYTES: u64 = 512;
    file.len().min(file.blocks() * BLOCK_BYTES)
}

/// Follows no link inside `dir`, and skips what cannot be read.
fn tree_bytes(dir: &Path) -> u64 {
    let sizes = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| match entry.metadata() {
        Ok(found) if found.is_dir() => tree_bytes(&entry.path()),
        found => found.map_or(0, |file| file_bytes(&file)),
    });
    sizes.sum()
}

/// The loop of the thread `wal`. It uses group commit: the jobs that arrive during one sync are written together and
/// share the next sync. The thread never delays a job to wait for more.
fn write_log(mut writer: LogWriter, queue: &mpsc::Receiver<LogWork>, to_main: &ResultSender) {
    while let Ok(first) = queue.recv() {
        let mut jobs = Vec::new();
        for work in std::iter::once(first).chain(queue.try_iter()) {
            match work {
                LogWork::Write(job) => jobs.push(job),
                LogWork::CheckFile => check_segment(&writer),
                LogWork::DatabaseLost(lost) => {
                    check_segment(&writer);
                    damage::stop_after_loss(&lost, &writer)
                }
                LogWork::PurgeFailed(fault) => stop(&writer, &fault),
            }
        }

        if !jobs.is_empty() {
            let (done, took) = handle(&mut writer, jobs).unwrap_or_else(|fault| stop(&writer, &fault));
            to_main.send(Done::Log { done, took });
        }
    }

    check_segment(&writer);
    if let Err(fault) = writer.close() {
        logging::fault::die(&fault);
    }
}

/// Ends the process if the open segment is lost.
fn check_segment(writer: &LogWriter) {
    if let Err(lost) = writer.check_file() {
        damage::stop_after_loss(&lost, writer);
    }
}

/// Ends the process after a fault. A lost segment takes precedence, because it may be the cause, and must be recorded.
fn stop(writer: &LogWriter, fault: &dyn std::fmt::Display) -> ! {
    check_segment(writer);
    logging::fault::die(fault)
}

fn handle(writer: &mut LogWriter, jobs: Vec<LogJob>) -> wal::Result<(Vec<LogDone>, LogTiming)> {
    let started = Instant::now();
    let before = writer.written();

    let mut encode = Duration::ZERO;
    let pending = writer.write_with(jobs, &mut |snapshot| {
        let started = Instant::now();
        let file = wal::snap::encode(snapshot);
        encode += started.elapsed();
        file
    })?;
    let write = started.elapsed();

    let saved = pending.saved.is_some();
    let done = writer.finish(pending)?;
    let sync = started.elapsed() - write;

    let now = writer.written();
    Ok((
        done,
        LogTiming { records: now.records - before.records, bytes: now.bytes, write, sync, saved, encode },
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_holes_of_old_data_take_no_space() {
        let aside = tempfile::tempdir().unwrap();
        let wal = aside.path().join("1/member/wal");
        fs::create_dir_all(&wal).unwrap();
        fs::write(wal.join("segment"), [1; 8192]).unwrap();

        let segment = fs::File::options().write(true).open(wal.join("segment")).unwrap();
        segment.set_len(64_000_000).unwrap();
        segment.sync_all().unwrap();
        assert!((1..1_000_000).contains(&tree_bytes(aside.path())));
    }
}
