//! Configuration errors, and how each is reported.

use thiserror::Error;

#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Invalid {
    /// Reported as `failed to verify flags`, exit code 1.
    #[error("{0}")]
    Flag(String),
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

pub(super) fn refuse<T>(text: impl Into<String>) -> Result<T, Invalid> {
    Err(Invalid::Flag(text.into()))
}
