//! Tests over real sockets, with tonic's client and with raw bytes. See [`threads`] for their two modes.

mod calls;
mod connection_errors;
mod connections;
mod echo;
mod frames;
mod greedy;
mod http;
mod secure;
mod threads;
mod wire;
