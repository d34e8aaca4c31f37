//! The operating system's files.
//!
//! A failed sync is never retried, and a path is used exactly as given. Reads and writes that the kernel cuts short or
//! interrupts are continued, so a caller sees a whole transfer or an error. Every error keeps its kind and names the
//! operation and the path, as Go does: `write /var/lib/etcd/member/snap/db: no space left on device`.

use super::*;
use crate::error::READ;
use nix::{
    errno::Errno,
    fcntl::{FallocateFlags, FcntlArg, Flock, FlockArg, PosixFadviseAdvice, fallocate, fcntl, posix_fadvise},
    libc,
    sys::{
        statfs::{BTRFS_SUPER_MAGIC, EXT4_SUPER_MAGIC, FsType, Statfs, TMPFS_MAGIC, fstatfs, statfs},
        statvfs::{Statvfs, fstatvfs, statvfs},
    },
};
use rustix::io::{ReadWriteFlags, preadv2};
use std::{
    fs,
    os::fd::AsRawFd,
    os::unix::{
        ffi::OsStrExt,
        fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt},
    },
    path::PathBuf,
    sync::Mutex,
};

/// Permissions of a file that [`Disk::open`] creates (before the umask).
const FILE_MODE: u32 = 0o600;
/// Permissions of a directory that [`Disk::create_dir_all`] creates (before the umask).
const DIR_MODE: u32 = 0o700;

/// Bytes per unit of `st_blocks`, a file's allocated size. It does not depend on the file system's block size.
const STAT_BLOCK_BYTES: u64 = 512;

/// A direct read needs its buffer, offset and length aligned to the device's sectors, which have at most this size.
const DIRECT_ALIGN_BYTES: usize = 4096;

const ZFS_MAGIC: FsType = FsType(0x2fc1_2fc1);
/// File systems on which writing zeroes in advance does not speed up syncs: they never overwrite in place, or have no device.
const NO_GAIN_FROM_ZEROING: [FsType; 3] = [BTRFS_SUPER_MAGIC, ZFS_MAGIC, TMPFS_MAGIC];

/// The operating system's file tree.
#[derive(Debug, Default)]
pub struct RealDisk;

impl Disk for RealDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let mut options = fs::OpenOptions::new();
        options.read(true);
        match mode {
            OpenMode::Read => &mut options,
            OpenMode::ReadWrite => options.write(true),
            OpenMode::Create => options.write(true).create(true).mode(FILE_MODE),
            OpenMode::Truncate => options.write(true).create(true).truncate(true).mode(FILE_MODE),
        };
        let file = options.open(path).map_err(failed("open", path))?;

        // Reject directories here: the kernel lets a directory be opened for reading, and only fails the reads.
        if file.metadata().map_err(failed("stat", path))?.is_dir() {
            return Err(failed("open", path)(Errno::EISDIR.into()));
        }

        Ok(Arc::new(RealFile { file, opened_as: path.to_owned(), flock: Mutex::new(None) }))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        fs::DirBuilder::new().recursive(true).mode(DIR_MODE).create(path).map_err(failed("mkdir", path))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(dir).map_err(failed("open", dir))? {
            names.push(entry.map_err(failed("readdirent", dir))?.file_name());
        }
        names.sort_by(|a, b| a.as_bytes().cmp(b.as_bytes()));
        // etcd creates only UTF-8 names, and callers merely report others, so a lossy conversion is enough.
        Ok(names.into_iter().map(|name| name.to_string_lossy().into_owned()).collect())
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        path.try_exists().map_err(failed("stat", path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to).map_err(|error| {
            failed("rename", Path::new(&format!("{} {}", from.display(), to.display())))(error)
        })
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::hard_link(from, to).map_err(failed("link", to))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path).map_err(failed("remove", path))
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        fs::remove_dir_all(path).map_err(failed("remove", path))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        fs::File::open(dir).map_err(failed("open", dir))?.sync_all().map_err(failed("sync", dir))
    }

    fn space(&self, path: &Path) -> Option<Space> {
        let file_system = statvfs(path).ok().filter(|file_system| file_system.blocks() > 0)?;
        let bytes = |blocks: u64| blocks.saturating_mul(file_system.fragment_size());
        Some(Space {
            free_bytes: bytes(usable_blocks(&file_system, statfs(path))),
            total_bytes: bytes(file_system.blocks()),
        })
    }

    fn copy_access(&self, from: &Path, to: &Path) -> io::Result<()> {
        let model = fs::metadata(from).map_err(failed("stat", from))?;
        // Do not follow a symbolic link. Root may be working in another user's directory, where a link could lead to any file.
        let file = fs::OpenOptions::new().read(true).custom_flags(libc::O_NOFOLLOW).open(to);
        let file = file.map_err(failed("open", to))?;

        // Copy the permission bits only if the owner and group could be copied. On a file with another owner or group, the
        // same bits could give access to other users.
        match platform::filter::copy_owner(&model, &file) {
            Ok(()) => {
                file.set_permissions(model.permissions()).or_else(ignore_refusal).map_err(failed("chmod", to))
            }
            Err(error) => ignore_refusal(error).map_err(failed("chown", to)),
        }
    }
}

/// Ignores the errors by which `chown` or `chmod` is refused. Only root may give a file away, a seccomp filter may forbid
/// the call, a user namespace maps only some owners, and some file systems have no owners.
fn ignore_refusal(error: io::Error) -> io::Result<()> {
    use io::ErrorKind::{InvalidInput, PermissionDenied, Unsupported};
    if matches!(error.kind(), PermissionDenied | InvalidInput | Unsupported) { Ok(()) } else { Err(error) }
}

fn failed(operation: &'static str, path: &Path) -> impl FnOnce(io::Error) -> io::Error {
    move |source| error::failed(operation, path, source)
}

#[derive(Debug)]
struct RealFile {
    file: fs::File,
    opened_as: PathBuf,
    /// The held `flock`, on a duplicate descriptor of the same open file description; released when dropped.
    flock: Mutex<Option<Flock<fs::File>>>,
}

impl File for RealFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut done = 0;
        while done < buf.len() {
            match self.file.read_at(&mut buf[done..], offset + done as u64) {
                Ok(0) => break,
                Ok(n) => done += n,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(self.error(READ, error)),
            }
        }
        Ok(done)
    }

    fn read_cached_at(&self, buf: &mut [u8], offset: u64) -> bool {
        preadv2(&self.file, &mut [io::IoSliceMut::new(buf)], offset, ReadWriteFlags::NOWAIT) == Ok(buf.len())
    }

    fn is_cached(&self, offset: u64) -> Option<bool> {
        match preadv2(&self.file, &mut [io::IoSliceMut::new(&mut [0])], offset, ReadWriteFlags::NOWAIT) {
            Ok(read) => Some(read == 1),
            Err(error) => (error == rustix::io::Errno::AGAIN).then_some(false),
        }
    }

    fn read_device_at(&self, buf: &mut [u8], offset: u64) -> io::Result<Option<usize>> {
        // `O_DIRECT` would apply to all users of a descriptor, so this read opens its own.
        let direct = fs::OpenOptions::new().read(true).custom_flags(libc::O_DIRECT).open(self.link());
        let Ok(direct) = direct else { return Ok(None) };

        let skip = offset as usize % DIRECT_ALIGN_BYTES;
        let len = (skip + buf.len()).next_multiple_of(DIRECT_ALIGN_BYTES);
        let mut memory = vec![0u8; len + DIRECT_ALIGN_BYTES];
        let start = memory.as_ptr().align_offset(DIRECT_ALIGN_BYTES);
        let aligned = &mut memory[start..start + len];

        let expected = self.len()?.saturating_sub(offset).min(buf.len() as u64) as usize;
        match direct.read_at(aligned, offset - skip as u64) {
            Ok(read) if read >= skip + expected => {
                buf[..expected].copy_from_slice(&aligned[skip..skip + expected]);
                Ok(Some(expected))
            }
            Err(error) if error.raw_os_error() == Some(libc::EIO) => Err(self.error(READ, error)),
            // Only `EIO` means that the device has failed. After any other error or a short read, report that direct I/O is
            // unavailable, so that the caller reads through the page cache.
            _ => Ok(None),
        }
    }

    fn write_at(&self, buf: &[u8], offset: u64) -> io::Result<()> {
        self.file.write_all_at(buf, offset).map_err(|error| self.error("write", error))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data().map_err(|error| self.error("fdatasync", error))
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len).map_err(|error| self.error("truncate", error))
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        if len == 0 {
            return Ok(());
        }
        let bytes = i64::try_from(len).map_err(|_| self.error("fallocate", Errno::EFBIG))?;

        // Reserve at most half of the free space, because other writers may need it sooner. Check this before the call:
        // a failing `fallocate` takes all free space before it reports the error.
        let present = self.metadata()?.blocks() * STAT_BLOCK_BYTES;
        if len.saturating_sub(present) > self.free_bytes()? / 2 {
            return Err(self.error("fallocate", Errno::ENOSPC));
        }

        loop {
            match fallocate(&self.file, FallocateFlags::empty(), 0, bytes) {
                Ok(()) => return Ok(()),
                Err(Errno::EINTR) => {}
                Err(Errno::EOPNOTSUPP | Errno::ENOSYS) => break,
                Err(errno) => return Err(self.error("fallocate", errno)),
            }
        }

        // The file system does not support `fallocate`.
        if self.len()? < len { self.set_len(len) } else { Ok(()) }
    }

    fn is_used_elsewhere(&self) -> bool {
        let is_unlinked = self.metadata().is_ok_and(|metadata| metadata.nlink() == 0);
        !is_unlinked || !self.is_open_only_here()
    }

    fn gains_from_zeroing(&self) -> bool {
        fstatfs(&self.file).is_ok_and(|found| !NO_GAIN_FROM_ZEROING.contains(&found.filesystem_type()))
    }

    fn prefetch(&self, offset: u64, len: u64) {
        self.advise(offset, len, PosixFadviseAdvice::POSIX_FADV_WILLNEED);
    }

    fn uncache(&self) -> io::Result<()> {
        posix_fadvise(&self.file, 0, 0, PosixFadviseAdvice::POSIX_FADV_DONTNEED)
            .map_err(|errno| self.error("fadvise", errno))
    }

    fn uncache_range(&self, offset: u64, len: u64) {
        self.advise(offset, len, PosixFadviseAdvice::POSIX_FADV_DONTNEED);
    }

    fn identity(&self) -> Option<(u64, u64)> {
        self.metadata().ok().map(|metadata| (metadata.dev(), metadata.ino()))
    }

    fn try_lock(&self, kind: LockKind) -> io::Result<bool> {
        match kind {
            LockKind::OpenFileDescription => self.try_lock_description(),
            LockKind::Flock => self.try_flock(FlockArg::LockExclusiveNonblock),
            LockKind::SharedFlock => self.try_flock(FlockArg::LockSharedNonblock),
        }
    }
}

impl RealFile {
    /// Builds an error that names the operation and the file. It asks the kernel for the file's current path, because WAL
    /// segments and defragmented databases are renamed while they are open.
    #[cold]
    fn error(&self, operation: &'static str, cause: impl Into<io::Error>) -> io::Error {
        let current = fs::read_link(self.link());
        failed(operation, current.as_ref().unwrap_or(&self.opened_as))(cause.into())
    }

    /// A path that leads to this file, also after it was renamed or removed.
    fn link(&self) -> String {
        format!("/proc/self/fd/{}", self.file.as_raw_fd())
    }

    /// Calls `posix_fadvise` for a byte range. Ignores errors, because I/O without the advice is only slower.
    fn advise(&self, offset: u64, len: u64, advice: PosixFadviseAdvice) {
        if let (Ok(offset), Ok(len)) = (offset.try_into(), len.try_into()) {
            _ = posix_fadvise(&self.file, offset, len, advice);
        }
    }

    fn metadata(&self) -> io::Result<fs::Metadata> {
        self.file.metadata().map_err(|error| self.error("stat", error))
    }

    /// True if no other descriptor or mapping of the file exists. The test takes a write lease (`F_SETLEASE`), which the
    /// kernel grants only in that case, and releases it again. Returns false on a file system without leases.
    #[allow(unsafe_code, reason = "neither nix nor rustix offers leases")]
    fn is_open_only_here(&self) -> bool {
        const F_SETSIG: libc::c_int = 10;
        // SAFETY: the descriptor is open, and the commands below take an integer and access no memory.
        let set =
            |command, value: libc::c_int| unsafe { libc::fcntl(self.file.as_raw_fd(), command, value) == 0 };
        // If another process opens the file while we hold the kernel's file lease, we get a signal. The default, SIGIO,
        // would end this process, so select SIGURG, which is ignored.
        set(F_SETSIG, libc::SIGURG)
            && set(libc::F_SETLEASE, libc::F_WRLCK)
            && set(libc::F_SETLEASE, libc::F_UNLCK)
    }

    /// Bytes the file system has left.
    fn free_bytes(&self) -> io::Result<u64> {
        let file_system = fstatvfs(&self.file).map_err(|errno| self.error("statfs", errno))?;
        // A file system that reports no blocks is treated as unlimited.
        let counts = file_system.blocks() > 0;
        let blocks = usable_blocks(&file_system, fstatfs(&self.file));
        Ok(if counts { blocks * file_system.fragment_size() } else { u64::MAX })
    }

    fn try_lock_description(&self) -> io::Result<bool> {
        let whole_file = libc::flock {
            l_type: libc::F_WRLCK as libc::c_short,
            l_whence: libc::SEEK_SET as libc::c_short,
            l_start: 0,
            l_len: 0,
            l_pid: 0,
        };

        match fcntl(&self.file, FcntlArg::F_OFD_SETLK(&whole_file)) {
            Ok(_) => Ok(true),
            Err(Errno::EAGAIN | Errno::EACCES) => Ok(false),
            Err(errno) => Err(self.error("fcntl", errno)),
        }
    }

    fn try_flock(&self, how: FlockArg) -> io::Result<bool> {
        let mut held = self.flock.lock().expect("no panic while held");
        if held.is_some() {
            return Ok(true);
        }

        match Flock::lock(self.file.try_clone().map_err(|error| self.error("dup", error))?, how) {
            Ok(lock) => {
                *held = Some(lock);
                Ok(true)
            }
            Err((_, Errno::EWOULDBLOCK)) => Ok(false),
            Err((_, errno)) => Err(self.error("flock", errno)),
        }
    }
}

/// ext4 keeps blocks for root beside those that it reports as available, and up to 4,096 for itself.
fn usable_blocks(counts: &Statvfs, kind: nix::Result<Statfs>) -> u64 {
    let is_ext4 = kind.is_ok_and(|kind| kind.filesystem_type() == EXT4_SUPER_MAGIC);
    let own_blocks = (counts.blocks() / 50).min(4096);
    let for_root =
        if is_ext4 && is_host_root() { counts.blocks_free().saturating_sub(own_blocks) } else { 0 };
    counts.blocks_available().max(for_root)
}

/// False for the root of a user namespace, to whom the kernel's own files belong to somebody else.
fn is_host_root() -> bool {
    rustix::process::geteuid().is_root() && rustix::fs::stat("/proc").is_ok_and(|proc| proc.st_uid == 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_used_elsewhere_while_it_has_a_name_or_another_reader() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        let file = RealDisk.open(&path, OpenMode::Create).unwrap();
        assert!(file.try_lock(LockKind::Flock).unwrap());
        assert!(file.is_used_elsewhere());
        let backup = fs::File::open(&path).unwrap();
        RealDisk.remove_file(&path).unwrap();
        assert!(file.is_used_elsewhere());
        drop(backup);
        assert!(!file.is_used_elsewhere());
    }

    #[test]
    fn a_read_of_the_device_needs_no_alignment() {
        // The directory for temporary files may be in memory, and refuse direct reads.
        let dir = tempfile::tempdir_in(std::env::current_exe().unwrap().parent().unwrap()).unwrap();
        let path = dir.path().join("file");
        let file = RealDisk.open(&path, OpenMode::Create).unwrap();
        let bytes: Vec<u8> = (0..10_000).map(|at| (at % 251) as u8).collect();
        file.write_at(&bytes, 0).unwrap();
        let is_possible = fs::OpenOptions::new().read(true).custom_flags(libc::O_DIRECT).open(&path).is_ok();
        for (offset, len) in [(0, 4096), (1000, 5000), (9000, 2000)] {
            let mut buf = vec![0; len];
            let read = file.read_device_at(&mut buf, offset as u64).unwrap().map(|count| &buf[..count]);
            assert_eq!(read, is_possible.then(|| &bytes[offset..bytes.len().min(offset + len)]));
        }
    }

    /// The kernel answers a read of a process's unmapped memory with `EIO`, as it does for a bad sector.
    #[test]
    fn only_a_failed_read_counts_as_unreadable() {
        let file = RealDisk.open(Path::new("/proc/self/mem"), OpenMode::Read).unwrap();
        let failed_read = file.read_at(&mut [0], 0).unwrap_err();
        assert!(error::is_unreadable(&failed_read), "{failed_read}");
        assert!(failed_read.to_string().starts_with("read /proc/"), "{failed_read}");
        assert!(!error::is_unreadable(&file.write_at(&[0], 0).unwrap_err()));
    }
}
