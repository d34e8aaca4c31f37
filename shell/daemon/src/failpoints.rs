//! Failpoints with etcd's names and gofail's protocol: `GOFAIL_HTTP`, `GOFAIL_FAILPOINTS`, and terms such as
//! `sleep("1s")` or `panic`.
//!
//! They exist only with the cargo feature `failpoints`. Without it the functions here are no-ops and cost nothing.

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

/// True if this build has failpoints.
pub const ON: bool = cfg!(feature = "failpoints");

#[cfg(feature = "failpoints")]
mod present {
    pub use super::{
        disk::{disk, sync_snap_dir},
        points::{pass, stall_duration},
    };

    /// Arms the failpoints in `GOFAIL_FAILPOINTS` and starts the HTTP server at `GOFAIL_HTTP`.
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

    /// Does nothing, because this build has no failpoints.
    pub fn pass(_point: &str) {}

    /// Does nothing and returns zero, because this build has no failpoints.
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
