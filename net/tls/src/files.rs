//! Caches a value that is loaded from files, and reloads it when one of them, or an identity's edition, changes.

use crate::secret::{Edition, Identity};
use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};

/// A long-lived process looks at its files this often, so that a change needs no handshake to take effect.
pub const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after a failed reload. Its cause, such as a lack of file descriptors, can end without a change of the files.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Identifies a version of a file.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Stamp {
    inode: u64,
    len: u64,
    mtime_nanos: i128,
    ctime_nanos: i128,
}

#[derive(Debug)]
pub(crate) struct FileCache<T> {
    paths: Vec<PathBuf>,
    identity: Option<Arc<Identity>>,
    state: Mutex<State<T>>,
}

#[derive(Debug)]
struct State<T> {
    stamps: Vec<Option<Stamp>>,
    edition: Option<Edition>,
    /// Set while `value` is older than the stamps.
    retry_at: Option<Instant>,
    value: Arc<T>,
}

impl<T> FileCache<T> {
    pub(crate) fn load(
        paths: Vec<PathBuf>,
        identity: Option<Arc<Identity>>,
        load: impl FnOnce() -> Result<T, String>,
    ) -> Result<FileCache<T>, String> {
        // Take the stamps before reading, so that the next call of `current` notices a concurrent change.
        let stamps = stamps(&paths);
        let edition = identity.as_deref().map(Identity::edition);
        let state = Mutex::new(State { stamps, edition, retry_at: None, value: Arc::new(load()?) });
        Ok(FileCache { paths, identity, state })
    }

    /// Returns the value, reloaded if a file has changed. Keeps the previous value if loading fails, for example
    /// because a certificate has been replaced but its key not yet.
    pub(crate) fn current(&self, load: impl FnOnce() -> Result<T, String>) -> Arc<T> {
        let stamps = stamps(&self.paths);
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let has_new_files = state.stamps != stamps;
        let edition = self.identity.as_deref().map(Identity::edition);
        let has_changed = has_new_files || state.edition != edition;

        if has_changed || state.retry_at.is_some_and(|at| Instant::now() >= at) {
            state.stamps = stamps;
            state.edition = edition;
            match load() {
                Ok(value) => {
                    state.value = Arc::new(value);
                    if state.retry_at.take().is_some() || has_new_files {
                        log::info!("loaded changed certificates");
                    }
                }
                Err(error) => {
                    state.retry_at = Some(Instant::now() + RETRY_PAUSE);
                    if has_changed {
                        log::warn!(
                            error = error,
                            action = "finish the renewal, or repair the file before the next start; the files are \
                                      read again when they change",
                            see = "docs/tls.md#file-formats";
                            "failed to load changed certificates; keeping the previous ones"
                        );
                    }
                }
            }
        }

        state.value.clone()
    }

    /// True if the last reload has failed.
    pub(crate) fn is_stale(&self) -> bool {
        self.state.lock().unwrap_or_else(PoisonError::into_inner).retry_at.is_some()
    }
}

/// Like [`FileCache`], for a file whose previous version must not be used, such as a revocation list.
#[derive(Debug)]
pub(crate) struct StrictFile<T> {
    path: PathBuf,
    loaded: Mutex<Option<(Stamp, Arc<T>)>>,
}

impl<T> StrictFile<T> {
    pub(crate) fn new(path: PathBuf) -> StrictFile<T> {
        StrictFile { path, loaded: Mutex::new(None) }
    }

    /// Loads the file, unless this version of it has been loaded before. A failure is not kept.
    pub(crate) fn current(&self, load: impl FnOnce(&Path) -> Result<T, String>) -> Result<Arc<T>, String> {
        let stamp = stamp(&self.path);
        let mut loaded = self.loaded.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((known, value)) = &*loaded
            && Some(known) == stamp.as_ref()
        {
            return Ok(value.clone());
        }

        let value = Arc::new(load(&self.path)?);
        *loaded = stamp.map(|stamp| (stamp, value.clone()));
        Ok(value)
    }
}

/// Returns a stamp for each path, or `None` where `stat` fails.
pub(crate) fn stamps(paths: &[PathBuf]) -> Vec<Option<Stamp>> {
    paths.iter().map(|path| stamp(path)).collect()
}

fn stamp(path: &Path) -> Option<Stamp> {
    let nanos = |seconds: i64, nanos: i64| i128::from(seconds) * 1_000_000_000 + i128::from(nanos);
    let file = fs::metadata(path).ok()?;
    Some(Stamp {
        inode: file.ino(),
        len: file.len(),
        mtime_nanos: nanos(file.mtime(), file.mtime_nsec()),
        ctime_nanos: nanos(file.ctime(), file.ctime_nsec()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_reload_is_repeated_without_another_change() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let cache = FileCache::load(vec![file.path().into()], None, || Ok("old")).unwrap();
        fs::write(&file, "renewed").unwrap();
        assert_eq!(*cache.current(|| Err("too many open files".into())), "old");

        *cache.state.lock().unwrap().retry_at.as_mut().unwrap() -= RETRY_PAUSE;
        assert_eq!(*cache.current(|| Ok("new")), "new");
        assert_eq!(*cache.current(|| Ok("read without a reason")), "new");
    }

    #[test]
    fn a_strict_file_keeps_neither_its_old_version_nor_a_failure() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let list = StrictFile::new(file.path().into());
        assert_eq!(list.current(|_| Ok("old")), Ok("old".into()));
        assert_eq!(list.current(|_| Ok("read without a reason")), Ok("old".into()));

        fs::write(&file, "longer").unwrap();
        assert!(list.current(|_| Err("too many open files".into())).is_err());
        assert_eq!(list.current(|_| Ok("new")), Ok("new".into()));
    }
}
