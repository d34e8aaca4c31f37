//! Why a backup cannot be written or restored.

use crate::store;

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
    #[error("wrong key: {object} was encrypted for another key than those in --identity")]
    WrongKey { object: String },
    #[error("DAMAGED: {object}: {reason}")]
    Damaged { object: String, reason: String },
    #[error("DAMAGED: {0}")]
    Missing(String),
    #[error(
        "DIFFERENT: at revision {revision} the restored keys have the hash {found}, but the cluster had {recorded}, \
         as {object} records"
    )]
    Different { object: String, revision: i64, recorded: u32, found: u32 },
    /// No line, or more than one, holds the target. The text lists the choices.
    #[error("{0}")]
    Target(String),
}

impl Error {
    /// True if the stored chain is at fault, and not the machine, the network or the user.
    pub fn is_damage(&self) -> bool {
        matches!(self, Error::Damaged { .. } | Error::Missing(_) | Error::Different { .. })
    }
}

impl From<follow::Lost> for Error {
    fn from(lost: follow::Lost) -> Error {
        Error::Follow(lost.into())
    }
}
