//! Puts a complete copy in place of the database.
//!
//! An SMB share refuses a rename over an open file. A running member always has readers, so it keeps its old file there.
//! A stopped member's file can be closed first.

use super::{Defragmentation, Progress, ReplacedFile, ended};
use crate::{Error, Result, Store, store::parent};
use std::{io, mem};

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
    /// Defragments a file that has no readers, and returns the store of the new file.
    pub fn into_defragmented(self) -> Result<Store> {
        let mut defragmentation = Defragmentation::begin(&self, false);
        while let Some(progress) = defragmentation.copy_chunk(&self)? {
            match progress {
                Progress::InProgress => {}
                Progress::Abandoned(error) => return Err(error),
                Progress::Done(_) | Progress::Outgrown => {
                    unreachable!("this copy has no limit, and is not renamed")
                }
            }
        }

        let mut copy = mem::replace(&mut defragmentation.copy, Err(ended()))?;
        copy.path.clone_from(&self.path);
        copy.options.clone_from(&self.options);

        // The first attempt keeps the lock, so that no member can open the old file meanwhile.
        let rename = || copy.disk.rename(&defragmentation.target, &copy.path);
        let renamed = rename().or_else(|_| {
            drop(self);
            rename()
        });
        if let Err(error) = renamed {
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
