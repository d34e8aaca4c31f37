//! The JSON gateway: HTTP requests with JSON in them become calls of the API, answers and streams become JSON again.
//!
//! It is one more front of the network, whose clients do not speak gRPC: it makes the same events of calls and gets the
//! same words about them. It has no socket and no thread, and never waits. Paths, texts, statuses and leniency are those of
//! the gateway that etcd 3.7.1 has. Start at [`Gateway`].

mod calls;
mod charge;
mod headers;
mod input;
mod json;
mod response;
mod routes;
mod socket;

pub use calls::{Gateway, Limits, Turn};

/// Paths whose requests are streams: to be handed over while their bodies are still coming.
pub const STREAMING: [&str; 4] =
    ["/v3/watch", "/v3/lease/keepalive", "/v3beta/watch", "/v3beta/lease/keepalive"];
