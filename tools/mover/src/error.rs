//! Why an attempt has ended. The messages are escaped for a terminal.

use client::{Code, EtcdError};
use messages::moves::Side;
use terminal::line;

/// The section on rules that do not fit together.
pub const RESTORED: &str = "docs/grow.md#if-a-cluster-is-lost-or-restored";

pub type Result<T> = std::result::Result<T, Error>;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("the {}: {}{}", noun(*.0), line(.1.to_string()), hint(*.0, .1))]
    Call(Side, client::Error),
    /// Another attempt would end in the same way.
    #[error("{0}")]
    Refused(String),
    /// Another attempt may succeed.
    #[error("{0}")]
    Passing(String),
    #[error("another move has changed its stage at the same moment")]
    Contended,
    #[error("another process has taken this move over")]
    Overtaken,
}

pub fn noun(side: Side) -> &'static str {
    match side {
        Side::Source => "source",
        Side::Target => "target",
    }
}

fn hint(side: Side, error: &client::Error) -> &'static str {
    match side {
        Side::Target if *error == client::Error::DeadlineExceeded => {
            "; if it is running, check --to and the flags --dest-..."
        }
        _ if !error.is_denied() && !error.lacks_user() => "",
        Side::Source => "; a move needs the role root",
        Side::Target => "; a move needs the role root, and the target's login has the flags --dest-...",
    }
}

impl Error {
    pub fn is_passing(&self) -> bool {
        match self {
            Error::Call(_, error) => {
                use Code::{Cancelled, DeadlineExceeded, Internal, Unavailable, Unknown};
                matches!(error.code(), Some(Cancelled | DeadlineExceeded | Internal | Unavailable | Unknown))
                    || [EtcdError::Compacted, EtcdError::TooManyRequests].into_iter().any(|it| error.is(it))
            }
            Error::Passing(_) | Error::Contended => true,
            Error::Refused(_) | Error::Overtaken => false,
        }
    }
}
