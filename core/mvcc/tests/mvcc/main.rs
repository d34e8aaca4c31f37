//! The key space through its public interface, on a real backend file in memory.

mod foreign_rows;
mod golden;
mod many_watchers;
mod model;
mod properties;
mod scripts;
mod watch;
mod world;

use std::{path::Path, sync::Arc};

fn open_committer() -> backend::Committer {
    world::open(Arc::new(disk::sim::SimDisk::new()), Path::new("db"))
}
