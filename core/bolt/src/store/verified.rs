//! Verifies a database file first, and later opens it or a copy of it for writing, without a second scan.

use super::{Store, checked_meta};
use crate::{
    Error, Options, ReadTx, Result,
    commit::Commit,
    file::PagedFile,
    scan::{RowVisitor, Scanned, scan},
};
use disk::{Appender, Disk, File, OpenMode, PIECE_BYTES};
use std::{path::Path, sync::Arc};

/// A database file whose pages have been verified. It is held open, so that no other file can get its inode number, but
/// [`Verified::scan`] does not lock it.
#[derive(Debug)]
pub struct Verified {
    read_tx: ReadTx,
    scanned: Scanned,
}

impl Store {
    /// Ends the writing. A store knows all that a scan of its file would find.
    pub fn into_verified(mut self) -> Verified {
        self.unblock();
        let inventory = self.commit.inventory.clone().expect("a store has scanned its file");
        let scanned = Scanned {
            free: self.free,
            freelist: self.freelist,
            unchecked_pages: inventory.unchecked_pages,
            heads: inventory.heads,
            places: None,
        };
        Verified { read_tx: ReadTx { commit: self.commit }, scanned }
    }
}

impl Verified {
    /// Verifies the file and passes the rows of `bucket` to `row`, as [`Store::open_reading`] does, but without writing
    /// to the file.
    pub fn scan(
        disk: &dyn Disk,
        path: &Path,
        options: &Options,
        bucket: &[u8],
        row: &mut dyn FnMut(&[u8], &[u8]),
    ) -> Result<Verified> {
        let file = disk.open(path, OpenMode::Read)?;
        let (meta, _) = checked_meta(&*file)?;
        let file = Arc::new(PagedFile::new(file, meta.page_size, options.cache_bytes));

        let scanned = scan(&file, &meta, Some(RowVisitor { bucket, row, options }))?;
        let commit = Commit::load(file, meta, Some(scanned.inventory()), None)?;
        Ok(Verified { read_tx: ReadTx { commit: Arc::new(commit) }, scanned })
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
        Store::open_with(disk, path, options, |file, meta, _| {
            let is_unchanged = self.is_of(&*file.file) && *meta == self.read_tx.commit.meta;
            if is_unchanged { Ok(self.scanned) } else { Err(changed()) }
        })
    }

    /// Writes the database to a new file at `path`, syncs it, and opens it for writing. Each page is verified again on its
    /// way. `on_progress` gets the bytes that are written, and their total.
    pub fn copy(
        self,
        disk: Arc<dyn Disk>,
        path: &Path,
        options: Options,
        on_progress: &mut dyn FnMut(u64, u64),
    ) -> Result<Store> {
        let Commit { file: source, meta, .. } = &*self.read_tx.commit;
        let check_unchanged = || match checked_meta(&*source.file) {
            Ok((found, _)) if found == *meta => Ok(()),
            Err(error @ Error::Io(_)) => Err(error),
            _ => Err(changed()),
        };

        // Nothing keeps a program such as `cp` from overwriting the source. It begins with the meta pages.
        check_unchanged()?;
        let copy = disk.open(path, OpenMode::Truncate)?;
        let mut appender = Appender::new(&*copy);
        let mut image = self.read_tx.image();
        while image.remaining() > 0 {
            on_progress(appender.append(&image.read(PIECE_BYTES as usize)?)?, meta.bytes());
        }
        check_unchanged()?;
        copy.sync_data()?;

        Store::open_with(disk, path, options, |_, _, _| Ok(self.scanned))
    }
}

fn changed() -> Error {
    Error::Invalid("the file has changed since it was verified".into())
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
        let scan = |path| Verified::scan(&*disk, path, &Options::default(), b"key", &mut |_, _| {}).unwrap();
        let [for_twin, for_renamed, outdated] = [first; 3].map(scan);
        disk.rename(first, renamed).unwrap();

        assert!(!for_twin.is_at(&*disk, twin) && for_renamed.is_at(&*disk, renamed));
        assert!(for_twin.open(disk.clone(), twin, Options::default()).is_err());
        for_renamed.open(disk.clone(), renamed, Options::default()).unwrap().repeat_commit().unwrap();
        assert!(outdated.open(disk.clone(), renamed, Options::default()).is_err());
    }

    #[test]
    fn a_copy_takes_commits_and_an_overwritten_source_is_refused() {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::new());
        let [source, target] = ["source", "target"].map(Path::new);
        let rewrite = |store: &mut Store, byte: u8| {
            let mut tx = store.begin();
            tx.create_bucket_if_missing(b"key").unwrap();
            (byte..100).for_each(|key| tx.put(b"key", &[key], &[byte; 3000]).unwrap());
            tx.commit().unwrap();
        };
        let copy = |file: Verified| file.copy(disk.clone(), target, Options::default(), &mut |_, _| {});
        let scan = || Verified::scan(&*disk, source, &Options::default(), b"key", &mut |_, _| {}).unwrap();

        let mut store = Store::open(disk.clone(), source, Options::default()).unwrap();
        rewrite(&mut store, 0);
        let outdated = scan();
        rewrite(&mut store, 50);
        assert!(copy(outdated).is_err_and(|error| error.to_string().contains("has changed")));

        for file in [scan(), store.into_verified()] {
            let mut store = copy(file).unwrap();
            rewrite(&mut store, 70);
            rewrite(&mut store, 90);
            let first_byte = |key: u8| store.reader().get(b"key", &[key]).unwrap().unwrap()[0];
            assert_eq!([0, 60, 80, 99].map(first_byte), [0, 50, 70, 90]);
            assert_eq!(store.reader().check().unwrap(), [""; 0]);
        }
    }
}
