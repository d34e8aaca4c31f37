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

/// Suffix of the copy's file name. Such a file found at startup is left over from an unfinished defragmentation.
const TARGET_SUFFIX: &str = ".tmp.defrag";
/// Bytes truncated from a replaced file in one step.
const SHRINK_BYTES: u64 = 16 << 20;
/// Bytes that each row counts towards the size of a chunk in addition to its key and value.
const ROW_BYTES: usize = 100;
/// The copy should take this many bytes for each byte that commits add. It then ends before they have doubled the database.
const PACE_FACTOR: usize = 2;
/// A copy that is behind takes up to this many chunks as one. Commits wait meanwhile, and each chunk costs a sync.
const CATCH_UP_CHUNKS_MAX: usize = 16;
/// The limit for a copy that is not behind. It bounds the unsynced bytes, behind which a sync of the log may have to wait.
pub const STEP_CHUNKS_MAX: usize = 8;
/// A copy beside other writers starts only if it leaves its own size free, or this many bytes: two segments of the log.
const SPARE_BYTES_MAX: u64 = 128 << 20;

/// A defragmentation in progress. Every commit to the store must also be passed to [`Defragmentation::mirror`].
#[derive(Debug)]
pub struct Defragmentation {
    disk: Arc<dyn Disk>,
    target: PathBuf,
    /// The new file, or the error that ended the copy.
    copy: Result<Store>,
    copied: Copied,
    /// The copy is abandoned when the disk has fewer free bytes than this.
    free_bytes_min: u64,
    /// It is also abandoned when it is larger than both the file and this.
    bytes_max: u64,
    /// The bytes by which the copy trails its pace; see [`Defragmentation::is_behind`]. It is negative while the copy is ahead.
    owed_bytes: i64,
    /// The number of chunks that a step takes as one, unless the copy is behind.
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
    /// Truncates the file by `SHRINK_BYTES`, unless a reader still uses it. Returns true once nothing is left to free.
    /// Freeing all of its space at once would stall concurrent syncs of other files.
    pub fn shrink(&self) -> Result<bool> {
        let commit = &self.0.commit;
        if Arc::strong_count(commit) > 1 || Arc::strong_count(&commit.file) > 1 {
            return Ok(false);
        }

        // Truncating would destroy the data of a backup that has the file open or linked.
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
    /// The copy failed; the store is unchanged.
    Abandoned(Error),
    /// The copy has become too large; the store is unchanged.
    Outgrown,
}

impl Copied {
    /// Whether copying has passed this key, so that a change to it must be mirrored into the copy.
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
    /// Starts a defragmentation by creating an empty copy.
    ///
    /// With `reserve_space`, the copy is preallocated. That needs free disk space of twice the copy's size; with less,
    /// the first step returns [`Progress::Abandoned`]. Without `reserve_space`, the copy may fill the disk.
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

    /// Like [`Defragmentation::begin`], on a disk whose other writers must not run out of space. The copy is abandoned
    /// at its first step if it would not leave them enough, and later if they have used up half of that.
    ///
    /// A copy can be larger than a file that bbolt has packed. Beyond `bytes_max`, it then ends with [`Progress::Outgrown`].
    pub fn begin_beside_writers(store: &Store, reserve_space: bool, bytes_max: u64) -> Defragmentation {
        let copy_bytes = store.reader().size_in_use();
        let spare_bytes = copy_bytes.min(SPARE_BYTES_MAX);
        let room = check_room(&*store.disk, &store.path, copy_bytes + spare_bytes);

        let mut defragmentation = Defragmentation::begin(store, reserve_space && room.is_ok());
        defragmentation.free_bytes_min = spare_bytes / 2;
        defragmentation.bytes_max = bytes_max;
        if let Err(error) = room {
            defragmentation.copy = Err(error);
        }
        defragmentation
    }

    /// Ends the copy, and frees its space at once, if the disk is running out of space.
    fn give_way(&mut self) {
        if self.copy.is_ok()
            && self.free_bytes_min > 0
            && let Err(error) = check_room(&*self.disk, &self.target, self.free_bytes_min)
        {
            self.abandon();
            self.copy = Err(error);
        }
    }

    /// Copies the next chunk. After the last chunk, replaces the store's file with the copy. A failure of the copy
    /// gives [`Progress::Abandoned`]; after an `Err` the store is unusable.
    pub fn step(&mut self, store: &mut Store) -> Result<Progress> {
        self.copy_chunk(store)?.map_or_else(|| self.switch(store), Ok)
    }

    /// Like [`Defragmentation::step`], but returns `None` for a complete copy, and leaves the store's file in place.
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

    /// Makes the next steps copy this many chunks for each sync, up to [`STEP_CHUNKS_MAX`].
    pub fn set_step_chunks(&mut self, chunks: usize) {
        self.step_chunks = chunks.clamp(1, STEP_CHUNKS_MAX);
    }

    /// Counts a row of this many bytes that a commit has added to the store.
    pub fn count_added(&mut self, row_bytes: usize) {
        self.owed_bytes += (PACE_FACTOR * (row_bytes + ROW_BYTES)) as i64;
    }

    /// True if the next step must come before the next commit. New rows lie at the end of their bucket, so a copy that is slower than
    /// the writes would never end.
    pub fn is_behind(&self) -> bool {
        self.owed_bytes > 0
    }

    /// Repeats a commit of the store in the copy. `change` must apply that commit's changes to the keys for which
    /// [`Copied::covers`] is true.
    pub fn mirror(&mut self, change: impl FnOnce(&mut WriteTx<'_>, &Copied) -> Result<()>) {
        self.give_way();
        let Ok(copy) = &mut self.copy else { return };
        let mut tx = copy.begin();
        let mirrored = change(&mut tx, &self.copied).and_then(|()| tx.commit());
        if let Err(error) = mirrored {
            self.copy = Err(error);
        }
    }

    /// Removes the copy. If the removal fails, the member removes the file at its next start.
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

/// The last check before the copy replaces the file: both have the same buckets, with the same first and last rows.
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
        return Err(Error::Invalid("the copy differs from the database, which stays as it is".into()));
    }
    Ok(())
}

fn ended() -> Error {
    Error::Invalid("the rewriting of the file has ended".into())
}

/// Creates the empty copy. Its file lock stays in force after the rename.
fn create(store: &Store, reserve_space: bool) -> Result<Store> {
    let target = &store.path_with(TARGET_SUFFIX);
    let emptied = store.disk.open(target, OpenMode::Truncate)?;
    if !emptied.try_lock(LockKind::Flock)? {
        return Err(Error::Locked(target.display().to_string()));
    }
    // `Store::open` takes the lock again, on its own descriptor.
    drop(emptied);
    store.disk.copy_access(&store.path, target)?;

    // The copy's commits skip their syncs; `write_chunk` syncs once per chunk instead.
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

/// The rows that one step copies.
struct Chunk {
    buckets: Vec<BucketRows>,
    is_last: bool,
}

struct BucketRows {
    name: Bytes,
    sequence: u64,
    rows: Vec<(Bytes, Bytes)>,
}

/// Reads the next chunk of the store's current contents, and moves `copied` to its end.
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
        // Otherwise the older meta page would name an incomplete copy.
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
            // The cursor starts at the last key of the previous chunk, unless that key was deleted since.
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
