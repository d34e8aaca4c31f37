//! `snapshot restore`: creates the data directory of a new member from a snapshot file.
//!
//! The restore copies the database and verifies its checksum, replaces the membership in one transaction, and writes a
//! new WAL. It works in the temporary directory `member.restoring`, which etcd ignores. That directory is renamed to
//! `member` once its contents are durable. It is removed after an error, but may remain after a crash.
//!
//! A separate WAL directory may be a mount point or a link, and may hold other files. The WAL is written to the temporary
//! directory `wal.restoring` inside it, and its segment is moved up last.
//!
//! The snapshot file is opened read-only and is copied in chunks, not loaded into memory.

mod image;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use cobra::exit::{self, Failure, Outcome};
use data_dir::{DIRECTORIES_SYNCED, Layout, Marker};
use disk::{Disk, RealDisk};
use initial_cluster::{InitialMembers, resolver};
use member::restart::NewCluster;
use member::restart::restored::{self, Log};
use messages::log::EntryId;
use notation::{parse_urls, quote};

use crate::table::Invocation;
use crate::{files, verify};

/// The names of the member directory and of a separate WAL while they are being written.
const TEMPORARY_MEMBER: &str = "member.restoring";
const TEMPORARY_WAL: &str = "wal.restoring";
/// The directory that a new file system has in its root.
const LOST_AND_FOUND: &str = "lost+found";
/// The markers of a member that has no data and does not bootstrap, and the directories that it may have beside them.
const WAITING_MARKERS: [&str; 2] = [Marker::Newcomer.name(), Marker::EarlierCluster.name()];
const WAITING_DIRS: [&str; 2] = [Layout::ASIDE, "fixtures"];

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
    let flags = &run.flags;
    let name = flags.string("name");
    let advertised =
        parse_urls(flags.string("initial-advertise-peer-urls")).map_err(|error| error.to_string())?;
    let members =
        InitialMembers::parse(flags.string("initial-cluster")).map_err(|error| error.to_string())?;
    initial_cluster::check(&members, name, &advertised, resolver()).map_err(|error| error.to_string())?;

    Ok(NewCluster {
        token: flags.string("initial-cluster-token").to_owned(),
        name: name.to_owned(),
        members: members.to_vec(),
    })
}

impl Restore {
    /// Refuses a data directory that is not empty, and a WAL directory that holds a log. The data directory may be the
    /// root of a new volume or that of a member that waits for data, and may hold the WAL directory.
    fn check(&self, disk: &dyn Disk) -> Result<(), String> {
        let is_waiting =
            WAITING_MARKERS.iter().any(|name| disk.exists(&self.data_dir.join(name)).unwrap_or(false));
        let is_wal_dir = |name: &str| {
            name != Layout::MEMBER && absolute(&self.wal_dir) == absolute(&self.data_dir.join(name))
        };
        let is_allowed = |name: &String| {
            let is_of_waiting = match name.as_str() {
                Layout::MEMBER => self.has_blank_member_dir(disk),
                name => WAITING_MARKERS.contains(&name) || WAITING_DIRS.contains(&name),
            };
            name == LOST_AND_FOUND || is_waiting && is_of_waiting || is_wal_dir(name)
        };

        if disk.exists(&self.data_dir).map_err(|error| error.to_string())? {
            let refusal = format!(
                "data-dir {} not empty or could not be read",
                quote(self.data_dir.display().to_string())
            );
            let names = disk.list(&self.data_dir).map_err(|error| format!("{refusal}: {error}"))?;
            if !names.iter().all(is_allowed) {
                return Err(refusal);
            }
        }

        if wal::Wal::exists(disk, &self.wal_dir).map_err(|error| error.to_string())? {
            return Err(format!("wal-dir {} exists", quote(self.wal_dir.display().to_string())));
        }
        Ok(())
    }

    /// True if `member` holds nothing but the empty `snap` that a failed start may leave.
    fn has_blank_member_dir(&self, disk: &dyn Disk) -> bool {
        let holds = |dir: &Path, expected: &[&str]| disk.list(dir).is_ok_and(|names| names == expected);
        holds(&self.member_dir(), &["snap"]) && holds(&self.member_dir().join("snap"), &[])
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
        files::clean(&self.data_dir.join(Layout::MEMBER))
    }

    fn run(&self, disk: &Arc<dyn Disk>) -> Result<(), String> {
        let member_dir = self.member_dir();
        let temporary = member_dir.with_file_name(TEMPORARY_MEMBER);

        let result = match absolute(&self.wal_dir).strip_prefix(absolute(&member_dir)) {
            Ok(within) => self
                .write_files(disk, &temporary, &temporary.join(within))
                .and_then(|()| self.publish(&**disk, &temporary)),
            Err(_) => self.run_with_separate_wal(disk, &temporary, &member_dir),
        };
        result.inspect_err(|_| remove(&**disk, &temporary))?;

        let marker = Layout::new(&self.data_dir, None).marker(Marker::EarlierCluster);
        disk::small_file::remove(&**disk, &marker).map_err(|error| error.to_string())
    }

    fn run_with_separate_wal(
        &self,
        disk: &Arc<dyn Disk>,
        temporary: &Path,
        member_dir: &Path,
    ) -> Result<(), String> {
        let had_wal_dir = disk.exists(&self.wal_dir).map_err(|error| error.to_string())?;
        let temporary_wal = self.wal_dir.join(TEMPORARY_WAL);
        let result = self.write_files(disk, temporary, &temporary_wal).and_then(|()| {
            self.publish(&**disk, temporary)?;
            // Move the WAL last, in case of a crash in between. A member with only the WAL would start without the data.
            publish_wal(&**disk, &temporary_wal, &self.wal_dir).inspect_err(|_| remove(&**disk, member_dir))
        });

        remove(&**disk, &temporary_wal);
        if result.is_err() && !had_wal_dir && disk.list(&self.wal_dir).is_ok_and(|names| names.is_empty()) {
            remove(&**disk, &self.wal_dir);
        }
        result
    }

    /// Gives the member directory its final name, and makes that durable. Removes it if syncing fails.
    fn publish(&self, disk: &dyn Disk, temporary: &Path) -> Result<(), String> {
        let dir = self.member_dir();
        if self.has_blank_member_dir(disk) {
            remove(disk, &dir);
        }

        disk.rename(temporary, &dir).map_err(|error| error.to_string())?;
        disk::ancestors::sync(disk, &dir, DIRECTORIES_SYNCED)
            .map_err(|error| error.to_string())
            .inspect_err(|_| remove(disk, &dir))
    }

    fn write_files(&self, disk: &Arc<dyn Disk>, member_dir: &Path, wal_dir: &Path) -> Result<(), String> {
        let layout = Layout::in_member_dir(member_dir, Some(wal_dir));
        let (database, snap_dir) = (layout.backend(), layout.snap_dir);
        disk.create_dir_all(&snap_dir).map_err(|error| error.to_string())?;
        image::copy(&**disk, &self.snapshot, &database, self.verify_checksum)?;
        image::check(&**disk, &database)
            .map_err(|cause| format!("{} is not an etcd database: {cause}", self.snapshot.display()))?;

        let members = self.cluster.members();
        restored::write_database(disk, &database, &members, EntryId::FIRST, self.bump)
            .map_err(|error| error.to_string())?;
        let id = self.cluster.local_id().map_err(|error| error.to_string())?;

        // Remove the WAL of an interrupted restore.
        for name in wal::segment_names(&**disk, wal_dir).map_err(|error| error.to_string())? {
            disk.remove_file(&wal_dir.join(name)).map_err(|error| error.to_string())?;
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

/// A form of `path` in which two spellings of it are equal, unless they go through a link.
fn absolute(path: &Path) -> PathBuf {
    files::clean(&std::path::absolute(path).unwrap_or_else(|_| path.to_owned()))
}

/// Durably moves the segments of a new WAL into `dir`. Removes them if that fails.
fn publish_wal(disk: &dyn Disk, temporary: &Path, dir: &Path) -> Result<(), String> {
    let names = wal::segment_names(disk, temporary).map_err(|error| error.to_string())?;
    disk::ancestors::sync(disk, dir, DIRECTORIES_SYNCED)
        .and_then(|()| wal::move_segments(disk, temporary, dir))
        .map_err(|error| error.to_string())
        .inspect_err(|_| {
            for name in &names {
                let _missing = disk.remove_file(&dir.join(name));
            }
        })
}

/// Removes a directory that the restore has made. A failure is ignored, so that it does not hide an earlier error.
fn remove(disk: &dyn Disk, dir: &Path) {
    let _missing = disk.remove_dir_all(dir);
}

#[cfg(test)]
mod tests;
