//! From a listener to a front: at once, or by way of a TLS handshake on another thread. It never refuses anybody itself;
//! while there is no room, slow handshakes end for who waits at the door.

use crate::{
    listener::{Accepted, Security},
    service::Service,
};
use link::{Done, Failure, Handshake, Handshakes, Mailbox, Side, Stream};
use mio::Waker;
use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

/// Handshakes under way on one thread; more wait. Each may hold 64 KiB of what the client says.
const HANDSHAKES_MAX: usize = 4096;

#[derive(Debug)]
pub(crate) struct Admission {
    /// `None`: no listener speaks TLS.
    handshakes: Option<Handshakes>,
    /// Who has been through.
    secured: Arc<Mailbox<Vec<Accepted>>>,
    /// Room was asked for, and no handshake has ended since.
    eviction_requested: Arc<AtomicBool>,
    service: Arc<Service>,
}

impl Admission {
    /// `waker` is the owner's.
    pub(crate) fn new(service: Arc<Service>, waker: Arc<Waker>) -> Admission {
        let (secured, eviction_requested) = (Arc::new(Mailbox::new(waker)), Arc::default());
        Admission { handshakes: None, secured, eviction_requested, service }
    }

    /// # Errors
    /// The system refuses a thread.
    pub(crate) fn prepare(&mut self, security: &Security) -> io::Result<()> {
        if !matches!(security, Security::Plain) && self.handshakes.is_none() {
            let threads = self.service.limits.front_threads.max(1);
            let in_flight_max = HANDSHAKES_MAX.min(self.service.limits.connections_max / threads).max(1);
            self.handshakes = Some(Handshakes::start("tls", threads, in_flight_max, false)?);
        }
        Ok(())
    }

    /// Gives a connection back, or takes it until [`Admission::take`].
    pub(crate) fn admit(&self, accepted: Accepted, security: &Security) -> Option<Accepted> {
        let (acceptor, plain) = match security {
            Security::Plain => return Some(accepted),
            Security::Tls(acceptor) => (acceptor, false),
            Security::Either(acceptor) => (acceptor, true),
        };
        let handshakes = self.handshakes.as_ref().expect("prepared with the listener");
        let Accepted { stream, peer, protocols, listener_tag } = accepted;
        let (secured, service, eviction_requested) =
            (self.secured.clone(), self.service.clone(), self.eviction_requested.clone());
        let done = move |result: Result<Stream, Failure>| {
            eviction_requested.store(false, Relaxed);
            match result {
                Ok(stream) => {
                    secured.put(|secured| secured.push(Accepted { stream, peer, protocols, listener_tag }))
                }
                Err(failure) => {
                    failure.log("rejected connection on client endpoint", peer);
                    service.closed();
                    // There may be room again.
                    secured.put(|_| ());
                }
            }
        };
        let side = Side::Accept { acceptor: acceptor.clone(), plain };
        handshakes.begin(Handshake { stream, remote: peer, side, done: Done::new(done) });
        None
    }

    /// Somebody waits at the door, and there is no room.
    pub(crate) fn make_room(&self) {
        if let Some(handshakes) = &self.handshakes
            && !self.eviction_requested.swap(true, Relaxed)
        {
            handshakes.make_room();
        }
    }

    /// True: nobody waits, and who is secured next wakes the owner.
    pub(crate) fn sleep(&self) -> bool {
        self.handshakes.is_none() || self.secured.sleep(Vec::is_empty)
    }

    pub(crate) fn take(&self) -> Vec<Accepted> {
        if self.handshakes.is_none() { Vec::new() } else { self.secured.take(std::mem::take) }
    }
}
