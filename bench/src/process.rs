//! Describes the servers under test: their settings, their addresses and their resource usage.
//!
//! Both servers of a comparison get the same flags and a data directory on the same disk.

use crate::secure::TlsSetup;
use kit::usage;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tls::Connector;

/// The configuration of the servers under test.
#[derive(Clone, Debug)]
pub struct Setup {
    pub binary: PathBuf,
    /// The parent of the data directories.
    pub directory: PathBuf,
    /// The first member's client port. Member `n` serves clients on `port + 2 * n`, and peers on the port after that.
    pub port: u16,
    pub members: u16,
    /// Extra server flags, passed after those that [`crate::subject::Subject::new`] always sets.
    pub flags: Vec<String>,
    /// Set if clients connect over TLS.
    pub secure: Option<TlsSetup>,
}

/// A server's address and the credentials for connecting to it.
#[derive(Clone, Debug)]
pub struct Target {
    pub address: SocketAddr,
    pub connector: Option<Arc<Connector>>,
    /// The authentication token to send with each call.
    pub token: Option<String>,
}

/// A process's resource usage, read from /proc.
#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    pub cpu: Duration,
    /// CPU time of the thread named `state` (the main loop), or of the main thread if there is none.
    pub serial: Duration,
    /// The resident set size, in bytes.
    pub resident: u64,
    pub resident_anonymous: u64,
}

/// Reads the resource usage of a process.
pub fn usage(pid: u32) -> io::Result<Usage> {
    Ok(Usage {
        cpu: usage::cpu_time(pid)?,
        serial: usage::thread_cpu_time(pid, "state")?,
        resident: usage::resident(pid)?,
        resident_anonymous: usage::resident_anonymous(pid)?,
    })
}

/// The free space on the disk of the data directories.
pub fn free_bytes(setup: &Setup) -> io::Result<u64> {
    let file_system = nix::sys::statvfs::statvfs(&setup.directory)?;
    Ok(file_system.blocks_available() * file_system.fragment_size())
}
