//! An in-memory disk that can crash. Start at [`SimDisk`]; [`Crash`] selects what is lost, and [`Fault`] makes calls
//! fail.
//!
//! Every file has *live* bytes, which reads see, and *durable* bytes, as of the last `sync_data`. Directories track
//! their names in the same way, so a synced file whose directory was never synced can be lost, as POSIX allows. Crashes
//! are deterministic for a given seed. All paths start at one root: `a/b` and `/a/b` are the same file.
//!
//! Invariants: live = durable + unsynced changes, in order, unless a sync has failed; a handle opened before a crash
//! only returns errors after it.

mod content;
mod crash;
mod fault;
mod intercept;
mod tree;

use super::*;
use std::{
    ffi::OsString,
    path::PathBuf,
    sync::{Mutex, MutexGuard},
};

pub use crash::{Crash, SECTOR_BYTES};
pub use fault::{Fault, FaultOn};

use content::{Change, Content};
use fault::{Calls, Verdict};
use tree::{FileNode, Tree};

/// Linux's number for an input/output error.
const EIO: i32 = 5;

/// A disk shared by its clones. [`SimDisk::fork`] makes an independent copy.
#[derive(Clone, Debug, Default)]
pub struct SimDisk {
    state: Arc<Mutex<State>>,
}

/// The simulated state of the kernel's page cache. It decides what [`File::is_cached`] returns, for all files and offsets.
#[derive(Clone, Copy, Debug, Default)]
pub enum PageCache {
    #[default]
    Warm,
    Cold,
    /// Simulates a file system that cannot report whether data is cached.
    Opaque,
}

#[derive(Debug, Default)]
struct State {
    tree: Tree,
    calls: Calls,
    /// Incremented by every crash; handles of an earlier epoch are invalid.
    epoch: u64,
    next_handle: u64,
    /// Maximum bytes of blocks in all files together; `None` for no limit.
    capacity: Option<u64>,
    /// Whether removing or replacing an open file fails, as on an SMB share. See [`SimDisk::protect_open_files`].
    protects_open_files: bool,
    /// The states at which a test can simulate a crash: a copy of all files and directories from before each mutating call,
    /// with the number of mutating calls until then. `None` unless [`SimDisk::record_crash_points`] has started recording.
    crash_points: Option<Vec<(u64, Tree)>>,
    crash_points_max: usize,
    page_cache: PageCache,
    /// The offset and length of each read. `None` unless [`SimDisk::reads_of`] is recording.
    reads: Option<Vec<(u64, usize)>>,
}

impl SimDisk {
    pub fn new() -> SimDisk {
        SimDisk::default()
    }

    /// An independent disk in the same state, with no open handle, lock or fault.
    pub fn fork(&self) -> SimDisk {
        SimDisk::from_tree(self.lock().tree.clone())
    }

    fn from_tree(mut tree: Tree) -> SimDisk {
        tree.release_handles();
        SimDisk { state: Arc::new(Mutex::new(State { tree, ..State::default() })) }
    }

    /// Crashes the disk: unsynced changes are lost according to `crash`, open handles become invalid, and locks are
    /// released. Injected faults are cleared, except by [`Crash::Killed`].
    pub fn crash(&self, crash: Crash) {
        let mut state = self.lock();
        state.epoch += 1;
        state.tree.release_handles();
        crash::apply(&mut state.tree, crash);
        if crash != Crash::Killed {
            let count = state.calls.count();
            state.calls = Calls::starting_at(count);
        }
    }

    /// Schedules `fault`, which makes a later disk call fail. Several faults may be pending at once.
    pub fn inject(&self, fault: Fault) {
        self.lock().calls.inject(fault);
    }

    /// Simulates a bad sector: reads of the sector that holds `offset` fail until it is overwritten or truncated away. It
    /// stays bad after a crash.
    pub fn make_unreadable(&self, path: &Path, offset: u64) -> io::Result<()> {
        let mut state = self.lock();
        let inode = state.tree.find(path)?.ok_or(io::ErrorKind::NotFound)?;
        state.tree.file(inode).bad_sectors.push(offset - offset % SECTOR_BYTES as u64);
        Ok(())
    }

    /// Simulates bit rot: changes bytes on the device, while reads through the page cache still return the old ones.
    pub fn rot(&self, path: &Path, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let mut state = self.lock();
        let inode = state.tree.find(path)?.ok_or(io::ErrorKind::NotFound)?;
        state.tree.file(inode).durable.apply(&Change::write(bytes, offset));
        Ok(())
    }

    /// Returns the offset and length of each [`File::prefetch`] of the file at `path`, and clears that list.
    pub fn take_prefetched(&self, path: &Path) -> io::Result<Vec<(u64, u64)>> {
        let mut state = self.lock();
        let inode = state.tree.find(path)?.ok_or(io::ErrorKind::NotFound)?;
        Ok(std::mem::take(&mut state.tree.file(inode).prefetched))
    }

    pub fn set_page_cache(&self, page_cache: PageCache) {
        self.lock().page_cache = page_cache;
    }

    /// The offset and length of each read, in any file, while `work` runs.
    pub fn reads_of(&self, work: impl FnOnce()) -> Vec<(u64, usize)> {
        self.lock().reads = Some(Vec::new());
        work();
        self.lock().reads.take().unwrap_or_default()
    }

    /// Makes the `read_at` calls whose numbers are in `calls` fail with `EIO`; the next call has the number 0. No stored
    /// byte is lost.
    pub fn fail_reads(&self, calls: std::ops::Range<u64>) {
        self.lock().calls.failing_reads = calls;
    }

    /// Forgets every fault that was injected.
    pub fn clear_faults(&self) {
        self.lock().calls.clear();
    }

    /// Lets the next `calls` mutating calls succeed and then fails everything, as if power were lost. Call
    /// [`SimDisk::crash`] afterwards.
    pub fn halt_after(&self, calls: u64) {
        self.inject(Fault {
            on: FaultOn::Change,
            after: calls,
            error: io::ErrorKind::ConnectionAborted,
            lasting: true,
        });
    }

    /// Limits the total bytes of all files, counted in 4 KiB blocks. A block counts if it is preallocated or holds
    /// data; writing only zeroes takes no space. A call that would exceed the limit fails with `StorageFull`.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.lock().capacity = bytes;
    }

    /// Makes the disk refuse, as an SMB share may, to remove or replace an open file, and to remove or rename a directory
    /// that contains one. A failed rename over an open file still unlinks that file.
    pub fn protect_open_files(&self) {
        self.lock().protects_open_files = true;
    }

    /// Number of mutating calls so far: writes, `set_len`, `allocate`, syncs, and directory changes.
    pub fn changes(&self) -> u64 {
        self.lock().calls.count()
    }

    /// Starts recording a copy of the disk before each mutating call, up to `max` copies.
    pub fn record_crash_points(&self, max: usize) {
        let mut state = self.lock();
        state.crash_points = Some(Vec::new());
        state.crash_points_max = max;
    }

    /// Stops [`SimDisk::record_crash_points`], and returns the copies of the disk that were taken before each mutating
    /// call. Each comes with the number of mutating calls made before it was taken.
    pub fn take_crash_points(&self) -> Vec<(u64, SimDisk)> {
        let points = self.lock().crash_points.take().unwrap_or_default();
        points.into_iter().map(|(count, tree)| (count, SimDisk::from_tree(tree))).collect()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no panic while held")
    }
}

impl State {
    /// Runs before each mutating call. Counts the call, saves a copy of the disk if crash points are being recorded, and
    /// fails if an injected fault is due.
    fn change(&mut self, on: FaultOn) -> io::Result<()> {
        if let Some(points) = &mut self.crash_points
            && points.len() < self.crash_points_max
        {
            points.push((self.calls.count(), self.tree.clone()));
        }

        match self.calls.call(on) {
            Verdict::Proceed => Ok(()),
            Verdict::Fail(kind) => Err(kind.into()),
        }
    }

    fn read(&mut self) -> io::Result<()> {
        match self.calls.read() {
            Verdict::Proceed => Ok(()),
            Verdict::Fail(kind) => Err(kind.into()),
        }
    }

    /// Fails if the disk simulates an SMB share ([`SimDisk::protect_open_files`]), and `inode` is an open file or a
    /// directory that contains one.
    fn check_closed(&self, inode: u64) -> io::Result<()> {
        if self.protects_open_files && self.tree.has_open_file(inode) {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        Ok(())
    }

    /// Returns the file behind `handle`. Fails if the handle was opened before a crash.
    fn file(&mut self, handle: &SimFile) -> io::Result<&mut FileNode> {
        if handle.epoch != self.epoch {
            return Err(io::Error::new(io::ErrorKind::ConnectionAborted, "the disk crashed"));
        }
        Ok(self.tree.file(handle.inode))
    }

    /// Applies a change to the file of `handle`. Fails with `StorageFull` if the disk's capacity would be exceeded.
    fn alter(&mut self, handle: &SimFile, change: Change) -> io::Result<()> {
        if !handle.writable {
            return Err(io::ErrorKind::PermissionDenied.into());
        }

        let capacity = self.capacity;
        let used = if capacity.is_some() { self.tree.bytes() } else { 0 };
        let file = self.file(handle)?;
        if capacity.is_some_and(|max| used + file.live.growth(&change) > max) {
            return Err(io::ErrorKind::StorageFull.into());
        }

        file.alter(change);
        Ok(())
    }
}

impl Disk for SimDisk {
    fn space(&self, _: &Path) -> Option<crate::Space> {
        let state = self.lock();
        let total_bytes = state.capacity?;
        Some(crate::Space { free_bytes: total_bytes.saturating_sub(state.tree.bytes()), total_bytes })
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let mut state = self.lock();
        let found = state.tree.find(path)?;
        let inode = match (found, mode) {
            (None, OpenMode::Read | OpenMode::ReadWrite) => return Err(io::ErrorKind::NotFound.into()),
            (None, OpenMode::Create | OpenMode::Truncate) => {
                let entry = state.tree.parent_of(path)?;
                state.change(FaultOn::Name)?;
                state.tree.create_file(entry)
            }
            (Some(inode), _) => inode,
        };
        if state.tree.is_dir(inode) {
            return Err(io::ErrorKind::IsADirectory.into());
        }

        if mode == OpenMode::Truncate && state.tree.file(inode).live.len() > 0 {
            state.change(FaultOn::Write)?;
            state.tree.file(inode).bad_sectors.clear();
            state.tree.file(inode).alter(Change::SetLen(0));
        }

        state.next_handle += 1;
        state.tree.file(inode).handles += 1;
        let file = SimFile {
            disk: self.clone(),
            inode,
            handle: state.next_handle,
            epoch: state.epoch,
            writable: mode != OpenMode::Read,
        };
        Ok(Arc::new(file))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        let mut state = self.lock();
        let mut partial = PathBuf::new();
        for part in path.components() {
            partial.push(part);
            match state.tree.find(&partial)? {
                Some(inode) if state.tree.is_dir(inode) => {}
                Some(_) => return Err(io::ErrorKind::NotADirectory.into()),
                None => {
                    let entry = state.tree.parent_of(&partial)?;
                    state.change(FaultOn::Name)?;
                    state.tree.create_dir(entry);
                }
            }
        }
        Ok(())
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut state = self.lock();
        state.read()?;
        let inode = state.tree.find_dir(dir)?;
        Ok(state.tree.names(inode).map(|name: &OsString| name.to_string_lossy().into_owned()).collect())
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        let mut state = self.lock();
        state.read()?;
        Ok(state.tree.find(path)?.is_some())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut state = self.lock();
        let inode = state.tree.find(from)?.ok_or(io::ErrorKind::NotFound)?;
        let source = state.tree.parent_of(from)?;
        let target = state.tree.parent_of(to)?;

        if let Some(replaced) = state.tree.find(to)? {
            match (state.tree.is_dir(inode), state.tree.is_dir(replaced)) {
                (true, false) => return Err(io::ErrorKind::NotADirectory.into()),
                (false, true) => return Err(io::ErrorKind::IsADirectory.into()),
                (true, true) if state.tree.names(replaced).next().is_some() => {
                    return Err(io::ErrorKind::DirectoryNotEmpty.into());
                }
                // Simulate a rename over an open file on an SMB share. Linux's SMB client unlinks the target file, but the
                // rename still fails, because the name stays taken while the file is open.
                (false, false) if state.check_closed(replaced).is_err() => {
                    state.change(FaultOn::Name)?;
                    state.tree.remove(target);
                    return Err(io::ErrorKind::NotFound.into());
                }
                (true, true) | (false, false) => state.check_closed(replaced)?,
            }
        }
        if state.tree.is_dir(inode) {
            state.check_closed(inode)?;
        }

        state.change(FaultOn::Name)?;
        state.tree.rename(source, target, inode);
        Ok(())
    }

    /// Each directory below the root counts as a file system of its own.
    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        if from.components().take(2).ne(to.components().take(2)) {
            return Err(io::ErrorKind::CrossesDevices.into());
        }

        let mut state = self.lock();
        let inode = state.tree.find(from)?.ok_or(io::ErrorKind::NotFound)?;
        let target = state.tree.parent_of(to)?;
        if state.tree.find(to)?.is_some() {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        state.change(FaultOn::Name)?;
        state.tree.link(target, inode);
        Ok(())
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        let mut state = self.lock();
        let inode = state.tree.find(path)?.ok_or(io::ErrorKind::NotFound)?;
        if state.tree.is_dir(inode) {
            return Err(io::ErrorKind::IsADirectory.into());
        }
        state.check_closed(inode)?;

        let entry = state.tree.parent_of(path)?;
        state.change(FaultOn::Name)?;
        state.tree.remove(entry);
        Ok(())
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        let mut state = self.lock();
        state.check_closed(state.tree.find_dir(path)?)?;
        let entry = state.tree.parent_of(path)?;
        state.change(FaultOn::Name)?;
        state.tree.remove(entry);
        Ok(())
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.lock();
        let inode = state.tree.find_dir(dir)?;
        state.change(FaultOn::Sync)?;
        state.tree.sync_dir(inode);
        Ok(())
    }
}

/// One open file description.
#[derive(Debug)]
struct SimFile {
    disk: SimDisk,
    inode: u64,
    handle: u64,
    epoch: u64,
    writable: bool,
}

impl Drop for SimFile {
    fn drop(&mut self) {
        let mut state = self.disk.lock();
        if state.epoch == self.epoch {
            state.tree.close(self.inode, self.handle);
        }
    }
}

impl File for SimFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut state = self.disk.lock();
        state.read()?;
        if let Some(reads) = &mut state.reads {
            reads.push((offset, buf.len()));
        }
        let is_failing = state.calls.is_read_failing();
        let file = state.file(self)?;
        let count = file.live.read_at(buf, offset);

        let is_read = |at: &u64| *at < offset + count as u64 && offset < at + SECTOR_BYTES as u64;
        if is_failing || file.bad_sectors.iter().any(is_read) {
            return Err(error::failed(error::READ, Path::new("a sector"), io::Error::from_raw_os_error(EIO)));
        }
        Ok(count)
    }

    fn is_cached(&self, _offset: u64) -> Option<bool> {
        match self.disk.lock().page_cache {
            PageCache::Warm => Some(true),
            PageCache::Cold => Some(false),
            PageCache::Opaque => None,
        }
    }

    fn read_device_at(&self, buf: &mut [u8], offset: u64) -> io::Result<Option<usize>> {
        // Do an ordinary read first, so that injected faults and bad sectors also affect direct reads.
        self.read_at(buf, offset)?;
        Ok(Some(self.disk.lock().file(self)?.stored().read_at(buf, offset)))
    }

    fn prefetch(&self, offset: u64, len: u64) {
        if let Ok(file) = self.disk.lock().file(self) {
            file.prefetched.push((offset, len));
        }
    }

    fn write_at(&self, buf: &[u8], offset: u64) -> io::Result<()> {
        let mut state = self.disk.lock();
        state.file(self)?;

        let verdict = state.change(FaultOn::Write);
        if verdict.is_err() && !state.calls.halted() {
            // A failed write may reach the disk in part. Keep its first half, rounded down to a sector boundary.
            let end = (offset as usize + buf.len() / 2) / SECTOR_BYTES * SECTOR_BYTES;
            let part = end.saturating_sub(offset as usize);
            state.alter(self, Change::write(&buf[..part], offset))?;
        }
        verdict?;

        // Only a write of the whole sector makes a bad sector readable again.
        let end = offset + buf.len() as u64;
        state.file(self)?.bad_sectors.retain(|at| *at < offset || end < at + SECTOR_BYTES as u64);
        state.alter(self, Change::write(buf, offset))
    }

    fn sync_data(&self) -> io::Result<()> {
        let mut state = self.disk.lock();
        state.file(self)?;

        let verdict = state.change(FaultOn::Sync);
        match verdict {
            Ok(()) => state.file(self)?.sync(),
            // The sync failed because of a simulated power loss. Leave the changes unsynced; the test's call of
            // `SimDisk::crash` decides which of them survive.
            Err(_) if state.calls.halted() => {}
            Err(_) => state.file(self)?.fail_sync(),
        }
        verdict
    }

    fn len(&self) -> io::Result<u64> {
        let mut state = self.disk.lock();
        state.read()?;
        Ok(state.file(self)?.live.len())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let mut state = self.disk.lock();
        state.file(self)?;
        state.change(FaultOn::Write)?;
        state.file(self)?.bad_sectors.retain(|at| *at < len);
        state.alter(self, Change::SetLen(len))
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        let mut state = self.disk.lock();
        state.file(self)?;
        state.change(FaultOn::Write)?;
        state.alter(self, Change::Reserve(len))
    }

    fn uncache(&self) -> io::Result<()> {
        self.disk.lock().file(self).map(FileNode::uncache)
    }

    fn identity(&self) -> Option<(u64, u64)> {
        Some((self.epoch, self.inode))
    }

    fn try_lock(&self, kind: LockKind) -> io::Result<bool> {
        let mut state = self.disk.lock();
        let file = state.file(self)?;
        // An exclusive lock needs a writable handle. Linux requires that for `fcntl` locks, and NFS for `flock` too.
        if kind != LockKind::SharedFlock && !self.writable {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        Ok(file.try_lock(self.handle, kind))
    }
}
