//! Finds the memory that the process may use, and derives the sizes of the member's caches and queues from it.
//!
//! The shares leave room for the key index, the connections and the allocator's free blocks, because the queues are rarely
//! full together. From 8 GiB on, only the table of places still grows.

use config::Config;
use std::{
    fs::read_to_string,
    path::{Path, PathBuf},
    sync::LazyLock,
};

/// The memory assumed if neither `/proc/meminfo` nor a control group gives a limit.
const UNKNOWN_BYTES: usize = 4 << 30;
const MIB: usize = 1 << 20;

/// Read once, so that all parts of the member agree.
static AVAILABLE: LazyLock<usize> = LazyLock::new(available);

/// Sizes in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sizes {
    /// The memory of the machine, or the lowest limit of the process's control groups.
    pub total: usize,
    /// The memory budget for clients.
    pub clients: usize,
    /// See [`member::Settings::log_bytes_max`].
    pub log: usize,
    /// The entries that are queued for a member that is behind.
    pub catchup: usize,
    /// Each of the page cache and the row cache.
    pub cache: usize,
    /// The places of the rows that lists have read. Like the key index, they grow with the database.
    pub places: usize,
    /// The entries of one backend batch. Ten batches may be in flight.
    pub batch: usize,
}

impl Sizes {
    pub fn of(config: &Config) -> Sizes {
        Sizes::new(*AVAILABLE, usize::try_from(config.limits.client_memory_bytes).unwrap_or(usize::MAX))
    }

    /// `given` is `--quorate-client-memory-bytes`.
    fn new(total: usize, given: usize) -> Sizes {
        let derived = Sizes {
            total,
            clients: (total / 4).min(512 * MIB),
            log: (total / 8).min(512 * MIB),
            catchup: (total / 4).min(2048 * MIB),
            cache: (total / 32).min(32 * MIB),
            places: total / 32,
            batch: (total / 128).min(16 * MIB),
        };

        match given {
            0 => derived,
            _ => Sizes { clients: given, log: given, catchup: given.saturating_mul(4), ..derived },
        }
    }
}

/// The milliseconds for which the allocator may keep freed pages: none up to 256 MiB, and a second on a large host.
pub fn freed_pages_ms() -> u16 {
    (AVAILABLE.saturating_sub(256 * MIB) / (7 * MIB)).min(1000) as u16
}

fn available() -> usize {
    let text = |path: &Path| read_to_string(path).unwrap_or_default();
    let limits = limit_files(&text(Path::new("/proc/self/cgroup")));
    let limits = limits.iter().filter_map(|file| text(file).trim().parse().ok());
    limits.chain(machine(&text(Path::new("/proc/meminfo")))).min().unwrap_or(UNKNOWN_BYTES)
}

/// Given the text of `/proc/self/cgroup`, returns the files that may hold a memory limit. These are the cgroup v1 and
/// v2 files of the process's control group and of all its ancestors. A container may see only the root group's files,
/// which then hold the container's own limit.
fn limit_files(groups: &str) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for line in groups.lines() {
        let [_, controllers, group] = line.splitn(3, ':').collect::<Vec<_>>()[..] else { continue };
        let (root, names): (&str, &[&str]) = match controllers {
            // The line of cgroup v2 names no controller.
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

/// Returns the machine's total memory in bytes, given the text of `/proc/meminfo`.
fn machine(meminfo: &str) -> Option<usize> {
    let line = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    Some(line.trim().strip_suffix("kB")?.trim().parse::<usize>().ok()? << 10)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sizes_follow_the_memory_and_the_flag() {
        let in_mib = |total, given| {
            let Sizes { clients, log, catchup, cache, batch, .. } = Sizes::new(total * MIB, given * MIB);
            [clients, log, catchup, cache, batch].map(|bytes| bytes / MIB)
        };
        assert_eq!(in_mib(128, 0), [32, 16, 32, 4, 1]);
        assert_eq!(in_mib(128, 10), [10, 10, 40, 4, 1]);
        assert_eq!(in_mib(8 << 10, 0), [512, 512, 2048, 32, 16]);
        assert_eq!(in_mib(1 << 20, 0), in_mib(8 << 10, 0));
    }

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
