//! The registry of failpoints and their terms (the actions that they are armed with, such as `sleep("1s")`). While no
//! failpoint is armed, evaluating one costs a single atomic load.

use super::terms::{Action, Terms};
use crate::write_text;
use std::{
    collections::BTreeMap,
    fmt::Write,
    io::{stderr, stdout},
    process::{Command, exit},
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    thread,
    time::Duration,
};

/// All failpoints, under etcd's names, sorted.
const POINTS: [&str; 35] = [
    "afterCommit",
    "afterStartDBTxn",
    "afterWritebackBuf",
    "applyAfterOpenSnapshot",
    "applyBeforeOpenSnapshot",
    "beforeApplyOneConfChange",
    "beforeApplyOneEntryNormal",
    "beforeCommit",
    "beforeSendWatchResponse",
    "beforeStartDBTxn",
    "beforeWritebackBuf",
    "commitAfterPreCommitHook",
    "commitBeforePreCommitHook",
    "compactAfterAcquiredBatchTxLock",
    "compactAfterCommitBatch",
    "compactAfterCommitScheduledCompact",
    "compactAfterSetFinishedCompact",
    "compactBeforeCommitBatch",
    "compactBeforeCommitScheduledCompact",
    "compactBeforeSetFinishedCompact",
    "defragBeforeCopy",
    "defragBeforeRename",
    "defragOpenFileError",
    "defragdbFail",
    "raftAfterApplySnap",
    "raftAfterSave",
    "raftAfterSaveSnap",
    "raftAfterWALRelease",
    "raftBeforeApplySnap",
    "raftBeforeFollowerSend",
    "raftBeforeLeaderSend",
    "raftBeforeSave",
    "raftBeforeSaveSnap",
    "snapDBDirSyncError",
    "snapDBRenameBeforeDirSync",
];

static ARMED: Mutex<BTreeMap<&'static str, Terms>> = Mutex::new(BTreeMap::new());
/// The number of armed failpoints, readable without locking [`ARMED`].
static COUNT: AtomicUsize = AtomicUsize::new(0);
/// A `panic` term takes this lock before it ends the process.
static ALIVE: Mutex<()> = Mutex::new(());

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FailpointError {
    #[error("failpoint: failpoint does not exist")]
    Unknown,
    #[error("failpoint: failpoint is disabled")]
    Disarmed,
    #[error("failpoint: could not parse terms")]
    Malformed,
}

fn armed() -> MutexGuard<'static, BTreeMap<&'static str, Terms>> {
    ARMED.lock().unwrap_or_else(PoisonError::into_inner)
}

/// No failpoint ends the process until the guard is dropped.
pub fn keep_alive() -> MutexGuard<'static, ()> {
    ALIVE.lock().unwrap_or_else(PoisonError::into_inner)
}

fn find(name: &str) -> Result<&'static str, FailpointError> {
    POINTS.into_iter().find(|point| *point == name).ok_or(FailpointError::Unknown)
}

pub fn arm(name: &str, terms: &str) -> Result<(), FailpointError> {
    let point = find(name)?;
    let terms = Terms::parse(terms).ok_or(FailpointError::Malformed)?;
    let mut armed = armed();
    armed.insert(point, terms);
    COUNT.store(armed.len(), Relaxed);
    Ok(())
}

/// Arms a list of the form `name=terms;name=terms`.
pub fn arm_all(text: &str) -> Result<(), String> {
    for one in text.split(';').filter(|one| !one.is_empty()) {
        let (name, terms) = one.split_once('=').ok_or_else(|| format!("bad failpoint \"{one}\""))?;
        arm(name, terms).map_err(|error| error.to_string())?;
    }
    Ok(())
}

pub fn disarm(name: &str) -> Result<(), FailpointError> {
    let point = find(name)?;
    let mut armed = armed();
    let was = armed.remove(point);
    COUNT.store(armed.len(), Relaxed);
    was.map(drop).ok_or(FailpointError::Disarmed)
}

/// Returns a failpoint's terms and how often they have fired.
pub fn status(name: &str) -> Result<(String, u64), FailpointError> {
    let point = find(name)?;
    armed().get(point).map(|terms| (terms.text.clone(), terms.count)).ok_or(FailpointError::Disarmed)
}

/// Returns one `name=terms` line per failpoint.
pub fn list() -> String {
    let armed = armed();
    let mut text = String::new();
    for point in POINTS {
        let terms = armed.get(point).map_or("", |terms| &terms.text);
        writeln!(text, "{point}={terms}").expect("a String takes every write");
    }
    text
}

/// An action that the caller of [`evaluate`] must carry out.
enum Effect {
    Sleep(Duration),
    Return(String),
}

fn evaluate(point: &'static str) -> Option<Effect> {
    debug_assert!(POINTS.contains(&point), "{point} is not listed");
    if COUNT.load(Relaxed) == 0 {
        return None;
    }

    let action = armed().get_mut(point)?.next();
    match action {
        Action::Off => {}
        Action::Return(value) => return Some(Effect::Return(value)),
        Action::Sleep(time) => return Some(Effect::Sleep(time)),
        Action::Panic(text) => {
            let _alive = keep_alive();
            write_text(&mut stderr(), &format!("panic: failpoint panic: {text}\n\n{point}\n"));
            // The exit code of a Go panic.
            exit(i32::from(logging::EXIT_USAGE));
        }
        Action::Print => write_text(&mut stdout(), &format!("failpoint print: {point}\n")),
        Action::Break => {
            let program = std::env::current_exe().unwrap_or_default();
            let debugger = Command::new("gdb").arg(program).arg(std::process::id().to_string()).spawn();
            // Give the debugger time to attach.
            match debugger {
                Ok(_) => thread::sleep(Duration::from_secs(3)),
                Err(error) => write_text(&mut stderr(), &format!("gdb: {error}\n")),
            }
        }
    }
    None
}

/// Evaluates a failpoint. A `sleep` term blocks the calling thread.
pub fn pass(point: &'static str) {
    return_value(point);
}

/// Like [`pass`], but returns the value of a `return` term.
pub fn return_value(point: &'static str) -> Option<String> {
    match evaluate(point)? {
        Effect::Return(value) => Some(value),
        Effect::Sleep(time) => {
            thread::sleep(time);
            None
        }
    }
}

/// Evaluates a failpoint, but returns the duration of a `sleep` term instead of sleeping. The caller can then pause one
/// component, such as raft, while its thread continues other work. Returns zero if no `sleep` term fires.
pub fn stall_duration(point: &'static str) -> Duration {
    match evaluate(point) {
        Some(Effect::Sleep(time)) => time,
        _ => Duration::ZERO,
    }
}
