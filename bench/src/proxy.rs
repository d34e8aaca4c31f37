//! `bench proxy`: the memory and CPU time of `etcd grpc-proxy` while a few of its many watchers are slow.
//!
//! All watchers watch the same keys, each on its own stream. A slow watcher opens its HTTP/2 window at a fixed rate. Any
//! watcher whose stream ends resumes after its last event, as clientv3 does.

use crate::driver::Driver;
use crate::histogram::Histogram;
use crate::options::number;
use crate::process::{self, Setup, Target};
use crate::report::{Better, Figure, Figures, MIB};
use crate::request::{self, path};
use crate::response::{WATCH_CANCELED, WATCH_CREATED, WATCH_EVENTS, field, fields};
use crate::subject::Subject;
use arguments::Arguments;
use kit::{Invocation, Process};
use std::fs::File;
use std::path::Path;
use std::time::{Duration, Instant};
use std::{fmt, io};

pub const OPTIONS: [&str; 4] = ["watchers", "slow", "rate", "pairs"];

const KEYS: u64 = 1000;
/// The revision of a new member's first put.
const FIRST_REVISION: u64 = 2;
/// The healthy watchers share this many connections. Each slow watcher has its own.
const HEALTHY_CONNECTIONS: usize = 100;
/// A slow watcher reads [`SLOW_BYTES`] this often, which makes 10 kB or about 30 events a second.
const SLOW_INTERVAL: Duration = Duration::from_millis(200);
const SLOW_BYTES: u32 = 2000;
/// The run ends once no healthy watcher has received an event for this long. Their remaining events count as missing.
const SILENCE_MAX: Duration = Duration::from_secs(20);
const TURN: Duration = Duration::from_millis(1);

#[derive(Debug)]
pub struct Plan {
    watchers: usize,
    /// The number of slow watchers. They come first among the watchers and the connections.
    slow: usize,
    /// Puts per second.
    rate: u64,
    puts: u64,
}

#[derive(Debug)]
pub struct Outcome {
    pub figures: Figures,
    /// No event was wrong, and the healthy watchers have missed none.
    pub is_correct: bool,
}

#[derive(Debug)]
struct Watcher {
    connection: usize,
    stream: u32,
    next_revision: u64,
    is_created: bool,
    resumptions: u64,
    /// The number of cancellations, and of events that do not follow the one before.
    faults: u64,
}

impl Plan {
    pub fn parse(given: &Arguments, length: Duration) -> Result<Plan, String> {
        if given.has("tls") {
            return Err("--tls: bench proxy measures without TLS".into());
        }

        let watchers = number(given, "watchers", 1000, 1..=100_000)?;
        let slow = number(given, "slow", watchers / 50, 0..=watchers - 1)?;
        let rate = number(given, "rate", 200, 1..=10_000)?;
        let puts = (rate as f64 * length.as_secs_f64()).ceil() as u64;
        Ok(Plan { watchers: watchers as usize, slow: slow as usize, rate, puts })
    }

    /// Measures the proxy of `program` in front of a new member.
    pub fn run(&self, member: &Setup, program: &Path) -> io::Result<Outcome> {
        let subject = Subject::new(member, crate::run::ready)?;
        let (proxy, target) = start_proxy(member, program, &subject.target())?;
        let connections = self.slow + HEALTHY_CONNECTIONS.min(self.watchers - self.slow);
        // The puts go straight to the member, on the last connection.
        let targets = std::iter::repeat_n(&target, connections).chain(subject.targets());
        let mut driver = Driver::connect_each(targets)?;
        let mut watchers = self.create_watchers(&mut driver)?;

        let cpu_before = process::cpu_time(proxy.id())?;
        let delays = self.deliver(&mut driver, &mut watchers)?;
        let cpu = process::cpu_time(proxy.id())? - cpu_before;
        let peak = kit::usage::resident_peak(proxy.id())?;

        let (slow, healthy) = watchers.split_at(self.slow);
        let sum = |watchers: &[Watcher], count: &dyn Fn(&Watcher) -> u64| {
            watchers.iter().map(count).sum::<u64>() as f64
        };
        let missing = sum(healthy, &|watcher| self.puts.saturating_sub(watcher.received()));
        let faults = sum(&watchers, &|watcher| watcher.faults);
        let figures = [
            ("peak resident MiB", peak as f64 / MIB, Better::Lower),
            ("CPU seconds", cpu.as_secs_f64(), Better::Lower),
            ("healthy: p50 delay, ms", delays.quantile_us(0.5) / 1e3, Better::Lower),
            ("healthy: p99 delay, ms", delays.quantile_us(0.99) / 1e3, Better::Lower),
            ("healthy: worst delay, ms", delays.quantile_us(1.0) / 1e3, Better::Lower),
            ("healthy: ended streams", sum(healthy, &|watcher| watcher.resumptions), Better::Neither),
            ("healthy: missing events", missing, Better::Neither),
            ("slow: ended streams", sum(slow, &|watcher| watcher.resumptions), Better::Neither),
            ("slow: received events", sum(slow, &Watcher::received), Better::Neither),
            ("wrong events", faults, Better::Neither),
        ];
        let figures = figures.map(|(name, value, better)| Figure::new(name, value, better)).to_vec();
        Ok(Outcome { figures, is_correct: missing + faults == 0.0 })
    }

    fn create_watchers(&self, driver: &mut Driver) -> io::Result<Vec<Watcher>> {
        driver.connections[..self.slow].iter_mut().for_each(|connection| connection.narrow_windows());
        let mut watchers = Vec::new();
        for tag in 0..self.watchers {
            let connection = tag.checked_sub(self.slow).map_or(tag, |n| self.slow + n % HEALTHY_CONNECTIONS);
            let stream = open(driver, connection, tag as u32, 0);
            let next_revision = FIRST_REVISION;
            watchers.push(Watcher {
                connection,
                stream,
                next_revision,
                is_created: false,
                resumptions: 0,
                faults: 0,
            });
        }

        while !watchers.iter().all(|watcher| watcher.is_created) {
            driver.turn(TURN, &mut |tag, body| watchers[tag as usize].receive(body, |_| {}))?;
            if !driver.done.is_empty() {
                return Err(io::Error::other("the proxy has refused a watch"));
            }
        }
        Ok(watchers)
    }

    /// Makes the puts, and returns the delays from each one's scheduled time to its events at the healthy watchers.
    fn deliver(&self, driver: &mut Driver, watchers: &mut [Watcher]) -> io::Result<Histogram> {
        let writer = driver.connections.len() - 1;
        let start = Instant::now();
        let due = |put: u64| start + Duration::from_secs_f64(put as f64 / self.rate as f64);
        let mut delays = Histogram::default();
        let mut sent = 0;
        let mut last_event = start;
        let mut next_read = start;

        while watchers[self.slow..].iter().any(|watcher| watcher.received() < self.puts)
            && last_event.elapsed() < SILENCE_MAX
        {
            let now = Instant::now();
            while sent < self.puts && due(sent) <= now {
                let mut put = Vec::new();
                request::put(sent % KEYS, &mut put);
                driver.connections[writer].call(path::PUT, &put, 0);
                sent += 1;
            }
            if next_read <= now {
                next_read += SLOW_INTERVAL;
                for watcher in &watchers[..self.slow] {
                    driver.connections[watcher.connection].widen_window(watcher.stream, SLOW_BYTES);
                }
            }

            driver.turn(TURN, &mut |tag, body| {
                watchers[tag as usize].receive(body, |put| {
                    if tag as usize >= self.slow {
                        last_event = Instant::now();
                        delays.record(last_event - due(put), 1);
                    }
                });
            })?;

            for (connection, done) in std::mem::take(&mut driver.done) {
                if connection != writer {
                    let watcher = &mut watchers[done.tag as usize];
                    watcher.stream = open(driver, connection, done.tag, watcher.next_revision);
                    watcher.resumptions += 1;
                } else if !done.ok {
                    return Err(io::Error::other("a put failed"));
                }
            }
        }
        Ok(delays)
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        let Plan { watchers, slow, rate, puts } = self;
        write!(f, "gRPC proxy with {watchers} watchers, {slow} of them slow: {puts} puts, {rate} a second")
    }
}

impl Watcher {
    fn received(&self) -> u64 {
        self.next_revision.saturating_sub(FIRST_REVISION)
    }

    /// Handles a `WatchResponse`, and passes the number of each event's put to `received`.
    fn receive(&mut self, response: &[u8], mut received: impl FnMut(u64)) {
        for part in fields(response) {
            match part.number {
                WATCH_CREATED => self.is_created = true,
                WATCH_CANCELED => self.faults += 1,
                WATCH_EVENTS => {
                    // These are the fields `kv` and `mod_revision`.
                    let revision = field(part.bytes, &[2, 3]).integer;
                    self.faults += u64::from(revision != self.next_revision);
                    self.next_revision = revision + 1;
                    received(revision.saturating_sub(FIRST_REVISION));
                }
                _ => {}
            }
        }
    }
}

/// Opens a stream with one watch from `revision`, or of new events if that is 0.
fn open(driver: &mut Driver, connection: usize, tag: u32, revision: u64) -> u32 {
    let connection = &mut driver.connections[connection];
    let stream = connection.open(path::WATCH, tag);
    connection.send(stream, &request::watch_range(0, KEYS, revision.cast_signed()));
    stream
}

/// Starts the proxy on the port after the member's, and waits until it listens.
fn start_proxy(setup: &Setup, program: &Path, member: &Target) -> io::Result<(Process, Target)> {
    let mut target = member.clone();
    target.address.set_port(setup.port + 2);
    let line = format!(
        "grpc-proxy start --endpoints={} --listen-addr={1} --advertise-client-url={1}",
        member.address, target.address
    );
    let log = File::create(setup.directory.join("proxy.log"))?;
    let mut invocation = Invocation::in_directory(std::path::absolute(program)?, &setup.directory, &line);
    let proxy = invocation.spawn(log.try_clone()?, log)?;

    kit::wait::until(|| match kit::usage::listens_on(proxy.id(), target.address.port()) {
        true => Ok(()),
        false => Err("the proxy does not listen; see proxy.log in --dir"),
    })?;
    Ok((proxy, target))
}
