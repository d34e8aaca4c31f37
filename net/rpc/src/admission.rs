//! Passes accepted connections from a listener to a connection worker, after a TLS handshake where needed.
//!
//! A handshake can take a millisecond of CPU time, so handshakes run on separate threads. At the connection limit, slow
//! handshakes are aborted to make room for connections that wait to be accepted.

use crate::{
    listener::{Accepted, Security},
    service::Service,
};
use link::{Failure, Handshake, HandshakeCallback, Handshakes, Mailbox, Side, Stream};
use mio::Waker;
use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

/// Limit on concurrent handshakes per thread; more are queued. Each handshake may buffer 64 KiB from its client.
const HANDSHAKES_MAX: usize = 4096;

#[derive(Debug)]
pub(crate) struct Admission {
    /// `None` if no listener uses TLS.
    handshakes: Option<Handshakes>,
    /// Connections that have completed their handshake.
    secured: Arc<Mailbox<Vec<Accepted>>>,
    /// True if [`Admission::make_room`] has requested an eviction, and no handshake has ended since.
    eviction_requested: Arc<AtomicBool>,
    service: Arc<Service>,
}

impl Admission {
    /// `waker` wakes the main loop.
    pub(crate) fn new(service: Arc<Service>, waker: Arc<Waker>) -> Admission {
        let secured = Arc::new(Mailbox::new(waker));
        let eviction_requested = Arc::default();
        Admission { handshakes: None, secured, eviction_requested, service }
    }

    /// Starts the handshake threads if a listener's `security` needs them and they are not running yet.
    ///
    /// # Errors
    /// If a thread cannot be spawned.
    pub(crate) fn prepare(&mut self, security: &Security) -> io::Result<()> {
        if !matches!(security, Security::Plain) && self.handshakes.is_none() {
            let threads = self.service.limits.worker_threads.max(1);
            let in_flight_max = HANDSHAKES_MAX.min(self.service.limits.connections_max / threads).max(1);
            self.handshakes = Some(Handshakes::start("tls", threads, in_flight_max)?);
        }
        Ok(())
    }

    /// Returns the connection at once if its listener is plaintext. Otherwise starts the handshake and returns `None`;
    /// [`Admission::take`] returns the connection after a successful handshake.
    pub(crate) fn admit(&self, accepted: Accepted, security: &Security) -> Option<Accepted> {
        let (acceptor, plain) = match security {
            Security::Plain => return Some(accepted),
            Security::Tls(acceptor) => (acceptor, false),
            Security::Either(acceptor) => (acceptor, true),
        };
        let handshakes = self.handshakes.as_ref().expect("prepared with the listener");

        let Accepted { stream, peer, protocols, listener_tag, hold } = accepted;
        let secured = self.secured.clone();
        let service = self.service.clone();
        let eviction_requested = self.eviction_requested.clone();
        let done = move |result: Result<Stream, Failure>| {
            eviction_requested.store(false, Relaxed);
            match result {
                Ok(stream) => secured
                    .put(|secured| secured.push(Accepted { stream, peer, protocols, listener_tag, hold })),
                Err(failure) => {
                    failure.log("rejected connection on client endpoint", peer);
                    service.closed();
                    // Wake the main loop, which may be able to accept again.
                    secured.put(|_| ());
                }
            }
        };

        let side = Side::Accept { acceptor: acceptor.clone(), plain };
        handshakes.begin(Handshake { stream, remote: peer, side, done: HandshakeCallback::new(done) });
        None
    }

    /// Requests that a slow handshake be aborted, because a new connection waits at the connection limit.
    pub(crate) fn make_room(&self) {
        if let Some(handshakes) = &self.handshakes
            && !self.eviction_requested.swap(true, Relaxed)
        {
            handshakes.evict_oldest();
        }
    }

    /// Returns true if the main loop may sleep, because no connection waits for [`Admission::take`]. The next handshake
    /// that ends then wakes the loop.
    pub(crate) fn sleep(&self) -> bool {
        self.handshakes.is_none() || self.secured.sleep(Vec::is_empty)
    }

    pub(crate) fn take(&self) -> Vec<Accepted> {
        if self.handshakes.is_none() { Vec::new() } else { self.secured.take(std::mem::take) }
    }
}
