//! The I/O of a repair. `core/upkeep` makes the decisions.
//!
//! A fault may strike on any thread, with the state half changed. So a damaged member does not wind down: it marks the
//! damage and executes itself again, and the next start repairs it.

use crate::{lost_files, os::restart};
use config::ClusterState;
use data_dir::{DataDir, Marker, Past, Progress};
use disk::Lost;
use logging::fault;
use member::log_writer::LogWriter;
use notation::hex;
use rustix::fs::{AtFlags, StatxFlags, statx};
use server::{Fault, Server};
use start::Refusal;
use std::{fs::File, os::unix::fs::MetadataExt, sync::Mutex};
use telemetry::metrics::Metrics;
use upkeep::repair::Step;

struct Run {
    dir: Option<DataDir>,
    /// The data directory, kept open to tell later whether it was deleted or only moved.
    handle: Option<File>,
    is_auto: bool,
    /// True once a stop signal has arrived, or the cluster has removed this member.
    is_stopping: bool,
}

/// This run of the member. The lock also lets only one thread handle a fault.
static RUN: Mutex<Run> = Mutex::new(Run { dir: None, handle: None, is_auto: false, is_stopping: false });

fn lock() -> std::sync::MutexGuard<'static, Run> {
    RUN.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}

/// Like [`lock`], for a caller that is about to write a marker. A marker describes this run's files, and must never reach the data of
/// a volume that was mounted late. The member starts again on that volume instead.
fn lock_to_mark() -> std::sync::MutexGuard<'static, Run> {
    let run = lock();
    let mount = |dir: &File| {
        let found = statx(dir, "", AtFlags::EMPTY_PATH, StatxFlags::MNT_ID).ok()?;
        Some((found.stx_dev_major, found.stx_dev_minor, found.stx_mnt_id))
    };

    if let Run { dir: Some(dir), handle: Some(own), .. } = &*run
        && File::open(dir.layout.data_dir()).is_ok_and(|now| mount(&now) != mount(own))
        && dir.has_snapshot_files().unwrap_or(false)
    {
        let message = "a volume with data was mounted at the data directory of this running member";
        if run.is_stopping {
            fault::die(&message);
        }
        log::warn!("{message}; starting again on that volume");
        restart::start_over();
    }
    run
}

/// From now on, a fault is recorded in `dir`.
pub fn watch(dir: DataDir, state: &ClusterState) {
    let mut run = lock();
    run.handle = File::open(dir.layout.data_dir()).ok();
    run.dir = Some(dir);
    run.is_auto = matches!(state, ClusterState::Auto(_));
}

/// From now on, damage is left to the next start that an operator makes.
pub fn set_stopping() {
    lock().is_stopping = true;
}

/// Ends this run of the member. After damage, the next one follows at once.
pub fn stop(error: impl Into<Fault>) -> ! {
    let error = error.into();
    let run = lock_to_mark();
    let Run { dir: Some(dir), is_stopping, .. } = &*run else { fault::die(&error) };
    let Some(damage) = error.damage(&dir.layout) else { fault::die(&error) };

    match dir.record(damage.clone()) {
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

/// Ends this run, because the open WAL segment or the database is lost. [`lost_files`] says what follows.
pub fn stop_after_loss(lost: &Lost, log: &LogWriter) -> ! {
    let run = lock_to_mark();
    let Some(dir) = &run.dir else { fault::die(lost) };
    // If the directory is empty or was restored from a backup, the next start notices that by itself.
    if let Err(segment) = log.check_file()
        && log.may_remain()
        && let Err(error) = dir.record_lost_segment(&segment)
    {
        fault::die(&format!("{segment}; failed to mark the WAL as corrupted: {error}"));
    }

    if run.is_stopping {
        fault::die(lost);
    }
    if run.is_auto {
        // The host is about to get a new ID by itself, and should not wait for that.
        lost_files::leave_evidence(dir, &lost.to_string());
        fault::die(lost);
    }

    let is_deleted = run.handle.as_ref().is_some_and(|dir| dir.metadata().is_ok_and(|it| it.nlink() == 0));
    lost_files::begin_waiting(lost, !is_deleted && !dir.layout.data_dir().is_dir())
}

/// Ends the process, because another one runs as this member.
pub fn stop_as_clone() -> ! {
    let run = lock_to_mark();
    let dir = run.dir.as_ref().expect("a running member has a data directory");
    dir.set(Marker::Cloned, true).unwrap_or_else(|error| fault::die(&error));
    let data_dir = dir.layout.data_dir().to_owned();
    fault::die(&Refusal::Cloned { data_dir, marker: dir.layout.marker(Marker::Cloned) })
}

/// Ends this run, because the member has bootstrapped although its earlier cluster still runs.
pub fn stop_as_stray() -> ! {
    let run = lock_to_mark();
    let dir = run.dir.as_ref().expect("a running member has a data directory");
    let past =
        dir.set(Marker::Stray, true).and_then(|()| dir.past()).unwrap_or_else(|error| fault::die(&error));
    if past != Past::Restored {
        // The next start undoes the bootstrap, or refuses with the remedy.
        restart::start_over();
    }

    fault::die(&format!(
        "this member was restored from a backup, and bootstrapped a cluster of its own, but the cluster with the same ID \
         still runs on the other members. To use the backup, stop the other members, move their data aside, and start \
         this member again. To rejoin them instead, move {} (and any --wal-dir) aside, and start with \
         --initial-cluster-state=existing and all members in --initial-cluster",
        dir.layout.data_dir().display()
    ))
}

/// Sets the time of the last repair, which an earlier process may have made.
pub fn recall_repair(metrics: &Metrics) {
    let last_unix_ms = lock().dir.as_ref().and_then(|dir| dir.repairs().ok()?.pop());
    metrics.last_repair.with([]).set((last_unix_ms.unwrap_or(0) / 1000) as i64);
}

pub fn advance(progress: Progress, unix_ms: u64, metrics: &Metrics) {
    if matches!(progress, Progress::Repaired(_)) {
        metrics.last_repair.with([]).set((unix_ms / 1000) as i64);
    }
    if let Some(dir) = &lock_to_mark().dir {
        dir.advance(progress, unix_ms).unwrap_or_else(|error| fault::die(&error));
    }
}

/// Changes one of the notes beside the data. The member can do without any of them.
pub fn note(what: &str, change: impl FnOnce(&DataDir) -> std::io::Result<()>) {
    if let Some(Err(error)) = lock_to_mark().dir.as_ref().map(change) {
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
