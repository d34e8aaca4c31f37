//! The key space through its public interface, on a real backend file in memory.

mod catch_up;
mod foreign_rows;
mod golden;
mod many_watchers;
mod model;
mod properties;
mod scripts;
mod stored_events;
mod usage;
mod watch;
mod world;

use std::{path::Path, sync::Arc};

fn open_committer() -> backend::Committer {
    world::open(Arc::new(disk::sim::SimDisk::new()), Path::new("db"))
}
