//! Replaces a member's database and log atomically, although they may be on different file systems.
//!
//! The new files are written to two staging directories, which a starting member ignores. One rename commits them: the
//! staging directory in the WAL directory becomes the *fence*. [`finish`] then moves the files into place and removes the
//! fence. It can be repeated after a crash at any step, and every start of a member calls it.
//!
//! The fence is a directory with the name of a log segment. The member therefore never looks empty, and a program that
//! does not call [`finish`], such as Go etcd, fails to open the log instead of mixing old and new files.
//!
//! No file is open while it or its directory is moved or removed, because SMB refuses that.

use crate::{
    DIRECTORIES_SYNCED, Layout, Marker,
    marker::{self, OnRestore},
};
use disk::{Disk, File, LockKind, OpenMode, ancestors::parent};
use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

const STAGING: &str = "recovering.tmp";
/// The name of the directory that blocks the WAL while a restore swaps files. It looks like a segment that sorts after all
/// others and begins at index 0, so every reader of the WAL tries to open it, and fails.
const FENCE: &str = "ffffffffffffffff-0000000000000000.wal";
/// The name of a file that a restore stages with the new WAL. It contains the name of the directory to which the old data
/// moves. [`finish`] locks this file.
const ASIDE_NAME: &str = "aside-name";
/// Bytes copied at a time.
const CHUNK_BYTES: usize = 1 << 20;
/// A bad sector fails the read of this many bytes.
const PAGE_BYTES: usize = 4096;

/// The clusters from which the new data was restored, as the contents of [`Marker::RecoveredFrom`] and [`Marker::RecoveredAt`].
#[derive(Debug, Default)]
pub struct Ancestry {
    pub cluster_ids: String,
    pub points: String,
}

/// The directories that a recovery touches.
#[derive(Debug)]
pub struct Paths {
    layout: Layout,
    member: PathBuf,
    /// The directory under which each restore keeps the data that it has replaced.
    pub aside: PathBuf,
    /// The staging directory for the new `snap` directory and the new marker files. It also holds the old WAL,
    /// under `old`.
    pub staging: PathBuf,
    /// The staging directory for the new WAL, and for the file that names the directory to which the old data moves.
    pub wal_staging: PathBuf,
    fence: PathBuf,
}

/// True if a restore has passed its commit point, but has not yet moved all its files into place.
pub fn is_unfinished(disk: &dyn Disk, layout: &Layout) -> io::Result<bool> {
    disk.exists(&layout.wal_dir.join(FENCE))
}

/// Moves the remaining files into place if a restore was interrupted after its commit point.
pub fn finish(disk: &dyn Disk, layout: &Layout) -> io::Result<()> {
    if is_unfinished(disk, layout)? { Paths::new(layout).finish(disk, Vec::new()) } else { Ok(()) }
}

impl Paths {
    pub fn new(layout: &Layout) -> Paths {
        let member = layout.member_dir();
        Paths {
            layout: layout.clone(),
            member: member.to_owned(),
            aside: layout.aside(),
            staging: member.join(STAGING),
            wal_staging: layout.wal_dir.join(STAGING),
            fence: layout.wal_dir.join(FENCE),
        }
    }

    /// Creates empty staging directories, and returns the places for the new database and log.
    pub fn begin(&self, disk: &dyn Disk) -> io::Result<Layout> {
        self.remove_staging(disk)?;
        disk.create_dir_all(&self.layout.snap_dir)?;
        disk.create_dir_all(&self.layout.wal_dir)?;

        // Create the staging directory in `aside` and rename it into `member`. This proves, before the restore is
        // committed, that directories can be moved between the two.
        disk.create_dir_all(&self.aside.join(STAGING))?;
        rename(disk, &self.aside.join(STAGING), &self.staging)?;

        let wal_dir = self.wal_staging.join("wal");
        let snap_dir = self.staging.join("snap");
        disk.create_dir_all(&snap_dir)?;
        disk.create_dir_all(&self.wal_staging)?;
        Ok(Layout { wal_dir, snap_dir, segment_bytes: self.layout.segment_bytes })
    }

    pub fn remove_staging(&self, disk: &dyn Disk) -> io::Result<()> {
        remove(disk, &self.staging)?;
        remove(disk, &self.wal_staging)
    }

    /// Links or copies the old WAL into the staging directory, writes the marker files that name the old clusters, and makes the
    /// staging directories durable. Returns the directory that will keep the old data.
    pub fn seal(&self, disk: &dyn Disk, ancestry: &Ancestry, stem: &str) -> io::Result<PathBuf> {
        let old_wal = self.staging.join("old/member/wal");
        disk.create_dir_all(&old_wal)?;
        for name in segments(disk, &self.layout.wal_dir)? {
            keep(disk, &self.layout.wal_dir.join(&name), &old_wal.join(&name))?;
        }

        // Copy the marker files to the old data, even those that also stay in place, because some decide how its WAL is replayed.
        for name in marker::treated(&[OnRestore::Rewritten, OnRestore::SetAside, OnRestore::Kept]) {
            if disk.exists(&self.member.join(name))? {
                copy(disk, &self.member.join(name), &old_wal.with_file_name(name))?;
            }
        }

        // Find an unused name for the old data's directory. `stem` is already taken if a join is repeated with the same
        // member ID.
        let mut name = stem.to_owned();
        while disk.exists(&self.aside.join(&name))? {
            name += "+";
        }
        write(disk, &self.wal_staging.join(ASIDE_NAME), &name)?;
        write(disk, &self.staging.join(Marker::Replaced.name()), &name)?;

        write(disk, &self.staging.join(Marker::RecoveredFrom.name()), &ancestry.cluster_ids)?;
        write(disk, &self.staging.join(Marker::RecoveredAt.name()), &ancestry.points)?;

        // Sync the member's own directories and their ancestors too, because the restore may just have created them.
        disk::ancestors::sync(disk, &self.layout.wal_dir, DIRECTORIES_SYNCED)?;
        disk::ancestors::sync(disk, &self.layout.snap_dir, DIRECTORIES_SYNCED)?;
        let staged = old_wal.ancestors().take_while(|dir| dir.starts_with(&self.staging));
        for dir in staged.chain([&self.wal_staging, &self.layout.wal_dir, parent(&self.aside)]) {
            disk.sync_dir(dir)?;
        }

        Ok(self.aside.join(name))
    }

    /// Commits the restore with one rename, and moves the new files into place. `old_files` hold the locks on the old data.
    /// They are closed after the rename, which from then on keeps other processes from opening the WAL.
    pub fn commit(&self, disk: &dyn Disk, old_files: Vec<Arc<dyn File>>) -> io::Result<()> {
        disk.rename(&self.wal_staging, &self.fence)?;
        self.finish(disk, old_files)
    }

    fn finish(&self, disk: &dyn Disk, old_files: Vec<Arc<dyn File>>) -> io::Result<()> {
        let Layout { wal_dir, snap_dir, .. } = &self.layout;
        let name_file = disk.open(&self.fence.join(ASIDE_NAME), OpenMode::ReadWrite)?;
        if !name_file.try_lock(LockKind::Flock)? {
            return Err(io::Error::other(
                "another process is finishing the recovery of this member; try again",
            ));
        }
        drop(old_files);

        // Sync the rename that has committed the restore, and any step that a killed process has left unsynced.
        for dir in [wal_dir, &self.member, &self.staging, &self.aside] {
            disk.sync_dir(dir)?;
        }

        // Each step checks that its source is still there, because an interrupted run may have done it already.
        let aside = self.aside.join(read(&*name_file)?);
        if disk.exists(&self.staging.join("old"))? {
            rename(disk, &self.staging.join("old"), &aside)?;
        }

        if disk.exists(&self.staging.join("snap"))? {
            if !disk.exists(&aside.join("member/snap"))? {
                rename(disk, snap_dir, &aside.join("member/snap"))?;
            }
            // If the member was started after an interrupted run had moved `snap_dir` away, it has created that directory again.
            remove(disk, snap_dir)?;
            rename(disk, &self.staging.join("snap"), snap_dir)?;
        }

        for name in marker::treated(&[OnRestore::Rewritten]) {
            if disk.exists(&self.staging.join(name))? {
                rename(disk, &self.staging.join(name), &self.member.join(name))?;
            }
        }

        // The new log has a single segment.
        if let Some(new) = segments(disk, &self.fence.join("wal"))?.pop() {
            // Delete the old WAL segments. `seal` has kept them, and they are in the directory `aside` by now.
            for copied in segments(disk, wal_dir)? {
                disk.remove_file(&wal_dir.join(copied))?;
            }
            disk.sync_dir(wal_dir)?;
            rename(disk, &self.fence.join("wal").join(&new), &wal_dir.join(&new))?;
        }

        // These files describe the old data, and must not apply to the new.
        for name in marker::treated(&[OnRestore::SetAside, OnRestore::Deleted]) {
            disk::small_file::remove(disk, &self.member.join(name))?;
        }
        disk::small_file::remove(disk, &self.layout.marker(Marker::EarlierCluster))?;
        remove(disk, &self.layout.scratch().snap_dir)?;

        // Rename the directory that blocks the WAL before deleting it, so that a starting member never finds it half deleted.
        drop(name_file);
        rename(disk, &self.fence, &self.wal_staging)?;
        self.remove_staging(disk)
    }
}

/// Returns the names of the log segments in `dir`, oldest first.
pub fn segments(disk: &dyn Disk, dir: &Path) -> io::Result<Vec<String>> {
    Ok(wal::segment_names(disk, dir)?.into_iter().filter(|name| name != FENCE).collect())
}

/// Makes the content of `from` durable at `to` too. `from` must not be written again while `to` is needed.
fn keep(disk: &dyn Disk, from: &Path, to: &Path) -> io::Result<()> {
    if disk.link(from, to).is_ok() {
        return disk.open(to, OpenMode::Read)?.sync_data();
    }

    // NFS may report a failure after it has made the link. The copy would then truncate the original.
    disk::small_file::remove(disk, to)?;
    copy(disk, from, to)
}

/// Reads from `file` like `read_at`, but fills unreadable pages with zeroes. Bad sectors are a common reason for a restore.
fn read_what_is_left(file: &dyn File, chunk: &mut [u8], offset: u64) -> io::Result<usize> {
    match file.read_at(chunk, offset) {
        Err(error) if disk::error::is_unreadable(&error) => {}
        result => return result,
    }

    let count = (file.len()? - offset).min(chunk.len() as u64) as usize;
    for (page, at) in chunk[..count].chunks_mut(PAGE_BYTES).zip((offset..).step_by(PAGE_BYTES)) {
        if file.read_at(page, at).is_err() {
            page.fill(0);
        }
    }
    Ok(count)
}

/// Copies what can be read of a file, and syncs the copy. Chunks of zeroes, such as the unused end of a segment, take no space.
fn copy(disk: &dyn Disk, from: &Path, to: &Path) -> io::Result<()> {
    let from = disk.open(from, OpenMode::Read)?;
    let to = disk.open(to, OpenMode::Truncate)?;
    let len = from.len()?;
    to.set_len(len)?;

    let mut chunk = vec![0; CHUNK_BYTES];
    let zeroes = vec![0; CHUNK_BYTES];
    for offset in (0..len).step_by(CHUNK_BYTES) {
        let count = read_what_is_left(&*from, &mut chunk, offset)?;
        if chunk[..count] != zeroes[..count] {
            to.write_at(&chunk[..count], offset)?;
        }
    }

    to.sync_data()
}

fn read(file: &dyn File) -> io::Result<String> {
    let mut bytes = vec![0; file.len()? as usize];
    file.read_at(&mut bytes, 0)?;
    String::from_utf8(bytes).map_err(io::Error::other)
}

fn write(disk: &dyn Disk, path: &Path, text: &str) -> io::Result<()> {
    let file = disk.open(path, OpenMode::Truncate)?;
    file.write_at(text.as_bytes(), 0)?;
    file.sync_data()
}

/// Renames durably.
fn rename(disk: &dyn Disk, from: &Path, to: &Path) -> io::Result<()> {
    disk.rename(from, to)?;
    disk.sync_dir(parent(to))?;
    disk.sync_dir(parent(from))
}

/// Removes a directory if it exists.
pub(crate) fn remove(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    if disk.exists(dir)? { disk.remove_dir_all(dir) } else { Ok(()) }
}
