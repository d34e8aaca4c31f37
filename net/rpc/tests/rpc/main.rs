//! The server over real sockets, against tonic's client and against raw bytes; connections on the caller's thread.

mod calls;
mod connection_errors;
mod connections;
mod echo;
mod frames;
mod greedy;
mod http;
mod secure;
mod wire;

/// See [`rpc::Limits::front_threads`].
const WORKER_THREADS: usize = 0;
