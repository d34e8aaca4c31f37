//! Turns huge pages off, and implements `--memory-mlock`.

use config::Config;
use logging::{EXIT_USAGE, panic_line};
use nix::{
    libc,
    sys::{
        mman::{MlockAllFlags, mlockall},
        resource::{RLIM_INFINITY, Resource, getrlimit},
    },
};
use rustix::thread::{CapabilitySet, capabilities};
use std::process::ExitCode;

/// Turns transparent huge pages off for this process. Where the kernel uses them unasked, each thread's first small
/// allocations would take 2 MiB apiece.
pub fn avoid_huge_pages() {
    // If a sandbox refuses, the member only needs more memory.
    let _ = nix::sys::prctl::set_thp_disable(true);
}

/// With `--memory-mlock`, locks all current and future pages in memory, each when it is first touched. On failure, logs
/// the error and returns the exit code.
pub fn lock(config: &Config) -> Result<(), ExitCode> {
    if !config.storage.locked {
        return Ok(());
    }

    let onfault = MlockAllFlags::from_bits_retain(libc::MCL_ONFAULT);
    let all = MlockAllFlags::MCL_CURRENT | MlockAllFlags::MCL_FUTURE | onfault;
    // Fail now if `RLIMIT_MEMLOCK` limits this process. `mlockall` could succeed, but the first allocation beyond that
    // limit would end the process.
    let locked = match is_unlimited() {
        true => mlockall(all).map_err(|error| error.desc().to_lowercase()),
        false => Err("cannot allocate memory: RLIMIT_MEMLOCK limits what may be locked".to_string()),
    };

    locked.map_err(|error| {
        panic_line!(path:% = config.member.layout().backend().display(), error; "failed to open database");
        ExitCode::from(EXIT_USAGE)
    })
}

/// True if the process may lock any amount of memory: it has `CAP_IPC_LOCK`, or `RLIMIT_MEMLOCK` is infinite.
fn is_unlimited() -> bool {
    capabilities(None).is_ok_and(|sets| sets.effective.contains(CapabilitySet::IPC_LOCK))
        || getrlimit(Resource::RLIMIT_MEMLOCK).is_ok_and(|(soft, _)| soft == RLIM_INFINITY)
}
