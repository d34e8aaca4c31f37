//! A database that another process has open, such as the one this process takes over from: waited for, however long it
//! takes, since nothing may be touched before. Never keeps the lock; who opens the database takes it.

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

/// Time between two looks at the lock.
const PAUSE: Duration = Duration::from_millis(50);
/// Somebody may want to know why nothing happens after this long.
const LOG_AFTER: Duration = Duration::from_secs(10);

/// Returns when nobody has the file open, or there is none.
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

/// Asks anew by name: the other process may put another file in its place.
fn is_locked(path: &Path) -> bool {
    let Ok(file) = File::open(path) else { return false };
    matches!(Flock::lock(file, FlockArg::LockExclusiveNonblock), Err((_, Errno::EWOULDBLOCK)))
}
