//! What two processes of ours are connected by: a byte stream, plain or in TLS, and HTTP/1.1 on it.
//!
//! It never decides: who may connect, for how long and with how many bytes is up to the crates that stand on it. A
//! [`Stream`] never waits, a [`Blocking`] is for threads that may; [`Handshakes`] makes the one secure, on a thread of its
//! own. [`Mailbox`] is how threads with a poll hand things over, [`give_way`] for those that are not urgent.

mod blocking;
mod handshakes;
pub mod http1;
mod listener;
mod mailbox;
mod priority;
mod session;
mod stream;

pub use blocking::Blocking;
pub use handshakes::{Done, Failure, Handshake, Handshakes, Side};
pub use listener::{Address, Listener, bind_port, remote_text};
pub use mailbox::Mailbox;
pub use priority::give_way;
pub use stream::Stream;
