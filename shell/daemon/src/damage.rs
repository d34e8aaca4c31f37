//! The I/O of a repair. `core/upkeep` makes the decisions.
//!
//! A fault may strike on any thread, with the state half changed. So a damaged member does not wind down: it marks the
//! damage and executes itself again, and the next start repairs it.

use crate::os::restart;
use disk::Lost;
use logging::fault;
use member::log_writer::LogWriter;
use notation::hex;
use server::{Fault, Server};
use std::sync::Mutex;
use telemetry::metrics::Metrics;
use upkeep::repair::{Files, Progress, Step};

struct Run {
    files: Option<Files>,
    /// True once a stop signal has arrived.
    is_stopping: bool,
}

/// This run of the member. The lock also lets only one thread handle a fault.
static RUN: Mutex<Run> = Mutex::new(Run { files: None, is_stopping: false });

fn lock() -> std::sync::MutexGuard<'static, Run> {
    RUN.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}

pub fn set_files(files: Files) {
    lock().files = Some(files);
}

pub fn files() -> Option<Files> {
    lock().files.clone()
}

/// From now on, damage is left to the next start that an operator makes.
pub fn set_stopping() {
    lock().is_stopping = true;
}

/// Ends this run of the member. After damage, the next one follows at once.
pub fn stop(error: impl Into<Fault>) -> ! {
    let error = error.into();
    let run = lock();
    let Run { files: Some(files), is_stopping } = &*run else { fault::die(&error) };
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

/// Ends the process, because the open WAL segment is lost. It does not start again by itself, since the files may still
/// be changing.
pub fn stop_without_segment(lost: &Lost, log: &LogWriter) -> ! {
    let run = lock();
    match run.files.as_ref().map(|files| files.record_lost_segment(lost, log)) {
        Some(Err(error)) => fault::die(&format!("{lost}; failed to mark the log as damaged: {error}")),
        _ => fault::die(lost),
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
