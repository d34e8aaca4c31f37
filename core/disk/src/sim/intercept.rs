//! A simulated disk on which a test decides what opening a file does.

use super::SimDisk;
use crate::{Disk, File, OpenMode};
use std::{fmt, io, path::Path, sync::Arc};

struct Intercepted<F>(SimDisk, F);

impl SimDisk {
    /// Returns a view of this disk that opens its files with `open`.
    pub fn opening_with<F>(&self, open: F) -> impl Disk + use<F>
    where
        F: Fn(&SimDisk, &Path, OpenMode) -> io::Result<Arc<dyn File>> + Send + Sync + 'static,
    {
        Intercepted(self.clone(), open)
    }
}

impl<F> fmt::Debug for Intercepted<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl<F> Disk for Intercepted<F>
where
    F: Fn(&SimDisk, &Path, OpenMode) -> io::Result<Arc<dyn File>> + Send + Sync + 'static,
{
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        self.1(&self.0, path, mode)
    }

    fn space(&self, path: &Path) -> Option<crate::Space> {
        self.0.space(path)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.0.create_dir_all(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.0.list(dir)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.0.exists(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.0.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.0.remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.0.remove_dir_all(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.0.sync_dir(dir)
    }
}
