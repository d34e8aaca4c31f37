//! Waits until no other process has the database open, for example a previous etcd that is still stopping. The wait has
//! no time limit, and no data may be touched before it ends. This module only tests the file lock; opening the database
//! acquires it.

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

/// True if another process has locked the file. Reopens the path each time, because that process may replace the file.
fn is_locked(path: &Path) -> bool {
    let Ok(file) = File::open(path) else { return false };
    matches!(Flock::lock(file, FlockArg::LockExclusiveNonblock), Err((_, Errno::EWOULDBLOCK)))
}
