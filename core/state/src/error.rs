//! The two kinds of errors: a *fault* stops the process, and a *rejection* is returned to the client.

use crate::{Reject, Unreadable};
use backend::Bucket;
use units::Index;

/// A fatal error: the member must stop.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Backend(#[from] backend::Error),
    /// An entry that no release of etcd writes, or one this server cannot apply.
    #[error("entry {index}: {reason}")]
    Entry { index: Index, reason: Unreadable },
    /// The entry does not follow the last one that was applied.
    #[error("entry {index}: the entry before it that was applied is {applied}")]
    Gap { index: Index, applied: Index },
    /// A row that no release of etcd writes.
    #[error("bucket {}: {reason}", String::from_utf8_lossy(.bucket.name()))]
    Row { bucket: Bucket, reason: Unreadable },
    /// An operation failed although it had been validated: a bug or a damaged database.
    #[error("inconsistent state: {0}")]
    Inconsistent(String),
    /// A `.snap` file has keys or users of the v2 API under this top-level directory. The data is intact.
    #[error("v2 store: user data under /{0}; remove it with Go etcd first, see docs/migrate.md#v2-data")]
    V2UserData(String),
    /// The database has a user or role whose name is not UTF-8, which Go etcd up to 3.6 allows. The database is not corrupt.
    #[error("the name of the user or role \"{0}\" is not UTF-8; delete it with Go etcd first")]
    NameNotText(String),
    /// The cluster version is higher than the etcd release that this server implements.
    #[error(
        "invalid downgrade; server version is lower than determined cluster version ({server} < {cluster})"
    )]
    ClusterNewer { server: crate::Version, cluster: crate::Version },
}

impl Error {
    /// Converts the error of an mvcc operation that should be impossible to reject. If it was rejected anyway, the result is
    /// the fatal [`Error::Inconsistent`].
    pub fn from_mvcc(error: mvcc::Error) -> Error {
        match error {
            mvcc::Error::Reject(reject) => Error::Inconsistent(reject.to_string()),
            mvcc::Error::Fault(fault) => Error::Backend(fault),
        }
    }

    pub(crate) fn row(bucket: Bucket, reason: impl Into<Unreadable>) -> Error {
        Error::Row { bucket, reason: reason.into() }
    }
}

/// Why a request gave no result.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The request was rejected. The error is deterministic, and is returned to the client.
    #[error("{}", crate::status(.0).1)]
    Reject(Reject),
    #[error(transparent)]
    Fault(Error),
}

impl From<Reject> for Failure {
    fn from(reject: Reject) -> Failure {
        Failure::Reject(reject)
    }
}

impl From<mvcc::Reject> for Failure {
    fn from(reject: mvcc::Reject) -> Failure {
        Failure::Reject(reject.into())
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        Failure::Fault(error)
    }
}

impl From<mvcc::Error> for Failure {
    fn from(error: mvcc::Error) -> Failure {
        match error {
            mvcc::Error::Reject(reject) => reject.into(),
            mvcc::Error::Fault(fault) => Failure::Fault(Error::Backend(fault)),
        }
    }
}
