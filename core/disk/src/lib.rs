//! The storage abstraction: a [`Disk`] of named files, and [`File`]s with positional I/O. It does not cache or retry.
//!
//! [`real::RealDisk`] uses the operating system's files. `sim::SimDisk` is in memory and tracks *live* and *durable*
//! bytes separately, so that a test can crash it between any two calls.
//!
//! An error from `sync_data` or `sync_dir` is fatal: earlier writes may or may not be durable, so the process must
//! stop. Linux then keeps the pages in its cache as if they were written. The next process reads them, and its own sync
//! does not write them, so it must [`rewrite`] whatever it relies on and does not know to be durable.

pub mod ancestors;
mod appender;
pub mod error;
pub mod lost;
pub mod real;
#[cfg(feature = "sim")]
pub mod sim;
pub mod small_file;
pub mod unsynced;

use std::{fmt::Debug, io, path::Path, sync::Arc};

pub use appender::Appender;
pub use lost::Lost;
pub use real::RealDisk;

/// The space of a deleted file is freed in the background by truncating it this many bytes at a time. A sync of the WAL may
/// have to wait for one such truncation.
pub const BACKGROUND_STEP_BYTES: u64 = 4 << 20;

/// The largest read or write, in bytes, that a cloud volume counts as one I/O operation. Work on a whole file uses this
/// size: smaller requests waste IOPS, and a sync of the WAL would wait behind larger ones.
pub const PIECE_BYTES: u64 = 256 << 10;

/// Bytes that [`rewrite`] reads and writes at a time.
const REWRITE_STEP_BYTES: u64 = 1 << 20;

/// Reads `range` of a file and writes it back, so that the next sync makes it durable. After a failed sync, Linux keeps
/// the unwritten pages in its cache as clean, and a further sync alone would skip them.
pub fn rewrite(file: &dyn File, range: std::ops::Range<u64>) -> io::Result<()> {
    for offset in range.clone().step_by(REWRITE_STEP_BYTES as usize) {
        let mut bytes = vec![0; (range.end - offset).min(REWRITE_STEP_BYTES) as usize];
        let count = file.read_at(&mut bytes, offset)?;
        file.write_at(&bytes[..count], offset)?;
    }
    Ok(())
}

/// How [`Disk::open`] treats an existing or a missing file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// Must exist; reading only.
    Read,
    /// Must exist; reading and writing.
    ReadWrite,
    /// Created (0600) if missing; reading and writing.
    Create,
    /// Created (0600) or emptied; reading and writing.
    Truncate,
}

/// The kinds of advisory lock that etcd takes. To exclude a Go etcd process from a file, we must take the kind of lock
/// that Go takes on that file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockKind {
    /// `F_OFD_SETLK` write lock over the whole file: WAL segments.
    OpenFileDescription,
    /// `flock(LOCK_EX)`: the backend's `db`.
    Flock,
    /// `flock(LOCK_SH)`: a database opened read-only. The lock is shared because NFS refuses an exclusive lock on a
    /// file that is not open for writing.
    SharedFlock,
}

/// The size of a file system, and the part of it that this process may still fill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    pub free_bytes: u64,
    pub total_bytes: u64,
}

impl Space {
    /// The free space below which the disk counts as nearly full: a tenth of its size, and at most 512 MiB. Even the
    /// fastest writes take a few seconds to fill 512 MiB, and a member checks its free space every second.
    pub fn margin_bytes(self) -> u64 {
        (self.total_bytes / 10).min(512 << 20)
    }
}

/// A directory tree. Paths are absolute or relative to the process's working directory, and taken as they are
/// (a trailing space is part of the name).
pub trait Disk: Send + Sync + Debug {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>>;
    /// Creates `path` and missing parents with mode 0700. No error if it exists.
    fn create_dir_all(&self, path: &Path) -> io::Result<()>;
    /// The names in a directory, sorted bytewise.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;
    fn exists(&self, path: &Path) -> io::Result<bool>;
    /// Renames `from` to `to`, atomically replacing any file there. Durable only after `sync_dir` of the parent
    /// directory.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Gives a file a second name. Fails across file systems, and on some of them.
    fn link(&self, _from: &Path, _to: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    fn remove_dir_all(&self, path: &Path) -> io::Result<()>;
    /// Makes creations, renames and removals in `dir` durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
    /// Measures the file system that holds `path`. Returns `None` if it has no known size.
    fn space(&self, _path: &Path) -> Option<Space> {
        None
    }
    /// Gives the file `to` the owner and the mode of the file `from`, which it is going to replace. Changes nothing if
    /// this process may not set that owner.
    fn copy_access(&self, _from: &Path, _to: &Path) -> io::Result<()> {
        Ok(())
    }
}

/// An open file. All methods take `&self`: positional I/O needs no cursor.
pub trait File: Send + Sync + Debug {
    /// Fills `buf` from `offset`; returns fewer bytes only at the end of the file.
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize>;
    /// Fills `buf` from the kernel's page cache. Returns false if that would wait for the disk, or fails for any other
    /// reason; [`File::read_at`] then reports the error.
    fn read_cached_at(&self, _buf: &mut [u8], _offset: u64) -> bool {
        false
    }
    /// Whether the kernel's page cache has the byte at `offset`. Returns `None` if the file system does not tell.
    fn is_cached(&self, _offset: u64) -> Option<bool> {
        None
    }
    /// Like [`File::read_at`], but bypasses the kernel's page cache. Returns `None` if that is not possible.
    fn read_device_at(&self, _buf: &mut [u8], _offset: u64) -> io::Result<Option<usize>> {
        Ok(None)
    }
    /// Writes all of `buf` at `offset`, growing the file (zero-filled) if needed.
    fn write_at(&self, buf: &[u8], offset: u64) -> io::Result<()>;
    /// `fdatasync`: data and length durable on return.
    fn sync_data(&self) -> io::Result<()>;
    fn len(&self) -> io::Result<u64>;
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
    /// Truncates, or extends with zeroes.
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Reserves blocks up to `len` and extends the file to it (`fallocate` mode 0; `set_len` where unsupported). The
    /// real disk also returns `StorageFull` if that would take more than half of the free space.
    fn allocate(&self, len: u64) -> io::Result<()>;
    /// The device and inode numbers, which are equal for two handles of the same file. `None` if they are unknown.
    fn identity(&self) -> Option<(u64, u64)> {
        None
    }
    /// For a file that was removed or replaced: true if another program, such as a backup tool, may still have it open or
    /// have a hard link to it.
    fn is_used_elsewhere(&self) -> bool {
        false
    }
    /// True if writing zeroes in advance makes later syncs cheaper than writing into space that is only preallocated.
    fn gains_from_zeroing(&self) -> bool {
        true
    }
    /// Asks the kernel to start loading `len` bytes from `offset` into its page cache. The kernel may load less: only as
    /// much as fits in one request to the device.
    fn prefetch(&self, _offset: u64, _len: u64) {}
    /// Advises the kernel to evict the file from its page cache. Unsynced pages stay.
    fn uncache(&self) -> io::Result<()>;
    /// Like [`File::uncache`], for `len` bytes from `offset`. Pages that the kernel caches in one unit with pages outside
    /// the range may stay.
    fn uncache_range(&self, _offset: u64, _len: u64) {}
    /// Takes a lock without waiting; returns false if another open file description holds a conflicting one. The lock
    /// is released when the last `Arc` of this file is dropped.
    fn try_lock(&self, kind: LockKind) -> io::Result<bool>;
}
