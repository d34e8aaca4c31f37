//! The errors of the demo.

use std::io;

use cobra::exit::{self, Failure};
use notation::os_error;

pub type Result<T> = std::result::Result<T, Error>;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot {what}: {}", os_error(.source))]
    Os { what: String, source: io::Error },
    #[error(transparent)]
    Call(#[from] client::Error),
    #[error(transparent)]
    Undo(#[from] keys::Error),
    #[error("the undo has not brought back all keys. Its plan says: {0}.")]
    LeftOut(String),
    #[error("{name} has exited, and its log ends with: {last_line}")]
    Exited { name: String, last_line: String },
    #[error("gave up waiting until {0}")]
    Timeout(&'static str),
    #[error("{member} lacks {missing} of {expected} keys in {prefix}")]
    Lost { member: String, prefix: String, missing: usize, expected: usize },
    #[error("the demo cannot log in; run \"etcdctl --user root auth disable\"")]
    Authentication,
    #[error("{0} has exited, and the disk is full; free some space, or choose another disk with TMPDIR")]
    DiskFull(String),
    #[error("no write was acknowledged")]
    NoWrites,
    #[error("an action went wrong; see its report above")]
    ActionFailed,
}

pub fn cannot<E: Into<io::Error>>(what: impl Into<String>) -> impl FnOnce(E) -> Error {
    |source| Error::Os { what: what.into(), source: source.into() }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        Failure::new(exit::ERROR, terminal::line(error.to_string()))
    }
}
