//! State shared by all connection workers: the method table, the limits and the counts of connections.

use crate::{Limits, Method, grpc::Methods};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

#[derive(Debug)]
pub(crate) struct Service {
    pub(crate) methods: Methods,
    pub(crate) limits: Limits,
    /// The number of open connections, including those still in their TLS handshake.
    open: AtomicUsize,
    /// The number of connections that each worker has been given and has not closed.
    assigned: Vec<AtomicUsize>,
    /// The number of connections that were closed to free memory.
    evictions: AtomicUsize,
}

impl Service {
    /// # Panics
    /// If a method's path is a duplicate or is not of the form `/service/method`.
    pub(crate) fn new(methods: Vec<Method>, limits: Limits) -> Service {
        let assigned = (0..=limits.worker_threads).map(|_| AtomicUsize::new(0)).collect();
        Service {
            methods: Methods::new(methods),
            limits,
            open: AtomicUsize::new(0),
            assigned,
            evictions: AtomicUsize::new(0),
        }
    }

    /// Chooses the worker for a new connection: the thread with the fewest, or 0 if there are no threads.
    pub(crate) fn assign(&self) -> usize {
        let threads = 1..self.assigned.len();
        let worker = threads.min_by_key(|worker| self.assigned[*worker].load(Relaxed)).unwrap_or(0);
        self.assigned[worker].fetch_add(1, Relaxed);
        worker
    }

    /// Like [`Service::closed`], for a connection that was assigned.
    pub(crate) fn closed_by(&self, worker: usize) {
        self.assigned[worker].fetch_sub(1, Relaxed);
        self.closed();
    }

    pub(crate) fn evicted(&self) {
        self.evictions.fetch_add(1, Relaxed);
    }

    pub(crate) fn evictions(&self) -> usize {
        self.evictions.load(Relaxed)
    }

    /// Returns the number of open connections.
    pub(crate) fn open(&self) -> usize {
        self.open.load(Relaxed)
    }

    /// True if a listener with this many reserved connections may accept another.
    pub(crate) fn has_room(&self, reserved: usize) -> bool {
        self.open() < self.limits.connections_max.saturating_add(reserved)
    }

    pub(crate) fn opened(&self) {
        self.open.fetch_add(1, Relaxed);
    }

    pub(crate) fn closed(&self) {
        self.open.fetch_sub(1, Relaxed);
    }
}
