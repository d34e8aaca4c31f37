//! The role of a connection and its state. The role selects the component that handles its input and its closing.

use super::outgoing::{Exchange, Target};
use crate::{
    endpoint::Endpoint,
    totals::{DialFault, label},
    wire::{Decoder, StreamKind},
};
use bytes::BytesMut;
use link::{
    Address,
    http1::{Body, RequestHead, ResponseHead, ResponseMode},
};
use std::{
    collections::VecDeque,
    fmt, io,
    time::{Duration, Instant},
};
use units::MemberId;

#[derive(Debug)]
pub(super) enum Role {
    /// An accepted connection that serves requests.
    Serving(Serving),
    /// An accepted connection that carries an outgoing stream.
    Writing { peer: MemberId, kind: StreamKind },
    /// A dialled connection that is not established yet.
    Dialling(Dialling),
    /// A dialled connection that requests or carries an incoming stream.
    Reading(Box<Reading>),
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
    pub(super) fn peer(&self) -> Option<MemberId> {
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
    /// Nothing listens at the address.
    Refused,
    Error(String),
}

impl fmt::Display for CloseReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            CloseReason::Eof => "EOF",
            CloseReason::TimedOut => "i/o timeout",
            CloseReason::Refused => "connection refused",
            CloseReason::Error(error) => error,
        })
    }
}

impl From<io::Error> for CloseReason {
    fn from(error: io::Error) -> CloseReason {
        match error.kind() {
            io::ErrorKind::ConnectionRefused => CloseReason::Refused,
            _ => CloseReason::Error(crate::blocking::error_text(&error)),
        }
    }
}

/// Why a connection or a stream could not be opened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum OpenError {
    /// Nothing listens at the address.
    Refused(String),
    /// The member's release does not serve this kind of stream.
    Unsupported,
    Tls(String),
    /// The member at the address has this cluster ID.
    OtherCluster(u64),
    Other(String),
}

impl OpenError {
    pub(super) fn fault(&self) -> DialFault {
        let (cause, detail) = match self {
            OpenError::Refused(text) => ("refused", text.clone()),
            // An error about a date ends with the present time, which would make a new series at each scrape.
            OpenError::Tls(text) => ("tls", text.split(": current time").next().unwrap_or(text).into()),
            OpenError::OtherCluster(id) => ("other-cluster", format!("{id:x}")),
            OpenError::Unsupported | OpenError::Other(_) => ("other", self.to_string()),
        };
        DialFault { cause, detail: label(&detail) }
    }
}

impl fmt::Display for OpenError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            OpenError::Refused(text) | OpenError::Tls(text) | OpenError::Other(text) => text,
            OpenError::OtherCluster(_) => return crate::identity::Incompatible::ClusterId.fmt(f),
            OpenError::Unsupported => "unsupported stream type",
        })
    }
}

/// The state of a connection that serves requests.
#[derive(Debug)]
pub(super) enum Serving {
    /// Reads a request head. `begun` is true once its first bytes have arrived.
    Head { begun: bool },
    /// Reads a request body.
    Body { head: RequestHead, body: Body, bytes: BytesMut, bytes_max: usize },
    /// Waits for the main loop's response.
    Waiting { id: u64, response_mode: ResponseMode },
    /// Flushes the final response, then lingers: discards input until EOF, so that no TCP reset destroys the response.
    Closing { lingering: bool },
}

#[derive(Debug)]
pub(super) struct Attempt {
    pub(super) target: Target,
    pub(super) endpoint: Endpoint,
    pub(super) deadline: Instant,
}

impl Attempt {
    pub(super) fn peer(&self) -> Option<MemberId> {
        match &self.target {
            Target::Stream { peer, .. } => Some(*peer),
            Target::Exchange(exchange) => exchange.peer(),
        }
    }
}

/// The state of a connection that is being established.
#[derive(Debug)]
pub(super) struct Dialling {
    pub(super) attempt: Attempt,
    pub(super) address: Address,
    pub(super) untried: VecDeque<Address>,
}

impl Dialling {
    pub(super) fn peer(&self) -> Option<MemberId> {
        self.attempt.peer()
    }
}

/// The state of the connection of an incoming stream.
#[derive(Debug)]
pub(super) struct Reading {
    pub(super) peer: MemberId,
    pub(super) kind: StreamKind,
    pub(super) endpoint: Endpoint,
    pub(super) state: StreamState,
    /// True once a successor is being dialled. The peer ends this stream when that one opens.
    pub(super) is_replaced: bool,
}

#[derive(Debug)]
pub(super) enum StreamState {
    Requested,
    /// Reads the body of a 412 response, which names the cause.
    Refused {
        head: ResponseHead,
        body: Body,
        text: BytesMut,
    },
    Open {
        body: Body,
        frames: BytesMut,
        decoder: Decoder,
    },
}

/// The state of a connection with an exchange in flight.
#[derive(Debug)]
pub(super) struct Requesting {
    pub(super) exchange: Exchange,
    /// True if the connection came from the idle pool.
    pub(super) reused: bool,
    pub(super) state: ResponseState,
}

#[derive(Debug)]
pub(super) enum ResponseState {
    Head,
    Body { head: ResponseHead, body: Body, bytes: BytesMut },
}

impl Requesting {
    pub(super) fn peer(&self) -> Option<MemberId> {
        self.exchange.peer()
    }

    /// Returns the time by which the server must make progress.
    pub(super) fn deadline(&self, now: Instant, read_timeout: Duration) -> Instant {
        let exchange = &self.exchange;
        if exchange.uses_read_timeout { exchange.deadline.min(now + read_timeout) } else { exchange.deadline }
    }

    /// True if the server closes the connection after this response.
    pub(super) fn closes(&self) -> bool {
        matches!(&self.state, ResponseState::Body { head, .. } if head.close)
    }
}
