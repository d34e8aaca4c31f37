//! The parts of the server that start linearizable reads and jobs for themselves, and the tokens that identify those.

/// Tokens above this number are reserved for internal requesters. The API never assigns one to a client's request.
const TOKEN_BASE: u64 = 1 << 63;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InternalRequester {
    /// The periodic comparison of this member's key-value hash with its peers'.
    SelfCheck = 1,
    /// The check that compares this member's data with the cluster's after the member was restored from a backup.
    RestoreCheck,
    /// etcd's corruption checks.
    CorruptionCheck,
    /// The request that sets the root user's initial password.
    RootPassword,
    /// The linearizable read that tells, after a snapshot restore, whether a watch starts at a future revision and must be
    /// cancelled.
    StaleWatches,
    /// The scan that finds out what fills a nearly full database.
    Usage,
    /// The check that old writes under the limit of a prefix can no longer be applied.
    Reservations,
}

impl InternalRequester {
    #[inline]
    pub const fn token(self) -> u64 {
        TOKEN_BASE + self as u64
    }

    /// Returns the internal requester that owns `token`, or `None` if it belongs to a client's request.
    #[inline]
    pub fn from_token(token: u64) -> Option<InternalRequester> {
        use InternalRequester::*;
        [SelfCheck, RestoreCheck, CorruptionCheck, RootPassword, StaleWatches, Usage, Reservations]
            .into_iter()
            .find(|it| it.token() == token)
    }
}
