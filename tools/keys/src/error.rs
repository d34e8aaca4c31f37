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
    #[error("the member ended the watch: {}", line(.0.to_string()))]
    WatchEnded(client::Error),
    #[error("cannot read the copy of the backup: {}", line(.0.to_string()))]
    Copy(#[from] mvcc::Error),
    #[error("cannot read the snapshot {path:?}: {}", line(.source.to_string()))]
    Snapshot { path: std::path::PathBuf, source: backend::Error },
    #[error(transparent)]
    Scratch(#[from] follow::Error),
    #[error("the member has stopped counting: {}", line(.0.to_string()))]
    Walk(client::Error),
    #[error("nothing was written, because the limit of a prefix lacks room for the undo")]
    NoRoom,
    #[error("interrupted")]
    Interrupted,
}

impl Error {
    /// The error that the member or the client has reported.
    #[must_use]
    pub fn reported(&self) -> Option<&client::Error> {
        match self {
            Error::Client(error) | Error::WatchEnded(error) | Error::Walk(error) => Some(error),
            _ => None,
        }
    }

    #[must_use]
    pub fn is_unknown_token(&self) -> bool {
        self.reported().is_some_and(client::Error::is_unknown_token)
    }

    /// True if the user lacks the permission for a call.
    #[must_use]
    pub fn is_denied(&self) -> bool {
        matches!(self, Error::Client(error) if error.is_denied())
    }
}
