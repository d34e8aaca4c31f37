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
    #[error(
        "--auto-compaction-retention={0} is a duration, but --auto-compaction-mode=revision needs a number of \
         revisions; give a number, or set the mode to periodic"
    )]
    RetentionOfOtherMode(String),
    #[error("--auto-compaction-retention must be at least {min} (set to {retention})")]
    ShortRetention { min: GoDuration, retention: GoDuration },
}
