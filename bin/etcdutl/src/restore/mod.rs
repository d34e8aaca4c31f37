//! `snapshot restore`: a new member's data directory out of a saved database.
//!
//! It never changes the saved file, and never gives a directory its name before everything in it is durable: what is
//! interrupted leaves `member.restoring`, which no etcd looks at, and what fails leaves nothing. Memory does not grow with
//! the database.

mod image;
mod records;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use cobra::exit::{self, Failure, Outcome};
use disk::{Disk, RealDisk};
use founders::{InitialMembers, resolver};
use member::restart::NewCluster;
use notation::{parse_urls, quote};

use crate::table::Invocation;
use crate::{files, verify};
use records::Log;

/// Levels above what got its name whose entries are made durable: the data directory, its parent, and that one's.
const DIRECTORIES_SYNCED: usize = 3;
/// Added to the name of a directory that is not whole yet.
const SUFFIX: &str = ".restoring";

/// What to make of which file.
#[derive(Debug)]
struct Restore {
    saved: PathBuf,
    /// The file must end with its right checksum.
    checked: bool,
    data_dir: PathBuf,
    wal_dir: PathBuf,
    cluster: NewCluster,
    /// By how much the latest revision is raised; then all before it counts as compacted. 0: not at all.
    bump: i64,
    /// Of the log: [`wal::SEGMENT_BYTES`], less in tests.
    segment_bytes: u64,
}

pub fn run(run: &Invocation) -> Outcome {
    let flags = &run.flags;
    let [saved] = run.args.as_slice() else {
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
        saved: files::argument(saved),
        checked: !flags.bool("skip-hash-check"),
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

/// The cluster that begins anew, of which this member must be one.
fn cluster(run: &Invocation) -> Result<NewCluster, String> {
    let (flags, name) = (&run.flags, run.flags.string("name"));
    let advertised = parse_urls(flags.string("initial-advertise-peer-urls"))?;
    let members = InitialMembers::parse(flags.string("initial-cluster"))?;
    founders::check(&members, name, &advertised, resolver())?;
    Ok(NewCluster {
        token: flags.string("initial-cluster-token").to_owned(),
        name: name.to_owned(),
        members: members.founders(),
    })
}

impl Restore {
    /// Nothing is ever overwritten.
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
            path:% = self.saved.display(), "wal-dir":% = self.wal_dir.display(),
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
        let unfinished = with_suffix(&member_dir);
        // The log may lie within the member's directory, as it does by default, or elsewhere.
        let (wal_dir, apart) = match self.wal_dir.strip_prefix(&member_dir) {
            Ok(within) => (unfinished.join(within), false),
            Err(_) => (with_suffix(&self.wal_dir), true),
        };
        let made = self.make(disk, &unfinished, &wal_dir).and_then(|()| {
            publish(&**disk, &unfinished, &member_dir)?;
            if !apart {
                return Ok(());
            }
            // Last: without a log a member founds its cluster anew, on all the data. With the log alone it would begin
            // with none.
            publish(&**disk, &wal_dir, &self.wal_dir).inspect_err(|_| remove(&**disk, &member_dir))
        });
        if made.is_err() {
            remove(&**disk, &unfinished);
            remove(&**disk, &wal_dir);
        }
        made
    }

    fn make(&self, disk: &Arc<dyn Disk>, member_dir: &Path, wal_dir: &Path) -> Result<(), String> {
        let snap_dir = member_dir.join("snap");
        let database = snap_dir.join("db");
        disk.create_dir_all(&snap_dir).map_err(|error| error.to_string())?;
        image::copy(&**disk, &self.saved, &database, self.checked)?;
        image::check(&**disk, &database)
            .map_err(|cause| format!("{} is no etcd database: {cause}", self.saved.display()))?;
        let members = self.cluster.members();
        records::write_database(disk, &database, &members, self.bump)?;
        let id = self.cluster.local_id().map_err(|error| error.to_string())?;
        if disk.exists(wal_dir).map_err(|error| error.to_string())? {
            // Left behind by an attempt that was interrupted.
            disk.remove_dir_all(wal_dir).map_err(|error| error.to_string())?;
        }
        let log = Log { dir: wal_dir, snap_dir: &snap_dir, segment_bytes: self.segment_bytes };
        log.write(disk, &members, id).map_err(|error| error.to_string())?;
        for dir in [&snap_dir, member_dir] {
            disk.sync_dir(dir).map_err(|error| error.to_string())?;
        }
        Ok(())
    }
}

fn with_suffix(dir: &Path) -> PathBuf {
    let mut name = dir.to_path_buf().into_os_string();
    name.push(SUFFIX);
    name.into()
}

/// Gives a directory its name, for good or not at all.
fn publish(disk: &dyn Disk, unfinished: &Path, dir: &Path) -> Result<(), String> {
    let text = |error| format!("{}: {error}", dir.display());
    disk.rename(unfinished, dir).map_err(text)?;
    // The directories above may be new, too. What lies above a relative path is the working directory.
    let mut above = dir.ancestors().skip(1).take(DIRECTORIES_SYNCED);
    above
        .try_for_each(|dir| disk.sync_dir(if dir.as_os_str().is_empty() { Path::new(".") } else { dir }))
        .map_err(text)
        .inspect_err(|_| remove(disk, dir))
}

/// After an error, which is the one to tell: whether there is such a directory does not matter.
fn remove(disk: &dyn Disk, dir: &Path) {
    let _missing = disk.remove_dir_all(dir);
}

#[cfg(test)]
mod tests;
