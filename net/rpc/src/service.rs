//! State shared by all connection workers: the method table, the limits and the number of open connections.

use crate::{Limits, Method, grpc::Methods};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

#[derive(Debug)]
pub(crate) struct Service {
    pub(crate) methods: Methods,
    pub(crate) limits: Limits,
    /// The number of open connections, including those still in their TLS handshake.
    open: AtomicUsize,
}

impl Service {
    /// # Panics
    /// If a method's path is a duplicate or is not of the form `/service/method`.
    pub(crate) fn new(methods: Vec<Method>, limits: Limits) -> Service {
        Service { methods: Methods::new(methods), limits, open: AtomicUsize::new(0) }
    }

    /// Returns the number of open connections.
    pub(crate) fn open(&self) -> usize {
        self.open.load(Relaxed)
    }

    pub(crate) fn has_room(&self) -> bool {
        self.open() < self.limits.connections_max
    }

    pub(crate) fn opened(&self) {
        self.open.fetch_add(1, Relaxed);
    }

    pub(crate) fn closed(&self) {
        self.open.fetch_sub(1, Relaxed);
    }
}
