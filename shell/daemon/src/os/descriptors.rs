//! Divides the process's file descriptors among four uses: client connections, connections to the metrics port,
//! connections from non-members to the peer port, and the server's own needs.
//!
//! Failing to open a WAL segment ends the process, so incoming connections must never use up all descriptors.

use nix::sys::resource::{Resource, getrlimit};
use std::{
    fs, io,
    time::{Duration, Instant},
};

/// The minimum number of descriptors withheld from clients; the value is etcd's. They are for the WAL, the database,
/// peers, listeners and threads.
const RESERVED: u64 = 150;
/// The part of [`RESERVED`] that the server itself needs.
const INTERNAL: u64 = 75;
/// The connections that the metrics port accepts while clients hold all theirs. They suffice for a few probes and scrapers.
pub const METRICS_CONNECTIONS: usize = 16;
/// The most non-member connections allowed on the peer port, however high the descriptor limit is. Two descriptors are
/// reserved for each, because an equal number of connections may still be in their TLS handshake.
const NON_MEMBERS_MAX: u64 = 1024;
/// At least this many non-member connections are allowed, however low the descriptor limit is.
const NON_MEMBERS_MIN: u64 = 16;
/// The descriptor limit divided by this gives the number of non-member connections allowed, within the two bounds
/// above.
const DESCRIPTORS_PER_NON_MEMBER: u64 = 32;

/// The time between two counts of the open descriptors.
const COUNT_INTERVAL: Duration = Duration::from_secs(2);
/// The time between two warnings about them, which is that of etcd's `monitorFileDescriptor`.
const WARNING_INTERVAL: Duration = Duration::from_secs(600);
/// A count is followed by a pause of at least this many times its duration, which grows with the number of descriptors.
const COUNT_REST_FACTOR: u32 = 200;

/// Returns the limit on client connections; further ones wait in the listen queue. Logs a fatal error and returns
/// `None` if no descriptors are left for clients.
pub fn for_clients() -> Option<usize> {
    let Ok((limit, _)) = getrlimit(Resource::RLIMIT_NOFILE) else { return Some(usize::MAX) };
    if limit <= RESERVED {
        logging::fatal!(
            limit, "recommended-limit" = RESERVED;
            "file descriptor limit of etcd process is too low; please set higher"
        );
        return None;
    }

    let others = RESERVED.max(INTERNAL + METRICS_CONNECTIONS as u64 + 2 * non_members(limit));
    Some(usize::try_from(limit - others).unwrap_or(usize::MAX))
}

/// Returns the limit on connections from non-members to the peer port.
pub fn for_non_members() -> usize {
    non_members(getrlimit(Resource::RLIMIT_NOFILE).map_or(u64::MAX, |(limit, _)| limit)) as usize
}

fn non_members(limit: u64) -> u64 {
    (limit / DESCRIPTORS_PER_NON_MEMBER).clamp(NON_MEMBERS_MIN, NON_MEMBERS_MAX)
}

/// Logs etcd's warning when 80 % of the descriptors are in use.
#[derive(Debug, Default)]
pub struct UsageWarning {
    next_count: Option<Instant>,
}

impl UsageWarning {
    /// Counts the descriptors if that is due. It can take long, so the main loop must not call this.
    pub fn check(&mut self) {
        let started = Instant::now();
        if self.next_count.is_some_and(|due| started < due) {
            return;
        }

        let pause = match usage() {
            Ok((used, limit)) if used >= limit / 5 * 4 => {
                log::warn!(used, limit; "80% of file descriptors are used");
                WARNING_INTERVAL
            }
            _ => (started.elapsed() * COUNT_REST_FACTOR).clamp(COUNT_INTERVAL, WARNING_INTERVAL),
        };
        self.next_count = Some(started + pause);
    }
}

/// Returns the number of open descriptors, and their limit.
fn usage() -> io::Result<(u64, u64)> {
    let (limit, _) = getrlimit(Resource::RLIMIT_NOFILE)?;
    Ok((fs::read_dir("/proc/self/fd")?.count() as u64, limit))
}
