//! The role of a connection, which selects the component that handles its input and its closing.

use super::{dial::Dialling, exchange::Requesting, reader::Reading, server::Serving};
use crate::wire::StreamKind;
use std::{fmt, io};

#[derive(Debug)]
pub(super) enum Role {
    /// An accepted connection that serves requests.
    Serving(Serving),
    /// An accepted connection that carries an outgoing stream.
    Writing { peer: u64, kind: StreamKind },
    /// A dialled connection that is not established yet.
    Dialling(Dialling),
    /// A dialled connection that requests or carries an incoming stream.
    Reading(Reading),
    /// A dialled connection with a request in flight.
    Requesting(Requesting),
    /// A dialled connection that is kept for the next request to this URL.
    Idle(String),
    /// A placeholder while a component holds the state, or before it assigns the first role.
    Taken,
}

impl Role {
    pub(super) fn take(&mut self) -> Role {
        std::mem::replace(self, Role::Taken)
    }

    /// Returns the member whose removal closes this connection.
    pub(super) fn peer(&self) -> Option<u64> {
        match self {
            Role::Writing { peer, .. } => Some(*peer),
            Role::Dialling(dialling) => dialling.peer(),
            Role::Reading(reading) => Some(reading.peer),
            Role::Requesting(requesting) => requesting.peer(),
            Role::Serving(_) | Role::Idle(_) | Role::Taken => None,
        }
    }

    /// True if the connection stays open after EOF: a client may shut down its write half and wait for the response.
    pub(super) fn allows_half_close(&self) -> bool {
        matches!(self, Role::Serving(Serving::Waiting { .. } | Serving::Closing { lingering: false }))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum CloseReason {
    Eof,
    TimedOut,
    Error(String),
}

impl fmt::Display for CloseReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            CloseReason::Eof => "EOF",
            CloseReason::TimedOut => "i/o timeout",
            CloseReason::Error(error) => error,
        })
    }
}

impl From<io::Error> for CloseReason {
    fn from(error: io::Error) -> CloseReason {
        CloseReason::Error(crate::blocking::error_text(&error))
    }
}
