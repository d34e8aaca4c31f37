//! Why a backup cannot be written or restored.

use crate::{
    candidate::Candidate,
    store::{self, Cause},
};
use units::{Index, MemberId};

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Store(#[from] store::Error),
    #[error(transparent)]
    Follow(#[from] follow::Error),
    #[error("cannot encode an object: {0}")]
    Encode(std::io::Error),
    #[error("{object} is encrypted; pass the private key with --identity")]
    NoKey { object: String },
    #[error(
        "wrong key: {object} was encrypted for another key than those in --identity; repeat that flag for each \
        of your private keys"
    )]
    WrongKey { object: String },
    #[error(
        "{0} is not encrypted, so anyone who can write to the backup location could have forged it; if it is yours, add \
         --unencrypted, and otherwise choose another --chain from `quorate backup list`"
    )]
    Unencrypted(String),
    #[error(
        "DAMAGED: {object}: {reason}; put an intact copy of the object back, or restore to an earlier moment or from \
         another --chain"
    )]
    Damaged { object: String, reason: String },
    #[error("DAMAGED: {0}")]
    Missing(String),
    #[error(
        "DIFFERENT: at revision {revision} the restored keys have the hash {found}, but the cluster had {recorded}, \
         as {object} records; report a bug, and to restore anyway, add --skip-hash-check"
    )]
    Different { object: String, revision: i64, recorded: u32, found: u32 },
    #[error(
        "DIFFERENT: after entry {index} the replay is at revision {found}, but the cluster was at {recorded}, as \
         {object} records; report a bug, and to restore anyway, add --skip-hash-check"
    )]
    OtherRevision { object: String, index: Index, recorded: i64, found: i64 },
    #[error(
        "DIFFERENT: the base of {chain} is from member {member_id:x}, whose data differed from other members'; choose another \
         --chain from `quorate backup list`, or restore that member's data with --skip-hash-check"
    )]
    BaseDiffers { chain: String, member_id: MemberId },
    #[error(
        "this member's data differs from other members', or the alarm CORRUPT is raised for this member; \
         see `quorate doctor --compare`, and run a backup agent beside another member"
    )]
    Contradicted,
    #[error("{}", Candidate::offer(.0))]
    Choice(Vec<Candidate>),
    #[error(
        "the newest chain, {0}, is encrypted, and this backup agent has no key; pass --recipient, or \
         --unencrypted to go on in plain text"
    )]
    KeyForgotten(String),
    #[error(
        "another cluster writes to this backup location, in {0}, so this agent uploads nothing; if you need both clusters, \
         give each its own URL"
    )]
    Occupied(String),
    #[error(
        "the expired chain {0} stays, because no other chain of its timeline can be restored any more; see `quorate backup list`"
    )]
    LastChain(String),
    /// No branch, or more than one, holds the target. The text lists the choices.
    #[error("{0}")]
    Target(String),
}

impl Error {
    /// True if the stored chain is at fault, and not the machine, the network or the user.
    pub fn is_damage(&self) -> bool {
        matches!(
            self,
            Error::Damaged { .. }
                | Error::Missing(_)
                | Error::Different { .. }
                | Error::OtherRevision { .. }
                | Error::BaseDiffers { .. }
                | Error::Follow(follow::Error::Unapplied(_))
        )
    }

    pub fn store_cause(&self) -> Option<Cause> {
        if let Error::Store(error) = self { Some(error.cause) } else { None }
    }

    /// True if waiting will not help, but new settings, credentials or mounts may.
    pub fn needs_restart(&self) -> bool {
        use follow::{
            Error::{Log, Lost, NotLocal, OtherLog},
            Lost::{Behind, Diverged},
        };
        matches!(self.store_cause(), Some(Cause::Credentials | Cause::Denied | Cause::Authority))
            || matches!(
                self,
                Error::KeyForgotten(_)
                    | Error::Follow(Log { .. } | NotLocal(_) | OtherLog(_) | Lost(Behind(_) | Diverged(_)))
            )
    }
}

impl From<follow::Lost> for Error {
    fn from(lost: follow::Lost) -> Error {
        Error::Follow(lost.into())
    }
}
