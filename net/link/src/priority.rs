//! Lowers the priority of threads that work for new or unauthenticated clients, so that they take little CPU time from
//! established clients.

use rustix::process::{getpid, getpriority_process, setpriority_process};

/// The amount by which a lowered thread's nice value exceeds that of the process. Under CPU contention, such a thread
/// gets about a third of a normal thread's time.
const NICENESS: i32 = 5;

/// Lowers the scheduling priority of the calling thread permanently.
pub fn lower_thread_priority() {
    // If the system refuses, the thread keeps its normal priority.
    let _ = getpriority_process(Some(getpid())).and_then(|usual| setpriority_process(None, usual + NICENESS));
}
