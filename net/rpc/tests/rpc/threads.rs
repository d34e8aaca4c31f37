//! Runs the tests of `main.rs` with two worker threads.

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
const WORKER_THREADS: usize = 2;
