//! Accepts connections on the peer ports and runs their TLS handshakes.

use super::{WAKER, context::Context, role::CloseReason, server};
use crate::{Listener, mailbox::Command};
use link::{Failure, Handshake, HandshakeCallback, Handshakes, Side, Stream};
use mio::{Registry, Token};
use std::{io, net::SocketAddr, sync::Arc};

/// Limit on connections accepted from one listener before the thread does other work.
const ACCEPT_BATCH_MAX: usize = 64;
/// The number of poll tokens reserved for listeners.
const LISTENERS_MAX: usize = 1024;

pub(super) struct Listeners {
    listeners: Vec<Listener>,
    handshakes: Handshakes,
    handshakes_in_flight: usize,
    handshakes_max: usize,
    /// True if connections may be waiting that no readiness event will announce.
    needs_retry: bool,
}

impl Listeners {
    pub(super) fn new(
        mut listeners: Vec<Listener>,
        registry: &Registry,
        handshakes_max: usize,
    ) -> io::Result<Listeners> {
        assert!(listeners.len() <= LISTENERS_MAX);
        for (index, listener) in listeners.iter_mut().enumerate() {
            listener.socket.register(registry, Token(WAKER.0 - 1 - index))?;
        }

        let handshakes = Handshakes::start("peer-tls-in", 1, handshakes_max)?;
        Ok(Listeners { listeners, handshakes, handshakes_in_flight: 0, handshakes_max, needs_retry: false })
    }

    /// Returns the sockets, ready to be registered with another poll instance.
    pub(super) fn release(&mut self, registry: &Registry) -> io::Result<Vec<Listener>> {
        for listener in &mut self.listeners {
            listener.socket.deregister(registry)?;
        }
        Ok(std::mem::take(&mut self.listeners))
    }

    /// Returns the index of the listener with this token, or `None` for a connection's token. `token` must not be the
    /// waker's.
    pub(super) fn index_of(&self, token: Token) -> Option<usize> {
        let index = WAKER.0 - 1 - token.0;
        (index < self.listeners.len()).then_some(index)
    }

    pub(super) fn needs_retry(&self) -> bool {
        self.needs_retry
    }

    pub(super) fn schedule_retry(&mut self) {
        self.needs_retry = true;
    }

    /// Accepts from all listeners if a retry is scheduled.
    pub(super) fn retry(&mut self, cx: &mut Context) {
        if std::mem::take(&mut self.needs_retry) {
            for index in 0..self.listeners.len() {
                self.accept(cx, index);
            }
        }
    }

    pub(super) fn accept(&mut self, cx: &mut Context, index: usize) {
        for _ in 0..ACCEPT_BATCH_MAX {
            let listener = &self.listeners[index];
            if listener.acceptor.is_some() && self.handshakes_in_flight >= self.handshakes_max {
                // Accepting resumes when any handshake ends.
                self.handshakes.evict_oldest();
                return;
            }

            let (stream, remote) = match listener.socket.accept() {
                Ok(accepted) => accepted,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => {
                    // The process is probably out of file descriptors. Close the oldest non-member connection to free
                    // one. If there is none, the next timer check retries the accept.
                    log::warn!(error:% = error; "failed to accept a connection; trying on");
                    let Some(oldest) = cx.connections.oldest_non_member() else { return };
                    cx.close(oldest, CloseReason::Error("no room".into()));
                    continue;
                }
            };

            match &listener.acceptor {
                Some(acceptor) => self.start_handshake(cx, stream, remote, acceptor.clone()),
                None => server::add_connection(cx, stream, remote),
            }
        }

        // The listener is not drained, and readiness is edge-triggered.
        self.schedule_retry();
    }

    /// The result arrives as [`Command::IncomingSecured`] or [`Command::IncomingRejected`].
    fn start_handshake(
        &mut self,
        cx: &Context,
        stream: Stream,
        remote: Option<SocketAddr>,
        acceptor: Arc<tls::Acceptor>,
    ) {
        let mailbox = cx.mailbox.clone();
        let done = move |result: Result<Stream, Failure>| match result {
            Ok(stream) => mailbox.post(Command::IncomingSecured { stream, remote }),
            Err(failure) => {
                failure.log("rejected connection on peer endpoint", remote);
                mailbox.post(Command::IncomingRejected);
            }
        };

        self.handshakes_in_flight += 1;
        let side = Side::Accept { acceptor, plain: false };
        self.handshakes.begin(Handshake { stream, remote, side, done: HandshakeCallback::new(done) });
    }

    pub(super) fn on_handshake_ended(&mut self) {
        // At the limit, `accept` may have left connections waiting.
        self.needs_retry |= self.handshakes_in_flight >= self.handshakes_max;
        self.handshakes_in_flight -= 1;
    }
}
