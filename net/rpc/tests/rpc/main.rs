//! Tests over real sockets, with tonic's client and with raw bytes. The caller's thread serves the connections.

mod calls;
mod connection_errors;
mod connections;
mod echo;
mod frames;
mod greedy;
mod http;
mod secure;
mod wire;

/// See [`rpc::Limits::worker_threads`].
const WORKER_THREADS: usize = 0;
