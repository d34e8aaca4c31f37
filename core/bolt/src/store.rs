//! The open file: opening, committing, and deciding which pages may be reused.
//!
//! A page is never overwritten while the store or a reader holds a commit that
//! reaches it. After a failed commit the store refuses further commits, because the state on disk is unknown until the
//! file is reopened.

pub mod defragment;
pub mod verified;
pub mod write;

use crate::{
    Error, Options, ReadTx, Result,
    commit::Commit,
    file::PagedFile,
    flaw::Flaw,
    freelist::{Extent, FreePages},
    meta::{META_BYTES, Meta, NO_FREELIST},
    page::{Encoder, FREELIST_FLAG, Header, PAGE_SIZES, Page},
    placement::Placement,
    places::Places,
    scan::{RowVisitor, Scanned, scan},
};
use disk::{Disk, File, LockKind, Lost, OpenMode};
use std::{
    path::{Path, PathBuf},
    sync::{
        Arc, Weak,
        atomic::{Ordering, fence},
    },
};

/// Extra bytes added whenever the file grows, as bbolt does for etcd.
const GROWTH_BYTES: u64 = 16 << 20;
/// A file with a higher transaction ID is rejected as invalid.
const TXID_MAX: u64 = 1 << 63;
/// Pages of a file that was just created: two metas, an empty freelist, an empty leaf.
const CREATED_PAGES: u64 = 4;

/// The writing side of an open file. One owner; readers are taken with [`Store::reader`] and may move to other threads.
#[derive(Debug)]
pub struct Store {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    options: Options,
    /// The last commit.
    commit: Arc<Commit>,
    /// Former commits that a reader may still hold.
    former: Vec<Weak<Commit>>,
    free: FreePages,
    /// The pages of a freelist that was stored in the file when it was opened. The first commit frees them.
    freelist: Option<Extent>,
    file_bytes: u64,
    /// Set during a commit, and left set if the commit fails.
    failed: bool,
}

impl Store {
    /// Opens or creates `path`. Takes `flock(LOCK_EX)` on it; `Err(Locked)` when another process holds it.
    /// Free pages are found by walking the tree.
    pub fn open(disk: Arc<dyn Disk>, path: &Path, options: Options) -> Result<Store> {
        Store::open_with(disk, path, options, |file, meta, _| scan(file, meta, None))
    }

    /// Like [`Store::open`], and also passes every key and value of `bucket` to `row`, in key order. This saves the
    /// caller a second pass over the file.
    pub fn open_reading(
        disk: Arc<dyn Disk>,
        path: &Path,
        options: Options,
        bucket: &[u8],
        row: &mut dyn FnMut(&[u8], &[u8]),
    ) -> Result<Store> {
        Store::open_with(disk, path, options, |file, meta, options| {
            scan(file, meta, Some(RowVisitor { bucket, row, options }))
        })
    }

    fn open_with(
        disk: Arc<dyn Disk>,
        path: &Path,
        options: Options,
        scan: impl FnOnce(&PagedFile, &Meta, &Options) -> Result<Scanned>,
    ) -> Result<Store> {
        if !options.page_size.is_power_of_two() || !PAGE_SIZES.contains(&options.page_size) {
            return Err(Error::Invalid(format!("page size {}", options.page_size)));
        }

        let file = disk.open(path, OpenMode::Create)?;
        if !file.try_lock(LockKind::Flock)? {
            return Err(Error::Locked(path.display().to_string()));
        }

        if is_unfinished(&*file, options.page_size)? {
            file.write_at(&created(options.page_size), 0)?;
        }
        let (meta, file_bytes) = checked_meta(&*file)?;

        // Rewrite and sync the meta pages: an earlier process may have left its last meta page unsynced, or have failed to
        // sync it. After a power loss, the file would then open at the commit before, whose pages our next commit may have
        // overwritten.
        if !options.no_sync {
            // In a newly created file, rewrite all pages: they were written together with the meta pages, so they may be
            // unsynced too.
            let pages = if meta.high_water == CREATED_PAGES { CREATED_PAGES } else { 2 };
            disk::rewrite(&*file, 0..pages * meta.page_size as u64)?;
            file.sync_data()?;
            disk.sync_dir(parent(path))?;
        }

        let mut file = PagedFile::new(file, meta.page_size, options.cache_bytes);
        let scanned = scan(&file, &meta, &options)?;
        let inventory = scanned.inventory();
        let Scanned { free, freelist, heads, places, .. } = scanned;
        file.places = places.unwrap_or_else(|| Places::new(options.places_bytes));
        file.places.on_commit(&heads, []);
        let commit = Arc::new(Commit::load(Arc::new(file), meta, Some(inventory), None)?);

        Ok(Store {
            disk,
            path: path.to_owned(),
            options,
            commit,
            former: Vec::new(),
            free,
            freelist,
            file_bytes,
            failed: false,
        })
    }

    /// Opens the last committed state read-only, ignoring any bytes after the last page. Fails with `Locked` while a
    /// process has the file open for writing. A shared lock is held as long as a reader exists.
    pub fn read(disk: &dyn Disk, path: &Path, cache_bytes: usize) -> Result<ReadTx> {
        let file = disk.open(path, OpenMode::Read)?;
        if !file.try_lock(LockKind::SharedFlock)? {
            return Err(Error::Locked(path.display().to_string()));
        }
        let (meta, _) = checked_meta(&*file)?;
        let file = Arc::new(PagedFile::new(file, meta.page_size, cache_bytes));
        Ok(ReadTx { commit: Arc::new(Commit::load(file, meta, None, None)?) })
    }

    /// A reader of the last commit.
    pub fn reader(&self) -> ReadTx {
        ReadTx { commit: self.commit.clone() }
    }

    /// Fails if the open database file has been deleted, moved or replaced at its path.
    pub fn check_file(&self) -> std::result::Result<(), Lost> {
        disk::lost::check(&*self.disk, &self.path, &*self.commit.file.file)
    }

    /// Commits the current tree once more, so that both meta pages point to it. If one meta page gets corrupt, the file is
    /// opened with the other, which would otherwise lose the last commit. Call this after committing changes that are not
    /// in the WAL, and so cannot be replayed.
    pub fn repeat_commit(&mut self) -> Result<()> {
        let meta = self.commit.meta;
        self.attempt(|store| store.write(meta.root, meta.high_water, Vec::new(), Vec::new(), 0))
    }

    /// Makes freed pages reusable once the last reader that could reach them has been dropped.
    fn unblock(&mut self) {
        let open = self.open_txids();
        self.free.unblock(&open);
    }

    fn last_commit(&self) -> &Arc<Commit> {
        &self.commit
    }

    /// The transaction IDs of all commits that can still be read, ascending. The last is that of the current commit.
    pub fn open_txids(&mut self) -> Vec<u64> {
        self.former.retain(|commit| commit.strong_count() > 0);
        // Another thread may have read a commit's pages just before dropping the commit. The fence orders those reads
        // before our later writes to the pages.
        fence(Ordering::Acquire);
        let mut open: Vec<u64> =
            self.former.iter().filter_map(Weak::upgrade).map(|commit| commit.meta.txid).collect();
        open.push(self.commit.meta.txid);
        open
    }

    fn placement<'a>(&'a mut self, open: &'a [u64]) -> Placement<'a> {
        let meta = self.commit.meta;
        Placement {
            free: &mut self.free,
            high_water: meta.high_water,
            txid: meta.txid + 1,
            open,
            pages: Vec::new(),
        }
    }

    /// Runs `step`. If it fails, the store refuses all further writes.
    fn attempt(&mut self, step: impl FnOnce(&mut Store) -> Result<()>) -> Result<()> {
        if self.failed {
            return Err(Error::Invalid("an earlier commit failed".into()));
        }
        self.failed = true;
        step(self)?;
        self.failed = false;
        Ok(())
    }

    /// Commits encoded pages. Crash safety depends on the order: pages, sync, meta, sync.
    fn write(
        &mut self,
        root: u64,
        high_water: u64,
        mut pages: Vec<(u64, Page)>,
        mut freed: Vec<Extent>,
        freed_unchecked: u64,
    ) -> Result<()> {
        let base = self.commit.clone();
        let file = &base.file;
        freed.extend(self.freelist.take());
        let txid = base.meta.txid + 1;
        let meta = Meta { root, freelist: NO_FREELIST, high_water, txid, ..base.meta };

        let needed = (high_water + 1) * meta.page_size as u64;
        if needed > self.file_bytes {
            file.file.set_len(needed + GROWTH_BYTES)?;
            self.file_bytes = needed + GROWTH_BYTES;
        }

        pages.sort_unstable_by_key(|(id, _)| *id);
        let mut inventory = base.inventory.clone().expect("a store has scanned its file");
        let mut end = 0;
        for (id, page) in &pages {
            assert!(*id >= end, "the written pages are disjoint");
            end = id + page.bytes().len().div_ceil(meta.page_size) as u64;
            assert!(
                !(*id..end).any(|id| inventory.heads.contains(id)),
                "no written page belongs to the base commit"
            );
        }

        file.write_pages(&pages)?;
        self.sync(file)?;
        file.write_at(&meta.encode(meta.slot()), meta.slot())?;
        self.sync(file)?;

        for extent in &freed {
            inventory.heads.remove(extent.start);
        }
        for (id, page) in &pages {
            inventory.heads.insert(*id);
            file.cache.insert_written(*id, page);
        }
        file.places.on_commit(&inventory.heads, freed.iter().map(|extent| extent.start));
        let freed_pages: u64 = freed.iter().map(|extent| extent.len).sum();
        inventory.free_pages = self.free.count() + freed_pages;
        inventory.held_pages = self.free.blocked_count() + freed_pages;
        inventory.unchecked_pages = inventory.unchecked_pages.saturating_sub(freed_unchecked);

        let next = Commit::load(file.clone(), meta, Some(inventory), Some(&base))?;
        self.former.push(Arc::downgrade(&base));
        self.commit = Arc::new(next);

        // Only readers should delay the reuse of the pages that this commit freed. So drop our own reference to the
        // previous commit, and leave the new commit out of `open`, the list of commits that may still see those pages.
        drop(base);
        let mut open = self.open_txids();
        open.pop();
        self.free.release(freed, txid, &open);
        Ok(())
    }

    /// Preallocates the file to `bytes`. On a real disk, fails if that would take more than half of the free space.
    fn reserve(&mut self, bytes: u64) -> Result<()> {
        if bytes > self.file_bytes {
            self.commit.file.file.allocate(bytes)?;
            self.file_bytes = bytes;
        }
        Ok(())
    }

    fn sync(&self, file: &PagedFile) -> Result<()> {
        if self.options.no_sync {
            return Ok(());
        }
        Ok(file.file.sync_data()?)
    }

    /// Switches to the file of `other`, which has the same contents.
    fn replace(&mut self, other: Store) {
        let Store { commit, former, free, freelist, file_bytes, .. } = other;
        self.commit = commit;
        self.former = former;
        self.free = free;
        self.freelist = freelist;
        self.file_bytes = file_bytes;
    }
}

/// The directory that holds `path`.
fn parent(path: &Path) -> &Path {
    match path.parent() {
        Some(dir) if !dir.is_empty() => dir,
        _ => Path::new("."),
    }
}

/// The contents of a new, empty database file.
fn created(page_size: usize) -> Vec<u8> {
    let meta = Meta { page_size, root: 3, sequence: 0, freelist: 2, high_water: CREATED_PAGES, txid: 0 };
    let mut bytes = meta.encode(0);
    bytes.extend(Meta { txid: 1, ..meta }.encode(1));
    Header { id: 2, flags: FREELIST_FLAG, count: 0, overflow: 0 }.encode(&mut bytes);
    bytes.resize(3 * page_size, 0);
    bytes.extend(Encoder::page(3, true, 0, 1, page_size, 0).finish(|_| {}));
    bytes
}

/// Whether the file is empty or its creation was interrupted. An interrupted creation leaves the contents of an empty
/// database, except that some bytes are zero or missing. A file with data never matches, because the first commit makes the
/// file longer.
fn is_unfinished(file: &dyn File, page_size: usize) -> Result<bool> {
    let created = created(page_size);
    if file.len()? > created.len() as u64 {
        return Ok(false);
    }

    let mut bytes = vec![0; created.len()];
    let read = file.read_at(&mut bytes, 0)?;
    let torn = bytes.iter().zip(&created).all(|(byte, wanted)| *byte == 0 || byte == wanted);
    Ok(torn && (read < created.len() || bytes != created))
}

/// Returns the newest valid meta page and the file's length. Fails if the file is shorter than the meta page says, or if
/// the transaction ID is implausibly high.
fn checked_meta(file: &dyn File) -> Result<(Meta, u64)> {
    let file_bytes = file.len()?;
    let meta = read_meta(file, file_bytes)?;

    let pages = file_bytes / meta.page_size as u64;
    if meta.high_water > pages {
        return Err(Error::Invalid(format!("the file has {pages} of {} pages", meta.high_water)));
    }
    if meta.txid > TXID_MAX {
        return Err(Error::Invalid(format!("transaction number {}", meta.txid)));
    }
    Ok((meta, file_bytes))
}

/// Returns the valid meta page with the higher transaction ID. If the newest meta page is corrupt, the result describes the
/// previous commit, and replaying the WAL repeats the lost one. If a page of the previous commit's tree has already been
/// overwritten, opening the file fails when it verifies the pages.
pub(crate) fn read_meta(file: &dyn File, file_bytes: u64) -> Result<Meta> {
    let at = |offset: u64| -> Result<std::result::Result<Meta, Flaw>> {
        let mut bytes = [0; META_BYTES];
        let read = file.read_at(&mut bytes, offset)?;
        Ok(Meta::decode(&bytes[..read]))
    };

    let first = at(0)?;
    let second = match &first {
        Ok(meta) => at(meta.page_size as u64)?.ok(),
        // The first meta is damaged, so the page size is unknown. Try each possible page size as the offset of the
        // second meta.
        Err(_) => {
            let mut found = None;
            let mut page_size = PAGE_SIZES.start;
            while found.is_none() && page_size < PAGE_SIZES.end && (page_size as u64) < file_bytes {
                found = at(page_size as u64)?.ok().filter(|meta| meta.page_size == page_size);
                page_size *= 2;
            }
            found
        }
    };

    match (first, second) {
        (Ok(first), Some(second)) if second.txid > first.txid => Ok(second),
        (Ok(first), _) => Ok(first),
        (Err(_), Some(second)) => Ok(second),
        (Err(reason), None) => Err(Error::Invalid(reason.to_string())),
    }
}
