//! Descriptions of outgoing connections and requests. They pass from the component that needs a connection or a
//! response, through the dialler and the HTTP client, and back.

use super::term_tags;
use crate::{Request, RequestError, endpoint::Endpoint, wire::StreamKind};
use bytes::Bytes;
use proto::raftpb::MessageType;
use std::{fmt, time::Instant};
use units::MemberId;

/// The intended use of a new connection.
#[derive(Debug)]
pub(super) enum Target {
    Stream { peer: MemberId, kind: StreamKind },
    Exchange(Box<Exchange>),
}

/// One request to one URL, and the limits on its response.
#[derive(Debug)]
pub(super) struct Exchange {
    pub(super) purpose: Purpose,
    pub(super) endpoint: Endpoint,
    /// The encoded head and body.
    pub(super) request: Bytes,
    pub(super) response_bytes_max: usize,
    pub(super) deadline: Instant,
    /// Whether the transport's read timeout applies. If false, the server may stay silent until `deadline`.
    pub(super) uses_read_timeout: bool,
}

impl Exchange {
    /// Returns the member whose removal cancels this exchange.
    pub(super) fn peer(&self) -> Option<MemberId> {
        match &self.purpose {
            Purpose::Post(post) => Some(post.peer),
            Purpose::Probe(probe) => Some(probe.peer),
            Purpose::Request(_) | Purpose::MemberLookup => None,
        }
    }
}

/// Selects the component that receives the result of an exchange.
#[derive(Debug)]
pub(super) enum Purpose {
    Post(Post),
    Probe(Probe),
    Request(Box<PendingRequest>),
    MemberLookup,
}

/// A raft message in flight as a POST request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Post {
    pub(super) peer: MemberId,
    /// The sender that the message names. A forwarded message names the member that sent it first.
    pub(super) from: MemberId,
    pub(super) kind: MessageType,
    pub(super) bytes: u64,
    /// True for a proposal with a term tag.
    pub(super) is_tagged: bool,
}

impl Post {
    pub(super) fn path(&self) -> &'static str {
        if self.is_tagged { term_tags::PATH } else { "/raft" }
    }
}

/// A probe in flight.
#[derive(Clone, Copy, Debug)]
pub(super) struct Probe {
    pub(super) peer: MemberId,
    pub(super) prober: usize,
    pub(super) started: Instant,
}

#[derive(Debug)]
pub(super) struct PendingRequest {
    pub(super) request: Request,
    pub(super) deadline: Instant,
    pub(super) urls_tried: usize,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ExchangeError {
    TimedOut,
    TooLarge,
    Error(String),
}

impl fmt::Display for ExchangeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ExchangeError::TimedOut => "i/o timeout",
            ExchangeError::TooLarge => "http: response body too large",
            ExchangeError::Error(error) => error,
        })
    }
}

impl From<ExchangeError> for RequestError {
    fn from(error: ExchangeError) -> RequestError {
        match error {
            ExchangeError::TimedOut => RequestError::TimedOut,
            ExchangeError::TooLarge => RequestError::TooLarge,
            ExchangeError::Error(error) => RequestError::Failed(error),
        }
    }
}
