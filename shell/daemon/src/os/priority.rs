//! Lowers the priority of threads that do bulk work, so that they take little CPU time from short calls.
//!
//! A lowered thread also yields to the other programs on the host. So logins and TLS handshakes, which must end within a
//! client's dial timeout, keep the normal priority. The number of their threads limits what a flood of them can take.

use platform::filter::SET_PRIORITY;
use rustix::process::{getpid, getpriority_process, setpriority_process};

/// The amount by which a lowered thread's nice value exceeds that of the process. Under CPU contention, such a thread
/// gets about a third of a normal thread's time.
const NICENESS: i32 = 5;

/// Finds out whether threads can be lowered, and logs it if not. Call this before a file is locked: the probe's child process
/// would hold the lock for a moment.
pub fn probe() {
    if SET_PRIORITY.check().is_err() {
        log::info!(
            "bulk work keeps the normal priority under this filter of system calls; allow setpriority to lower it"
        );
    }
}

/// Lowers the scheduling priority of the calling thread permanently.
pub fn lower_thread_priority() {
    if SET_PRIORITY.check().is_err() {
        return;
    }

    // If the system refuses, the thread keeps its normal priority.
    let _ = getpriority_process(Some(getpid())).and_then(|usual| setpriority_process(None, usual + NICENESS));
}
