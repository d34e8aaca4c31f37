//! Caches a value that is loaded from files, and reloads it when one of them, or an identity's edition, changes.

use crate::secret::{Edition, Identity};
use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::PathBuf,
    sync::{Arc, Mutex, PoisonError},
};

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
        let state = Mutex::new(State { stamps, edition, value: Arc::new(load()?) });
        Ok(FileCache { paths, identity, state })
    }

    /// Returns the value, reloaded if a file has changed. Keeps the previous value if loading fails, for example
    /// because a certificate has been replaced but its key not yet.
    pub(crate) fn current(&self, load: impl FnOnce() -> Result<T, String>) -> Arc<T> {
        let stamps = stamps(&self.paths);
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let has_new_files = state.stamps != stamps;
        let edition = self.identity.as_deref().map(Identity::edition);

        if has_new_files || state.edition != edition {
            // Record the stamps even if loading fails, so that not every handshake reads the same files and warns.
            state.stamps = stamps;
            state.edition = edition;
            match load() {
                Ok(value) => {
                    state.value = Arc::new(value);
                    if has_new_files {
                        log::info!("loaded changed certificates");
                    }
                }
                Err(error) => {
                    log::warn!(error = error; "failed to load changed certificates; keeping the previous ones");
                }
            }
        }

        state.value.clone()
    }
}

/// Returns a stamp for each path, or `None` where `stat` fails.
pub(crate) fn stamps(paths: &[PathBuf]) -> Vec<Option<Stamp>> {
    let nanos = |seconds: i64, nanos: i64| i128::from(seconds) * 1_000_000_000 + i128::from(nanos);
    let stamp = |path: &PathBuf| {
        let file = fs::metadata(path).ok()?;
        Some(Stamp {
            inode: file.ino(),
            len: file.len(),
            mtime_nanos: nanos(file.mtime(), file.mtime_nsec()),
            ctime_nanos: nanos(file.ctime(), file.ctime_nsec()),
        })
    };
    paths.iter().map(stamp).collect()
}
