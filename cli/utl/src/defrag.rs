//! `defrag`: removes the free pages of a database. The old file is replaced only when the new one is complete.

use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use bolt::{ReadTx, Store};
use cobra::exit::{self, Failure, Outcome};
use disk::RealDisk;
use notation::{GoDuration, si_size};
use terminal::Progress;

use crate::files;
use crate::table::Invocation;

pub fn run(run: &Invocation) -> Outcome {
    let data_dir = run.flags.string("data-dir");
    defragment(run, &files::backend(Path::new(data_dir))).map_err(|failure| {
        let reason = failure.message.unwrap_or_default();
        Failure::new(exit::ERROR, format!("Failed to defragment etcd data[{data_dir}] ({reason})"))
    })
}

fn defragment(run: &Invocation, path: &Path) -> Outcome {
    files::must_exist(path)?;
    let open = || Store::open(Arc::new(RealDisk), path, bolt::Options::default());
    let store = files::open(files::timeout(&run.flags), open)?;

    let started = Instant::now();
    let (size, in_use) = sizes(&store.reader());
    log::info!(
        path:% = path.display(),
        "current-db-size-bytes" = size, "current-db-size":% = si_size(size),
        "current-db-size-in-use-bytes" = in_use, "current-db-size-in-use":% = si_size(in_use);
        "defragmenting"
    );

    let mut progress = Progress::job("defragmenting", in_use);
    let store = store.into_defragmented(|bytes| progress.set(bytes, in_use));
    let store = store.map_err(|error| Failure::new(exit::ERROR, error))?;

    let (new_size, new_in_use) = sizes(&store.reader());
    progress.set(new_size, new_size);
    drop(progress);
    log::info!(
        path:% = path.display(),
        "current-db-size-bytes-diff" = difference(new_size, size),
        "current-db-size-bytes" = new_size, "current-db-size":% = si_size(new_size),
        "current-db-size-in-use-bytes-diff" = difference(new_in_use, in_use),
        "current-db-size-in-use-bytes" = new_in_use, "current-db-size-in-use":% = si_size(new_in_use),
        took:% = GoDuration::from(started.elapsed());
        "finished defragmenting directory"
    );
    Ok(())
}

/// Returns the total size and the size in use, in bytes.
fn sizes(reader: &ReadTx) -> (u64, u64) {
    (reader.size(), reader.size_in_use())
}

fn difference(new: u64, old: u64) -> i64 {
    new as i64 - old as i64
}
