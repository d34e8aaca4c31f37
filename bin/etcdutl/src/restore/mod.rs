//! `snapshot restore`: creates the data directory of a new member from a snapshot file.
//!
//! The restore copies the database and verifies its checksum, replaces the membership in one transaction, and writes a
//! new WAL. It works in the temporary directory `member.restoring`, which etcd ignores. That directory is renamed to
//! `member` once its contents are durable. It is removed after an error, but may remain after a crash.
//!
//! The snapshot file is opened read-only and is copied in chunks, not loaded into memory.

mod image;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use cobra::exit::{self, Failure, Outcome};
use disk::{Disk, RealDisk};
use initial_cluster::{InitialMembers, resolver};
use member::restart::NewCluster;
use member::restart::restored::{self, EntryId, Log};
use notation::{parse_urls, quote};

use crate::table::Invocation;
use crate::{files, verify};

/// The number of ancestor directories that are synced after a rename, because the restore may have created them. For
/// `member`, they are the data directory and the two above it.
const DIRECTORIES_SYNCED: usize = 3;
/// The suffix of a directory while it is being written.
const TEMPORARY_SUFFIX: &str = ".restoring";

/// The parameters of a restore.
#[derive(Debug)]
struct Restore {
    snapshot: PathBuf,
    /// False with `--skip-hash-check`.
    verify_checksum: bool,
    data_dir: PathBuf,
    wal_dir: PathBuf,
    cluster: NewCluster,
    /// The amount added to the latest revision (`--bump-revision`). All earlier revisions then count as compacted. With
    /// 0, the revision is neither raised nor marked as compacted.
    bump: i64,
    /// The WAL segment size: [`wal::SEGMENT_BYTES`], less in tests.
    segment_bytes: u64,
}

pub fn run(run: &Invocation) -> Outcome {
    let flags = &run.flags;
    let [snapshot] = run.args.as_slice() else {
        return Err(Failure::new(exit::BAD_ARGS, "snapshot restore requires exactly one argument"));
    };
    if (flags.uint("bump-revision") > 0) != flags.bool("mark-compacted") {
        return Err(Failure::new(exit::BAD_ARGS, "--mark-compacted required if --revision-bump > 0"));
    }
    let name = flags.string("name");
    let data_dir = match flags.string("data-dir") {
        "" => PathBuf::from(format!("{name}.etcd")),
        given => PathBuf::from(given),
    };
    let wal_dir = match flags.string("wal-dir") {
        "" => files::wal(&data_dir),
        given => PathBuf::from(given),
    };
    let restore = Restore {
        snapshot: files::argument(snapshot),
        verify_checksum: !flags.bool("skip-hash-check"),
        cluster: cluster(run).map_err(exit::with(exit::ERROR))?,
        data_dir,
        wal_dir,
        bump: i64::try_from(flags.uint("bump-revision")).map_err(exit::with(exit::ERROR))?,
        segment_bytes: wal::SEGMENT_BYTES,
    };
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    restore.check(&*disk).map_err(exit::with(exit::ERROR))?;
    let map_size = flags.uint("initial-memory-map-size");
    restore.log("restoring snapshot", map_size);
    restore.run(&disk).map_err(exit::with(exit::ERROR))?;
    restore.log("restored snapshot", map_size);
    verify::restored(&restore.data_dir, &restore.wal_dir)
}

/// Builds the initial cluster from the flags, and checks that it includes this member.
fn cluster(run: &Invocation) -> Result<NewCluster, String> {
    let (flags, name) = (&run.flags, run.flags.string("name"));
    let advertised = parse_urls(flags.string("initial-advertise-peer-urls"))?;
    let members = InitialMembers::parse(flags.string("initial-cluster"))?;
    initial_cluster::check(&members, name, &advertised, resolver())?;
    Ok(NewCluster {
        token: flags.string("initial-cluster-token").to_owned(),
        name: name.to_owned(),
        members: members.to_vec(),
    })
}

impl Restore {
    /// Refuses to overwrite a non-empty data directory or an existing WAL directory.
    fn check(&self, disk: &dyn Disk) -> Result<(), String> {
        let exists = |path| disk.exists(path).map_err(|error| error.to_string());
        if exists(&self.data_dir)? && !disk.list(&self.data_dir).is_ok_and(|names| names.is_empty()) {
            let name = quote(self.data_dir.display().to_string());
            return Err(format!("data-dir {name} not empty or could not be read"));
        }
        if exists(&self.wal_dir)? {
            return Err(format!("wal-dir {} exists", quote(self.wal_dir.display().to_string())));
        }
        Ok(())
    }

    fn log(&self, message: &str, map_size: u64) {
        log::info!(
            path:% = self.snapshot.display(), "wal-dir":% = self.wal_dir.display(),
            "data-dir":% = self.data_dir.display(), "snap-dir":% = self.member_dir().join("snap").display(),
            "initial-memory-map-size" = map_size;
            "{message}"
        );
    }

    fn member_dir(&self) -> PathBuf {
        files::clean(&self.data_dir.join("member"))
    }

    fn run(&self, disk: &Arc<dyn Disk>) -> Result<(), String> {
        let member_dir = self.member_dir();
        let temporary = with_suffix(&member_dir);
        // A WAL outside the member directory needs its own temporary directory and rename.
        let (wal_dir, wal_is_separate) = match self.wal_dir.strip_prefix(&member_dir) {
            Ok(within) => (temporary.join(within), false),
            Err(_) => (with_suffix(&self.wal_dir), true),
        };
        let result = self.write_files(disk, &temporary, &wal_dir).and_then(|()| {
            publish(&**disk, &temporary, &member_dir)?;
            if !wal_is_separate {
                return Ok(());
            }
            // Rename the WAL last, in case of a crash between the two renames. A member with only the database
            // bootstraps with all the restored data. A member with only the WAL would start without the data.
            publish(&**disk, &wal_dir, &self.wal_dir).inspect_err(|_| remove(&**disk, &member_dir))
        });
        if result.is_err() {
            remove(&**disk, &temporary);
            remove(&**disk, &wal_dir);
        }
        result
    }

    fn write_files(&self, disk: &Arc<dyn Disk>, member_dir: &Path, wal_dir: &Path) -> Result<(), String> {
        let snap_dir = member_dir.join("snap");
        let database = snap_dir.join("db");
        disk.create_dir_all(&snap_dir).map_err(|error| error.to_string())?;
        image::copy(&**disk, &self.snapshot, &database, self.verify_checksum)?;
        image::check(&**disk, &database)
            .map_err(|cause| format!("{} is not an etcd database: {cause}", self.snapshot.display()))?;
        let members = self.cluster.members();
        restored::write_database(disk, &database, &members, EntryId::FIRST, self.bump)?;
        let id = self.cluster.local_id().map_err(|error| error.to_string())?;
        if disk.exists(wal_dir).map_err(|error| error.to_string())? {
            // Remove the WAL of an interrupted restore.
            disk.remove_dir_all(wal_dir).map_err(|error| error.to_string())?;
        }
        let log = Log {
            dir: wal_dir,
            snap_dir: &snap_dir,
            segment_bytes: self.segment_bytes,
            first: EntryId::FIRST,
        };
        log.write(disk, &members, id).map_err(|error| error.to_string())?;
        for dir in [&snap_dir, member_dir] {
            disk.sync_dir(dir).map_err(|error| error.to_string())?;
        }
        Ok(())
    }
}

fn with_suffix(dir: &Path) -> PathBuf {
    let mut name = dir.to_path_buf().into_os_string();
    name.push(TEMPORARY_SUFFIX);
    name.into()
}

/// Renames a directory to its final name and makes the rename durable. Removes it if syncing fails.
fn publish(disk: &dyn Disk, temporary: &Path, dir: &Path) -> Result<(), String> {
    let text = |error| format!("{}: {error}", dir.display());
    disk.rename(temporary, dir).map_err(text)?;
    // Sync several ancestors, because they may be new too. A relative path's last ancestor is the empty path, which
    // stands for the working directory.
    let mut above = dir.ancestors().skip(1).take(DIRECTORIES_SYNCED);
    above
        .try_for_each(|dir| disk.sync_dir(if dir.as_os_str().is_empty() { Path::new(".") } else { dir }))
        .map_err(text)
        .inspect_err(|_| remove(disk, dir))
}

/// Removes a directory after an error. A failure to remove it is ignored, so that the original error is reported.
fn remove(disk: &dyn Disk, dir: &Path) {
    let _missing = disk.remove_dir_all(dir);
}

#[cfg(test)]
mod tests;
