//! Describes the servers under test: their settings, their addresses and their resource usage.
//!
//! Both servers of a comparison get the same flags and a data directory on the same disk.

use crate::secure::TlsSetup;
use kit::usage;
use nix::{time::ClockId, unistd::Pid};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};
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
    /// The memory that each member is told it has; `None` for the machine's.
    pub memory_bytes: Option<u64>,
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

/// Reads a process's CPU clock. /proc counts in steps of 10 ms, which an idle member takes seconds to use.
pub fn cpu_time(pid: u32) -> io::Result<Duration> {
    Ok(ClockId::pid_cpu_clock_id(Pid::from_raw(pid.cast_signed()))?.now()?.into())
}

/// Makes the kernel measure the peak of a process's resident memory from now on.
pub fn reset_resident_peak(pid: u32) -> io::Result<()> {
    fs::write(format!("/proc/{pid}/clear_refs"), "5")
}

#[derive(Clone, Debug, Default)]
pub struct Thread {
    pub name: String,
    pub cpu: Duration,
    /// The voluntary context switches. Preemptions do not count, because other processes cause them.
    pub wake_ups: u64,
}

/// The threads of a process, by their IDs.
pub type Threads = BTreeMap<u32, Thread>;

pub fn threads(pid: u32) -> io::Result<Threads> {
    let tasks = fs::read_dir(format!("/proc/{pid}/task"))?;
    Ok(tasks.flatten().filter_map(|task| read_thread(&task.path())).collect())
}

/// Returns `None` if the thread has ended.
fn read_thread(task: &Path) -> Option<(u32, Thread)> {
    let status = fs::read_to_string(task.join("status")).ok()?;
    let times = fs::read_to_string(task.join("schedstat")).ok()?;
    let value = |name: &str| status.lines().find_map(|line| line.strip_prefix(name)).map(str::trim);

    let thread = Thread {
        name: value("Name:")?.to_owned(),
        cpu: Duration::from_nanos(times.split(' ').next()?.parse().ok()?),
        wake_ups: value("voluntary_ctxt_switches:")?.parse().ok()?,
    };
    Some((value("Pid:")?.parse().ok()?, thread))
}

/// Returns the usage of each thread between two samples, except for threads that have ended.
pub fn usage_between(before: &Threads, after: &Threads) -> impl Iterator<Item = Thread> {
    after.iter().map(|(id, thread)| {
        let earlier = before.get(id).cloned().unwrap_or_default();
        Thread {
            name: thread.name.clone(),
            cpu: thread.cpu.saturating_sub(earlier.cpu),
            wake_ups: thread.wake_ups.saturating_sub(earlier.wake_ups),
        }
    })
}

/// The free space on the disk of the data directories.
pub fn free_bytes(setup: &Setup) -> io::Result<u64> {
    let file_system = nix::sys::statvfs::statvfs(&setup.directory)?;
    Ok(file_system.blocks_available() * file_system.fragment_size())
}
