//! Wraps the real disk with the failpoints of defragmentation and of receiving a snapshot.

use super::points::{pass, return_value};
use ::disk::{Disk, File, OpenMode, RealDisk};
use std::{
    io::{self, ErrorKind},
    path::Path,
    sync::Arc,
};

pub fn disk() -> Arc<dyn Disk> {
    Arc::new(FailpointDisk)
}

/// Syncs the directory into which a received database was renamed.
pub fn sync_snap_dir(dir: &Path) -> io::Result<()> {
    pass("snapDBRenameBeforeDirSync");
    match return_value("snapDBDirSyncError") {
        Some(reason) => Err(io::Error::other(reason)),
        None => RealDisk.sync_dir(dir),
    }
}

#[derive(Debug)]
struct FailpointDisk;

fn is_defragment_file(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "defrag")
}

impl Disk for FailpointDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        if is_defragment_file(path) && mode == OpenMode::Truncate {
            if return_value("defragOpenFileError").is_some() {
                return Err(ErrorKind::StorageFull.into());
            }
            if let Some(reason) = return_value("defragdbFail") {
                return Err(io::Error::other(reason));
            }
            pass("defragBeforeCopy");
        }
        RealDisk.open(path, mode)
    }

    fn space(&self, path: &Path) -> Option<::disk::Space> {
        RealDisk.space(path)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        RealDisk.create_dir_all(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        RealDisk.list(dir)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        RealDisk.exists(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        if is_defragment_file(from) {
            pass("defragBeforeRename");
        }
        RealDisk.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove_dir_all(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        RealDisk.sync_dir(dir)
    }
}
