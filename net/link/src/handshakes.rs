//! Runs TLS handshakes on dedicated threads. A handshake can cost a millisecond of CPU time, which must not delay
//! established connections or the main loop.
//!
//! The caller submits a connection and gets it back through a callback, as a [`Stream`] that encrypts transparently.
//! One port can serve both `http` and `https`: the first byte tells them apart.
//!
//! A handshake ends when it succeeds, fails or exceeds [`TIMEOUT`]. When the limit on handshakes is reached, new
//! connections wait in a thread's queue or in a listener's backlog. The oldest handshake is then evicted after a grace
//! period, so that slow clients cannot lock others out.

use crate::{
    Mailbox, Stream,
    listener::remote_text,
    session::{self, HandshakeError, Progress, Session, log_alert_error},
};
use mio::{Events, Poll, Token, Waker};
use rustls::{Connection, server::Acceptor};
use std::{
    collections::{BTreeMap, VecDeque},
    fmt,
    io::{self, ErrorKind},
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};
use tls::{Origin, Pass, Refused, Subject};

/// etcd's time limit for one handshake.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Limit on concurrent DNS lookups of certificate host names, per handshake thread. Further connections are rejected.
const LOOKUPS_MAX: usize = 64;
const EVENTS_PER_POLL: usize = 256;
/// Limit on handshakes started between two polls, so that new connections do not starve handshakes in flight.
const STARTS_PER_POLL: usize = 32;
/// Approximate CPU time of one handshake. It determines the grace period during which a handshake cannot be evicted:
/// `HANDSHAKE_COST * in_flight_max`, but at most [`TIMEOUT`]. That gives a fully loaded thread time to complete all its
/// handshakes.
const HANDSHAKE_COST: Duration = Duration::from_micros(500);
/// The content type of a TLS handshake record, which is the first byte that a TLS client sends.
const HANDSHAKE_RECORD: u8 = 0x16;
const WAKER: Token = Token(usize::MAX);

/// A connection that needs a TLS handshake.
pub struct Handshake {
    /// Must be connected and not registered with any poll.
    pub stream: Stream,
    /// `None` for a Unix socket.
    pub remote: Option<SocketAddr>,
    pub side: Side,
    pub done: HandshakeCallback,
}

type Callback = Box<dyn FnOnce(Result<Stream, Failure>) + Send>;

/// Receives the result of a handshake exactly once, on another thread. If the callback is dropped without a result, it
/// is called with a failure.
pub struct HandshakeCallback(Option<Callback>);

impl HandshakeCallback {
    pub fn new(callback: impl FnOnce(Result<Stream, Failure>) + Send + 'static) -> HandshakeCallback {
        HandshakeCallback(Some(Box::new(callback)))
    }

    fn call(mut self, result: Result<Stream, Failure>) {
        if let Some(callback) = self.0.take() {
            callback(result);
        }
    }
}

impl Drop for HandshakeCallback {
    fn drop(&mut self) {
        if let Some(callback) = self.0.take() {
            callback(Err(Failure { error: "given up".into(), ended: true, ..Failure::default() }));
        }
    }
}

/// The local role in the handshake.
#[derive(Clone, Debug)]
pub enum Side {
    /// The server. If `plain` is set, the client may skip TLS; its stream is then returned unchanged.
    Accept { acceptor: Arc<tls::Acceptor>, plain: bool },
    /// The client. The server's certificate must be valid for `host`, a name or an address.
    Connect { connector: Arc<tls::Connector>, host: String },
}

/// The reason why a handshake failed, with details about the remote side for the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Failure {
    pub error: String,
    /// True if the connection was merely closed or abandoned. Such a failure is logged at debug level.
    pub ended: bool,
    /// True if TLS itself has failed, and not the connection or the check of a client's names.
    pub is_tls: bool,
    /// The server name that the client requested (SNI).
    pub server_name: String,
    /// The subject of the rejected certificate.
    pub subject: Option<Box<Subject>>,
}

impl Failure {
    /// Logs a rejected incoming connection with etcd's fields.
    pub fn log(&self, message: &str, remote: Option<SocketAddr>) {
        let remote = remote_text(remote);
        let Failure { error, ended, server_name, subject, .. } = self;
        if *ended {
            log::debug!("remote-addr" = remote, "server-name" = server_name, error = error; "{message}");
        } else if let Some(subject) = subject {
            log::warn!(
                "remote-addr" = remote, "server-name" = server_name, "ip-addresses":? = subject.addresses,
                "dns-names":? = subject.hosts, error = error;
                "{message}"
            );
        } else {
            log::warn!("remote-addr" = remote, "server-name" = server_name, error = error; "{message}");
        }
    }
}

impl From<String> for Failure {
    fn from(error: String) -> Failure {
        Failure { error, ..Failure::default() }
    }
}

impl From<HandshakeError> for Failure {
    fn from(error: HandshakeError) -> Failure {
        match error {
            HandshakeError::Eof => eof(),
            HandshakeError::Error(error) => error.into(),
            HandshakeError::Tls(error) => error.into(),
        }
    }
}

impl From<rustls::Error> for Failure {
    fn from(error: rustls::Error) -> Failure {
        let subject = Refused::of(&error).map(|refused| Box::new(refused.subject.clone()));
        Failure { subject, is_tls: true, ..tls::error_text(&error).into() }
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Failure {
        error.to_string().into()
    }
}

/// A pool of handshake threads. Dropping it stops and joins them.
#[derive(Debug)]
pub struct Handshakes {
    threads: Vec<Thread>,
    next: AtomicUsize,
}

#[derive(Debug)]
struct Thread {
    inbox: Arc<Mailbox<Inbox>>,
    /// `None` once the thread is joined.
    handle: Option<JoinHandle<()>>,
}

#[derive(Debug, Default)]
struct Inbox {
    handshakes: VecDeque<Handshake>,
    /// True if a listener has stopped accepting because its connection limit is reached.
    eviction_requested: bool,
    stopping: bool,
}

/// The part of an [`Inbox`] that its thread takes after one poll.
struct Intake {
    arrived: Vec<Handshake>,
    /// More handshakes remain in the inbox.
    more_queued: bool,
    stopping: bool,
}

impl Handshakes {
    /// Starts threads named `<name>-0`, `<name>-1` and so on. `in_flight_max` applies to each thread.
    ///
    /// # Errors
    /// A poll instance or a thread cannot be created.
    pub fn start(name: &str, threads: usize, in_flight_max: usize) -> io::Result<Handshakes> {
        let start = |number| {
            let poll = Poll::new()?;
            let inbox = Arc::new(Mailbox::new(Arc::new(Waker::new(poll.registry(), WAKER)?)));
            let worker = Worker {
                poll,
                inbox: inbox.clone(),
                in_flight: BTreeMap::new(),
                in_flight_max,
                grace_period: (HANDSHAKE_COST * u32::try_from(in_flight_max).unwrap_or(u32::MAX))
                    .min(TIMEOUT),
                has_backlog: false,
                eviction_requested: false,
                last_token: 0,
                lookups: Arc::default(),
            };

            let thread =
                thread::Builder::new().name(format!("{name}-{number}")).spawn(move || worker.run())?;
            Ok(Thread { inbox, handle: Some(thread) })
        };

        let named = |error: io::Error| io::Error::new(error.kind(), format!("start thread {name}: {error}"));
        Ok(Handshakes {
            threads: (0..threads).map(start).collect::<io::Result<_>>().map_err(named)?,
            next: AtomicUsize::new(0),
        })
    }

    pub fn begin(&self, handshake: Handshake) {
        let thread = self.next.fetch_add(1, Relaxed) % self.threads.len();
        self.threads[thread].inbox.put(|inbox| inbox.handshakes.push_back(handshake));
    }

    /// Evicts the oldest handshake of each thread as soon as its grace period is over.
    pub fn evict_oldest(&self) {
        for thread in &self.threads {
            thread.inbox.put(|inbox| inbox.eviction_requested = true);
        }
    }
}

impl Drop for Handshakes {
    fn drop(&mut self) {
        for Thread { inbox, handle } in &mut self.threads {
            inbox.put(|inbox| inbox.stopping = true);
            if handle.take().is_some_and(|handle| handle.join().is_err()) {
                log::error!("a thread of TLS handshakes panicked");
            }
        }
    }
}

struct Worker {
    poll: Poll,
    inbox: Arc<Mailbox<Inbox>>,
    /// Keyed by poll token. Tokens increase, so the oldest handshake comes first.
    in_flight: BTreeMap<usize, InFlight>,
    in_flight_max: usize,
    /// A handshake younger than this is not evicted.
    grace_period: Duration,
    /// True while `in_flight` is full and more handshakes wait in the inbox.
    has_backlog: bool,
    /// True from a listener's eviction request until a handshake is evicted.
    eviction_requested: bool,
    last_token: usize,
    /// The number of DNS lookups of certificate host names in flight.
    lookups: Arc<AtomicUsize>,
}

struct InFlight {
    handshake: Handshake,
    phase: Phase,
    deadline: Instant,
    server_name: String,
    pass: Option<Pass>,
}

enum Phase {
    /// Waits for the first byte, which shows whether the client uses TLS.
    FirstByte,
    /// Waits for the ClientHello, which selects the server configuration.
    Hello(Box<Acceptor>),
    Handshaking(Box<Connection>),
}

/// The result of advancing a handshake.
enum Step {
    /// The socket would block.
    Pending,
    Plain,
    Secure {
        more: bool,
    },
}

impl Worker {
    fn run(mut self) {
        let mut events = Events::with_capacity(EVENTS_PER_POLL);
        loop {
            let full = self.in_flight.len() >= self.in_flight_max;
            let idle = self.inbox.sleep(|inbox| {
                !inbox.stopping && !inbox.eviction_requested && (full || inbox.handshakes.is_empty())
            });
            if let Err(error) = self.poll.poll(&mut events, self.poll_timeout(idle))
                && error.kind() != ErrorKind::Interrupted
            {
                panic!("poll failed despite valid arguments: {error}");
            }

            for event in &events {
                self.advance(event.token().0);
            }

            let capacity = self.in_flight_max.saturating_sub(self.in_flight.len()).min(STARTS_PER_POLL);
            let Intake { arrived, more_queued, stopping } = self.inbox.take(|inbox| {
                let arrived: Vec<_> =
                    inbox.handshakes.drain(..capacity.min(inbox.handshakes.len())).collect();
                self.eviction_requested |= std::mem::take(&mut inbox.eviction_requested);
                Intake { arrived, more_queued: !inbox.handshakes.is_empty(), stopping: inbox.stopping }
            });
            if stopping {
                return;
            }

            for handshake in arrived {
                self.begin(handshake);
            }
            self.has_backlog = more_queued && self.in_flight.len() >= self.in_flight_max;
            self.expire_and_evict();
        }
    }

    /// Fails handshakes that have timed out. If connections are waiting, also evicts the oldest handshake once its
    /// grace period is over.
    fn expire_and_evict(&mut self) {
        let now = Instant::now();
        while let Some(entry) = self.in_flight.first_entry().filter(|entry| entry.get().deadline <= now) {
            let in_flight = entry.remove();
            // Log no warning if the client has not sent its first byte: it may not be a TLS client at all.
            let ended = matches!(in_flight.phase, Phase::FirstByte);
            self.fail(in_flight, Failure { error: "i/o timeout".into(), ended, ..Failure::default() });
        }

        if (self.has_backlog || self.eviction_requested)
            && let Some(oldest) = self.in_flight.first_entry()
            && oldest.get().started_at() + self.grace_period <= now
        {
            let oldest = oldest.remove();
            self.eviction_requested = false;
            self.fail(oldest, "too many handshakes under way; closed the oldest".to_owned().into());
        }
    }

    fn poll_timeout(&self, idle: bool) -> Option<Duration> {
        if !idle {
            return Some(Duration::ZERO);
        }

        let (_, oldest) = self.in_flight.first_key_value()?;
        let until = if self.has_backlog || self.eviction_requested {
            oldest.started_at() + self.grace_period
        } else {
            oldest.deadline
        };
        Some(until.saturating_duration_since(Instant::now()))
    }

    fn begin(&mut self, handshake: Handshake) {
        let pass = match &handshake.side {
            Side::Accept { acceptor, .. } => acceptor.pass(),
            Side::Connect { connector, .. } => connector.pass(),
        };
        let phase = match &handshake.side {
            Side::Accept { plain: true, .. } => Ok(Phase::FirstByte),
            Side::Accept { plain: false, .. } => Ok(Phase::Hello(Box::default())),
            Side::Connect { connector, host } => {
                session::new_client(connector, host).map(Phase::Handshaking).map_err(Failure::from)
            }
        };

        let deadline = Instant::now() + TIMEOUT;
        let mut in_flight =
            InFlight { handshake, phase: Phase::FirstByte, deadline, server_name: String::new(), pass };
        self.last_token += 1;
        let registered = in_flight.handshake.stream.register(self.poll.registry(), Token(self.last_token));

        match (phase, registered) {
            (Ok(phase), Ok(())) => {
                in_flight.phase = phase;
                self.in_flight.insert(self.last_token, in_flight);
                // Do not wait for an event: as the client we must write first, and the socket may be ready already.
                self.advance(self.last_token);
            }
            (Err(failure), _) => self.fail(in_flight, failure),
            (Ok(_), Err(error)) => self.fail(in_flight, error.into()),
        }
    }

    fn advance(&mut self, token: usize) {
        let Some(in_flight) = self.in_flight.get_mut(&token) else { return };
        let step = in_flight.advance();
        if matches!(step, Ok(Step::Pending)) {
            return;
        }

        let Some(mut in_flight) = self.in_flight.remove(&token) else { return };
        in_flight.handshake.stream.deregister(self.poll.registry());
        match step {
            Ok(Step::Secure { more }) => self.complete(in_flight, more),
            Ok(Step::Plain | Step::Pending) => in_flight.handshake.done.call(Ok(in_flight.handshake.stream)),
            Err(failure) => self.fail(in_flight, failure),
        }
    }

    /// Completes a successful handshake. If the acceptor requires it, first checks the client's IP address against the
    /// addresses and host names in the client's certificate.
    fn complete(&self, in_flight: InFlight, more: bool) {
        let InFlight {
            handshake: Handshake { stream, remote, side, done }, phase, server_name, pass, ..
        } = in_flight;
        let Phase::Handshaking(connection) = phase else { unreachable!("nothing else becomes secure") };

        let origin = match &side {
            Side::Accept { acceptor, .. } if acceptor.checks_origin() => {
                let leaf = connection.peer_certificates().and_then(|chain| chain.first());
                let both = leaf.zip(remote);
                both.map_or(Origin::Match, |(leaf, remote)| Origin::of(leaf, remote.ip()))
            }
            _ => Origin::Match,
        };

        let stream = stream.secured(Session::new(*connection, more, pass));
        let (subject, remote) = match (origin, remote) {
            (Origin::Mismatch(subject, error), _) => {
                let subject = Some(Box::new(subject));
                done.call(Err(Failure { error, ended: false, is_tls: false, server_name, subject }));
                return;
            }
            (Origin::NeedsLookup(subject), Some(remote)) => (subject, remote),
            (Origin::Match | Origin::NeedsLookup(_), _) => return done.call(Ok(stream)),
        };

        let lookups = self.lookups.clone();
        if lookups.fetch_add(1, Relaxed) >= LOOKUPS_MAX {
            lookups.fetch_sub(1, Relaxed);
            done.call(Err("too many names of certificates to look up".to_owned().into()));
            return;
        }

        // A DNS lookup blocks, so it gets its own thread. If that thread cannot start, dropping `done` reports a
        // failure.
        let look_up = move || {
            let found = subject.resolves_to(remote.ip());
            lookups.fetch_sub(1, Relaxed);
            done.call(match found {
                Ok(()) => Ok(stream),
                Err(error) => Err(Failure {
                    error,
                    ended: false,
                    is_tls: false,
                    server_name,
                    subject: Some(Box::new(subject)),
                }),
            });
        };
        if let Err(error) = thread::Builder::new().name("tls-names".into()).spawn(look_up) {
            self.lookups.fetch_sub(1, Relaxed);
            log::warn!(error:% = error; "failed to look up the names of a certificate");
        }
    }

    fn fail(&self, in_flight: InFlight, failure: Failure) {
        in_flight.handshake.done.call(Err(Failure { server_name: in_flight.server_name, ..failure }));
    }
}

impl InFlight {
    fn started_at(&self) -> Instant {
        self.deadline - TIMEOUT
    }

    /// Advances the handshake until the socket would block.
    fn advance(&mut self) -> Result<Step, Failure> {
        let Handshake { stream, side, .. } = &mut self.handshake;
        loop {
            match &mut self.phase {
                Phase::FirstByte => match stream.peek() {
                    Ok(Some(HANDSHAKE_RECORD)) => self.phase = Phase::Hello(Box::default()),
                    Ok(_) => return Ok(Step::Plain),
                    Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(Step::Pending),
                    Err(error) => return Err(error.into()),
                },
                Phase::Hello(acceptor) => {
                    let Side::Accept { acceptor: settings, .. } = side else {
                        unreachable!("only a server waits for a ClientHello")
                    };
                    match acceptor.read_tls(stream.socket()) {
                        Ok(0) => return Err(eof()),
                        Ok(_) => {}
                        Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(Step::Pending),
                        Err(error) => return Err(error.into()),
                    }

                    let accepted = match acceptor.accept() {
                        Ok(None) => continue,
                        Ok(Some(accepted)) => accepted,
                        Err((error, mut alert)) => {
                            log_alert_error(alert.write_all(stream.socket()));
                            return Err(error.into());
                        }
                    };

                    let hello = accepted.client_hello();
                    self.server_name = hello.server_name().unwrap_or_default().to_owned();
                    let config = settings.config(&hello);
                    match accepted.into_connection(config) {
                        Ok(connection) => self.phase = Phase::Handshaking(Box::new(connection.into())),
                        Err((error, mut alert)) => {
                            log_alert_error(alert.write_all(stream.socket()));
                            return Err(error.into());
                        }
                    }
                }
                Phase::Handshaking(connection) => {
                    return Ok(match session::advance_handshake(connection, stream.socket())? {
                        Progress::Pending => Step::Pending,
                        Progress::Secure { more } => Step::Secure { more },
                    });
                }
            }
        }
    }
}

fn eof() -> Failure {
    Failure { error: "EOF".into(), ended: true, ..Failure::default() }
}

impl fmt::Debug for Handshake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handshake")
            .field("remote", &self.remote)
            .field("side", &self.side)
            .finish_non_exhaustive()
    }
}
