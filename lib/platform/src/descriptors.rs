//! Raises the soft limit on file descriptors to the hard one, as Go does in every program (`syscall/rlimit.go`).
//!
//! A user's program must start with the original limit, since it may use `select`, which fails with high descriptors.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::sync::OnceLock;

static ORIGINAL: OnceLock<u64> = OnceLock::new();

pub(crate) fn raise_limit() {
    let Rlimit { current: Some(soft), maximum } = getrlimit(Resource::Nofile) else { return };
    if maximum != Some(soft) && setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).is_ok() {
        ORIGINAL.get_or_init(|| soft);
    }
}

/// Returns the soft limit with which this process started, or `None` if that was not raised.
pub fn original_limit() -> Option<u64> {
    ORIGINAL.get().copied()
}

/// Returns the whole process to its original limit, which the programs that it starts then inherit.
pub fn restore_limit() {
    if let Some(soft) = original_limit() {
        // This fails only if the hard limit has been lowered below the original one.
        let _ = setrlimit(Resource::Nofile, Rlimit { current: Some(soft), ..getrlimit(Resource::Nofile) });
    }
}
