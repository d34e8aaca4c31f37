//! The thread `commit`: commits batches, installs databases received as snapshots, and defragments between those jobs.
//!
//! Defragmentation copies the database in steps ([`Pace`]). The old file is then freed in steps too.

mod pace;

use self::pace::{PAUSE_MAX, Pace};
use super::{CommitTiming, Done, ResultSender};
use crate::{damage, failpoints::pass};
use backend::{Batch, Committer};
use data_dir::{Layout, kept};
use disk::Disk;
use member::{InstallJob, restart};
use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
        mpsc::{Receiver, RecvTimeoutError},
    },
    time::Instant,
};

/// The committer, and the settings needed to reopen it on a received database.
#[derive(Debug)]
pub struct Backend {
    pub committer: Committer,
    pub disk: Arc<dyn Disk>,
    pub layout: Layout,
    pub options: bolt::Options,
}

#[derive(Debug)]
pub(super) enum Work {
    Batch(Batch),
    /// Starts a defragmentation. `requested` is true if a client asked for it. An automatic defragmentation is
    /// abandoned if the free disk space is less than twice the size of the copy.
    Defragment {
        requested: bool,
        bytes_max: u64,
    },
    Install(InstallJob),
    /// Tells the thread `wal` if the database has lost its path.
    CheckFile(std::sync::mpsc::Sender<super::LogWork>),
    Stop,
}

/// The main loop keeps `requests` at [`member::Member::request_count`].
pub(super) fn run(
    mut backend: Backend,
    queue: &Receiver<Work>,
    requests: &AtomicU64,
    to_main: &ResultSender,
) {
    // Set during a defragmentation.
    let mut pace: Option<Pace> = None;
    let mut is_automatic = false;
    let mut copy_bytes_max = u64::MAX;
    // When to copy the next defragmentation chunk, or to free the next part of the old database file.
    let mut due: Option<Instant> = None;

    loop {
        let work = match due {
            Some(due) => queue.recv_timeout(due.saturating_duration_since(Instant::now())),
            None => queue.recv().map_err(|_| RecvTimeoutError::Disconnected),
        };
        match work {
            Ok(Work::Batch(batch)) => commit(&mut backend.committer, &batch, to_main),
            Ok(Work::Defragment { requested, bytes_max }) => {
                is_automatic = !requested;
                copy_bytes_max = bytes_max;
                let needed = bolt::Defragmentation::bytes_needed(backend.committer.reader().size_in_use());
                kept::make_room(&*backend.disk, &backend.layout.snap_dir, needed);
                backend.committer.begin_defragmentation(is_automatic, copy_bytes_max);
                pace = Some(Pace::new(is_automatic, requests.load(Relaxed)));
                due = Some(Instant::now());
            }
            Ok(Work::Install(job)) => {
                backend = install(backend, job, to_main);
                // `install` has abandoned the copy of the old database.
                if pace.is_some() {
                    backend.committer.begin_defragmentation(is_automatic, copy_bytes_max);
                }
            }
            Ok(Work::CheckFile(log)) => {
                if let Err(lost) = backend.committer.check_file() {
                    let _ = log.send(super::LogWork::DatabaseLost(lost));
                }
            }
            Ok(Work::Stop) => {
                backend.committer.abandon_defragmentation();
                return;
            }
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }

        if due.is_some_and(|due| Instant::now() >= due) || backend.committer.is_defragmentation_behind() {
            let next = pace
                .as_mut()
                .and_then(|pace| defragment_step(&mut backend.committer, pace, requests, to_main));
            if next.is_none() {
                pace = None;
            }

            let more = backend.committer.shrink_replaced_file();
            due = next.or_else(|| more.then(|| Instant::now() + PAUSE_MAX));
        }
    }
}

fn commit(committer: &mut Committer, batch: &Batch, to_main: &ResultSender) {
    let started = Instant::now();
    let before = [
        "beforeStartDBTxn",
        "afterStartDBTxn",
        "commitBeforePreCommitHook",
        "commitAfterPreCommitHook",
        "beforeCommit",
    ];
    before.into_iter().for_each(pass);

    let mut took = CommitTiming::default();
    let read_tx = committer
        .commit_observed(batch, &mut |phase| took.until_phase[phase as usize] = started.elapsed())
        .unwrap_or_else(|error| damage::stop(error));
    pass("afterCommit");

    took.whole = started.elapsed();
    to_main.send(Done::Committed { read_tx, took, open_commits: committer.open_commits() });
}

fn install(backend: Backend, job: InstallJob, to_main: &ResultSender) -> Backend {
    let Backend { mut committer, disk, layout, options } = backend;
    committer.abandon_defragmentation();

    pass("applyBeforeOpenSnapshot");
    let (committer, state) = restart::install(&disk, &layout, committer, options.clone(), job)
        .unwrap_or_else(|error| damage::stop(error));
    log::info!("applySnapshot: opened snapshot backend");
    pass("applyAfterOpenSnapshot");

    to_main.send(Done::Installed(Box::new(state)));
    Backend { committer, disk, layout, options }
}

/// Returns the time at which the next step is due, or `None` if the defragmentation has ended.
fn defragment_step(
    committer: &mut Committer,
    pace: &mut Pace,
    requests: &AtomicU64,
    to_main: &ResultSender,
) -> Option<Instant> {
    let step_start = Instant::now();
    committer.set_defragmentation_step(pace.chunks);
    let end = committer.defragment_step().unwrap_or_else(|error| damage::stop(error));
    let Some(end) = end else {
        return Some(Instant::now() + pace.rest_after(step_start.elapsed(), requests.load(Relaxed)));
    };

    to_main.send(Done::Defragmented { read_tx: end, took: pace.started.elapsed() });
    None
}
