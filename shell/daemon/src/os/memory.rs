//! Sizes the client memory budget, and implements `--memory-mlock`.

use config::Config;
use logging::{EXIT_USAGE, panic_line};
use nix::{
    libc,
    sys::{
        mman::{MlockAllFlags, mlockall},
        resource::{RLIM_INFINITY, Resource, getrlimit},
    },
};
use std::{
    fs::read_to_string,
    path::{Path, PathBuf},
    process::ExitCode,
};

/// The default budget is the available memory divided by this. The page cache, index and log need the rest.
const SHARE: usize = 16;
/// Upper bound on the default budget, in bytes.
const BYTES_MAX: usize = 512 << 20;
/// The memory assumed if neither `/proc/meminfo` nor a control group gives a limit.
const UNKNOWN_BYTES: usize = 4 << 30;

/// Returns the budget in bytes: `given`, or if that is 0, a share of the machine's or control group's memory.
pub fn for_clients(given: u64) -> usize {
    if given != 0 {
        return usize::try_from(given).unwrap_or(usize::MAX);
    }
    let text = |path: &Path| read_to_string(path).unwrap_or_default();
    let limits = limit_files(&text(Path::new("/proc/self/cgroup")));
    let limits = limits.iter().filter_map(|file| text(file).trim().parse().ok());
    let least = limits.chain(machine(&text(Path::new("/proc/meminfo")))).min();
    (least.unwrap_or(UNKNOWN_BYTES) / SHARE).min(BYTES_MAX)
}

/// Given the text of `/proc/self/cgroup`, returns the files that may hold a memory limit. These are the cgroup v1 and
/// v2 files of the process's control group and of all its ancestors. A container may see only the root group's files,
/// which then hold the container's own limit.
fn limit_files(groups: &str) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for line in groups.lines() {
        let [_, controllers, group] = line.splitn(3, ':').collect::<Vec<_>>()[..] else { continue };
        let (root, names): (&str, &[&str]) = match controllers {
            "" => ("/sys/fs/cgroup", &["memory.max", "memory.high"]),
            _ if controllers.split(',').any(|name| name == "memory") => {
                ("/sys/fs/cgroup/memory", &["memory.limit_in_bytes"])
            }
            _ => continue,
        };
        for group in Path::new(group.trim_start_matches('/')).ancestors() {
            files.extend(names.iter().map(|name| Path::new(root).join(group).join(name)));
        }
    }
    files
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
        panic_line!(path:% = config.member.backend_path().display(), error; "failed to open database");
        ExitCode::from(EXIT_USAGE)
    })
}

/// True if the process may lock any amount of memory: it has `CAP_IPC_LOCK`, or `RLIMIT_MEMLOCK` is infinite.
fn is_unlimited() -> bool {
    const CAP_IPC_LOCK: u64 = 1 << 14;
    let status = read_to_string("/proc/self/status").unwrap_or_default();
    let effective = status.lines().find_map(|line| line.strip_prefix("CapEff:"));
    let effective = effective.and_then(|bits| u64::from_str_radix(bits.trim(), 16).ok());
    effective.is_some_and(|bits| bits & CAP_IPC_LOCK != 0)
        || getrlimit(Resource::RLIMIT_MEMLOCK).is_ok_and(|(soft, _)| soft == RLIM_INFINITY)
}

/// Returns the machine's total memory in bytes, given the text of `/proc/meminfo`.
fn machine(meminfo: &str) -> Option<usize> {
    let line = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    Some(line.trim().strip_suffix("kB")?.trim().parse::<usize>().ok()? << 10)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn total_memory_is_parsed() {
        let meminfo = "MemTotal:       24601232 kB\nMemFree:        22035384 kB\n";
        assert_eq!(machine(meminfo), Some(24_601_232 << 10));
        assert_eq!(machine(""), None);
    }

    #[test]
    fn the_own_control_group_and_those_above_it_count() {
        let expected = [
            "memory/a/memory.limit_in_bytes",
            "memory/memory.limit_in_bytes",
            "b:c/memory.max",
            "b:c/memory.high",
            "memory.max",
            "memory.high",
        ];
        assert_eq!(
            limit_files("5:pids:/x\n4:memory:/a\n0::/b:c\n"),
            expected.map(|file| Path::new("/sys/fs/cgroup").join(file))
        );
    }
}
