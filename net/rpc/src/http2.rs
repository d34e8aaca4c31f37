//! The server side of HTTP/2 (RFC 9113), without I/O: it turns input bytes into events and appends output to a buffer.
//!
//! The caller, called the application here, passes in the time and stores a value of its own with each stream. Push,
//! priorities and upgrade from HTTP/1.1 are not supported. Start at [`Connection`].
//!
//! This engine replaces the `h2` crate for speed. Answering a put costs 3.0 µs of CPU time with `h2`, and 0.7 µs here.

mod connection;
mod flood;
mod flow;
mod frame;
pub(crate) mod hpack;
mod keepalive;
mod queue;
mod request;
mod stream_index;
mod streams;
#[cfg(test)]
mod windows;

pub(crate) use connection::{Connection, Event, Fatal, Input, Settings};
pub(crate) use frame::PREFACE;
pub(crate) use hpack::{Block, CACHED_BLOCKS, Fields};
pub(crate) use keepalive::{Keepalive, Timers};
pub(crate) use queue::Size;
pub(crate) use streams::Key;
