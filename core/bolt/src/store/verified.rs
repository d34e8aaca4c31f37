//! A file that is scanned now, and opened for writing later, perhaps under another name. That saves a second scan.

use super::{Store, checked_meta};
use crate::{
    Error, Options, ReadTx, Result,
    commit::Commit,
    file::PagedFile,
    scan::{RowVisitor, Scanned, scan},
};
use disk::{Disk, File, OpenMode};
use std::{path::Path, sync::Arc};

/// Holds the file open, so that no other file can get its identity. It takes no lock.
#[derive(Debug)]
pub struct Verified {
    read_tx: ReadTx,
    scanned: Scanned,
}

impl Verified {
    /// Makes the checks of [`Store::open_reading`], and changes nothing.
    pub fn scan(
        disk: &dyn Disk,
        path: &Path,
        cache_bytes: usize,
        bucket: &[u8],
        row: &mut dyn FnMut(&[u8], &[u8]),
    ) -> Result<Verified> {
        let file = disk.open(path, OpenMode::Read)?;
        let (meta, _) = checked_meta(&*file)?;
        let file = Arc::new(PagedFile::new(file, meta.page_size, cache_bytes));

        let scanned = scan(&file, &meta, Some(RowVisitor { bucket, row }))?;
        Ok(Verified { read_tx: ReadTx { commit: Arc::new(Commit::load(file, meta, None, None)?) }, scanned })
    }

    pub fn reader(&self) -> ReadTx {
        self.read_tx.clone()
    }

    /// True if `path` is known to name the scanned file.
    pub fn is_at(&self, disk: &dyn Disk, path: &Path) -> bool {
        disk.open(path, OpenMode::Read).is_ok_and(|file| self.is_of(&*file))
    }

    fn is_of(&self, file: &dyn File) -> bool {
        file.identity().is_some_and(|identity| Some(identity) == self.read_tx.commit.file.file.identity())
    }

    /// Like [`Store::open`]. Fails unless `path` names the scanned file, without a commit since.
    pub fn open(self, disk: Arc<dyn Disk>, path: &Path, options: Options) -> Result<Store> {
        Store::open_with(disk, path, options, |file, meta| {
            let is_unchanged = self.is_of(&*file.file) && meta.txid == self.read_tx.commit.meta.txid;
            if !is_unchanged {
                return Err(Error::Invalid("the file has changed since it was verified".into()));
            }
            Ok(self.scanned)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use disk::sim::SimDisk;

    #[test]
    fn a_scan_serves_only_its_own_file() {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::new());
        let [first, twin, renamed] = ["first", "twin", "renamed"].map(Path::new);
        for path in [first, twin] {
            Store::open(disk.clone(), path, Options::default()).unwrap();
        }
        let scan = |path| Verified::scan(&*disk, path, 1 << 20, b"key", &mut |_, _| {}).unwrap();
        let [for_twin, for_renamed, outdated] = [first; 3].map(scan);
        disk.rename(first, renamed).unwrap();

        assert!(!for_twin.is_at(&*disk, twin) && for_renamed.is_at(&*disk, renamed));
        assert!(for_twin.open(disk.clone(), twin, Options::default()).is_err());
        for_renamed.open(disk.clone(), renamed, Options::default()).unwrap().repeat_commit().unwrap();
        assert!(outdated.open(disk.clone(), renamed, Options::default()).is_err());
    }
}
