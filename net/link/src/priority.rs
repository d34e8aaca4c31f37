//! Lowers the priority of threads that work for new or unauthenticated clients, so that they take little CPU time from
//! established clients.

/// The nice value of a lowered thread; 0 is normal and 19 is the lowest priority. Under CPU contention, such a thread
/// gets about a third of a normal thread's time.
const NICENESS: i32 = 5;

/// Lowers the scheduling priority of the calling thread permanently.
pub fn lower_thread_priority() {
    // If the system refuses, the thread keeps its normal priority.
    let _ = rustix::process::setpriority_process(None, NICENESS);
}
