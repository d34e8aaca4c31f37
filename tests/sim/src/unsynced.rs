//! A disk that ignores `fdatasync` on the log segments in the `wal` directory, for `Bug::SkippedSync`. A new log's
//! first segment is still synced, because it is opened under a temporary name.

use disk::{Disk, sim::SimDisk, unsynced::UnsyncedDisk};
use std::sync::Arc;

pub fn with_unsynced_segments(disk: &SimDisk) -> Arc<dyn Disk> {
    Arc::new(disk.opening_with(|disk, path, mode| {
        let is_segment = path.extension().is_some_and(|extension| extension == "wal")
            && path.parent().is_some_and(|dir| dir.ends_with("wal"));
        if is_segment { UnsyncedDisk(Arc::new(disk.clone())).open(path, mode) } else { disk.open(path, mode) }
    }))
}
