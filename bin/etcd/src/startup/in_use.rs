//! Waits indefinitely for another process, such as a predecessor, to close the database, because no data may be touched
//! before then. The lock is only tested here; opening the database takes it.

use nix::{
    errno::Errno,
    fcntl::{Flock, FlockArg},
};
use notation::GoDuration;
use std::{
    fs::File,
    path::Path,
    thread,
    time::{Duration, Instant},
};

/// Time between two tests of the lock.
const PAUSE: Duration = Duration::from_millis(50);
/// The wait is logged once after this long.
const LOG_AFTER: Duration = Duration::from_secs(10);

/// Returns when the file is unlocked or does not exist.
pub fn wait_for_database(path: &Path) {
    let started = Instant::now();
    let mut silent = true;
    while is_locked(path) {
        if silent && started.elapsed() >= LOG_AFTER {
            silent = false;
            log::info!(
                path:% = path.display(), took:% = GoDuration::from(started.elapsed());
                "db file is flocked by another process, or taking too long"
            );
        }
        thread::sleep(PAUSE);
    }
}

/// Reopens the path each time, because the other process may replace the file.
fn is_locked(path: &Path) -> bool {
    let Ok(file) = File::open(path) else { return false };
    matches!(Flock::lock(file, FlockArg::LockExclusiveNonblock), Err((_, Errno::EWOULDBLOCK)))
}
