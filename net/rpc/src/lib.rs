//! The RPC server: sockets, HTTP/2 and gRPC framing, an HTTP/1.1 side door. Requests in, replies out.
//!
//! It never knows a service, a message type or a policy: the caller owns the method table and the loop. One read
//! system call per readable connection and turn, every frame in it handled; replies are copied into the connection's
//! output buffer; one write per connection and turn. No task, future or channel per request. All this happens on the
//! caller's thread, or on some threads ([`Limits::front_threads`]) that hand over a batch a turn. Start at [`Server`].

mod admission;
mod connection;
mod counts;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod grpc;
mod http1;
mod http2;
mod listener;
mod pool;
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

/// Bounds and timers. Sizes in bytes.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Largest request message (`--max-request-bytes` + 512 KiB); larger: ResourceExhausted.
    pub message_bytes_max: usize,
    /// `--max-concurrent-streams`; `u32::MAX` = not advertised.
    pub streams_max: u32,
    /// Output buffered for one connection before reading from it pauses.
    pub output_bytes_max: usize,
    pub keepalive_interval: Duration,
    pub keepalive_timeout: Duration,
    /// While memory for clients is short ([`Budget::is_short`]), a connection that leaves what is held for it standing for
    /// this long is closed.
    pub stall_timeout: Duration,
    /// Client pings closer together than this are strikes; three: GOAWAY too_many_pings. As in Go, a TLS connection that also
    /// carries plain HTTP has no such rule.
    pub ping_interval_min: Duration,
    /// Threads that do the connections; 0: the caller's does. On one or two cores more threads cost more than they give.
    pub front_threads: usize,
    /// Pays for what connections hold: output that is not taken, requests that are not complete.
    pub budget: Budget,
    /// Connections open at once; more wait in the kernel. etcd: the file-descriptor limit less 150.
    pub connections_max: usize,
    /// Whether calls bring the name in their client's certificate (`--client-cert-auth`).
    pub certificates_name_clients: bool,
    /// Whether calls are timed ([`MethodTotals::times`]).
    pub timed: bool,
    /// Paths beside gRPC whose requests are handed over before their bodies are whole.
    pub streaming_paths: &'static [&'static str],
}
