//! The main loop's interface to the listeners and connection workers. It blocks only in [`Server::poll`].
//!
//! Worker 0 runs on the caller's thread and polls the listeners and the waker. Without worker threads, it also serves
//! all connections. With worker threads, a new connection goes to the thread that has the fewest.

use crate::{
    Counts, Event, Limits, Method, MethodTotals,
    admission::Admission,
    hosts::Hosts,
    listener::{ListenOptions, Listener},
    pool::WorkerPool,
    service::Service,
    worker::{ConnectionWorker, OTHER_TOKENS, append_events},
};
use call::Outbox;
use link::Address;
use mio::{Interest, Token, Waker, unix::SourceFd};
use std::{
    io,
    os::fd::RawFd,
    sync::Arc,
    time::{Duration, Instant},
};

/// Limit on connections accepted from one listener in one turn.
const ACCEPTS_PER_TURN: usize = 128;

const WAKER: Token = Token(usize::MAX);
const EXTERNAL: Token = Token(usize::MAX - 1);

/// All client connections, driven by [`Server::poll`].
#[derive(Debug)]
pub struct Server {
    worker: ConnectionWorker,
    pool: WorkerPool,
    /// The counters of the workers that [`Server::add_external_worker`] has registered.
    counts: Vec<Arc<Counts>>,
    admission: Admission,
    hosts: Hosts,
    service: Arc<Service>,
    waker: Arc<Waker>,
    listeners: Vec<Listener>,
    accepting: bool,
    draining: bool,
    external_ready: bool,
}

impl Server {
    /// # Errors
    /// If a poll or a thread cannot be created.
    ///
    /// # Panics
    /// If a method's path is a duplicate or is not of the form `/service/method`.
    pub fn new(methods: Vec<Method>, limits: Limits) -> io::Result<Server> {
        let threads = limits.worker_threads;
        let service = Arc::new(Service::new(methods, limits));
        let worker = ConnectionWorker::new(0, service.clone())?;
        let waker = Arc::new(
            Waker::new(worker.registry(), WAKER)
                .map_err(notation::os_context("create an eventfd for clients"))?,
        );
        let pool = WorkerPool::start(threads, &service, &waker)?;
        let admission = Admission::new(service.clone(), waker.clone());

        Ok(Server {
            worker,
            pool,
            counts: Vec::new(),
            admission,
            hosts: Hosts::new(service.limits.budget.shares().connections),
            service,
            waker,
            listeners: Vec::new(),
            accepting: false,
            draining: false,
            external_ready: false,
        })
    }

    /// The number of workers, external ones included, for [`Outbox::new`].
    pub fn workers(&self) -> usize {
        self.connection_workers() + self.counts.len()
    }

    /// The number of connection workers. They are numbered before the external ones.
    fn connection_workers(&self) -> usize {
        1 + self.pool.len()
    }

    /// Registers a source of calls outside this server, such as the JSON gateway, and returns its worker number and
    /// counters. The caller must empty that worker's batch of the [`Outbox`] before [`Server::deliver`].
    pub fn add_external_worker(&mut self) -> (usize, Arc<Counts>) {
        let counts = Arc::new(Counts::new(self.service.methods.len()));
        self.counts.push(counts.clone());
        (self.workers() - 1, counts)
    }

    /// Binds a listener and returns its address. Accepted sockets get TCP_NODELAY and a 30 s keep-alive. Connections
    /// wait in the listen backlog until [`Server::accept`], unless [`ListenOptions::accept_early`] is set.
    pub fn listen(&mut self, address: &Address, options: ListenOptions) -> io::Result<Address> {
        self.admission.prepare(&options.security)?;
        let at_once = options.accept_early;
        let mut listener = Listener::bind(address, options)?;
        if self.accepting || at_once {
            listener.register(self.worker.registry(), listener_token(self.listeners.len()))?;
        }

        let bound = listener.address().clone();
        self.listeners.push(listener);
        Ok(bound)
    }

    /// Starts accepting on all listeners.
    pub fn accept(&mut self) -> io::Result<()> {
        for (index, listener) in self.listeners.iter_mut().enumerate() {
            if !listener.registered {
                listener.register(self.worker.registry(), listener_token(index))?;
            }
        }
        self.accepting = true;
        Ok(())
    }

    /// Returns a waker with which another thread can interrupt [`Server::poll`].
    pub fn waker(&self) -> io::Result<Arc<Waker>> {
        Ok(self.waker.clone())
    }

    /// Makes [`Server::poll`] also return when `descriptor` becomes readable (edge-triggered).
    pub fn register_external(&self, descriptor: RawFd) -> io::Result<()> {
        self.worker.registry().register(&mut SourceFd(&descriptor), EXTERNAL, Interest::READABLE)
    }

    /// True if the descriptor of [`Server::register_external`] has become readable since the last call.
    pub fn take_external_ready(&mut self) -> bool {
        std::mem::take(&mut self.external_ready)
    }

    /// True if other threads serve the connections.
    pub fn has_worker_threads(&self) -> bool {
        self.connection_workers() > 1
    }

    /// The number of open connections of any protocol.
    pub fn connections(&self) -> usize {
        self.service.open()
    }

    /// The number of connections that were closed because of the memory that they held.
    pub fn evictions(&self) -> usize {
        self.service.evictions()
    }

    /// The number of connections that were closed at once, because their hosts had too many.
    pub fn refused_connections(&self) -> u64 {
        self.hosts.refusals()
    }

    /// Sums all workers' counters for the method with this index.
    pub fn totals(&self, method: usize) -> MethodTotals {
        let mut totals = MethodTotals::default();
        self.worker.counts.add_to(&mut totals, method);
        let others = self.pool.counts().chain(self.counts.iter().map(|counts| &**counts));
        for counts in others {
            counts.add_to(&mut totals, method);
        }
        totals
    }

    /// Waits for at most `timeout` (`None`: no limit), reads the available input, and appends its events. May return
    /// early without events: after any readiness, and at least once a second while connections are open.
    pub fn poll(&mut self, timeout: Option<Duration>, events: &mut Vec<Event>) -> io::Result<()> {
        let pool_is_idle = self.pool.sleep();
        let admission_is_idle = self.admission.sleep();
        let timeout =
            if pool_is_idle && admission_is_idle { self.timeout(timeout) } else { Some(Duration::ZERO) };

        let listeners = &mut self.listeners;
        let mut woken = false;
        let now = self.worker.poll(timeout, true, |token| match token {
            WAKER => woken = true,
            EXTERNAL => self.external_ready = true,
            Token(token) => {
                if let Some(listener) = listeners.get_mut(token - OTHER_TOKENS) {
                    listener.ready = true;
                }
            }
        })?;

        append_events(events, &mut self.worker.events);
        self.pool.take(events)?;
        if woken {
            events.push(Event::Woken);
        }

        // Accept last, because connections closed above may have made room.
        self.accept_ready(now);
        for accepted in self.admission.take() {
            if let Some(accepted) = self.pool.assign(accepted) {
                self.worker.add(accepted, now);
            }
        }
        Ok(())
    }

    fn timeout(&self, wanted: Option<Duration>) -> Option<Duration> {
        if self.listeners.iter().any(|listener| listener.acceptable() && self.has_room(listener)) {
            return Some(Duration::ZERO);
        }
        let Some(due) = self.listeners.iter().filter_map(Listener::resumes).min() else { return wanted };
        let until = due.saturating_duration_since(Instant::now());
        Some(wanted.map_or(until, |wanted| wanted.min(until)))
    }

    fn has_room(&self, listener: &Listener) -> bool {
        self.service.has_room(listener.reserved_connections)
    }

    fn accept_ready(&mut self, now: Instant) {
        if self.listeners.iter().any(|listener| listener.acceptable() && !self.has_room(listener)) {
            self.admission.make_room();
        }

        for listener in &mut self.listeners {
            for _ in 0..ACCEPTS_PER_TURN {
                if !listener.ready || !self.service.has_room(listener.reserved_connections) {
                    break;
                }
                let Some(mut accepted) = listener.accept(now) else { break };
                accepted.hold = self.hosts.admit(accepted.peer, listener, now);
                if accepted.hold.is_none() {
                    continue;
                }

                self.service.opened();
                if let Some(accepted) = self.admission.admit(accepted, &listener.security)
                    && let Some(accepted) = self.pool.assign(accepted)
                {
                    self.worker.add(accepted, now);
                }
            }
        }
    }

    /// Passes the responses to their workers, which ignore those for unknown or closed calls.
    pub fn deliver(&mut self, outbox: &mut Outbox) {
        for (number, batch) in
            outbox.batches_mut().iter_mut().enumerate().filter(|(_, batch)| !batch.is_empty())
        {
            match number.checked_sub(1) {
                None => self.worker.deliver(batch),
                Some(index) => self.pool.deliver(index, batch),
            }
        }
    }

    /// Writes the delivered responses; call once per turn. Worker threads flush on their own.
    pub fn flush(&mut self) {
        self.worker.flush();
    }

    /// Stops accepting and sends GOAWAY; open calls may finish. True once no call is open.
    pub fn drain(&mut self) -> bool {
        if !self.draining {
            self.draining = true;
            self.accepting = false;
            self.listeners.clear();
        }

        let here = self.worker.drain();
        self.pool.drain() && here
    }
}

fn listener_token(index: usize) -> Token {
    Token(OTHER_TOKENS + index)
}
