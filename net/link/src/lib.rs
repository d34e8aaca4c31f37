//! Connections between processes: byte streams with or without TLS, and an HTTP/1.1 codec.
//!
//! [`Stream`] is non-blocking and [`Blocking`] is its blocking counterpart. [`Handshakes`] upgrades a [`Stream`] to TLS
//! on a separate thread. [`Mailbox`] passes data to a thread that runs a poll loop. [`tcp`] sets the options of
//! TCP connections. Access control and limits on established connections belong to the calling crates.

mod blocking;
mod handshakes;
pub mod http1;
mod listener;
mod mailbox;
mod session;
mod stream;
pub mod tcp;

pub use blocking::Blocking;
pub use handshakes::{Failure, Handshake, HandshakeCallback, Handshakes, Side};
pub use listener::{Address, Listener, bind_host_port, bind_port, remote_text};
pub use mailbox::Mailbox;
pub use stream::Stream;
