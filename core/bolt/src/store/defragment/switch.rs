//! Puts a complete copy in place of the database.
//!
//! An SMB share cannot rename over an open file, and may delete that file in the attempt. So the rename is first tried on two empty
//! files. A running member always has readers, so it keeps its old file there. A stopped member's file can be closed first.

use super::{Defragmentation, Progress, ReplacedFile, STEP_CHUNKS_MAX, TARGET_SUFFIX, create, ended};
use crate::{Error, Result, Store, store::parent};
use disk::OpenMode;
use std::{io, mem};

/// Suffix of the second file of [`rehearse`]. A member's start removes a leftover, as it does a copy.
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

    // Otherwise the file at `to` becomes the copy.
    rename().inspect_err(|_| [&from, &to].into_iter().for_each(|path| _ = disk.remove_file(path)))
}

impl Defragmentation {
    /// Renames the copy over the store's file, and lets the store use it.
    pub(super) fn switch(&mut self, store: &mut Store) -> Result<Progress> {
        let copy = mem::replace(&mut self.copy, Err(ended()))?;
        let replaced = ReplacedFile(store.reader());

        let mut refusal = None;
        store.attempt(|store| {
            refusal = store.disk.rename(&self.target, &store.path).err();
            if refusal.is_some() {
                // A network file system can report an error after it has changed the names.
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
    /// Defragments a file that has no readers, and returns the store of the new file. `on_progress` gets the size of the copy.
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

        let mut copy = mem::replace(&mut defragmentation.copy, Err(ended()))?;
        copy.path.clone_from(&self.path);
        copy.options.clone_from(&self.options);

        // An open file keeps its lock, so that no member can open it meanwhile.
        if must_close {
            drop(self);
        }
        if let Err(error) = copy.disk.rename(&defragmentation.target, &copy.path) {
            // The copy may be all that is left if the file system has removed the old file first.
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
