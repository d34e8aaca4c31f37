//! Turns batches into bolt transactions.

use crate::{Batch, Bucket, Error, Op, ReadTx, Result, row_key::TOMBSTONE_BYTES};
use bolt::{Defragmentation, Progress, ReplacedFile, Store, WriteTx};
use disk::Disk;
use std::{path::Path, sync::Arc};

/// Owns the bolt store and commits batches to it. After an error the file's state is unknown: the process must stop.
#[derive(Debug)]
pub struct Committer {
    store: Store,
    /// While the file is being rewritten.
    defragmentation: Option<Defragmentation>,
    /// The file before, until [`Committer::release`] has given back its space.
    replaced: Option<ReplacedFile>,
}

impl Committer {
    /// Opens or creates the file and makes sure all buckets exist.
    pub fn open(disk: Arc<dyn Disk>, path: &Path, options: bolt::Options) -> Result<Committer> {
        Committer::from_store(Store::open(disk, path, options)?)
    }

    /// As [`Committer::open`], and gives every row of the `key` bucket on the way, in order.
    pub fn open_reading(
        disk: Arc<dyn Disk>,
        path: &Path,
        options: bolt::Options,
        row: &mut dyn FnMut(&[u8], &[u8]),
    ) -> Result<Committer> {
        Committer::from_store(Store::open_reading(disk, path, options, Bucket::Key.name(), row)?)
    }

    fn from_store(mut store: Store) -> Result<Committer> {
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

    /// The last committed state.
    pub fn reader(&self) -> ReadTx {
        self.store.reader()
    }

    /// One bolt transaction; the new committed state on success. An error is fatal.
    pub fn commit(&mut self, batch: &Batch) -> Result<ReadTx> {
        self.commit_observed(batch, &mut |_| {})
    }

    /// Versions of the database that readers hold, the newest included.
    pub fn open_roots(&mut self) -> usize {
        self.store.open_txids().len()
    }

    /// As [`Committer::commit`]; `begins` is called before each phase, for a caller that has a clock.
    pub fn commit_observed(
        &mut self,
        batch: &Batch,
        on_phase: &mut dyn FnMut(bolt::Phase),
    ) -> Result<ReadTx> {
        let mut tx = self.store.begin();
        write(batch, &mut tx, |_, _| true)?;
        tx.commit_observed(on_phase)?;
        if let Some(defragmentation) = &mut self.defragmentation {
            defragmentation.mirror(|tx, copied| write(batch, tx, |bucket, key| copied.covers(bucket, key)));
        }
        Ok(self.store.reader())
    }

    /// Rewrites the file without free pages at one go; `None` when there is no room for that, and nothing has changed.
    pub fn defragment(&mut self) -> Result<Option<ReadTx>> {
        Ok(self.store.defragment()?.then(|| self.store.reader()))
    }

    /// Begins to rewrite the file while commits go on: [`Committer::go_on`] does it. Begins anew if that is under way.
    /// `careful`: only if that leaves others as much of the disk as it takes.
    pub fn begin_defragmentation(&mut self, reserve_space: bool) {
        self.abandon_defragmentation();
        self.defragmentation = Some(Defragmentation::begin(&self.store, reserve_space));
    }

    pub fn is_defragmenting(&self) -> bool {
        self.defragmentation.is_some()
    }

    /// Rewrites the next piece of the file. At the end gives the new file's state, or why there is none: then nothing has
    /// changed. An error is fatal.
    pub fn go_on(&mut self) -> Result<Option<std::result::Result<ReadTx, Error>>> {
        let Some(defragmentation) = &mut self.defragmentation else { return Ok(None) };
        let end = match defragmentation.step(&mut self.store)? {
            Progress::InProgress => return Ok(None),
            Progress::Done(replaced) => {
                self.replaced = Some(replaced);
                Ok(self.store.reader())
            }
            Progress::Abandoned(reason) => Err(reason),
        };
        self.defragmentation = None;
        Ok(Some(end))
    }

    /// Gives back a part of the space of the file that was there before a rewriting; true while there is more.
    pub fn release(&mut self) -> bool {
        // What cannot be given back in parts goes at once, when the file is closed.
        self.replaced.take_if(|replaced| replaced.shrink().unwrap_or(true));
        self.replaced.is_some()
    }

    /// Leaves the file as it is.
    pub fn abandon_defragmentation(&mut self) {
        if let Some(mut defragmentation) = self.defragmentation.take() {
            defragmentation.abandon();
        }
    }
}

/// The changes of a batch whose bucket and key are wanted.
fn write(batch: &Batch, tx: &mut WriteTx<'_>, wanted: impl Fn(&[u8], &[u8]) -> bool) -> Result<()> {
    for row in batch.rows.iter().flat_map(|segment| segment.iter()) {
        let mut bytes = [0; TOMBSTONE_BYTES];
        let (bucket, key) = (Bucket::Key.name(), row.at.encode(&mut bytes));
        if wanted(bucket, key) {
            // Revisions grow, so the leaves can be filled.
            tx.put(bucket, key, &row.value, true)?;
        }
    }
    for op in &batch.ops {
        match op {
            Op::Put { bucket, key, value } if wanted(bucket.name(), key) => {
                tx.put(bucket.name(), key, value, false)?;
            }
            Op::Delete { bucket, key } if wanted(bucket.name(), key) => tx.delete(bucket.name(), key)?,
            _ => {}
        }
    }
    Ok(())
}
