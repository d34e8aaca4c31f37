//! Locates the files in a data directory, and opens a database after waiting for its file lock.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Component, Path, PathBuf};
use std::thread::sleep;
use std::time::{Duration, Instant};

use bolt::{ReadTx, Store};
use cobra::exit::{self, Failure};
use cobra::flag::Flags;
use cobra::parse::Arg;
use data_dir::Layout;
use disk::RealDisk;
use notation::os_error;

/// Pause between attempts to open a locked database.
const LOCK_INTERVAL: Duration = Duration::from_millis(50);

/// Page cache size for a read-only database. It is small because most pages are read once or twice, in order.
pub const CACHE_BYTES: usize = 16 << 20;

/// Returns the path of the database in a data directory.
pub fn backend(data_dir: &Path) -> PathBuf {
    clean(&Layout::new(data_dir, None).backend())
}

/// Returns the default WAL directory of a data directory.
pub fn wal(data_dir: &Path) -> PathBuf {
    clean(&Layout::new(data_dir, None).wal_dir)
}

/// Converts a command-line argument to a path.
pub fn argument(arg: &Arg) -> PathBuf {
    OsStr::from_bytes(arg).into()
}

/// Normalizes a path like Go's `filepath.Clean`, so that messages match Go's.
pub fn clean(path: &Path) -> PathBuf {
    let mut clean = PathBuf::new();
    for part in path.components() {
        match (part, clean.components().next_back()) {
            (Component::CurDir, _) | (Component::ParentDir, Some(Component::RootDir)) => {}
            (Component::ParentDir, Some(Component::Normal(_))) => _ = clean.pop(),
            _ => clean.push(part),
        }
    }
    if clean.is_empty() { PathBuf::from(".") } else { clean }
}

/// # Errors
/// `stat` fails. The message is Go's.
pub fn must_exist(path: &Path) -> Result<(), Failure> {
    let found = std::fs::metadata(path).map(drop);
    found.map_err(|error| Failure::new(exit::ERROR, format!("stat {}: {}", path.display(), os_error(&error))))
}

/// Returns `--timeout`; `None` means no timeout.
pub fn timeout(flags: &Flags) -> Option<Duration> {
    let nanoseconds = u64::try_from(flags.duration("timeout").0).unwrap_or(0);
    (nanoseconds > 0).then(|| Duration::from_nanos(nanoseconds))
}

/// Opens a database read-only, waiting for its file lock.
///
/// # Errors
/// The file does not exist, or [`open`] fails.
pub fn read(path: &Path, timeout: Option<Duration>) -> Result<ReadTx, Failure> {
    must_exist(path)?;
    open(timeout, || Store::read(&RealDisk, path, CACHE_BYTES))
}

/// Retries `open` while the database is locked.
///
/// # Errors
/// The timeout expires, or `open` fails for another reason.
pub fn open<T>(timeout: Option<Duration>, mut open: impl FnMut() -> bolt::Result<T>) -> Result<T, Failure> {
    let started = Instant::now();
    loop {
        match open() {
            Ok(opened) => return Ok(opened),
            Err(error @ bolt::Error::Locked(_))
                if timeout.is_some_and(|timeout| started.elapsed() >= timeout) =>
            {
                return Err(Failure::new(exit::ERROR, format!("timeout: {error}")));
            }
            Err(bolt::Error::Locked(_)) => sleep(LOCK_INTERVAL),
            Err(error) => return Err(Failure::new(exit::ERROR, error)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_cleaned_as_in_go() {
        for (path, short) in [
            ("a//b/./c/", "a/b/c"),
            ("./a/../b", "b"),
            ("../a/..", ".."),
            ("/../a", "/a"),
            (".", "."),
            ("a/..", "."),
        ] {
            assert_eq!(clean(Path::new(path)), Path::new(short), "{path}");
        }
    }

    #[test]
    fn readers_share_a_database_with_each_other_but_not_with_a_writer() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("db");
        let write = || Store::open(std::sync::Arc::new(RealDisk), &path, bolt::Options::default());
        let read = || read(&path, Some(Duration::ZERO));
        let writer = write().unwrap();
        assert!(read().is_err());
        drop(writer);
        let _readers = [read().unwrap(), read().unwrap()];
        assert!(matches!(write(), Err(bolt::Error::Locked(_))));
    }
}
