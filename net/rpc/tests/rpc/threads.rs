//! The same tests, with the connections on two threads of their own.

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
const WORKER_THREADS: usize = 2;
