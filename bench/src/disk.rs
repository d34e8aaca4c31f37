//! Measures the syncs of the bare disk, so that the reader of a long run can tell the disk's latency from the server's.
//! Also keeps the disk out of a measurement, by reading files ahead of it.

use crate::histogram::Histogram;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::{Duration, Instant};

/// The length of the measurement. A disk that suits etcd makes several hundred syncs in this time.
const LENGTH: Duration = Duration::from_secs(3);
const PAGE: [u8; 4096] = [b'v'; 4096];
/// The size of the file, in pages. The writes wrap around at its end.
const PAGES: u64 = 4096;

/// Writes and syncs one page after the other in `directory`, and describes the latencies.
pub fn measure_syncs(directory: &Path) -> io::Result<String> {
    fs::create_dir_all(directory)?;
    let path = directory.join(format!("syncs-{}", std::process::id()));
    let file = File::create(&path)?;
    fs::remove_file(&path)?;

    // With its blocks written beforehand, a sync of the file does not wait for the file system's journal.
    let write = |page: u64| file.write_all_at(&PAGE, page % PAGES * PAGE.len() as u64);
    (0..PAGES).try_for_each(write)?;
    file.sync_all()?;

    let start = Instant::now();
    let mut latency = Histogram::default();
    let mut syncs = 0;
    while start.elapsed() < LENGTH {
        let begun = Instant::now();
        write(syncs)?;
        file.sync_data()?;
        latency.record(begun.elapsed(), 1);
        syncs += 1;
    }

    Ok(format!("bare disk: {syncs} synced writes of 4 KiB in {LENGTH:?}; {latency}"))
}
