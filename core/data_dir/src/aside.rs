//! Moves old data out of a member's way, instead of deleting it.
//!
//! Files are renamed one by one, and the member's directories stay in place, because each may be a mount point or a link. The
//! WAL goes first, so that a crash cannot leave a WAL in place without its database. Every move can be repeated after a crash.

mod copies;
pub mod kept;
mod moving;

use crate::{DataDir, Marker, Past, Ticket, switch};
use disk::small_file;
use moving::move_files;
use std::{io, path::PathBuf};
use wal::DAMAGED_DIR;

/// The kinds of data that a member sets aside.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Old {
    /// All of the member's files go to a new `aside/N`, which is then a data directory of its own.
    Member,
    /// The WAL, the database and the `.snap` files go to `damaged` in their own directories, which may be separate volumes.
    /// [`DataDir::remove_damaged`] must have emptied those.
    DamagedFiles,
    /// The database goes to `damaged`, in place of the files of an earlier repair.
    DamagedDatabase,
    /// The database makes way for a snapshot that is not proven to continue it; see [`kept`].
    Database,
}

impl DataDir {
    /// Moves the files durably, and returns their new place. No process may have them open.
    pub fn set_aside(&self, old: Old) -> io::Result<PathBuf> {
        let (disk, layout) = (&*self.disk, &self.layout);
        let damaged = layout.snap_dir.join(DAMAGED_DIR);

        match old {
            Old::Member => {
                let ticket: Ticket = self.ticket()?.unwrap_or_default();
                let number = ticket.moving_to.map_or_else(|| self.unused_copy_number(), Ok)?;
                self.write_ticket(&Ticket { moving_to: Some(number), ..ticket.clone() })?;
                let target = self.move_to_copy(number)?;
                self.write_ticket(&Ticket { moving_to: None, ..ticket })?;
                Ok(target)
            }
            Old::DamagedFiles => {
                self.remove(Marker::Differs)?;
                let is_log = |name: &str| name.ends_with(".wal") || name.ends_with(".wal.broken");
                move_files(disk, &layout.wal_dir, &layout.wal_dir.join(DAMAGED_DIR), is_log)?;
                let is_data =
                    |name: &str| name == "db" || name.ends_with(".snap") || name.ends_with(".snap.db");
                move_files(disk, &layout.snap_dir, &damaged, is_data)?;
                Ok(damaged)
            }
            Old::DamagedDatabase => {
                if disk.exists(&layout.backend())? {
                    self.remove_damaged()?;
                    move_files(disk, &layout.snap_dir, &damaged, |name| name == "db")?;
                }
                Ok(damaged)
            }
            Old::Database => kept::keep(disk, layout),
        }
    }

    /// Deletes the corrupt files of an earlier repair. Only those of one repair are kept, so they never fill the disk.
    pub fn remove_damaged(&self) -> io::Result<()> {
        switch::remove(&*self.disk, &self.layout.wal_dir.join(DAMAGED_DIR))?;
        switch::remove(&*self.disk, &self.layout.snap_dir.join(DAMAGED_DIR))
    }

    /// Returns the path of the database that an unfinished repair has moved aside. Until the repair ends, the member's
    /// current files may be intact and still lack writes that the moved database has.
    pub fn database_before_repair(&self) -> io::Result<Option<PathBuf>> {
        let database = self.layout.snap_dir.join(DAMAGED_DIR).join("db");
        Ok((self.has(Marker::Damaged)? && self.disk.exists(&database)?).then_some(database))
    }

    /// Deletes the files of a bootstrap that has never held a write. They are not worth setting aside.
    pub fn undo_bootstrap(&self) -> io::Result<()> {
        if self.past()? != Past::Bootstrap {
            return Err(io::Error::other(
                "the data directory has changed during the start; start the member again",
            ));
        }

        // The database goes first: a WAL without a snapshot rebuilds it, but a database without a WAL counts as corruption.
        small_file::remove(&*self.disk, &self.layout.backend())?;
        for name in wal::segment_names(&*self.disk, &self.layout.wal_dir)? {
            small_file::remove(&*self.disk, &self.layout.wal_dir.join(name))?;
        }
        Ok(())
    }
}
