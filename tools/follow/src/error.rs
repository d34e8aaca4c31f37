//! Why a member cannot be followed.

use std::{io, path::PathBuf};

use member::committed::Gap;
use notation::{os_error, si_size};
use units::Index;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot read a member's WAL in {dir:?}: {source}; check --data-dir and --wal-dir")]
    Log { dir: PathBuf, source: wal::Error },
    #[error(transparent)]
    Lost(#[from] Lost),
    #[error("cannot ask the local member: {reasons}")]
    Unreachable { reasons: String },
    /// Every endpoint answers, so the member is not just down.
    #[error("--data-dir does not belong to any member in --endpoints: {0}")]
    NotLocal(String),
    #[error("the member has refused {call}: {}", explained(.source))]
    Refused { call: &'static str, source: client::Error },
    #[error("the WAL in {0:?} is not the one that the running member writes; check --data-dir and --wal-dir")]
    OtherLog(PathBuf),
    #[error("the member's snapshot is unusable: {0}")]
    Snapshot(String),
    #[error("cannot use the snapshot {path:?}: {reason}")]
    File { path: PathBuf, reason: String },
    #[error("cannot write a working copy of the database in {dir:?}: {}", os_error(.source))]
    Scratch { dir: PathBuf, source: io::Error },
    #[error(
        "{dir:?} has {} free, and a working copy of the database needs {}; choose another --work-dir",
        si_size(*.free_bytes), si_size(*.needed_bytes)
    )]
    NoSpace { dir: PathBuf, free_bytes: u64, needed_bytes: u64 },
    #[error("cannot replay the WAL in {dir:?}: {source}")]
    Replay { dir: PathBuf, source: state::Error },
    /// The state machine itself has failed, and not the disk.
    #[error("cannot replay the WAL: {0}")]
    Unapplied(state::Error),
    #[error("cannot use --password-file: {0}")]
    PasswordFile(String),
    #[error("interrupted")]
    Interrupted,
}

/// Why the log does not continue the entries that were taken from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Lost {
    #[error("the member's WAL was purged or replaced after entry {0}")]
    Purged(Index),
    #[error("the member has received a snapshot in place of the entries after {0}")]
    Skipped(Index),
    #[error(
        "the member's WAL does not hold entry {0} as it was; the cluster was restored, recovered or emptied"
    )]
    Diverged(Index),
    #[error("the member's WAL has not reached entry {0}, which is committed; check --data-dir and --wal-dir")]
    Behind(Index),
}

impl From<Gap> for Lost {
    fn from(gap: Gap) -> Lost {
        match gap {
            Gap::Skipped(index) => Lost::Skipped(index),
            Gap::Diverged(index) => Lost::Diverged(index),
        }
    }
}

/// Adds the remedy to a refusal for lack of rights.
pub(crate) fn explained(error: &client::Error) -> String {
    if error.lacks_user() || error.is_denied() {
        format!("{error}; pass a --user with the role root")
    } else {
        error.to_string()
    }
}
