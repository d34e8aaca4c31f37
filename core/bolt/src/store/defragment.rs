//! Defragmentation: copies the file without its free pages, one chunk at a time, while commits continue.
//!
//! The caller commits between chunks, so a commit waits for at most one chunk unless the copy has fallen behind the writes.
//! Changes to keys that were already copied are mirrored into the copy. The complete copy is renamed over the old file, whose
//! space is then freed in steps.
//!
//! The old file is not modified before the rename, so a crash leaves one complete file under the name. An error in the
//! copy, or a refused rename, only abandons the defragmentation. An error in reading the old file is fatal, as it is
//! for any other reader.

mod switch;

use crate::{Error, ReadTx, Result, Store, WriteTx, store::parent};
use bytes::Bytes;
use disk::{Disk, LockKind, OpenMode};
use std::{
    cmp::Ordering,
    io::ErrorKind,
    mem,
    path::{Path, PathBuf},
    sync::Arc,
};

/// Suffix of the temporary file into which a defragmentation copies the database. Such a file found at startup is left over
/// from an unfinished defragmentation.
const TARGET_SUFFIX: &str = ".tmp.defrag";
/// After a defragmentation, the old database file is freed gradually, by truncating this many bytes at a time.
const SHRINK_BYTES: u64 = 16 << 20;
/// A defragmentation measures its work in bytes. Each copied row counts as its key and value plus this fixed overhead.
const ROW_BYTES: usize = 100;
/// The defragmentation should copy this many bytes for each byte that concurrent commits add. It then finishes before those
/// commits have doubled the size of the database.
const PACE_FACTOR: usize = 2;
/// Maximum number of chunks (512 KiB each by default) that one defragmentation step copies when concurrent commits add data
/// faster than it is copied. Larger steps need fewer syncs, but commits wait while a step runs.
const CATCH_UP_CHUNKS_MAX: usize = 16;
/// Maximum number of chunks (512 KiB each by default) that one defragmentation step copies, as long as copying keeps up
/// with concurrent commits. This limits the bytes per sync of the new file, for which a sync of the WAL may have to wait.
pub const STEP_CHUNKS_MAX: usize = 8;
/// An online defragmentation starts only if the disk has room for the new database file plus a reserve. The reserve equals
/// the size of the new file, but is capped at this many bytes (two WAL segments).
const SPARE_BYTES_MAX: u64 = 128 << 20;

/// A defragmentation in progress. Every commit to the store must also be passed to [`Defragmentation::mirror`].
#[derive(Debug)]
pub struct Defragmentation {
    disk: Arc<dyn Disk>,
    target: PathBuf,
    /// The new database file that is being filled, or the error that ended the defragmentation.
    copy: Result<Store>,
    copied: Copied,
    /// The defragmentation is abandoned when the disk has fewer free bytes than this.
    free_bytes_min: u64,
    /// The defragmentation is abandoned when the new file is larger than both the original file and this many bytes.
    bytes_max: u64,
    /// The bytes by which copying lags behind concurrent commits. Each row that a commit adds raises this, and each
    /// defragmentation step lowers it. Negative while copying is ahead.
    owed_bytes: i64,
    /// Number of chunks (512 KiB each by default) that each defragmentation step copies. A step copies more if copying has
    /// fallen behind concurrent commits.
    step_chunks: usize,
}

/// The part of the database that is already copied: all buckets before `bucket`, and the keys of `bucket` up to and
/// including `key`. Real keys are never empty, so an empty `key` means that no key of `bucket` is copied yet.
#[derive(Debug, Default)]
pub struct Copied {
    bucket: Vec<u8>,
    key: Vec<u8>,
}

/// The file that a defragmentation replaced. It is unlinked, but occupies disk space while it is open.
#[derive(Debug)]
pub struct ReplacedFile(ReadTx);

impl ReplacedFile {
    /// Frees a part of the old database file by truncating it, unless a reader still uses it. Returns true once nothing is
    /// left to free. Freeing all of its space at once would stall concurrent syncs of other files.
    pub fn shrink(&self) -> Result<bool> {
        let commit = &self.0.commit;
        if Arc::strong_count(commit) > 1 || Arc::strong_count(&commit.file) > 1 {
            return Ok(false);
        }

        // Do not truncate the old database file if a backup tool has it open or has a hard link to it. That would destroy
        // the backup's data.
        let file = &commit.file.file;
        if file.is_used_elsewhere() {
            return Ok(true);
        }

        let rest = file.len()?.saturating_sub(SHRINK_BYTES);
        file.set_len(rest)?;
        Ok(rest == 0)
    }
}

#[derive(Debug)]
pub enum Progress {
    InProgress,
    /// The store now uses the new file. Existing readers keep the old one.
    Done(ReplacedFile),
    /// The defragmentation failed; the store keeps its old file, unchanged.
    Abandoned(Error),
    /// The new file grew larger than both the original file and the caller's size limit, and was removed. The store is unchanged.
    Outgrown,
}

impl Copied {
    /// True if the defragmentation has already copied the database up to this key. A change to the key must then be applied
    /// to the new file too.
    pub fn covers(&self, bucket: &[u8], key: &[u8]) -> bool {
        (bucket, key) <= (&self.bucket[..], &self.key[..])
    }
}

impl Store {
    /// Defragments the file in one call. Returns false, with the file unchanged, if the disk has no space for the copy.
    pub fn defragment(&mut self) -> Result<bool> {
        let mut defragmentation = Defragmentation::begin(self, false);
        loop {
            match defragmentation.step(self)? {
                Progress::InProgress => {}
                Progress::Done(_) => return Ok(true),
                Progress::Abandoned(Error::Io(error)) if error.kind() == ErrorKind::StorageFull => {
                    return Ok(false);
                }
                Progress::Abandoned(error) => return Err(error),
                Progress::Outgrown => unreachable!("this copy has no limit"),
            }
        }
    }

    fn path_with(&self, suffix: &str) -> PathBuf {
        let mut name = self.path.clone().into_os_string();
        name.push(suffix);
        name.into()
    }
}

impl Defragmentation {
    /// Starts a defragmentation by creating an empty database file, into which the following steps copy all rows.
    ///
    /// With `reserve_space`, the new file is preallocated. That needs free disk space of twice the file's size; with less,
    /// the first step returns [`Progress::Abandoned`]. Without `reserve_space`, the new file may fill the disk.
    pub fn begin(store: &Store, reserve_space: bool) -> Defragmentation {
        let copy = switch::rehearse(store).and_then(|()| create(store, reserve_space));
        Defragmentation::of(store, copy)
    }

    fn of(store: &Store, copy: Result<Store>) -> Defragmentation {
        store.reader().begin_pass();
        Defragmentation {
            disk: store.disk.clone(),
            target: store.path_with(TARGET_SUFFIX),
            copy,
            copied: Copied::default(),
            free_bytes_min: 0,
            bytes_max: u64::MAX,
            owed_bytes: 0,
            step_chunks: 1,
        }
    }

    /// Like [`Defragmentation::begin`], but keeps a reserve of disk space for other writers, such as the WAL. The
    /// defragmentation is abandoned at its first step if the new file would not leave that reserve free, and at a later
    /// step if less than half of the reserve remains.
    ///
    /// The new file can turn out larger than the original, if bbolt packed the original tightly. If it also exceeds
    /// `bytes_max`, the defragmentation ends with [`Progress::Outgrown`].
    pub fn begin_beside_writers(store: &Store, reserve_space: bool, bytes_max: u64) -> Defragmentation {
        let copy_bytes = store.reader().size_in_use();
        let needed_bytes = Defragmentation::bytes_needed(copy_bytes);
        let room = check_room(&*store.disk, &store.path, needed_bytes);

        let mut defragmentation = Defragmentation::begin(store, reserve_space && room.is_ok());
        defragmentation.free_bytes_min = (needed_bytes - copy_bytes) / 2;
        defragmentation.bytes_max = bytes_max;
        if let Err(error) = room {
            defragmentation.copy = Err(error);
        }
        defragmentation
    }

    /// The free space that [`Defragmentation::begin_beside_writers`] needs for a store that uses `size_in_use` bytes.
    pub fn bytes_needed(size_in_use: u64) -> u64 {
        size_in_use + size_in_use.min(SPARE_BYTES_MAX)
    }

    /// If the disk is running out of space, abandons the defragmentation and deletes its new file at once.
    fn give_way(&mut self) {
        if self.copy.is_ok()
            && self.free_bytes_min > 0
            && let Err(error) = check_room(&*self.disk, &self.target, self.free_bytes_min)
        {
            self.abandon();
            self.copy = Err(error);
        }
    }

    /// Copies the next chunk of rows into the new file. After the last chunk, renames the new file over the store's file.
    /// An error in writing the new file gives [`Progress::Abandoned`], and the store stays usable. After an `Err`, the
    /// store is unusable.
    pub fn step(&mut self, store: &mut Store) -> Result<Progress> {
        self.copy_chunk(store)?.map_or_else(|| self.switch(store), Ok)
    }

    /// Copies the next chunk of rows into the new file. Returns `None` once all rows are copied. Unlike
    /// [`Defragmentation::step`], it never replaces the store's file.
    fn copy_chunk(&mut self, store: &Store) -> Result<Option<Progress>> {
        self.give_way();
        let usual_bytes = store.options.defragment_chunk_bytes;
        let chunk_bytes = usize::try_from(self.owed_bytes)
            .unwrap_or(0)
            .clamp(self.step_chunks * usual_bytes, CATCH_UP_CHUNKS_MAX * usual_bytes);
        self.owed_bytes -= chunk_bytes as i64;

        let is_complete = match &mut self.copy {
            Ok(copy) => match read_chunk(store, &mut self.copied, chunk_bytes) {
                Ok(chunk) => write_chunk(copy, &chunk, store.options.no_sync)
                    .and_then(|()| if chunk.is_last { check_copy(store, copy) } else { Ok(()) })
                    .map(|()| chunk.is_last),
                // The file has content that cannot be copied, such as a nested bucket. The store stays usable.
                Err(unsupported @ Error::Invalid(_)) => Err(unsupported),
                Err(error) => {
                    self.abandon();
                    return Err(error);
                }
            },
            Err(error) => Err(mem::replace(error, ended())),
        };

        let bytes_max = self.bytes_max.max(store.reader().size());
        match is_complete {
            Ok(_) if self.copy.as_ref().is_ok_and(|copy| copy.reader().size() > bytes_max) => {
                self.abandon();
                Ok(Some(Progress::Outgrown))
            }
            Ok(false) => Ok(Some(Progress::InProgress)),
            Ok(true) => Ok(None),
            Err(error) => {
                self.abandon();
                Ok(Some(Progress::Abandoned(error)))
            }
        }
    }

    /// Sets how many chunks of rows each following defragmentation step copies before it syncs the new file. The number is
    /// clamped to the range from 1 to [`STEP_CHUNKS_MAX`].
    pub fn set_step_chunks(&mut self, chunks: usize) {
        self.step_chunks = chunks.clamp(1, STEP_CHUNKS_MAX);
    }

    /// Records that a commit has added a row of `row_bytes` to the store, so that the defragmentation can speed up to keep
    /// pace with the writes.
    pub fn count_added(&mut self, row_bytes: usize) {
        self.owed_bytes += (PACE_FACTOR * (row_bytes + ROW_BYTES)) as i64;
    }

    /// True if the defragmentation has fallen behind concurrent commits, so that the caller must run its next step before
    /// the next commit. New rows are appended to their bucket, so a defragmentation that copies more slowly than rows
    /// arrive would never end.
    pub fn is_behind(&self) -> bool {
        self.owed_bytes > 0
    }

    /// Applies a commit of the live database to the defragmentation's new file too. `change` must make that commit's
    /// changes, but only to keys that are already copied ([`Copied::covers`]).
    pub fn mirror(&mut self, change: impl FnOnce(&mut WriteTx<'_>, &Copied) -> Result<()>) {
        self.give_way();
        let Ok(copy) = &mut self.copy else { return };
        let mut tx = copy.begin();
        let mirrored = change(&mut tx, &self.copied).and_then(|()| tx.commit());
        if let Err(error) = mirrored {
            self.copy = Err(error);
        }
    }

    /// Ends the defragmentation, and deletes its unfinished new file. If the deletion fails, the member deletes the file at
    /// its next start.
    pub fn abandon(&mut self) {
        self.copy = Err(ended());
        let _ = self.disk.remove_file(&self.target);
    }
}

fn check_room(disk: &dyn Disk, path: &Path, needed_bytes: u64) -> Result<()> {
    match disk.space(parent(path)).filter(|space| space.free_bytes < needed_bytes) {
        Some(space) => Err(Error::Io(std::io::Error::other(format!(
            "no space left on device: the defragmentation needs {needed_bytes} free bytes, and the disk has {}",
            space.free_bytes
        )))),
        None => Ok(()),
    }
}

/// A sanity check before the defragmented `copy` replaces the file of `store`: both must have the same buckets, with the
/// same first and last rows.
fn check_copy(store: &Store, copy: &Store) -> Result<()> {
    let outline = |store: &Store| -> Result<Vec<_>> {
        let ends = |name: Bytes| {
            let mut cursor = store.reader().cursor(&name)?;
            cursor.seek(b"")?;
            let first = cursor.next()?;
            cursor.seek_last()?;
            Ok((name, first, cursor.next()?))
        };
        store.reader().buckets()?.into_iter().map(ends).collect()
    };

    if outline(store)? != outline(copy)? {
        return Err(Error::Invalid(
            "the copy differs from the database, which stays as it is; check the disk, and \
            report a bug"
                .into(),
        ));
    }
    Ok(())
}

fn ended() -> Error {
    Error::Invalid("the rewriting of the file has ended".into())
}

/// Creates the empty database file into which a defragmentation copies the rows. Its file lock stays in force after it is
/// renamed over the old file.
fn create(store: &Store, reserve_space: bool) -> Result<Store> {
    let target = &store.path_with(TARGET_SUFFIX);
    let emptied = store.disk.open(target, OpenMode::Truncate)?;
    if !emptied.try_lock(LockKind::Flock)? {
        return Err(Error::Locked(target.display().to_string()));
    }
    // Release the file lock, because `Store::open` below takes it again on its own descriptor.
    drop(emptied);
    store.disk.copy_access(&store.path, target)?;

    // Commits to the new file skip their syncs; `write_chunk` syncs it once per defragmentation step instead.
    let options = crate::Options {
        no_sync: true,
        page_size: store.last_commit().meta.page_size,
        ..store.options.clone()
    };
    let mut copy = Store::open(store.disk.clone(), target, options)?;
    if reserve_space {
        copy.reserve(store.reader().size_in_use())?;
    }
    Ok(copy)
}

/// The rows that one defragmentation step copies.
struct Chunk {
    buckets: Vec<BucketRows>,
    is_last: bool,
}

struct BucketRows {
    name: Bytes,
    sequence: u64,
    rows: Vec<(Bytes, Bytes)>,
}

/// Reads about `bytes_left` bytes of the rows that come after the position `copied`, as of the store's last commit.
/// Advances `copied` past them.
fn read_chunk(store: &Store, copied: &mut Copied, mut bytes_left: usize) -> Result<Chunk> {
    let names = store.reader().buckets()?;
    if !names.is_sorted() {
        return Err(order_error());
    }

    let mut buckets = Vec::new();
    for name in names {
        if name[..] > copied.bucket[..] {
            *copied = Copied { bucket: name.to_vec(), key: Vec::new() };
        }
        if name[..] == copied.bucket[..] {
            let sequence = store.last_commit().bucket(&name)?.map_or(0, |bucket| bucket.sequence);
            buckets.push(BucketRows { name, sequence, rows: read_rows(store, copied, &mut bytes_left)? });
            if bytes_left == 0 {
                break;
            }
        }
    }
    Ok(Chunk { buckets, is_last: bytes_left > 0 })
}

fn write_chunk(copy: &mut Store, chunk: &Chunk, no_sync: bool) -> Result<()> {
    let mut tx = copy.begin();
    for BucketRows { name, sequence, rows } in &chunk.buckets {
        tx.create_bucket_with(name, *sequence)?;
        for (key, value) in rows {
            tx.put(name, key, value)?;
        }
    }
    tx.commit()?;

    if chunk.is_last {
        // Commit once more, so that both meta pages of the new file point to the complete tree. If the newer meta page gets
        // corrupt, the file is opened with the older one.
        copy.repeat_commit()?;
    }

    if !no_sync {
        copy.last_commit().file.file.sync_data()?;
    }
    Ok(())
}

/// Reads the rows after `copied.key` until `bytes_left` is used up or the bucket ends.
fn read_rows(store: &Store, copied: &mut Copied, bytes_left: &mut usize) -> Result<Vec<(Bytes, Bytes)>> {
    let mut rows = Vec::new();
    let mut cursor = store.reader().cursor_at(&copied.bucket, &copied.key)?.in_runs();
    let mut last = Bytes::copy_from_slice(&copied.key);

    while *bytes_left > 0
        && let Some((key, value)) = cursor.next_plain()?
    {
        match key.cmp(&last) {
            Ordering::Less => return Err(order_error()),
            // Skip the last key that the previous step has copied. The cursor starts at that key, unless it was deleted since.
            Ordering::Equal => continue,
            Ordering::Greater => {}
        }

        *bytes_left = bytes_left.saturating_sub(key.len() + value.len() + ROW_BYTES);
        last = key.clone();
        rows.push((key, value));
    }

    copied.key = last.to_vec();
    Ok(rows)
}

fn order_error() -> Error {
    Error::Invalid("keys do not ascend".into())
}
