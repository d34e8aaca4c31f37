//! File descriptors: how many the process may open, and how many of them clients and strangers may take. A log that cannot
//! be opened for want of one ends the process, so that nobody from outside may ever have all.
//!
//! It never opens or closes one.

use nix::sys::resource::{Resource, getrlimit, setrlimit};

/// Kept from the clients, as by etcd: for the log and the database, the other members, listeners and threads.
const RESERVED: u64 = 150;
/// What those need of it.
const INTERNAL: u64 = 75;
/// Strangers at the members' port, of whom as many again may be in their handshake: so many at most, and one for so many
/// descriptors.
const NON_MEMBERS_MAX: u64 = 1024;
const NON_MEMBERS_MIN: u64 = 16;
const DESCRIPTORS_PER_NON_MEMBER: u64 = 32;

/// Raises the soft limit to the hard one, as Go does for every program.
pub fn raise_limit() {
    let (soft, hard) = match getrlimit(Resource::RLIMIT_NOFILE) {
        Ok(limits) => limits,
        Err(error) => return log::debug!(error:% = error; "failed to read the file descriptor limit"),
    };
    if soft < hard
        && let Err(error) = setrlimit(Resource::RLIMIT_NOFILE, hard, hard)
    {
        log::debug!(error:% = error, limit = soft; "failed to raise the file descriptor limit");
    }
}

/// Connections that clients may have at once; further ones wait in the kernel. `None`: there would be none, which has
/// been logged.
pub fn for_clients() -> Option<usize> {
    let Ok((limit, _)) = getrlimit(Resource::RLIMIT_NOFILE) else { return Some(usize::MAX) };
    if limit <= RESERVED {
        crate::fatal!(
            limit, "recommended-limit" = RESERVED;
            "file descriptor limit of etcd process is too low; please set higher"
        );
        return None;
    }
    let others = RESERVED.max(INTERNAL + 2 * non_members(limit));
    Some(usize::try_from(limit - others).unwrap_or(usize::MAX))
}

/// Connections that may be open at once to those at the members' port who are no members.
pub fn for_non_members() -> usize {
    non_members(getrlimit(Resource::RLIMIT_NOFILE).map_or(u64::MAX, |(limit, _)| limit)) as usize
}

fn non_members(limit: u64) -> u64 {
    (limit / DESCRIPTORS_PER_NON_MEMBER).clamp(NON_MEMBERS_MIN, NON_MEMBERS_MAX)
}
