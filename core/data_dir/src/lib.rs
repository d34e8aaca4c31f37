//! A member's data directory: its layout, its marker files, an inspection that writes nothing, and the setting aside of old data.
//!
//! The names and the contents of these files are a stored format. Each release opens the directories of all earlier ones, and
//! the last release must obey the markers that this one writes. The crates `wal` and `backend` own the insides of the WAL
//! and of the database.

mod aside;
mod database;
mod inspection;
mod layout;
mod log_file;
mod marker;
mod notes;
mod repair;
pub mod switch;
mod temporary;

pub use aside::{Old, kept};
pub use database::{NewerData, consistent_index, is_blank};
pub use inspection::{Data, Found, Past, Unfinished};
pub use layout::Layout;
pub use marker::Marker;
pub use notes::{EarlierCluster, Ticket};
pub use repair::{Admission, Damage, DamageMarker, FailedRead, Ids, Part, Progress, Stage};

use disk::Disk;
use std::sync::Arc;

/// Number of directory levels that are synced above the WAL and the snapshot directory: `member`, the data directory, and
/// its parent.
pub const DIRECTORIES_SYNCED: usize = 3;

/// A data directory on a disk. It need not exist yet.
#[derive(Clone, Debug)]
pub struct DataDir {
    pub disk: Arc<dyn Disk>,
    pub layout: Layout,
}

impl DataDir {
    pub fn new(disk: &Arc<dyn Disk>, layout: &Layout) -> DataDir {
        DataDir { disk: disk.clone(), layout: layout.clone() }
    }
}
