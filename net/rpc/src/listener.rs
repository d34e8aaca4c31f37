//! Listening sockets. An accept that fails for lack of file descriptors or memory is retried after a pause.

use link::{Address, Stream};
use mio::{Registry, Token};
use std::{
    io,
    net::SocketAddr,
    sync::Arc,
    time::{Duration, Instant},
};

/// How long accepting pauses after it has failed for lack of file descriptors or memory.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The minimum interval between warnings about failed accepts.
const WARN_INTERVAL: Duration = Duration::from_secs(10);
/// Limit on the broken connections that one call of [`Listener::accept`] skips before it returns.
const ACCEPT_ERRORS_MAX: usize = 16;

/// Linux's error numbers for running out of file descriptors or memory.
mod errno {
    pub(super) const ENOMEM: i32 = 12;
    pub(super) const ENFILE: i32 = 23;
    pub(super) const EMFILE: i32 = 24;
    pub(super) const ENOBUFS: i32 = 105;
}

/// Which protocols a listener speaks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Protocols {
    /// gRPC and HTTP/1.1, detected from the first bytes.
    #[default]
    Both,
    Grpc,
    Http,
}

/// Whether a listener speaks TLS.
#[derive(Clone, Debug, Default)]
pub enum Security {
    #[default]
    Plain,
    Tls(Arc<tls::Acceptor>),
    /// Both `http` and `https` on one address, detected from the first byte.
    Either(Arc<tls::Acceptor>),
}

/// How a listener is bound.
#[derive(Clone, Debug, Default)]
pub struct ListenOptions {
    pub protocols: Protocols,
    pub security: Security,
    /// SO_REUSEPORT, for TCP.
    pub reuse_port: bool,
    /// Accept connections without waiting for [`crate::Server::accept`].
    pub accept_early: bool,
    /// This listener still accepts until the server has this many connections more than
    /// [`crate::Limits::connections_max`].
    pub reserved_connections: usize,
    /// Chosen by the caller, and reported with every plain HTTP request that arrives on this listener.
    pub listener_tag: u8,
}

/// An accepted connection that no worker owns yet.
#[derive(Debug)]
pub(crate) struct Accepted {
    pub(crate) stream: Stream,
    /// `None` for a Unix socket.
    pub(crate) peer: Option<SocketAddr>,
    pub(crate) protocols: Protocols,
    pub(crate) listener_tag: u8,
    /// Counts the connection's memory for its host, once it is admitted.
    pub(crate) hold: Option<shares::Hold>,
}

#[derive(Debug)]
pub(crate) struct Listener {
    socket: link::Listener,
    protocols: Protocols,
    pub(crate) security: Security,
    listener_tag: u8,
    /// See [`ListenOptions::reserved_connections`].
    pub(crate) reserved_connections: usize,
    /// The socket is registered with the poll.
    pub(crate) registered: bool,
    /// A connection may be waiting.
    pub(crate) ready: bool,
    paused_until: Option<Instant>,
    /// When a failed accept was last logged.
    warned: Option<Instant>,
}

impl Listener {
    pub(crate) fn bind(address: &Address, options: ListenOptions) -> io::Result<Listener> {
        Ok(Listener {
            socket: link::Listener::bind(address, options.reuse_port)?,
            protocols: options.protocols,
            security: options.security,
            listener_tag: options.listener_tag,
            reserved_connections: options.reserved_connections,
            registered: false,
            ready: false,
            paused_until: None,
            warned: None,
        })
    }

    pub(crate) fn address(&self) -> &Address {
        self.socket.address()
    }

    pub(crate) fn register(&mut self, registry: &Registry, token: Token) -> io::Result<()> {
        self.socket.register(registry, token)?;
        self.registered = true;
        self.ready = true;
        Ok(())
    }

    /// Returns `None` if no connection is waiting or accepting is paused.
    pub(crate) fn accept(&mut self, now: Instant) -> Option<Accepted> {
        if self.paused_until.is_some_and(|until| now < until) {
            return None;
        }
        self.paused_until = None;

        for _ in 0..ACCEPT_ERRORS_MAX {
            let error = match self.socket.accept() {
                Ok((stream, peer)) => {
                    return Some(Accepted {
                        stream,
                        peer,
                        protocols: self.protocols,
                        listener_tag: self.listener_tag,
                        hold: None,
                    });
                }
                Err(error) => error,
            };

            match error.raw_os_error() {
                _ if error.kind() == io::ErrorKind::WouldBlock => {
                    self.ready = false;
                    return None;
                }
                Some(errno::ENFILE | errno::EMFILE | errno::ENOBUFS | errno::ENOMEM) => {
                    if self.warned.is_none_or(|at| now.saturating_duration_since(at) >= WARN_INTERVAL) {
                        log::warn!(error:% = error; "failed to accept a connection; trying on");
                        self.warned = Some(now);
                    }
                    self.paused_until = Some(now + ACCEPT_PAUSE);
                    return None;
                }
                // This connection broke in the listen backlog; try the next one.
                _ => log::debug!(error:% = error; "a connection was lost before it was accepted"),
            }
        }
        None
    }

    /// A connection may be waiting, and accepting is not paused.
    pub(crate) fn acceptable(&self) -> bool {
        self.ready && self.paused_until.is_none()
    }

    /// When a paused listener is to be tried again.
    pub(crate) fn resumes(&self) -> Option<Instant> {
        if self.ready { self.paused_until } else { None }
    }
}
