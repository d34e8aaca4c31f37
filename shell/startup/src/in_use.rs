//! Waits until no other process has the database open, for example a previous etcd that is still stopping. The wait has
//! no time limit, and no data may be touched before it ends. This module only tests the file lock; opening the database
//! acquires it.

use disk::{Disk, LockKind, OpenMode, RealDisk};
use notation::GoDuration;
use std::{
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
    while is_locked(&RealDisk, path) {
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
fn is_locked(disk: &dyn Disk, path: &Path) -> bool {
    // NFS grants an exclusive lock only on a file that is open for writing.
    let is_free = disk.open(path, OpenMode::ReadWrite).and_then(|file| file.try_lock(LockKind::Flock));
    matches!(is_free, Ok(false))
}

#[cfg(test)]
mod tests {
    use super::*;
    use disk::sim::SimDisk;

    #[test]
    fn a_writer_and_a_reader_are_both_awaited() {
        let disk = SimDisk::new();
        let path = Path::new("db");
        assert!(!is_locked(&disk, path));

        for kind in [LockKind::Flock, LockKind::SharedFlock] {
            let other = disk.open(path, OpenMode::Create).unwrap();
            assert!(other.try_lock(kind).unwrap());
            assert!(is_locked(&disk, path));
            drop(other);
            assert!(!is_locked(&disk, path));
        }
    }
}
