//! Configuration errors, and how each is reported.

use thiserror::Error;

#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Invalid {
    /// Reported as `failed to verify flags`, exit code 1.
    #[error("{0}")]
    Flag(String),
    /// Reported like `Flag`.
    #[error(transparent)]
    Unprotected(#[from] Unprotected),
    /// Like `Flag`, with an additional log line.
    #[error("--advertise-client-urls is required when --listen-client-urls is set explicitly")]
    AdvertiseClientUrlsUnset,
    /// An invalid URL list in the configuration file: plain text on stderr and no log line, exit code 1.
    #[error("unexpected error setting up {0}")]
    FileUrls(String),
    /// A setting on which etcd panics. Reported as plain text on stderr, exit code 2.
    #[error("{0}")]
    Panic(String),
}

/// A protection that was asked for, and that the member would not enforce.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("a protection would not be enforced: {cause}; either {remedy}, or remove {setting}")]
pub struct Unprotected {
    pub(super) setting: String,
    pub(super) cause: String,
    pub(super) remedy: String,
    /// True if a further setting can enforce the protection. A reader of only the command line may have missed that one.
    pub lacks_setting: bool,
}

pub(super) fn refuse<T>(text: impl Into<String>) -> Result<T, Invalid> {
    Err(Invalid::Flag(text.into()))
}
