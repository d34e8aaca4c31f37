//! Keeps log segments readable while a snapshot is saved. A large snapshot takes longer than a busy member keeps its log.
//!
//! An open file outlives its name, and occupies the member's disk until it is closed.

use std::{
    collections::BTreeMap,
    io::{self, ErrorKind},
    path::{Path, PathBuf},
    sync::Arc,
};

use disk::{Disk, File, OpenMode};

/// Nothing is held on a disk with fewer free bytes than this, which the member may need.
const FREE_BYTES_MIN: u64 = 1 << 30;
/// The snapshot's last entry is in one of this many newest segments at its start.
const SEGMENTS_AT_START: usize = 2;

/// A read-only view of a log directory, with the segments that were purged since [`Held::update`] has seen them.
#[derive(Debug)]
pub struct Held {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    files: BTreeMap<String, Arc<dyn File>>,
}

impl Held {
    pub fn new(disk: Arc<dyn Disk>, dir: PathBuf) -> Held {
        Held { disk, dir, files: BTreeMap::new() }
    }

    /// Opens the new segments, and skips any that cannot be opened.
    pub fn update(&mut self) {
        if self.disk.space(&self.dir).is_some_and(|space| space.free_bytes < FREE_BYTES_MIN) {
            self.files.clear();
            return;
        }

        let names = wal::segment_names(&*self.disk, &self.dir).unwrap_or_default();
        let first = match self.files.last_key_value() {
            Some((last, _)) => names.partition_point(|name| name <= last),
            None => names.len().saturating_sub(SEGMENTS_AT_START),
        };
        for name in &names[first..] {
            let file = self.disk.open(&self.dir.join(name), OpenMode::Read);
            self.files.extend(file.map(|file| (name.clone(), file)));
        }
    }
}

impl Disk for Held {
    fn open(&self, path: &Path, _mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let held = path.file_name().and_then(|name| self.files.get(name.to_str()?));
        held.map_or_else(|| self.disk.open(path, OpenMode::Read), |file| Ok(file.clone()))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut names = self.disk.list(dir)?;
        names.extend(self.files.keys().cloned());
        names.sort();
        names.dedup();
        Ok(names)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.disk.exists(path)
    }

    fn create_dir_all(&self, _path: &Path) -> io::Result<()> {
        Err(ErrorKind::ReadOnlyFilesystem.into())
    }

    fn rename(&self, _from: &Path, _to: &Path) -> io::Result<()> {
        Err(ErrorKind::ReadOnlyFilesystem.into())
    }

    fn remove_file(&self, _path: &Path) -> io::Result<()> {
        Err(ErrorKind::ReadOnlyFilesystem.into())
    }

    fn remove_dir_all(&self, _path: &Path) -> io::Result<()> {
        Err(ErrorKind::ReadOnlyFilesystem.into())
    }

    fn sync_dir(&self, _dir: &Path) -> io::Result<()> {
        Err(ErrorKind::ReadOnlyFilesystem.into())
    }
}
