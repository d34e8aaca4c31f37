//! Verifies a database file first, and opens it for writing later, perhaps after a rename, without scanning it a second time.

use super::{Store, checked_meta};
use crate::{
    Error, Options, ReadTx, Result,
    commit::Commit,
    file::PagedFile,
    scan::{RowVisitor, Scanned, scan},
};
use disk::{Disk, File, OpenMode};
use std::{path::Path, sync::Arc};

/// A database file whose pages have been verified. It is held open, so that no other file can get its inode number, but
/// it is not locked.
#[derive(Debug)]
pub struct Verified {
    read_tx: ReadTx,
    scanned: Scanned,
}

impl Verified {
    /// Verifies the file and passes the rows of `bucket` to `row`, as [`Store::open_reading`] does, but without writing
    /// to the file.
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

    /// Opens the verified file for writing, like [`Store::open`], but without scanning its pages again. Fails if `path`
    /// names another file, or if the file has had a commit since it was verified.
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
