//! The server as the thread that answers sees it: listeners, one front of its own, and those with threads of theirs.
//!
//! It never blocks but in [`Server::poll`]. Front 0 is always on the caller's thread and knows listeners and wake-ups;
//! it has the connections too, unless other fronts are there: then accepted ones are dealt out to those in turn.

use crate::{
    Counts, Event, Limits, Method, MethodTotals,
    admission::Admission,
    listener::{ListenOptions, Listener},
    pool::WorkerPool,
    service::Service,
    worker::{ConnectionWorker, OTHER_TOKENS, append_events},
};
use call::Outbox;
use link::Address;
use mio::{Token, Waker};
use std::{
    io,
    sync::Arc,
    time::{Duration, Instant},
};

/// Connections accepted from one listener in one turn.
const ACCEPTS_PER_TURN: usize = 128;

const WAKER: Token = Token(usize::MAX);

/// All client connections, driven by [`Server::poll`].
#[derive(Debug)]
pub struct Server {
    worker: ConnectionWorker,
    pool: WorkerPool,
    /// Of fronts that others have.
    counts: Vec<Arc<Counts>>,
    admission: Admission,
    service: Arc<Service>,
    waker: Arc<Waker>,
    listeners: Vec<Listener>,
    accepting: bool,
    draining: bool,
}

impl Server {
    /// # Errors
    /// The system refuses a poll or a thread.
    ///
    /// # Panics
    /// If a method's path is no `/service/method` or is there twice.
    pub fn new(methods: Vec<Method>, limits: Limits) -> io::Result<Server> {
        let threads = limits.front_threads;
        let service = Arc::new(Service::new(methods, limits));
        let worker = ConnectionWorker::new(0, service.clone())?;
        let waker = Arc::new(Waker::new(worker.registry(), WAKER)?);
        let pool = WorkerPool::start(threads, &service, &waker)?;
        let admission = Admission::new(service.clone(), waker.clone());
        let (counts, listeners, accepting, draining) = (Vec::new(), Vec::new(), false, false);
        Ok(Server { worker, pool, counts, admission, service, waker, listeners, accepting, draining })
    }

    /// Fronts that words may be for: the size of an [`Outbox`].
    pub fn fronts(&self) -> usize {
        self.connection_workers() + self.counts.len()
    }

    /// Of those, the first ones, which have connections.
    fn connection_workers(&self) -> usize {
        1 + self.pool.len()
    }

    /// Makes room for a front that somebody else has, for calls that do not come by gRPC: its number, and where its calls
    /// are counted. Words for it are for him to take out of the [`Outbox`].
    pub fn add_front(&mut self) -> (usize, Arc<Counts>) {
        let counts = Arc::new(Counts::new(self.service.methods.len()));
        self.counts.push(counts.clone());
        (self.fronts() - 1, counts)
    }

    /// Binds a listener (TCP_NODELAY, keep-alive 30 s on accepted sockets) and returns its address. Connections wait
    /// in the kernel until [`Server::accept`] is called, unless the listener accepts at once.
    pub fn listen(&mut self, address: &Address, options: ListenOptions) -> io::Result<Address> {
        self.admission.prepare(&options.security)?;
        let at_once = options.at_once;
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

    /// Wakes `poll` from another thread.
    pub fn waker(&self) -> io::Result<Arc<Waker>> {
        Ok(self.waker.clone())
    }

    /// Connections open, whatever their protocol.
    pub fn connections(&self) -> usize {
        self.service.open()
    }

    /// What has happened on the method of this index.
    pub fn totals(&self, method: usize) -> MethodTotals {
        let mut totals = MethodTotals::default();
        self.worker.counts.add_to(&mut totals, method);
        let others = self.pool.counts().chain(self.counts.iter().map(|counts| &**counts));
        others.for_each(|counts| counts.add_to(&mut totals, method));
        totals
    }

    /// Waits at most `timeout` (`None`: until something happens), reads what is there, and appends events. May return
    /// early and without events: after any readiness, and at least once a second while connections are open.
    pub fn poll(&mut self, timeout: Option<Duration>, events: &mut Vec<Event>) -> io::Result<()> {
        let asleep = self.pool.sleep() & self.admission.sleep();
        let timeout = if asleep { self.timeout(timeout) } else { Some(Duration::ZERO) };
        let (listeners, mut woken) = (&mut self.listeners, false);
        let now = self.worker.poll(timeout, true, |token| match token {
            WAKER => woken = true,
            Token(token) => {
                if let Some(listener) = listeners.get_mut(token - OTHER_TOKENS) {
                    listener.ready = true;
                }
            }
        })?;
        append_events(events, &mut self.worker.events);
        self.pool.take(events)?;
        events.extend(woken.then_some(Event::Woken));
        // Last, since what ended above may have made room.
        self.accept_ready(now);
        for accepted in self.admission.take() {
            if let Some(accepted) = self.pool.assign(accepted) {
                self.worker.add(accepted, now);
            }
        }
        Ok(())
    }

    fn timeout(&self, wanted: Option<Duration>) -> Option<Duration> {
        if self.service.has_room() && self.listeners.iter().any(Listener::acceptable) {
            return Some(Duration::ZERO);
        }
        let Some(due) = self.listeners.iter().filter_map(Listener::resumes).min() else { return wanted };
        let until = due.saturating_duration_since(Instant::now());
        Some(wanted.map_or(until, |wanted| wanted.min(until)))
    }

    fn accept_ready(&mut self, now: Instant) {
        if !self.service.has_room() && self.listeners.iter().any(Listener::acceptable) {
            return self.admission.make_room();
        }
        for listener in &mut self.listeners {
            for _ in 0..ACCEPTS_PER_TURN {
                if !listener.ready || !self.service.has_room() {
                    break;
                }
                let Some(accepted) = listener.accept(now) else { break };
                self.service.opened();
                if let Some(accepted) = self.admission.admit(accepted, &listener.security)
                    && let Some(accepted) = self.pool.assign(accepted)
                {
                    self.worker.add(accepted, now);
                }
            }
        }
    }

    /// Hands over what was said about calls. Unknown and gone ones are ignored.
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

    /// Writes what was delivered; call once per turn. Fronts with threads of their own have begun already.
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
        let here = self.worker.drain() == 0;
        self.pool.drain() && here
    }
}

fn listener_token(index: usize) -> Token {
    Token(OTHER_TOKENS + index)
}
