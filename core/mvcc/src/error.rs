//! Rejections, which are returned to the client, and faults, which stop the process.

/// Why a read or a compaction is refused. The refusal is deterministic: it depends only on the replicated state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Reject {
    #[error("mvcc: required revision has been compacted")]
    Compacted,
    #[error("mvcc: required revision is a future revision")]
    FutureRevision,
}

/// Either a rejection, which is returned to the client, or a fault, which stops the process.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Reject(#[from] Reject),
    #[error(transparent)]
    Fault(#[from] backend::Error),
}

/// The error for a `key` bucket that is malformed or disagrees with the index.
pub(crate) fn corrupt(what: impl std::fmt::Display) -> backend::Error {
    backend::Error::Invalid(format!("key bucket: {what}"))
}
