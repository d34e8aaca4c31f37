//! Lowers the priority of threads that do bulk work, so that they take little CPU time from short calls.
//!
//! A lowered thread also yields to the other programs on the host. So logins and TLS handshakes, which must end within a
//! client's dial timeout, keep the normal priority. The number of their threads limits what a flood of them can take.

use rustix::process::{getpid, getpriority_process, setpriority_process};

/// The amount by which a lowered thread's nice value exceeds that of the process. Under CPU contention, such a thread
/// gets about a third of a normal thread's time.
const NICENESS: i32 = 5;

/// Lowers the scheduling priority of the calling thread permanently.
pub fn lower_thread_priority() {
    // If the system refuses, the thread keeps its normal priority.
    let _ = getpriority_process(Some(getpid())).and_then(|usual| setpriority_process(None, usual + NICENESS));
}
