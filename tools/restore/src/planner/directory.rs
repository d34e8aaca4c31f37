//! Replaces the data in a directory on this host, and gives it to the member's user.

use data_dir::{Layout, Marker, switch};
use disk::{Disk, RealDisk, error::failed};
use member::restart::recover::{Error, Prepared, Recovered};
use platform::filter::CHOWN;
use proto::etcdserverpb::Metadata;
use std::os::unix::fs::{MetadataExt, chown, lchown};
use std::path::Path;
use std::sync::Arc;
use std::{fs, io, thread};
use terminal::argument;

/// The permission bits that let a file's group or other users write.
const SHARED_WRITE: u32 = 0o022;

/// A `--data-dir` and its `--wal-dir`.
#[derive(Clone, Debug)]
pub struct Directory {
    pub data: String,
    pub wal: Option<String>,
}

impl Directory {
    #[must_use]
    pub fn layout(&self) -> Layout {
        Layout::new(self.data.as_ref(), self.wal.as_deref().map(Path::new))
    }

    /// The data that the last restore or join here has set aside. If it has no log, it gets `leftover_wal`.
    pub(super) fn replaced(&self, root: &Directory, leftover_wal: Option<String>) -> Option<Directory> {
        let name = fs::read_to_string(self.layout().marker(Marker::Replaced)).ok()?;
        let data = root.layout().aside().join(name).display().to_string();
        let mut aside = Directory { data, wal: None };

        if matches!(wal::Wal::exists(&RealDisk, &aside.layout().wal_dir), Ok(false)) {
            aside.wal = leftover_wal;
        }
        aside.layout().backend().exists().then_some(aside)
    }

    /// The IDs of the member and of its cluster, if the WAL's metadata can be read.
    #[must_use]
    pub fn log_ids(&self) -> Option<Metadata> {
        wal::find_metadata(&RealDisk, &self.layout().wal_dir)
    }

    /// The file whose owner gets the new data: the old database, or else the data directory. If root has just made or
    /// mounted that, it is the directory above.
    fn owner(&self) -> io::Result<fs::Metadata> {
        if let Ok(database) = fs::metadata(self.layout().backend()) {
            return Ok(database);
        }

        let data = std::path::absolute(&self.data)?;
        let own = fs::metadata(&data).map_err(|error| failed("stat", &data, error))?;
        if own.uid() == 0
            && let Some(parent) = data.parent()
        {
            return Ok(fs::metadata(parent).unwrap_or(own));
        }
        Ok(own)
    }

    /// Puts the data that `prepare` writes in place of the old, and gives it to the member's user.
    /// An error says whether anything was changed, and what to do.
    pub(super) fn replace(
        &self,
        prepare: impl FnOnce(&Arc<dyn Disk>, &Layout) -> Result<Prepared, Error> + Send,
    ) -> Result<Recovered, String> {
        let prepared = self.with_large_stack(|disk, layout| {
            let prepared = prepare(disk, layout)?;
            let owner = self.owner()?;
            // Root can use anyone's files.
            if owner.uid() != 0 {
                let member = Path::new(&self.data).join("member");
                for dir in [Path::new(&self.data), &member, &layout.snap_dir, &layout.wal_dir] {
                    hand_over_if_private(dir, &owner)?;
                }
                for dir in prepared.directories() {
                    set_owner(dir, &owner)?;
                }
            }
            Ok(prepared)
        });

        let advice = "Correct that, and run the same command again. It must run as root or as the owner of the data, \
                      and needs free space for a copy of the database and the WAL.";
        let prepared = prepared
            .map_err(|error| format!("nothing was changed: {}: {error}.\n{advice}", argument(&self.data)))?;
        prepared.commit(&RealDisk).map_err(|error| interrupted(&error))
    }

    /// True if a restore was interrupted here. An unreadable directory gives false, and fails later when it is read.
    #[must_use]
    pub fn is_unfinished(&self) -> bool {
        switch::is_unfinished(&RealDisk, &self.layout()).unwrap_or(false)
    }

    /// Completes an interrupted restore.
    ///
    /// # Errors
    /// A file cannot be moved.
    pub fn finish(&self) -> Result<(), String> {
        switch::finish(&RealDisk, &self.layout()).map_err(|error| interrupted(&error))
    }

    /// Runs `work` on a thread whose stack suffices for the most deeply nested transaction.
    pub(super) fn with_large_stack<T: Send>(
        &self,
        work: impl FnOnce(&Arc<dyn Disk>, &Layout) -> Result<T, Error> + Send,
    ) -> Result<T, Error> {
        let disk: Arc<dyn Disk> = Arc::new(RealDisk);
        thread::scope(|scope| {
            let builder = thread::Builder::new().stack_size(state::STACK_BYTES);
            let worker = builder.spawn_scoped(scope, || work(&disk, &self.layout()));
            let worker = worker.map_err(notation::os_context("start a thread"))?;
            worker.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }
}

fn interrupted(error: &io::Error) -> String {
    format!(
        "the recovery was interrupted: {error}.\nNo data is lost. Correct that, and run the same command again."
    )
}

/// Gives a directory to `owner` if only root can write in it. A volume that is shared through its group stays as it is.
fn hand_over_if_private(dir: &Path, owner: &fs::Metadata) -> io::Result<()> {
    let found = fs::metadata(dir).map_err(|error| failed("stat", dir, error))?;
    if found.uid() != 0 || found.mode() & SHARED_WRITE != 0 {
        return Ok(());
    }
    CHOWN
        .check()
        .and_then(|()| chown(dir, Some(owner.uid()), Some(owner.gid())))
        .map_err(|error| failed("chown", dir, error))
}

/// Gives a tree to the owner of the old data, so that the member can open the files that root has written.
fn set_owner(path: &Path, owner: &fs::Metadata) -> io::Result<()> {
    let found = fs::symlink_metadata(path).map_err(|error| failed("lstat", path, error))?;
    if found.uid() == owner.uid() {
        return Ok(());
    }

    if found.is_dir() {
        for name in RealDisk.list(path)? {
            set_owner(&path.join(name), owner)?;
        }
    }
    CHOWN
        .check()
        .and_then(|()| lchown(path, Some(owner.uid()), Some(owner.gid())))
        .map_err(|error| failed("chown", path, error))
}
