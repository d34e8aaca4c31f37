//! What was made from files, made anew when one of them changes. It never gives up what it has for files that cannot be
//! used.

use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::PathBuf,
    sync::{Arc, Mutex, PoisonError},
};

/// What tells whether a file is still the same: inode, length, and the times of change in nanoseconds.
pub(crate) type Stamp = Option<(u64, u64, i128, i128)>;

#[derive(Debug)]
pub(crate) struct Files<T> {
    paths: Vec<PathBuf>,
    state: Mutex<State<T>>,
}

#[derive(Debug)]
struct State<T> {
    stamps: Vec<Stamp>,
    value: Arc<T>,
}

impl<T> Files<T> {
    /// # Errors
    /// Those of `load`.
    pub(crate) fn load(
        paths: Vec<PathBuf>,
        load: impl FnOnce() -> Result<T, String>,
    ) -> Result<Files<T>, String> {
        // Before they are read: a change in between is seen at the next look.
        let stamps = stamps(&paths);
        let state = Mutex::new(State { stamps, value: Arc::new(load()?) });
        Ok(Files { paths, state })
    }

    /// What the files say now. If they say nothing that can be used, perhaps since only one of a pair is new, what they
    /// said before.
    pub(crate) fn current(&self, load: impl FnOnce() -> Result<T, String>) -> Arc<T> {
        let stamps = stamps(&self.paths);
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if state.stamps != stamps {
            state.stamps = stamps;
            match load() {
                Ok(value) => {
                    state.value = Arc::new(value);
                    log::info!("loaded changed certificates");
                }
                Err(error) => {
                    log::warn!(error = error; "failed to load changed certificates; going on with those from before");
                }
            }
        }
        state.value.clone()
    }
}

pub(crate) fn stamps(paths: &[PathBuf]) -> Vec<Stamp> {
    let nanos = |seconds: i64, nanos: i64| i128::from(seconds) * 1_000_000_000 + i128::from(nanos);
    let stamp = |path: &PathBuf| {
        let file = fs::metadata(path).ok()?;
        let (modified, changed) =
            (nanos(file.mtime(), file.mtime_nsec()), nanos(file.ctime(), file.ctime_nsec()));
        Some((file.ino(), file.len(), modified, changed))
    };
    paths.iter().map(stamp).collect()
}
