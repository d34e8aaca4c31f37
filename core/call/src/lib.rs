//! The types that the network and the API exchange: incoming events, outgoing responses, and their shared memory
//! budget.
//!
//! The network produces [`Event`]s and the API responds into an [`Outbox`]. Both are handed over in batches, once per
//! turn of the main loop. Messages are opaque bytes here. [`peer`] has the types for non-raft requests between members.

mod budget;
pub mod code;
pub mod fair_queue;
mod headers;
pub mod http;
mod outbox;
mod output;
pub mod peer;

pub use budget::{Budget, Charge, Purpose, Work};
pub use headers::{Header, Headers};
pub use http::{BodyState, HttpRequest, HttpResponse};
pub use outbox::{Batch, BatchEntry, Outbox, Payload, ResponsePart};
pub use output::{CHARGE_STEP_BYTES, OutputCharge, SharedBytes};

use bytes::Bytes;
use std::{net::SocketAddr, sync::Arc, time::Duration};

/// Identifies a call or an HTTP exchange. IDs are not reused, except by successive requests on one HTTP/1.1 connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct CallId {
    /// Identifies the connection. From low to high bits, it holds the connection's slot in its worker's table, a
    /// generation number, and one byte for [`CallId::worker`]. The generation tells apart successive connections in one
    /// slot.
    pub connection: u64,
    /// HTTP/2 stream; 0 for HTTP/1.1.
    pub stream: u32,
}

impl CallId {
    /// Bit position of the worker number in [`CallId::connection`].
    pub const WORKER_SHIFT: u32 = 56;

    /// The worker number of internal calls, which the API makes to itself. No network connection uses this number.
    pub const INTERNAL_WORKER: u64 = 0xff;

    /// The stream of all calls that the JSON gateway makes. HTTP/2's numbers end below it.
    pub const JSON_STREAM: u32 = u32::MAX;

    /// True if a message that is sent in parts needs its `json_len`.
    pub fn is_json(self) -> bool {
        self.stream == Self::JSON_STREAM
    }

    /// The number of the worker that owns the connection.
    pub fn worker(self) -> usize {
        (self.connection >> Self::WORKER_SHIFT) as usize
    }
}

/// A gRPC method. Events identify a method by its index in the server's table of these.
#[derive(Clone, Debug)]
pub struct Method {
    /// For example `/etcdserverpb.KV/Put`.
    pub path: &'static str,
    /// Whether the client streams its requests. If so, an [`Event::Open`] is followed by an [`Event::Message`] for each
    /// request. Otherwise the single request arrives as an [`Event::Call`].
    pub client_stream: bool,
}

/// The request metadata that the API can use. Header names are lower case.
#[derive(Clone, Debug, Default)]
pub struct Metadata {
    /// Custom headers: `token`, `authorization`, `hasleader`, `client-api-version`, …
    pub headers: Headers,
    /// From `grpc-timeout`.
    pub timeout: Option<Duration>,
    pub peer: Option<SocketAddr>,
    /// The client certificate's common name, if certificates identify users.
    pub common_name: Option<Arc<str>>,
}

impl Metadata {
    /// Reads a plain HTTP request as if it were a gRPC call.
    pub fn of_http(origin: &Origin, request: &HttpRequest) -> Metadata {
        let headers =
            request.headers.iter().map(|(name, value)| (name.to_ascii_lowercase().into(), value.clone()));
        let headers = headers.collect::<Vec<_>>().into();
        let common_name = origin.common_name.clone();
        Metadata { headers, timeout: None, peer: origin.peer, common_name }
    }
}

/// Describes the connection on which a plain HTTP request arrived.
#[derive(Clone, Debug, Default)]
pub struct Origin {
    /// The tag with which the listener was created.
    pub listener_tag: u8,
    /// The connection uses TLS.
    pub secure: bool,
    pub peer: Option<SocketAddr>,
    /// The client certificate's common name, if certificates identify users.
    pub common_name: Option<Arc<str>>,
}

/// Bytes of a response that the network sends before it reports them in an [`Event::Sent`].
pub const SENT_REPORT_BYTES: usize = 16 << 10;

/// A connection is congested while more bytes than this wait for it, which is more than the backlog of one stream.
pub const CONGESTED_BYTES: usize = 1 << 20;

/// A request fails if a part of a message has arrived, and then nothing more for this long. TCP has retransmitted
/// several times by then.
pub const INCOMPLETE_MESSAGE_TIMEOUT: Duration = Duration::from_secs(30);

/// Input from the network to the API.
#[derive(Debug)]
pub enum Event {
    /// A complete request of a unary or server-streaming method. `method` is an index into the table of [`Method`]s.
    Call {
        id: CallId,
        method: usize,
        metadata: Metadata,
        body: Bytes,
    },
    /// A client-streaming call began.
    Open {
        id: CallId,
        method: usize,
        metadata: Metadata,
    },
    Message {
        id: CallId,
        body: Bytes,
    },
    /// The client will send no more messages. Over HTTP/1.1, it has half-closed the connection, and has probably disconnected.
    HalfClose {
        id: CallId,
    },
    /// The network has sent another `bytes` bytes of a streaming or chunked response, which the API uses for
    /// backpressure. Reported once [`SENT_REPORT_BYTES`] have accumulated, so a shorter response produces no event.
    Sent {
        id: CallId,
        bytes: usize,
    },
    /// The connection `id.connection` has crossed [`CONGESTED_BYTES`]. Shared bytes do not count, nor do those that wait
    /// for their own stream's window. The last report of a connection is `false`.
    Congestion {
        id: CallId,
        is_congested: bool,
    },
    /// The client cancelled the call, disconnected, or sent something invalid. Reported for every call, unary or not,
    /// whose response was unfinished at the time. The API may already have finished the call while handling earlier
    /// events of the same batch.
    Closed {
        id: CallId,
    },
    /// A plain HTTP request, as opposed to a gRPC call.
    Http {
        id: CallId,
        origin: Origin,
        request: HttpRequest,
        body: BodyState,
    },
    /// More of a request body, or bytes received after [`ResponsePart::HttpUpgrade`].
    HttpBody {
        id: CallId,
        bytes: Bytes,
        end: bool,
    },
    /// Another thread woke the main loop.
    Woken,
}

impl Event {
    /// The size of the request, or of the part of one, that this event carries.
    #[inline]
    pub fn bytes(&self) -> usize {
        match self {
            Event::Call { body, .. } | Event::Message { body, .. } => body.len(),
            Event::Http { request, .. } => request.body.len(),
            Event::HttpBody { bytes, .. } => bytes.len(),
            _ => 0,
        }
    }
}

/// A gRPC status that is not OK.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// One of the constants in [`code`].
    pub code: u8,
    pub message: String,
}

impl Status {
    /// The error after [`INCOMPLETE_MESSAGE_TIMEOUT`]. The message had no effect, so its client may send it again.
    pub fn incomplete_message() -> Status {
        Status {
            code: code::UNAVAILABLE,
            message: "grpc: timed out waiting for the rest of a message".into(),
        }
    }
}
