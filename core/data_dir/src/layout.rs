//! The paths in a data directory.

use crate::Marker;
use disk::ancestors::parent;
use std::path::{Path, PathBuf};
use units::Index;

/// The segment size of the temporary WAL on which a member runs during a repair. Nothing is appended to it.
const SCRATCH_LOG_BYTES: u64 = 4096;

#[derive(Clone, Debug)]
pub struct Layout {
    pub wal_dir: PathBuf,
    pub snap_dir: PathBuf,
    /// Bytes of a segment of the log: [`wal::SEGMENT_BYTES`], less in a simulation.
    pub segment_bytes: u64,
}

impl Layout {
    /// The directory that holds all data of a member, except a WAL in `--wal-dir`.
    pub const MEMBER: &str = "member";
    /// The directory that holds old data.
    pub const ASIDE: &str = "aside";

    /// The layout for `--data-dir` and `--wal-dir`.
    pub fn new(data_dir: &Path, wal_dir: Option<&Path>) -> Layout {
        Layout::in_member_dir(&data_dir.join(Layout::MEMBER), wal_dir)
    }

    /// Like [`Layout::new`], for the directory `member`, or one that will be renamed to it.
    pub fn in_member_dir(member_dir: &Path, wal_dir: Option<&Path>) -> Layout {
        Layout {
            wal_dir: wal_dir.map_or_else(|| member_dir.join("wal"), Path::to_owned),
            snap_dir: member_dir.join("snap"),
            segment_bytes: wal::SEGMENT_BYTES,
        }
    }

    pub fn backend(&self) -> PathBuf {
        self.snap_dir.join("db")
    }

    pub fn member_dir(&self) -> &Path {
        parent(&self.snap_dir)
    }

    pub fn data_dir(&self) -> &Path {
        parent(self.member_dir())
    }

    /// True if the WAL is not in its default place, and so may be on a volume of its own.
    pub fn is_split(&self) -> bool {
        self.wal_dir != self.snap_dir.with_file_name("wal")
    }

    /// The directory to which old data is moved instead of being deleted, for example by a restore.
    pub fn aside(&self) -> PathBuf {
        self.data_dir().join(Layout::ASIDE)
    }

    /// The latest of the old databases that snapshots have replaced; see [`crate::kept`].
    pub fn kept_database(&self) -> PathBuf {
        self.snap_dir.join(KEPT_NAME)
    }

    /// The database that has arrived with the snapshot of this index.
    pub fn received(&self, index: Index) -> PathBuf {
        self.snap_dir.join(Layout::received_name(index))
    }

    pub fn received_name(index: Index) -> String {
        format!("{index:016x}.snap.db")
    }

    pub fn marker(&self, marker: Marker) -> PathBuf {
        if marker.is_beside_member() { self.data_dir() } else { self.member_dir() }.join(marker.name())
    }

    /// The temporary WAL and database on which a member runs until it is repaired.
    pub fn scratch(&self) -> Layout {
        let snap_dir = self.snap_dir.with_file_name("stand-in");
        Layout { wal_dir: snap_dir.join("wal"), snap_dir, segment_bytes: SCRATCH_LOG_BYTES }
    }
}

pub(crate) const KEPT_NAME: &str = "db.before-snapshot";
