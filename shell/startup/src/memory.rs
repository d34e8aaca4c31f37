//! Finds the memory that the process may use, and derives the sizes of the member's caches and queues from it.
//!
//! The shares leave room for the key index, the connections and the allocator's free blocks, because the queues are rarely
//! full together. From 8 GiB on, only the table of places, and the room for connections, watchers and leases, still grow.

use call::{Budget, Shares};
use config::Config;
use procfs::{Current, Meminfo, ProcessCGroup};
use std::{
    fs::read_to_string,
    path::{Path, PathBuf},
    sync::LazyLock,
};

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
    pub watchers: usize,
    /// See [`member::Settings::log_bytes_max`].
    pub log: usize,
    /// The entries that are queued for a member that is behind.
    pub catchup: usize,
    /// Each of the page cache and the row cache.
    pub cache: usize,
    /// The places of the rows in the file, for lists. Like the key index, they grow with the database.
    pub places: usize,
    /// The entries of one backend batch. Ten batches may be in flight.
    pub batch: usize,
}

impl Sizes {
    pub fn of(config: &Config) -> Sizes {
        Sizes::new(*AVAILABLE, usize::try_from(config.limits.client_memory_bytes).unwrap_or(usize::MAX))
    }

    /// The sizes of a member with default settings on this host. The tools take their buffers from them.
    pub fn of_host() -> Sizes {
        Sizes::new(*AVAILABLE, 0)
    }

    /// The memory budget for clients, with the shares of what they keep.
    pub fn budget(&self) -> Budget {
        Budget::with_shares(self.clients, Shares::new(self.total, self.clients, self.watchers))
    }

    /// `given` is `--quorate-client-memory-bytes`.
    fn new(total: usize, given: usize) -> Sizes {
        let derived = Sizes {
            total,
            clients: (total / 4).min(512 * MIB),
            watchers: total / 4,
            log: (total / 8).min(512 * MIB),
            catchup: (total / 4).min(2048 * MIB),
            cache: (total / 32).min(32 * MIB),
            places: total / 32,
            batch: (total / 128).min(16 * MIB),
        };

        match given {
            0 => derived,
            _ => Sizes {
                clients: given,
                watchers: given,
                log: given,
                catchup: given.saturating_mul(4),
                ..derived
            },
        }
    }
}

/// The milliseconds for which the allocator may keep freed pages: none up to 256 MiB, and a second on a large host.
pub fn freed_pages_ms() -> u16 {
    (AVAILABLE.saturating_sub(256 * MIB) / (7 * MIB)).min(1000) as u16
}

fn available() -> usize {
    let groups = procfs::process::Process::myself().and_then(|process| process.cgroups());
    let files = limit_files(&groups.map_or(Vec::new(), |groups| groups.0));
    let limits = files.iter().filter_map(|file| read_to_string(file).ok()?.trim().parse().ok());
    // A container may have a `/proc/meminfo` of its own, as under LXC. `sysinfo` describes the host, but needs no `/proc`.
    let container = Meminfo::current().map(|info| info.mem_total as usize).ok().filter(|bytes| *bytes > 0);
    let host = rustix::system::sysinfo();
    limits.chain(container).fold(host.totalram as usize * host.mem_unit as usize, usize::min)
}

/// Returns the files that may hold a memory limit. These are the cgroup v1 and v2 files of the process's control groups and of
/// all their ancestors. A container may see only the root group's files, which then hold the container's own limit.
fn limit_files(groups: &[ProcessCGroup]) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for ProcessCGroup { controllers, pathname: group, .. } in groups {
        let (root, names): (&str, &[&str]) = match &controllers[..] {
            // The group of cgroup v2 names no controller.
            [] => ("/sys/fs/cgroup", &["memory.max", "memory.high"]),
            _ if controllers.iter().any(|name| name == "memory") => {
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

        let shares = |total, given| {
            let Shares { connections, streams, watchers, leases, tokens } =
                *Sizes::new(total * MIB, given * MIB).budget().shares();
            [connections, streams, watchers, leases, tokens].map(|bytes| bytes / MIB)
        };
        assert_eq!(shares(128, 0), [64, 32, 32, 8, 8]);
        assert_eq!(shares(128, 1), [64, 8, 1, 8, 2]);
        assert_eq!(shares(8 << 10, 0), [4096, 512, 2048, 512, 128]);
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
            limit_files(
                &<procfs::ProcessCGroups as procfs::FromRead>::from_read(
                    &b"5:pids:/x\n4:memory:/a\n0::/b:c\n"[..]
                )
                .unwrap()
                .0
            ),
            expected.map(|file| Path::new("/sys/fs/cgroup").join(file))
        );
    }
}
