//! The server for client connections: sockets, HTTP/2, gRPC framing and HTTP/1.1.
//!
//! The caller supplies the method table and drives the loop; messages are opaque bytes. In each iteration of the loop
//! (a *turn*), a readable connection is read once and the received frames are handled. Responses are collected in one
//! buffer per connection and written together. There is no task, future or channel per request.
//!
//! A *connection worker* owns a set of connections. It runs on the caller's thread, or on its own thread
//! ([`Limits::worker_threads`]), which exchanges one batch per turn with the caller. Start at [`Server`].

mod admission;
mod connection;
mod counts;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod grpc;
mod holdings;
mod hosts;
mod http1;
mod http2;
mod listener;
mod pool;
mod request_body;
mod sent_bytes;
mod server;
mod service;
mod stall;
mod worker;

pub use call::{CallId, Event, HttpRequest, HttpResponse, Metadata, Method, Origin, Status};
pub use counts::{Counts, MethodTotals, TIME_BOUNDS};
pub use link::Address;
pub use listener::{ListenOptions, Protocols, Security};
pub use server::Server;

use call::Budget;
use std::time::Duration;

/// The server's limits and timeouts. Sizes are in bytes.
#[derive(Clone, Debug)]
pub struct Limits {
    /// The largest request message (`--max-request-bytes` + 512 KiB). A larger message fails with ResourceExhausted.
    pub message_bytes_max: usize,
    /// Limit on concurrent streams per connection (`--max-concurrent-streams`). With `u32::MAX`, no limit is
    /// advertised.
    pub streams_max: u32,
    /// Reading from a connection pauses while its output buffer is larger than this.
    pub output_bytes_max: usize,
    pub keepalive_interval: Duration,
    pub keepalive_timeout: Duration,
    /// While memory is short ([`Budget::is_short`]), a stream or a connection that leaves its output unread for this long
    /// is evicted. It has less time if prompt clients could wait for it.
    pub stall_timeout: Duration,
    /// The minimum interval between a client's pings. The third ping that comes too early causes GOAWAY
    /// `too_many_pings`. As in Go, TLS connections that also carry plain HTTP are exempt.
    pub ping_interval_min: Duration,
    /// Threads for connection workers; with 0, the caller's thread serves the connections. Extra threads do not pay off
    /// on one or two cores.
    pub worker_threads: usize,
    /// Unread output, incomplete requests and the queues between threads are charged to this budget.
    pub budget: Budget,
    /// Limit on concurrent connections; more wait in the listen backlog. etcd uses the file descriptor limit minus 150.
    pub connections_max: usize,
    /// Whether calls carry the common name of the client certificate (`--client-cert-auth`).
    pub certificates_name_clients: bool,
    /// Whether calls are timed ([`MethodTotals::times`]).
    pub timed: bool,
    /// Plain HTTP paths whose requests are emitted before the body is complete.
    pub streaming_paths: &'static [&'static str],
}
