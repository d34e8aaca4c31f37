//! Divides the process's file descriptors among three uses: client connections, connections from non-members to the
//! peer port, and the server's own needs.
//!
//! Failing to open a WAL segment ends the process, so incoming connections must never use up all descriptors.

use nix::sys::resource::{Resource, getrlimit, setrlimit};

/// The minimum number of descriptors withheld from clients; the value is etcd's. They are for the WAL, the database,
/// peers, listeners and threads.
const RESERVED: u64 = 150;
/// The part of [`RESERVED`] that the server itself needs.
const INTERNAL: u64 = 75;
/// The most non-member connections allowed on the peer port, however high the descriptor limit is. Two descriptors are
/// reserved for each, because an equal number of connections may still be in their TLS handshake.
const NON_MEMBERS_MAX: u64 = 1024;
/// At least this many non-member connections are allowed, however low the descriptor limit is.
const NON_MEMBERS_MIN: u64 = 16;
/// The descriptor limit divided by this gives the number of non-member connections allowed, within the two bounds
/// above.
const DESCRIPTORS_PER_NON_MEMBER: u64 = 32;

/// Raises the soft limit to the hard one, as Go does for every program.
pub fn raise_limit() {
    let (soft, hard) = match getrlimit(Resource::RLIMIT_NOFILE) {
        Ok(limits) => limits,
        Err(error) => {
            log::debug!(error:% = error; "failed to read the file descriptor limit");
            return;
        }
    };

    if soft < hard
        && let Err(error) = setrlimit(Resource::RLIMIT_NOFILE, hard, hard)
    {
        log::debug!(error:% = error, limit = soft; "failed to raise the file descriptor limit");
    }
}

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

    let others = RESERVED.max(INTERNAL + 2 * non_members(limit));
    Some(usize::try_from(limit - others).unwrap_or(usize::MAX))
}

/// Returns the limit on connections from non-members to the peer port.
pub fn for_non_members() -> usize {
    non_members(getrlimit(Resource::RLIMIT_NOFILE).map_or(u64::MAX, |(limit, _)| limit)) as usize
}

fn non_members(limit: u64) -> u64 {
    (limit / DESCRIPTORS_PER_NON_MEMBER).clamp(NON_MEMBERS_MIN, NON_MEMBERS_MAX)
}
