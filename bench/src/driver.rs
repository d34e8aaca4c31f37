//! The load generator's event loop, which polls all connections on one thread, and the unary loads built on it.
//!
//! The clock is read once per iteration of the loop (a turn), so latencies are accurate to the length of a turn.

use crate::connection::{Connection, Done};
use crate::histogram::Histogram;
use crate::process::{self, Target, Usage};
use crate::request::{self, PATHS, path};
use crate::response;
use crate::subject::Subject;
use kit::Member;
use mio::{Events, Interest, Poll, Token, unix::SourceFd};
use nix::sys::timerfd::{ClockId, Expiration, TimerFd, TimerFlags, TimerSetTimeFlags};
use std::io;
use std::ops::Range;
use std::os::fd::{AsFd, AsRawFd};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// The pause after loading keys, in which garbage collection and backend commits finish before a measurement.
pub const SETTLE: Duration = Duration::from_secs(3);
/// The server is considered hung after this long without an event.
pub const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a load runs before the measurement begins.
pub const WARM_UP: Duration = Duration::from_millis(500);
const EVENTS_PER_TURN: usize = 1024;
/// The number of connections on which [`fill`] writes keys.
const FILL_CONNECTIONS: usize = 10;
/// The number of calls that [`fill`] keeps in flight.
const FILL_IN_FLIGHT: usize = 1000;
const TIMER: Token = Token(usize::MAX);

/// A set of connections that are polled together.
#[derive(Debug)]
pub struct Driver {
    poll: Poll,
    events: Events,
    pub connections: Vec<Connection>,
    /// The calls that ended in the last turn, each with the index of its connection.
    pub done: Vec<(usize, Done)>,
    scratch: Vec<Done>,
    last_event: Instant,
    /// [`STALL_TIMEOUT`] by default.
    pub stall_timeout: Duration,
    timer: Option<TimerFd>,
}

impl Driver {
    pub fn connect(target: &Target, connections: usize) -> io::Result<Driver> {
        Driver::connect_each(std::iter::repeat_n(target, connections))
    }

    /// Opens one connection for each item of `targets`.
    pub fn connect_each<'a>(targets: impl Iterator<Item = &'a Target>) -> io::Result<Driver> {
        let poll = Poll::new()?;
        let mut all = Vec::new();
        for (token, target) in targets.enumerate() {
            let mut connection = Connection::connect(target, PATHS)?;
            connection.register(poll.registry(), Token(token))?;
            all.push(connection);
        }
        Ok(Driver {
            poll,
            events: Events::with_capacity(EVENTS_PER_TURN),
            connections: all,
            done: Vec::new(),
            scratch: Vec::new(),
            last_event: Instant::now(),
            stall_timeout: STALL_TIMEOUT,
            timer: None,
        })
    }

    /// Polls one more connection, and returns its index.
    pub fn add(&mut self, mut connection: Connection) -> io::Result<usize> {
        let index = self.connections.len();
        connection.register(self.poll.registry(), Token(index))?;
        self.connections.push(connection);
        Ok(index)
    }

    /// Closes the connection at `index`, without reporting its calls, and polls `connection` in its place.
    pub fn replace(&mut self, index: usize, mut connection: Connection) -> io::Result<()> {
        connection.register(self.poll.registry(), Token(index))?;
        self.connections[index] = connection;
        Ok(())
    }

    /// Makes a turn end at each full millisecond after the returned time. A poll's timeout cannot do that, because it is
    /// rounded up to milliseconds from the start of the poll.
    pub fn start_ticks(&mut self) -> io::Result<Instant> {
        let timer = TimerFd::new(ClockId::CLOCK_MONOTONIC, TimerFlags::TFD_CLOEXEC)?;
        self.poll.registry().register(
            &mut SourceFd(&timer.as_fd().as_raw_fd()),
            TIMER,
            Interest::READABLE,
        )?;
        let first = Instant::now();
        timer.set(Expiration::Interval(Duration::from_millis(1).into()), TimerSetTimeFlags::empty())?;
        self.timer = Some(timer);
        Ok(first)
    }

    /// Flushes queued output, polls for at most `timeout`, and reads. Returns the time at which the poll ended.
    pub fn turn(&mut self, timeout: Duration, message: &mut dyn FnMut(u32, &[u8])) -> io::Result<Instant> {
        self.done.clear();
        for connection in &mut self.connections {
            connection.flush()?;
        }
        match self.poll.poll(&mut self.events, Some(timeout)) {
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            other => other?,
        }
        let now = Instant::now();
        if self.events.iter().any(|event| event.token() != TIMER) {
            self.last_event = now;
        } else if now - self.last_event > self.stall_timeout {
            return Err(io::Error::new(io::ErrorKind::TimedOut, "the server does not respond"));
        }
        for event in &self.events {
            if let (TIMER, Some(timer)) = (event.token(), &self.timer) {
                timer.wait()?;
                continue;
            }
            let index = event.token().0;
            self.connections[index].read(&mut self.scratch, message)?;
            self.done.extend(self.scratch.drain(..).map(|done| (index, done)));
        }
        Ok(now)
    }
}

/// The result of one measurement.
#[derive(Debug)]
pub struct Measurement {
    pub operations: u64,
    pub failures: u64,
    pub wall: Duration,
    pub latency: Histogram,
    /// CPU time of the leader.
    pub cpu: Duration,
    /// CPU time of the leader's main loop, which cannot be spread over more cores.
    pub serial: Duration,
    /// CPU time of all members together.
    pub all_cpu: Duration,
    /// Bytes written to the device, for each member.
    pub written: f64,
    /// The leader's resource usage at the end of the measurement.
    pub usage: Usage,
    /// CPU time of this process.
    pub generator_cpu: Duration,
}

/// Counts operations from the end of the warm-up to the end of the run, and samples resource usage at both points.
#[derive(Debug)]
pub struct Meter<'a> {
    server: &'a Subject,
    begin: Instant,
    end: Instant,
    /// If set, the measurement lasts at least until this is true.
    stop: Option<&'a AtomicBool>,
    /// The samples from the end of the warm-up: the time, the result of [`Subject::usage`], and this process's usage.
    before: Option<(Instant, (Usage, Duration), Usage)>,
    written_before: f64,
    operations: u64,
    failures: u64,
    latency: Histogram,
}

impl<'a> Meter<'a> {
    pub fn until(server: &'a Subject, stop: &'a AtomicBool) -> Meter<'a> {
        Meter { stop: Some(stop), ..Meter::new(server, Duration::ZERO) }
    }

    pub fn new(server: &Subject, length: Duration) -> Meter<'_> {
        let begin = Instant::now() + WARM_UP;
        let latency = Histogram::default();
        Meter {
            server,
            begin,
            end: begin + length,
            stop: None,
            before: None,
            written_before: 0.0,
            operations: 0,
            failures: 0,
            latency,
        }
    }

    /// Counts `times` operations, each with the latency `took`. Does nothing during the warm-up.
    pub fn record(&mut self, took: Duration, times: u64, ok: bool) {
        if self.before.is_none() {
            return;
        }
        if ok {
            self.operations += times;
            self.latency.record(took, times);
        } else {
            self.failures += times;
        }
    }

    /// Returns the measurement once it is complete. Call this after each turn.
    pub fn tick(&mut self, now: Instant) -> io::Result<Option<Measurement>> {
        if now < self.begin {
            return Ok(None);
        }
        let Some((start_time, (server, all), own)) = self.before else {
            let own = process::usage(std::process::id())?;
            self.written_before = self.server.written_per_member();
            self.before = Some((Instant::now(), self.server.usage()?, own));
            return Ok(None);
        };
        if now < self.end || self.stop.is_some_and(|stop| !stop.load(Relaxed)) {
            return Ok(None);
        }
        let (usage, all_now) = self.server.usage()?;
        Ok(Some(Measurement {
            operations: self.operations,
            failures: self.failures,
            wall: start_time.elapsed(),
            latency: std::mem::take(&mut self.latency),
            cpu: usage.cpu - server.cpu,
            serial: usage.serial - server.serial,
            all_cpu: all_now - all,
            written: self.server.written_per_member() - self.written_before,
            usage,
            generator_cpu: process::usage(std::process::id())?.cpu - own.cpu,
        }))
    }
}

/// The method of a call, and the minimum size of a successful response.
#[derive(Clone, Copy, Debug)]
pub struct Request {
    pub path: usize,
    pub response_bytes_min: usize,
}

impl Request {
    /// Appends a put or a get to `body`, for a key whose value has `value_bytes` bytes.
    pub fn for_key(number: u64, value_bytes: usize, put: bool, body: &mut Vec<u8>) -> Request {
        if put {
            request::put_sized(number, value_bytes, body);
            return Request { path: path::PUT, response_bytes_min: 1 };
        }
        request::get(number, false, body);
        Request { path: path::RANGE, response_bytes_min: value_bytes }
    }
}

/// Puts each key in `numbers` once, with a value of `value_bytes` bytes.
pub fn fill(server: &Subject, mut numbers: Range<u64>, value_bytes: usize) -> io::Result<()> {
    let mut driver = Driver::connect(&server.target(), FILL_CONNECTIONS)?;
    let count = numbers.end - numbers.start;
    complete(&mut driver, FILL_IN_FLIGHT, count, &mut |body| {
        Request::for_key(numbers.next().expect("one call for each key"), value_bytes, true, body)
    })
}

/// Makes a linearizable read on a new connection, and returns its revision.
pub fn read_revision(target: &Target) -> io::Result<u64> {
    let mut driver = Driver::connect(target, 1)?;
    let mut body = Vec::new();
    let mut revision = None;
    request::get(0, false, &mut body);
    driver.connections[0].call_with_response(path::RANGE, &body, 0);

    while driver.done.is_empty() {
        driver.turn(STALL_TIMEOUT, &mut |_, message| revision = Some(response::revision(message)))?;
    }
    revision.ok_or_else(|| io::Error::other("a linearizable read failed"))
}

/// Waits until a member that has started serves a linearizable read.
pub fn wait_for_read(member: &mut Member, target: &Target, limit: Duration) -> io::Result<()> {
    let start = Instant::now();
    while let Err(error) = read_revision(target) {
        if !member.is_running() || start.elapsed() > limit {
            let name = &member.name;
            let waited = start.elapsed();
            let log = member.log.display();
            return Err(io::Error::other(format!(
                "{name} does not serve after {waited:.0?}: {error}; see {log}"
            )));
        }

        // The pause adds at most 1 % to a measured time, and a long start gets few attempts.
        std::thread::sleep(start.elapsed() / 100);
    }
    Ok(member.check_owns_port()?)
}

/// A request generator. It appends the next request's message to the buffer, and returns the method and the minimum
/// response size.
pub type Next<'a> = &'a mut dyn FnMut(&mut Vec<u8>) -> Request;

/// Runs a closed-loop load: each of `clients` keeps one call in flight until the measurement ends.
pub fn closed_loop(
    driver: &mut Driver,
    clients: usize,
    mut meter: Meter,
    next: Next,
) -> io::Result<Measurement> {
    let mut body = Vec::new();
    let mut in_flight = Vec::with_capacity(clients);
    for client in 0..clients {
        let connection = client % driver.connections.len();
        in_flight.push((Instant::now(), start(driver, connection, client, &mut body, next)));
    }
    loop {
        let now = driver.turn(STALL_TIMEOUT, &mut |_, _| {})?;
        for index in 0..driver.done.len() {
            let (connection, done) = driver.done[index];
            let (started, request) = &mut in_flight[done.tag as usize];
            meter.record(now - *started, 1, done.ok && done.bytes >= request.response_bytes_min);
            *started = now;
            *request = start(driver, connection, done.tag as usize, &mut body, next);
        }
        if let Some(measured) = meter.tick(now)? {
            return Ok(measured);
        }
    }
}

/// Makes `count` calls, with up to `clients` in flight. Returns an error as soon as a call fails.
pub fn complete(driver: &mut Driver, clients: usize, count: u64, next: Next) -> io::Result<()> {
    let mut body = Vec::new();
    let mut started = 0;
    let mut ended = 0;
    while started < count.min(clients as u64) {
        let connection = started as usize % driver.connections.len();
        start(driver, connection, started as usize, &mut body, next);
        started += 1;
    }
    while ended < count {
        driver.turn(STALL_TIMEOUT, &mut |_, _| {})?;
        for index in 0..driver.done.len() {
            let (connection, done) = driver.done[index];
            if !done.ok {
                return Err(io::Error::other("a call failed"));
            }
            ended += 1;
            if started < count {
                start(driver, connection, done.tag as usize, &mut body, next);
                started += 1;
            }
        }
    }
    Ok(())
}

/// The time at which an open-loop load of `rate` calls per second sends call `number`: a whole number of milliseconds
/// after its start (see [`Driver::start_ticks`]).
pub fn scheduled(number: u64, rate: f64) -> Duration {
    Duration::from_millis(1 + (number as f64 * 1000.0 / rate) as u64)
}

/// Runs an open-loop load of `rate` calls per second, in one burst per millisecond. Latency is measured from each
/// call's scheduled time. At most `clients` calls are in flight; further calls are delayed.
pub fn open_loop(
    driver: &mut Driver,
    clients: usize,
    rate: u32,
    mut meter: Meter,
    next: Next,
) -> io::Result<Measurement> {
    let mut body = Vec::new();
    let first = driver.start_ticks()?;
    let mut in_flight = vec![(first, Request { path: 0, response_bytes_min: 0 }); clients];
    let mut free: Vec<usize> = (0..clients).collect();
    let mut issued: u64 = 0;
    loop {
        let now = driver.turn(STALL_TIMEOUT, &mut |_, _| {})?;
        for (_, done) in &driver.done {
            let (due, request) = in_flight[done.tag as usize];
            meter.record(now - due, 1, done.ok && done.bytes >= request.response_bytes_min);
            free.push(done.tag as usize);
        }
        loop {
            let due = first + scheduled(issued, f64::from(rate));
            let Some(client) = free.pop_if(|_| due <= now) else { break };
            let connection = client % driver.connections.len();
            in_flight[client] = (due, start(driver, connection, client, &mut body, next));
            issued += 1;
        }
        if let Some(measured) = meter.tick(now)? {
            return Ok(measured);
        }
    }
}

fn start(driver: &mut Driver, connection: usize, client: usize, body: &mut Vec<u8>, next: Next) -> Request {
    body.clear();
    let request = next(body);
    let tag = u32::try_from(client).expect("fewer clients than that");
    driver.connections[connection].call(request.path, body, tag);
    request
}
