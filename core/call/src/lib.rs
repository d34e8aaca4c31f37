//! A call as it crosses between the network and the API: what came in, what goes out, and the memory both share.
//!
//! It never opens a socket and never knows what a message means. The network makes [`Event`]s, the API answers into
//! an [`Outbox`], and the two are handed over once a turn, never once a call. Requests of one member to another, beside
//! raft, have their shapes in [`peer`].

mod budget;
mod headers;
pub mod http;
mod outbox;
pub mod peer;

pub use budget::{Budget, Charge};
pub use headers::{Header, Headers};
pub use http::{HttpRequest, HttpResponse};
pub use outbox::{Batch, BatchEntry, Outbox, Word};

use bytes::Bytes;
use std::{net::SocketAddr, sync::Arc, time::Duration};

/// A call or an HTTP/1.1 exchange, until it is answered or gone. Never reused while the process lives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct CallId {
    /// Connection slot, with a generation above it and the front ([`CallId::front`]) in the highest byte.
    pub connection: u64,
    /// HTTP/2 stream; 0 for HTTP/1.1.
    pub stream: u32,
}

impl CallId {
    /// Bits of [`CallId::connection`] below the front's number.
    pub const FRONT_SHIFT: u32 = 56;

    /// The front of calls that the API makes itself: no connection of the network's has it.
    pub const OWN_FRONT: u64 = 0xff;

    /// Which of the network's fronts has the connection.
    pub fn front(self) -> usize {
        (self.connection >> Self::FRONT_SHIFT) as usize
    }
}

/// One row of the method table.
#[derive(Clone, Debug)]
pub struct Method {
    /// `/etcdserverpb.KV/Put`.
    pub path: &'static str,
    /// True: messages arrive as [`Event::Message`] after [`Event::Open`]. False: one [`Event::Call`].
    pub client_stream: bool,
}

/// Metadata a call brought. Only what a server may ask for; names are lower case.
#[derive(Clone, Debug, Default)]
pub struct Metadata {
    /// Custom headers: `token`, `authorization`, `hasleader`, `client-api-version`, …
    pub headers: Headers,
    /// From `grpc-timeout`.
    pub timeout: Option<Duration>,
    pub peer: Option<SocketAddr>,
    /// Of the client's certificate, if users are known by that.
    pub common_name: Option<Arc<str>>,
}

/// By which way a request beside gRPC came.
#[derive(Clone, Debug, Default)]
pub struct Origin {
    /// Which kind of listener.
    pub door: u8,
    /// In TLS.
    pub secure: bool,
    /// Of the client's certificate, if users are known by that.
    pub common_name: Option<Arc<str>>,
}

/// Bytes of a call's messages that may have left before [`Event::Taken`] tells of them.
pub const TAKEN_BYTES: usize = 64 << 10;

/// What the world sent.
#[derive(Debug)]
pub enum Event {
    /// A complete request of a unary or server-streaming method. `method` indexes the table.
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
    /// The client will send no more messages.
    HalfClose {
        id: CallId,
    },
    /// So many bytes of messages given by [`Outbox::send`], or of an HTTP answer's parts, have left for the client since
    /// this was last said. Said whenever [`TAKEN_BYTES`] are due, so a call that is sent less hears nothing.
    Taken {
        id: CallId,
        bytes: usize,
    },
    /// The client cancelled, or its connection is lost, or it sent what ended the call. Sent for calls that were not
    /// answered when it happened, unary ones included; the API may have answered since, in the same batch.
    Gone {
        id: CallId,
    },
    /// A request beside gRPC.
    Http {
        id: CallId,
        origin: Origin,
        request: HttpRequest,
        /// Its body is still to come, by [`Event::HttpBody`].
        open: bool,
    },
    /// More of a request's body, or what came on a connection that was taken over by [`Word::HttpUpgrade`]. An `end` after
    /// a whole HTTP/1.1 request: its client has closed his side, and is probably gone.
    HttpBody {
        id: CallId,
        bytes: Bytes,
        end: bool,
    },
    /// Somebody wakes the loop.
    Woken,
}

/// A gRPC status that is not OK.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    pub code: u8,
    pub message: String,
}
