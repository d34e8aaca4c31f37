//! Errors after which a member cannot go on, sorted by their cause.
//!
//! The cause decides how the member reacts. Corruption can be repaired from the other members. A failure of the environment
//! or a bug ends the process, and must never make a member discard its files.

// A new error must get its cause here, because corruption starts a repair.
#![deny(clippy::wildcard_enum_match_arm)]

use crate::restart;
use data_dir::{Damage, Layout, Part};
use disk::error::is_unreadable;
use std::io;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// Stored data is wrong or missing.
    Damage(Part),
    /// The device has failed a read. The data may be intact, and the next read may succeed.
    FailedRead(Part),
    /// The host or the settings are at fault: a full disk, a failed write, a lock, a permission, a flag, a wrong release.
    Environment,
    /// Every member would fail in the same way, so a copy from another member would not help.
    Bug,
}

#[derive(Debug, thiserror::Error)]
pub enum Fault {
    #[error(transparent)]
    Log(#[from] wal::Error),
    #[error(transparent)]
    State(#[from] state::Error),
    #[error(transparent)]
    Start(#[from] restart::Error),
    #[error(transparent)]
    Io(#[from] io::Error),
    /// Data loss that the files alone do not reveal, such as entries that the member has acknowledged but its WAL lacks.
    #[error("{evidence}")]
    Damage { part: Part, evidence: String },
    #[error(
        "this member has committed another entry at index {} than the cluster of the leader {:x}, as when the members' \
         volumes were restored from different moments. It may hold writes that the cluster lacks, so its files are \
         unchanged. To keep the cluster's data, move this data directory aside, and start the member with \
         --initial-cluster-state=existing; to keep this member's, see docs/split-brain.md#the-members-logs-have-diverged",
        .0.index, .0.leader
    )]
    OtherHistory(crate::raft::Conflict),
    #[error(
        "this member was restored from a backup, but other data is running under the same cluster ID, on {peers}. The \
         restored data is kept. To use the backup, stop all members, restore each from the same file, and only then \
         start them. To keep the data of {peers}, move this data directory aside, and start with \
         --initial-cluster-state=existing; if that is no majority, run `quorate restore` there first. See \
         docs/split-brain.md#a-restored-member-exits"
    )]
    RestoredBesideOthers { peers: String },
    #[error(
        "this data is a copy: its cluster runs at {original}, with another --initial-cluster-token. This member does not \
         join it, and keeps its data. To run the copies as a cluster of their own, stop them and move their data aside; \
         on one host, run `quorate restore --copy --data-dir DIR --from ASIDE --name NAME \
         --peer-urls URL`; then start all. If this member has only moved, give it the cluster's token. See \
         docs/restore.md#run-a-copy-of-a-cluster"
    )]
    Copy { original: String },
    #[error(
        "a protection would not be enforced: ETCD_ROOT_PASSWORD or ETCD_ROOT_PASSWORD_FILE is set, but this cluster has \
         held keys without authentication, so its clients may have no login. To enable authentication, give each client \
         a user, and start with --quorate-root-password-file. To keep the cluster open, unset the variable, or set \
         ALLOW_NONE_AUTHENTICATION=yes. See docs/users.md#give-the-password-in-a-variable"
    )]
    OpenCluster,
}

impl From<backend::Error> for Fault {
    fn from(error: backend::Error) -> Fault {
        Fault::State(error.into())
    }
}

impl Fault {
    /// Describes the corruption or the failed read behind this fault. Returns `None` if it has another cause.
    pub fn damage(&self, layout: &Layout) -> Option<Damage> {
        match self.cause() {
            Cause::Damage(part) => Some(Damage::new(part, layout, self)),
            Cause::FailedRead(part) => {
                Some(Damage { is_failed_read: true, ..Damage::new(part, layout, self) })
            }
            Cause::Environment | Cause::Bug => None,
        }
    }

    pub fn cause(&self) -> Cause {
        match self {
            Fault::Log(error) => of_log(error),
            Fault::State(error) => of_state(error),
            Fault::Start(error) => of_start(error),
            Fault::Io(_)
            | Fault::OtherHistory(_)
            | Fault::RestoredBesideOthers { .. }
            | Fault::Copy { .. }
            | Fault::OpenCluster => Cause::Environment,
            Fault::Damage { part, .. } => Cause::Damage(*part),
        }
    }
}

fn of_io(error: &io::Error, part: Part) -> Cause {
    if is_unreadable(error) { Cause::FailedRead(part) } else { Cause::Environment }
}

fn of_log(error: &wal::Error) -> Cause {
    match error {
        wal::Error::Io(error) => of_io(error, Part::Log),
        wal::Error::Locked(_) => Cause::Environment,
        wal::Error::CrcMismatch
        | wal::Error::SnapshotNotFound
        | wal::Error::SnapshotMismatch
        | wal::Error::SliceOutOfRange
        | wal::Error::MetadataConflict
        | wal::Error::NoMetadata
        | wal::Error::FileNotFound
        | wal::Error::Corrupt(_)
        | wal::Error::At { .. } => Cause::Damage(Part::Log),
    }
}

pub(crate) fn of_backend(error: &backend::Error) -> Cause {
    match error {
        backend::Error::Io(error) => of_io(error, Part::Database),
        backend::Error::Locked(_) | backend::Error::NotReplaced(_) => Cause::Environment,
        backend::Error::Invalid(_) | backend::Error::Corrupt { .. } | backend::Error::NoBucket(_) => {
            Cause::Damage(Part::Database)
        }
    }
}

fn of_state(error: &state::Error) -> Cause {
    match error {
        state::Error::Backend(error) => of_backend(error),
        state::Error::Row { .. } | state::Error::Inconsistent(_) => Cause::Damage(Part::Database),
        state::Error::Entry { .. } | state::Error::Gap { .. } => Cause::Bug,
        state::Error::ClusterNewer { .. } | state::Error::V2UserData(_) | state::Error::NameNotText(_) => {
            Cause::Environment
        }
    }
}

pub(crate) fn of_start(error: &restart::Error) -> Cause {
    use restart::Error as E;
    match error {
        E::Wal(error) => of_log(error),
        E::Backend(error) => of_backend(error),
        E::State(error) => of_state(error),
        E::NoSnapshotDatabase | E::BackendMissing(_) | E::BackendMismatch { .. } => {
            Cause::Damage(Part::Database)
        }
        E::LogEndsEarly { .. } | E::LogCut { .. } | E::LogMissing { .. } | E::Raft(_) => {
            Cause::Damage(Part::Log)
        }
        // The undecodable entry has passed its CRC check, so this is not local corruption: every member has the same bytes.
        E::ConfChange { .. } => Cause::Bug,
        E::Io(_)
        | E::NotMember
        | E::OldRestore(_)
        | E::NoLocalName(_)
        | E::Received(_)
        | E::TooManyLearners
        | E::NewerData(_) => Cause::Environment,
    }
}
