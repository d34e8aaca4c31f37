//! A disk whose syncs do nothing, for `--unsafe-no-fsync`. Written data survives a crash of the process, but not a crash
//! of the host.

use crate::{Disk, File, LockKind, OpenMode, Space};
use std::{io, path::Path, sync::Arc};

#[derive(Debug)]
pub struct UnsyncedDisk(pub Arc<dyn Disk>);

#[derive(Debug)]
struct UnsyncedFile(Arc<dyn File>);

impl Disk for UnsyncedDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        Ok(Arc::new(UnsyncedFile(self.0.open(path, mode)?)))
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        Ok(())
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

    fn space(&self, path: &Path) -> Option<Space> {
        self.0.space(path)
    }

    fn copy_access(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.0.copy_access(from, to)
    }
}

impl File for UnsyncedFile {
    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn gains_from_zeroing(&self) -> bool {
        false
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.0.read_at(buf, offset)
    }

    fn read_cached_at(&self, buf: &mut [u8], offset: u64) -> bool {
        self.0.read_cached_at(buf, offset)
    }

    fn is_cached(&self, offset: u64) -> Option<bool> {
        self.0.is_cached(offset)
    }

    fn read_device_at(&self, buf: &mut [u8], offset: u64) -> io::Result<Option<usize>> {
        self.0.read_device_at(buf, offset)
    }

    fn write_at(&self, buf: &[u8], offset: u64) -> io::Result<()> {
        self.0.write_at(buf, offset)
    }

    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.0.allocate(len)
    }

    fn is_used_elsewhere(&self) -> bool {
        self.0.is_used_elsewhere()
    }

    fn prefetch(&self, offset: u64, len: u64) {
        self.0.prefetch(offset, len)
    }

    fn uncache(&self) -> io::Result<()> {
        self.0.uncache()
    }

    fn uncache_range(&self, offset: u64, len: u64) {
        self.0.uncache_range(offset, len)
    }

    fn identity(&self) -> Option<(u64, u64)> {
        self.0.identity()
    }

    fn try_lock(&self, kind: LockKind) -> io::Result<bool> {
        self.0.try_lock(kind)
    }
}
