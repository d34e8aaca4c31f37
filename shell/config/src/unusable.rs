//! The settings that pass the verification of the flags, and stop a start later, as they do in etcd.

use notation::{DurationError, GoDuration, UrlError};

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unusable {
    #[error("error setting up initial cluster: {0}")]
    InitialCluster(UrlError),
    #[error("error parsing CompactionRetention: {0}")]
    Retention(DurationError),
    #[error("--auto-compaction-retention must not be negative")]
    NegativeRetention,
    #[error("--auto-compaction-retention must be at least {min} (set to {retention})")]
    ShortRetention { min: GoDuration, retention: GoDuration },
}
