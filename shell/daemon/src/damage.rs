//! The I/O of a repair. `core/upkeep` makes the decisions.
//!
//! A fault may strike on any thread, with the state half changed. So a damaged member does not wind down: it marks the
//! damage and executes itself again, and the next start repairs it.

use crate::os::{init::Init, restart};
use config::ClusterState;
use disk::Lost;
use logging::fault;
use member::{log_writer::LogWriter, restart::earlier_cluster};
use notation::hex;
use server::{Fault, Server};
use std::{fs::File, os::unix::fs::MetadataExt, sync::Mutex, thread};
use telemetry::metrics::Metrics;
use upkeep::repair::{Files, Progress, Step};

/// The variable that tells the next run of this process which file was lost.
const LOSS_VARIABLE: &str = "QUORATE_LOST_FILE";

struct Run {
    files: Option<Files>,
    /// The data directory, kept open to tell later whether it was deleted or only moved.
    data_dir: Option<File>,
    /// True under `--initial-cluster-state=new`.
    bootstraps_when_empty: bool,
    /// True once a stop signal has arrived.
    is_stopping: bool,
}

/// This run of the member. The lock also lets only one thread handle a fault.
static RUN: Mutex<Run> =
    Mutex::new(Run { files: None, data_dir: None, bootstraps_when_empty: false, is_stopping: false });

fn lock() -> std::sync::MutexGuard<'static, Run> {
    RUN.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}

pub fn set_files(files: Files, state: &ClusterState) {
    let mut run = lock();
    run.data_dir = File::open(files.layout.data_dir()).ok();
    run.files = Some(files);
    run.bootstraps_when_empty = matches!(state, ClusterState::New);
}

/// From now on, damage is left to the next start that an operator makes.
pub fn set_stopping() {
    lock().is_stopping = true;
}

/// Ends this run of the member. After damage, the next one follows at once.
pub fn stop(error: impl Into<Fault>) -> ! {
    let error = error.into();
    let run = lock();
    let Run { files: Some(files), is_stopping, .. } = &*run else { fault::die(&error) };
    let Some(damage) = files.damage(&error) else { fault::die(&error) };

    match files.record(damage.clone()) {
        Ok(true) if !is_stopping => {
            match damage.is_failed_read {
                true => {
                    log::error!(part:% = damage.part, error = damage.evidence; "a read has failed; no longer serving, and starting again to check the files")
                }
                false => {
                    log::error!(part:% = damage.part, error = damage.evidence; "found damage; no longer serving, and starting again")
                }
            }
            restart::start_over()
        }
        Ok(_) => fault::die(&damage),
        Err(error) => fault::die(&format!("{damage}; failed to mark it: {error}")),
    }
}

/// Ends this run, because the open WAL segment or the database is lost. The member does not start again by itself, since
/// the files may still be changing. A supervisor does start it, and must not get an empty cluster.
pub fn stop_after_loss(lost: &Lost, log: &LogWriter) -> ! {
    let run = lock();
    let Some(files @ Files { disk, layout }) = &run.files else { fault::die(lost) };
    if let Err(segment) = log.check_file()
        && let Err(error) = files.record_lost_segment(&segment, log)
    {
        fault::die(&format!("{segment}; failed to mark the log as damaged: {error}"));
    }

    // A data directory that the operator has moved away must stay free for a restore.
    let is_deleted = run.data_dir.as_ref().is_some_and(|dir| dir.metadata().is_ok_and(|it| it.nlink() == 0));
    let may_mark = !run.bootstraps_when_empty || is_deleted || layout.data_dir().is_dir();
    let is_safe = run.is_stopping || may_mark && earlier_cluster::remember(&**disk, layout, lost).is_ok();
    if is_safe || !run.bootstraps_when_empty {
        fault::die(lost);
    }
    restart::start_over_with(LOSS_VARIABLE, lost.to_string())
}

/// Waits for a stop signal if [`stop_after_loss`] could leave no marker.
pub fn wait_after_loss() {
    let Ok(error) = std::env::var(LOSS_VARIABLE) else { return };
    let message = "this member has lost its data directory, and serves nothing until it is restarted";
    log::error!(
        error, see = "docs/errors.md",
        action = "put the data back or restore a backup, and then restart the member. Without data, a restart bootstraps a new, \
                  empty cluster";
        "{message}"
    );

    Init::from_environment().status(message);
    loop {
        thread::park();
    }
}

/// Sets the time of the last repair, which an earlier process may have made.
pub fn recall_repair(metrics: &Metrics) {
    let last_unix_ms = lock().files.as_ref().and_then(|files| files.repairs().ok()?.pop());
    metrics.last_repair.with([]).set((last_unix_ms.unwrap_or(0) / 1000) as i64);
}

pub fn advance(progress: Progress, unix_ms: u64, metrics: &Metrics) {
    if matches!(progress, Progress::Repaired(_)) {
        metrics.last_repair.with([]).set((unix_ms / 1000) as i64);
    }
    if let Some(files) = &lock().files {
        files.advance(progress, unix_ms).unwrap_or_else(|error| fault::die(&error));
    }
}

/// Changes one of the notes beside the data. The member can do without any of them.
pub fn note(what: &str, change: impl FnOnce(&Files) -> std::io::Result<()>) {
    if let Some(Err(error)) = lock().files.as_ref().map(change) {
        log::warn!(error:%; "failed to update the note of {what}");
    }
}

/// Updates the gauges before a scrape. The member's own series always exist.
pub fn observe(server: &Server, metrics: &Metrics) {
    metrics.hash_comparisons.with([]);
    metrics.hash_mismatches.with([]);
    metrics.hash_undecided.with([]);
    metrics.strangers.with([]).set(server.upkeep().unknown_callers() as i64);
    metrics
        .last_failed_read
        .with([])
        .set(server.upkeep().read_again_unix_ms().map_or(0, |ms| ms / 1000) as i64);

    metrics.repairing.clear();
    let own = hex(server.member().settings().member_id);
    for step in Step::ALL {
        metrics.repairing.with([&own, step.label()]).set(0);
    }
    for (id, step) in server.upkeep().repair_steps(server.member()) {
        metrics.repairing.with([&hex(id), step.label()]).set(1);
    }
}
