//! The errors of this crate. Their messages are escaped for a terminal.

use terminal::{Raw, line, name};

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{}", line(.0.to_string()))]
    Client(#[from] client::Error),
    #[error("the key must not be empty")]
    EmptyKey,
    #[error("the key {} does not exist at revision {revision}", name(.key))]
    NotFound { key: Raw, revision: i64 },
    #[error("revision {0} has been compacted")]
    Compacted(i64),
    #[error("the cluster has not reached revision {0}")]
    FutureRevision(i64),
    #[error("the member ended the watch: {}", line(.0))]
    WatchEnded(String),
    #[error("cannot read the copy of the backup: {}", line(.0.to_string()))]
    Copy(#[from] mvcc::Error),
    #[error("cannot read the snapshot {path:?}: {}", line(.source.to_string()))]
    Snapshot { path: std::path::PathBuf, source: backend::Error },
    #[error(transparent)]
    Scratch(#[from] follow::Error),
    #[error("the member has stopped counting: {}", line(.0))]
    Walk(String),
    #[error("interrupted")]
    Interrupted,
}

impl Error {
    /// True if the member does not know the token. A stream meets that right after a login at another member of Go etcd.
    #[must_use]
    pub fn is_unknown_token(&self) -> bool {
        self.to_string().ends_with("etcdserver: invalid auth token")
    }

    /// True if the user lacks the permission for a request.
    #[must_use]
    pub fn is_denied(&self) -> bool {
        matches!(self, Error::Client(error) if error.is("etcdserver: permission denied"))
    }
}

/// True if a request or a response exceeds a limit in bytes, of the member or of the client.
pub fn is_too_large(error: &client::Error) -> bool {
    error.is("etcdserver: request is too large") || error.to_string().contains("message larger than max")
}
