//! Two well-behaved TLS clients that measure latency during an attack. One writes on a long-lived connection; the other
//! connects to the client and peer ports for every request.
//!
//! They run in a separate process. In the attacker's address space they would be delayed by its memory management, and
//! the delay would be attributed to the server.

use crate::{http2::Connection, identity::Identity, target::Target};
use kit::http::Endpoint;
use proto::{Message, etcdserverpb::PutRequest};
use std::{
    io::{self, BufRead, BufReader, Read},
    net::SocketAddr,
    path::Path,
    process::{Child, Command, Stdio},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};
use tls::{Connector, Versions};

/// The pause between two writes.
const WRITE_PAUSE: Duration = Duration::from_millis(5);
const CONNECT_PAUSE: Duration = Duration::from_millis(50);
const TIMEOUT: Duration = Duration::from_secs(30);

/// This program runs as the probe process when its first argument is this word.
pub const SUBCOMMAND: &str = "probe";

/// The latency that one probe client measured.
#[derive(Clone, Copy, Debug)]
pub struct Latency {
    pub median: Duration,
    pub slowest: Duration,
}

type Outcome = Result<Latency, String>;

pub struct Probe(Child);

pub struct Report {
    pub write: Outcome,
    pub connect: Outcome,
}

impl Probe {
    /// Starts the probe process and waits until it has connected.
    pub fn start(target: &Target, leader: usize) -> Result<Probe, String> {
        let start = || {
            let mut process = Command::new(std::env::current_exe()?)
                .arg(SUBCOMMAND)
                .args([target.client(leader), target.secure_peer(leader)].map(|address| address.to_string()))
                .arg(target.directory())
                .stdin(Stdio::piped())
                .stdout(Stdio::piped())
                .spawn()?;
            let mut ready = [0];
            process.stdout.as_mut().expect("it is piped").read_exact(&mut ready)?;
            Ok(Probe(process))
        };
        start().map_err(|error: io::Error| format!("no probe: {error}"))
    }

    pub fn stop(mut self) -> Report {
        // The probe runs until its standard input is closed.
        drop(self.0.stdin.take());
        let mut lines = BufReader::new(self.0.stdout.take().expect("it is piped")).lines();
        let mut outcome = || match lines.next() {
            Some(Ok(line)) => read(&line),
            _ => Err("the probe has ended".into()),
        };
        let report = Report { write: outcome(), connect: outcome() };
        drop(self.0.wait());
        report
    }
}

/// The probe's main function. Its arguments are the client address, the peer address and the certificate directory.
pub fn run(args: &[String]) -> Result<(), String> {
    let [client, peer, directory] = args else {
        return Err(format!("{SUBCOMMAND} needs two addresses and a directory"));
    };
    let address = |arg: &String| arg.parse::<SocketAddr>().map_err(|e| format!("{arg}: {e}"));
    let client = address(client)?;
    let peer = address(peer)?;
    let connector = Identity::load(Path::new(directory)).connector(Versions::default())?;
    let mut writer = Connection::secure(client, &connector).map_err(|e| format!("cannot connect: {e}"))?;
    println!();
    let stop = Arc::new(AtomicBool::new(false));
    let write = repeat(&stop, WRITE_PAUSE, move || put(&mut writer));
    let connect = repeat(&stop, CONNECT_PAUSE, move || {
        put(&mut Connection::secure(client, &connector)?)?;
        retry(|| version(peer, &connector))
    });
    // Wait until the parent closes standard input.
    io::stdin().read_to_end(&mut Vec::new()).map_err(|e| e.to_string())?;
    stop.store(true, Relaxed);
    for thread in [write, connect] {
        match thread.join().unwrap_or(Err("a probe panicked".into())) {
            Ok(Latency { median, slowest }) => println!("{} {}", median.as_micros(), slowest.as_micros()),
            Err(error) => println!("{}", error.replace('\n', " ")),
        }
    }
    Ok(())
}

/// Parses a line of the probe's output: the median and maximum latency in microseconds, or an error message.
fn read(line: &str) -> Outcome {
    let numbers: Option<Vec<u64>> = line.split(' ').map(|arg| arg.parse().ok()).collect();
    match numbers.as_deref() {
        Some(&[median, slowest]) => {
            Ok(Latency { median: Duration::from_micros(median), slowest: Duration::from_micros(slowest) })
        }
        _ => Err(line.to_owned()),
    }
}

/// Calls and times `one` repeatedly on a new thread, until it fails or `stop` is set.
fn repeat(
    stop: &Arc<AtomicBool>,
    pause: Duration,
    mut one: impl FnMut() -> io::Result<()> + Send + 'static,
) -> JoinHandle<Outcome> {
    let stop = stop.clone();
    thread::spawn(move || {
        let mut latency = Vec::new();
        while !stop.load(Relaxed) {
            let started = Instant::now();
            one().map_err(|error| format!("{error} after {:?}", started.elapsed()))?;
            latency.push(started.elapsed());
            thread::sleep(pause);
        }
        latency.sort_unstable();
        let at = |place: usize| latency.get(place).copied().unwrap_or_default();
        Ok(Latency { median: at(latency.len() / 2), slowest: at(latency.len().saturating_sub(1)) })
    })
}

/// Calls `one` until it succeeds, for up to [`TIMEOUT`]. Retries are needed because non-members share a limited number
/// of connections to the peer port, so the server may evict the probe's connection.
fn retry(mut one: impl FnMut() -> io::Result<()>) -> io::Result<()> {
    let until = Instant::now() + TIMEOUT;
    loop {
        match one() {
            Err(_) if Instant::now() < until => thread::sleep(WRITE_PAUSE),
            result => return result,
        }
    }
}

fn put(connection: &mut Connection) -> io::Result<()> {
    let put = PutRequest { key: "probe".into(), value: "v".into(), ..Default::default() }.encode_to_vec();
    let response = connection.call("/etcdserverpb.KV/Put", &put)?;
    response.map(drop).ok_or_else(|| io::Error::other("a put was refused"))
}

/// Requests `/version` on the peer port, as other members do.
fn version(address: SocketAddr, connector: &Connector) -> io::Result<()> {
    let endpoint = Endpoint::new(address).with_tls(connector.config()).with_timeout(TIMEOUT);
    let response = endpoint.request("GET /version")?;
    match response.text().contains("etcdserver") {
        true => Ok(()),
        false => Err(io::Error::other(format!("the peer port responded with {response:?}"))),
    }
}
