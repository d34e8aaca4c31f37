//! The parts of the server that start linearizable reads and jobs for themselves, and the tokens that identify those.

/// The API never gives a waiting call one of the tokens that follow this number.
const TOKEN_BASE: u64 = 1 << 63;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InternalRequester {
    /// The regular comparison of this member's hash with its peers'.
    SelfCheck = 1,
    /// The comparison of restored data with the cluster's.
    RestoreCheck,
    /// etcd's corruption checks.
    CorruptionCheck,
    /// The setting of the first root password.
    RootPassword,
}

impl InternalRequester {
    #[inline]
    pub const fn token(self) -> u64 {
        TOKEN_BASE + self as u64
    }

    /// Returns `None` for the token of a client's call.
    #[inline]
    pub fn from_token(token: u64) -> Option<InternalRequester> {
        use InternalRequester::*;
        [SelfCheck, RestoreCheck, CorruptionCheck, RootPassword].into_iter().find(|it| it.token() == token)
    }
}
