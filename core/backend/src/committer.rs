//! Turns batches into bolt transactions.

use crate::{Batch, Bucket, Error, Op, ReadTx, Result, row_key::TOMBSTONE_BYTES};
use bolt::{Defragmentation, Progress, ReplacedFile, Store, WriteTx};
use disk::Disk;
use std::{io::ErrorKind, path::Path, sync::Arc};

/// Why a defragmentation has ended with the file unchanged. The member keeps running.
#[derive(Debug, thiserror::Error)]
pub enum Abandoned {
    #[error("no space left on device")]
    NoSpace,
    #[error("the copy would be larger than the database, and nearly fill its quota")]
    Larger,
    #[error(transparent)]
    Failed(Error),
}

/// Owns the bolt store and commits batches to it. After an error the file's state is unknown: the process must stop.
#[derive(Debug)]
pub struct Committer {
    store: Store,
    /// The defragmentation in progress, if any.
    defragmentation: Option<Defragmentation>,
    /// The file that a defragmentation replaced, until [`Committer::shrink_replaced_file`] has freed its space.
    replaced: Option<ReplacedFile>,
}

impl Committer {
    /// Opens or creates the file and makes sure all buckets exist.
    pub fn open(disk: Arc<dyn Disk>, path: &Path, options: bolt::Options) -> Result<Committer> {
        Committer::from_store(Store::open(disk, path, options)?)
    }

    /// Like [`Committer::open`], and also passes every row of the `key` bucket to `row`, in order.
    pub fn open_reading(
        disk: Arc<dyn Disk>,
        path: &Path,
        options: bolt::Options,
        row: &mut dyn FnMut(&[u8], &[u8]),
    ) -> Result<Committer> {
        Committer::from_store(Store::open_reading(disk, path, options, Bucket::Key.name(), row)?)
    }

    /// Like [`Committer::open`], for a store that is already open.
    pub fn from_store(mut store: Store) -> Result<Committer> {
        let present = store.reader().buckets()?;
        let missing: Vec<_> =
            Bucket::ALL.into_iter().filter(|b| !present.iter().any(|p| p == b.name())).collect();
        if !missing.is_empty() {
            let mut tx = store.begin();
            for bucket in missing {
                tx.create_bucket_if_missing(bucket.name())?;
            }
            tx.commit()?;
        }

        Ok(Committer { store, defragmentation: None, replaced: None })
    }

    /// See [`Store::into_verified`].
    pub fn into_verified(self) -> bolt::Verified {
        self.store.into_verified()
    }

    /// The last committed state.
    pub fn reader(&self) -> ReadTx {
        self.store.reader()
    }

    /// Fails if the open database file has been deleted, moved or replaced at its path.
    pub fn check_file(&self) -> std::result::Result<(), disk::Lost> {
        self.store.check_file()
    }

    /// Commits `batch` in one bolt transaction and returns a read transaction of the result. An error is fatal.
    pub fn commit(&mut self, batch: &Batch) -> Result<ReadTx> {
        self.commit_observed(batch, &mut |_| {})
    }

    /// Commits a batch whose changes are not in the WAL, and so could not be replayed. Both of bolt's meta pages are
    /// written, so the batch survives the corruption of either.
    pub fn commit_unlogged(&mut self, batch: &Batch) -> Result<()> {
        self.commit(batch)?;
        self.store.repeat_commit()
    }

    /// Number of commits that can still be read: the newest, and each older commit that a read transaction holds.
    pub fn open_commits(&mut self) -> usize {
        self.store.open_txids().len()
    }

    /// Like [`Committer::commit`], and calls `on_phase` before each phase so that the caller can time it.
    pub fn commit_observed(
        &mut self,
        batch: &Batch,
        on_phase: &mut dyn FnMut(bolt::Phase),
    ) -> Result<ReadTx> {
        let mut tx = self.store.begin();
        write(batch, &mut tx, |_, _| true)?;
        tx.commit_observed(on_phase)?;

        // If a defragmentation is running, apply the batch to its new file too, but only for the keys that it has already
        // copied. It will copy the other keys later, from this commit or a newer one.
        if let Some(defragmentation) = &mut self.defragmentation {
            defragmentation.mirror(|tx, copied| write(batch, tx, |bucket, key| copied.covers(bucket, key)));
            batch.added_rows().for_each(|bytes| defragmentation.count_added(bytes));
        }
        Ok(self.store.reader())
    }

    /// Defragments the file in one call. Returns `None`, with the file unchanged, if the disk has no space for a second
    /// copy of the database.
    pub fn defragment(&mut self) -> Result<Option<ReadTx>> {
        Ok(self.store.defragment()?.then(|| self.store.reader()))
    }

    /// Starts or restarts an incremental defragmentation. The caller advances it with [`Committer::defragment_step`]
    /// between commits. It is abandoned before it fills the disk. With `reserve_space`, it is also abandoned if the disk's
    /// free space is less than twice the size of the new file. The new file may be larger than the old one only as long as
    /// it stays within `bytes_max`.
    pub fn begin_defragmentation(&mut self, reserve_space: bool, bytes_max: u64) {
        self.abandon_defragmentation();
        self.defragmentation =
            Some(Defragmentation::begin_beside_writers(&self.store, reserve_space, bytes_max));
    }

    /// Sets how many chunks of rows (512 KiB each by default) each step of the running defragmentation copies. See
    /// [`Defragmentation::set_step_chunks`].
    pub fn set_defragmentation_step(&mut self, chunks: usize) {
        if let Some(defragmentation) = &mut self.defragmentation {
            defragmentation.set_step_chunks(chunks);
        }
    }

    pub fn is_defragmenting(&self) -> bool {
        self.defragmentation.is_some()
    }

    /// True if commits add data faster than the defragmentation copies it. The caller should then take the next step
    /// without a pause.
    pub fn is_defragmentation_behind(&self) -> bool {
        self.defragmentation.as_ref().is_some_and(Defragmentation::is_behind)
    }

    /// Runs one step of the defragmentation, and further steps while it lags behind concurrent commits. Returns `Some` when
    /// the defragmentation ends: either a read transaction of the new file, or the reason why it was abandoned, with the
    /// old file unchanged. The outer error is fatal.
    pub fn defragment_step(&mut self) -> Result<Option<std::result::Result<ReadTx, Abandoned>>> {
        let Some(defragmentation) = &mut self.defragmentation else { return Ok(None) };

        let mut progress = defragmentation.step(&mut self.store)?;
        while matches!(progress, Progress::InProgress) && defragmentation.is_behind() {
            progress = defragmentation.step(&mut self.store)?;
        }

        let end = match progress {
            Progress::InProgress => return Ok(None),
            Progress::Done(replaced) => {
                self.replaced = Some(replaced);
                Ok(self.store.reader())
            }
            Progress::Abandoned(Error::Io(error)) if error.kind() == ErrorKind::StorageFull => {
                Err(Abandoned::NoSpace)
            }
            Progress::Outgrown => Err(Abandoned::Larger),
            Progress::Abandoned(error) => Err(Abandoned::Failed(error)),
        };

        self.defragmentation = None;
        Ok(Some(end))
    }

    /// Frees a part of the file that a defragmentation replaced. Returns true while some of it remains.
    pub fn shrink_replaced_file(&mut self) -> bool {
        // If truncation fails, close the file, which frees all of its space at once.
        self.replaced.take_if(|replaced| replaced.shrink().unwrap_or(true));
        self.replaced.is_some()
    }

    /// Stops any running defragmentation and deletes its unfinished new file. The database file stays unchanged.
    pub fn abandon_defragmentation(&mut self) {
        if let Some(mut defragmentation) = self.defragmentation.take() {
            defragmentation.abandon();
        }
    }
}

/// Applies the changes of `batch` for which `wanted(bucket, key)` is true.
fn write(batch: &Batch, tx: &mut WriteTx<'_>, wanted: impl Fn(&[u8], &[u8]) -> bool) -> Result<()> {
    for row in batch.rows.iter().flat_map(|segment| segment.iter()) {
        let mut bytes = [0; TOMBSTONE_BYTES];
        let bucket = Bucket::Key.name();
        let key = row.at.encode(&mut bytes);
        if wanted(bucket, key) {
            tx.put_shared(bucket, key, &row.value)?;
        }
    }

    for op in &batch.ops {
        match op {
            Op::Put { bucket, key, value } if wanted(bucket.name(), key) => {
                tx.put(bucket.name(), key, value)?;
            }
            Op::Delete { bucket, key } if wanted(bucket.name(), key) => tx.delete(bucket.name(), key)?,
            _ => {}
        }
    }
    Ok(())
}
