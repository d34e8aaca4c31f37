//! The types that the network threads and the request handlers (the *API*) exchange: incoming events, outgoing responses,
//! and the memory budget that both count against.
//!
//! The network produces [`Event`]s and the API responds into an [`Outbox`]. Both are handed over in batches, once per
//! iteration of the member's main loop. Messages are opaque bytes here. [`peer`] has the types for non-raft requests
//! between members.

mod budget;
pub mod code;
pub mod fair_queue;
mod headers;
pub mod http;
mod outbox;
mod output;
pub mod peer;

pub use budget::{Budget, Charge, Purpose, Shares, Work};
pub use headers::{Header, Headers};
pub use http::{BodyState, HttpRequest, HttpResponse};
pub use outbox::{Batch, BatchEntry, Outbox, Payload, ResponsePart};
pub use output::{CHARGE_STEP_BYTES, OutputCharge, SharedBytes};

use bytes::Bytes;
use std::{net::SocketAddr, sync::Arc, time::Duration};

/// Identifies a call or an HTTP exchange. IDs are not reused, except by successive requests on one HTTP/1.1 connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct CallId {
    /// Identifies the connection. From low to high bits, it holds the connection's slot in the connection table of its
    /// network thread, a generation number, and one byte with the number of that thread ([`CallId::worker`]). The
    /// generation tells apart successive connections in one slot.
    pub connection: u64,
    /// HTTP/2 stream; 0 for HTTP/1.1.
    pub stream: u32,
}

impl CallId {
    /// Bit position in [`CallId::connection`] at which the number of the connection's network thread is stored.
    pub const WORKER_SHIFT: u32 = 56;

    /// Takes the place of a network thread's number in the IDs of calls that the server makes to itself, such as the KV
    /// requests of the lock service. No network connection uses this number.
    pub const INTERNAL_WORKER: u64 = 0xff;

    /// The [`CallId::stream`] of every call that the JSON gateway makes. No HTTP/2 stream ID is this high.
    pub const JSON_STREAM: u32 = u32::MAX;

    /// True if the call came through the JSON gateway. If a response message for such a call is sent in parts, the first
    /// part must state how long the whole message is once it is converted to JSON (`json_len`).
    pub fn is_json(self) -> bool {
        self.stream == Self::JSON_STREAM
    }

    /// The number of the network worker thread that owns the connection.
    pub fn worker(self) -> usize {
        (self.connection >> Self::WORKER_SHIFT) as usize
    }
}

/// A gRPC method. An [`Event`] names a method by its index in the server's table of methods.
#[derive(Clone, Debug)]
pub struct Method {
    /// For example `/etcdserverpb.KV/Put`.
    pub path: &'static str,
    /// Whether the client streams its requests. If so, an [`Event::Open`] is followed by an [`Event::Message`] for each
    /// request. Otherwise the single request arrives as an [`Event::Call`].
    pub client_stream: bool,
}

/// The metadata of a gRPC call that request handlers can use. Header names are lower case.
#[derive(Clone, Debug, Default)]
pub struct Metadata {
    /// Custom headers: `token`, `authorization`, `hasleader`, `client-api-version`, …
    pub headers: Headers,
    /// The client's timeout, from the `grpc-timeout` header.
    pub timeout: Option<Duration>,
    pub peer: Option<SocketAddr>,
    /// The common name of the client's TLS certificate, if client certificate authentication is enabled.
    pub common_name: Option<Arc<str>>,
    /// See [`Origin::needs_authentication`].
    pub needs_authentication: bool,
}

impl Metadata {
    /// Builds the metadata of a plain HTTP request, so that the request can be checked like a gRPC call.
    pub fn of_http(origin: &Origin, request: &HttpRequest) -> Metadata {
        let headers =
            request.headers.iter().map(|(name, value)| (name.to_ascii_lowercase().into(), value.clone()));
        let headers = headers.collect::<Vec<_>>().into();
        let Origin { peer, needs_authentication, .. } = *origin;
        Metadata {
            headers,
            timeout: None,
            peer,
            common_name: origin.common_name.clone(),
            needs_authentication,
        }
    }
}

/// Describes the connection on which a plain HTTP request arrived.
#[derive(Clone, Debug, Default)]
pub struct Origin {
    /// Tells which listener accepted the connection. The creator of the listener chooses the value.
    pub listener_tag: u8,
    /// The connection uses TLS.
    pub secure: bool,
    pub peer: Option<SocketAddr>,
    /// The common name of the client's TLS certificate, if client certificate authentication is enabled.
    pub common_name: Option<Arc<str>>,
    /// The port has admitted the client without a certificate only because authentication was enabled. Its connection is
    /// closed soon after an `auth disable`, and until then each check of a permission fails.
    pub needs_authentication: bool,
}

/// A network thread reports progress on a response to the request handlers, with an [`Event::Sent`], each time it has sent
/// this many bytes of it.
pub const SENT_REPORT_BYTES: usize = 16 << 10;

/// A connection counts as congested while it has more than this many unsent bytes. The value is higher than the unsent
/// bytes that a single stream may queue.
pub const CONGESTED_BYTES: usize = 1 << 20;

/// The bytes of memory that an open gRPC call takes in its network thread and its handler together, not counting its
/// headers. Measured for a watch stream.
pub const GRPC_STREAM_BYTES: usize = 1024;

/// The memory of an open call through the JSON gateway, in bytes, without its headers. Compare [`GRPC_STREAM_BYTES`].
pub const JSON_STREAM_BYTES: usize = 3072;

/// A request fails if a part of a message has arrived, and then nothing more for this long. TCP has retransmitted
/// several times by then.
pub const INCOMPLETE_MESSAGE_TIMEOUT: Duration = Duration::from_secs(30);

/// An event that a network thread passes to the request handlers on the main loop.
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
    /// The network has sent another `bytes` bytes of a streaming or chunked response. The request handlers use this event
    /// for backpressure. It is reported once [`SENT_REPORT_BYTES`] have accumulated, so a shorter response produces no
    /// event.
    Sent {
        id: CallId,
        bytes: usize,
    },
    /// The connection `id.connection` has become congested (its unsent bytes exceed [`CONGESTED_BYTES`]), or has stopped
    /// being congested. Watch events that several streams share ([`SharedBytes`]) do not count as unsent bytes here, nor do
    /// bytes that wait for their own stream's flow-control window. A connection's last such event has
    /// `is_congested: false`.
    Congestion {
        id: CallId,
        is_congested: bool,
    },
    /// The client cancelled the call, disconnected, or sent something invalid. Reported for every call, unary or not, whose
    /// response was unfinished at the time. The handler may still find that it has finished the call, while it processed
    /// earlier events that were delivered together with this one.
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
    /// More of an HTTP request's body, or raw bytes received on a connection that was upgraded with
    /// [`ResponsePart::HttpUpgrade`].
    HttpBody {
        id: CallId,
        bytes: Bytes,
        end: bool,
    },
    /// A client has connected. `connection` is the [`CallId::connection`] of its calls, and `peer` is `None` on a Unix socket.
    Connected {
        connection: u64,
        peer: Option<SocketAddr>,
    },
    /// A connection has ended. The [`Event::Closed`] of its calls may still follow.
    Disconnected {
        connection: u64,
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
    /// The error for a new stream that is refused because open streams take too much memory ([`Shares::streams`]).
    /// The call has had no effect.
    pub fn too_many_streams() -> Status {
        let remedy = "close some, or raise the member's memory or --quorate-client-memory-bytes";
        let message = format!("etcdserver: too many open streams for the member's memory; {remedy}");
        Status { code: code::RESOURCE_EXHAUSTED, message }
    }

    /// The error for a request message that arrived in part, with nothing more for [`INCOMPLETE_MESSAGE_TIMEOUT`]. The
    /// message had no effect, so its client may send it again.
    pub fn incomplete_message() -> Status {
        Status {
            code: code::UNAVAILABLE,
            message: "grpc: timed out waiting for the rest of a message".into(),
        }
    }
}
