//! Replaces the database file with its complete, defragmented copy.
//!
//! An SMB share cannot rename over an open file, and may delete that file in the attempt. So the rename is first tried on
//! two empty files. If that fails, a running member keeps its old file, because it always has readers. An offline
//! defragmentation closes the file before the rename instead.

use super::{Defragmentation, Progress, ReplacedFile, STEP_CHUNKS_MAX, TARGET_SUFFIX, create, ended};
use crate::{Error, Result, Store, store::parent};
use disk::OpenMode;
use std::{io, mem};

/// Suffix of the empty file with which a defragmentation tests whether the file system can rename over an open file. If a
/// crash leaves it behind, the member removes it at its next start.
const REHEARSAL_SUFFIX: &str = ".tmp";

/// Fails with [`Error::NotReplaced`] if the store's file system cannot rename one open file over another.
pub(super) fn rehearse(store: &Store) -> Result<()> {
    let disk = &store.disk;
    let [from, to] = [REHEARSAL_SUFFIX, TARGET_SUFFIX].map(|suffix| store.path_with(suffix));
    let rename = || {
        let _open_files = [disk.open(&from, OpenMode::Truncate)?, disk.open(&to, OpenMode::Truncate)?];
        disk.rename(&from, &to).map_err(|error| match error.kind() {
            io::ErrorKind::StorageFull => Error::Io(error),
            _ => Error::NotReplaced(error),
        })
    };

    // Remove both test files if the rename fails. If it succeeds, the empty file at `to` stays, and the defragmentation
    // copies the database into it.
    rename().inspect_err(|_| [&from, &to].into_iter().for_each(|path| _ = disk.remove_file(path)))
}

impl Defragmentation {
    /// Renames the complete, defragmented copy over the store's database file, and switches the store to it.
    pub(super) fn switch(&mut self, store: &mut Store) -> Result<Progress> {
        // If the database's path names another file than the one that is open, do not overwrite it: an operator may have
        // restored it from a backup. The member checks the path periodically, and will stop when it notices.
        if let Err(lost) = store.check_file() {
            self.abandon();
            return Ok(Progress::Abandoned(Error::NotReplaced(lost.into())));
        }

        let copy = mem::replace(&mut self.copy, Err(ended()))?;
        let replaced = ReplacedFile(store.reader());

        let mut refusal = None;
        store.attempt(|store| {
            refusal = store.disk.rename(&self.target, &store.path).err();
            if refusal.is_some() {
                // A network file system can report an error for a rename that has taken effect. So carry on with the old
                // database file only if it is still at its path.
                return Ok(store.check_file().map_err(io::Error::from)?);
            }

            store.disk.sync_dir(parent(&store.path))?;
            store.replace(copy);
            Ok(())
        })?;

        let Some(error) = refusal else { return Ok(Progress::Done(replaced)) };
        self.abandon();
        Ok(Progress::Abandoned(Error::NotReplaced(error)))
    }
}

impl Store {
    /// Defragments a file that has no readers, and returns the store of the new file. `on_progress` is called after each
    /// step with the bytes in the new file so far.
    pub fn into_defragmented(self, mut on_progress: impl FnMut(u64)) -> Result<Store> {
        let must_close = rehearse(&self).is_err();
        let mut defragmentation = Defragmentation::of(&self, create(&self, false));
        defragmentation.set_step_chunks(STEP_CHUNKS_MAX);
        while let Some(progress) = defragmentation.copy_chunk(&self)? {
            match progress {
                Progress::InProgress => {
                    on_progress(defragmentation.copy.as_ref().map_or(0, |copy| copy.reader().size()))
                }
                Progress::Abandoned(error) => return Err(error),
                Progress::Done(_) | Progress::Outgrown => {
                    unreachable!("this copy has no limit, and is not renamed")
                }
            }
        }

        if let Err(lost) = self.check_file() {
            defragmentation.abandon();
            return Err(Error::NotReplaced(lost.into()));
        }

        let mut copy = mem::replace(&mut defragmentation.copy, Err(ended()))?;
        copy.path.clone_from(&self.path);
        copy.options.clone_from(&self.options);

        // Close the old database file first only if the file system cannot rename over an open file. While the file is
        // open, its lock keeps a member from starting on it.
        if must_close {
            drop(self);
        }
        if let Err(error) = copy.disk.rename(&defragmentation.target, &copy.path) {
            // Remove the defragmented copy only if the original database file still exists. A failed rename may have
            // deleted the original, leaving the data only in the copy.
            if copy.disk.exists(&copy.path)? {
                drop(copy);
                defragmentation.abandon();
            }
            return Err(Error::NotReplaced(error));
        }

        copy.disk.sync_dir(parent(&copy.path))?;
        Ok(copy)
    }
}
