//! Points at which a tester makes the process fail, under gofail's names and by its protocol: `GOFAIL_HTTP`,
//! `GOFAIL_FAILPOINTS`, terms as `sleep("1s")` or `panic`.
//!
//! It decides nothing about the member. Only a build with the cargo feature `failpoints` has any; in others every function here
//! is empty, and coming by a point costs nothing.

#[cfg(feature = "failpoints")]
mod disk;
#[cfg(feature = "failpoints")]
mod http;
#[cfg(feature = "failpoints")]
mod points;
#[cfg(feature = "failpoints")]
mod terms;

#[cfg(feature = "failpoints")]
pub use present::*;

#[cfg(not(feature = "failpoints"))]
pub use absent::*;

/// Whether there are any.
pub const ON: bool = cfg!(feature = "failpoints");

#[cfg(feature = "failpoints")]
mod present {
    pub use super::{
        disk::{disk, sync_snap_dir},
        points::{pass, stall_duration},
    };

    /// Arms what the environment names, and listens for who wants to change it.
    pub fn start() -> Result<(), String> {
        let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
        if let Some(text) = variable("GOFAIL_FAILPOINTS") {
            super::points::arm_all(&text).map_err(|error| format!("fail to parse failpoint: {error}"))?;
        }
        variable("GOFAIL_HTTP")
            .map_or(Ok(()), |address| super::http::start(&address).map_err(|error| error.to_string()))
    }
}

#[cfg(not(feature = "failpoints"))]
mod absent {
    use std::{sync::Arc, time::Duration};

    pub fn start() -> Result<(), String> {
        Ok(())
    }

    /// Comes by a point, on a thread that may wait.
    pub fn pass(_point: &str) {}

    /// Comes by a point of a part that shares its thread with others: they go on while it stands still for so long.
    pub fn stall_duration(_point: &str) -> Duration {
        Duration::ZERO
    }

    pub fn sync_snap_dir(dir: &std::path::Path) -> std::io::Result<()> {
        disk().sync_dir(dir)
    }

    pub fn disk() -> Arc<dyn disk::Disk> {
        Arc::new(disk::RealDisk)
    }
}
