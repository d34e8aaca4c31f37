//! The `storm` load: the latency of fixed-rate puts on open connections, alone and during bursts of new connections.
//! With TLS, each new connection costs the server a handshake.

use crate::driver::{self, Driver, Measurement, Meter, Next};
use crate::process::Target;
use crate::subject::Subject;
use link::{Handshake, HandshakeCallback, Handshakes, Side, Stream};
use mio::net::TcpStream;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

/// Puts per second, far below the server's capacity.
const RATE: u32 = 1000;

pub struct Storm {
    pub quiet: Measurement,
    pub during_storm: Measurement,
    /// New connections or logins per second.
    pub rate: f64,
}

/// Measures the puts from `next` twice: alone, and then while `background` runs. `background` must run until its
/// `AtomicBool` is set, and return the connections or logins that it made per second.
pub fn run(
    server: &Subject,
    driver: &mut Driver,
    clients: usize,
    length: Duration,
    next: Next,
    background: impl FnOnce(&AtomicBool) -> io::Result<f64> + Send,
) -> io::Result<Storm> {
    let quiet = driver::open_loop(driver, clients, RATE, Meter::new(server, length), &mut *next)?;
    let stop = AtomicBool::new(false);
    thread::scope(|scope| {
        let background = scope.spawn(|| background(&stop));
        let during_storm = driver::open_loop(driver, clients, RATE, Meter::new(server, length), &mut *next);
        stop.store(true, Relaxed);
        let rate = background.join().map_err(|_| io::Error::other("a storm panicked"))??;
        Ok(Storm { quiet, during_storm: during_storm?, rate })
    })
}

/// Opens bursts of `count` connections until `stop` is set. Returns the connections per second. Only the TLS handshakes
/// are timed, not the TCP connects.
pub fn connections(target: &Target, count: u32, stop: &AtomicBool) -> io::Result<f64> {
    let handshakes = Handshakes::start("storm", 1, count as usize)?;
    let mut made = 0;
    let mut spent = Duration::ZERO;
    while !stop.load(Relaxed) {
        let streams: Vec<Stream> = (0..count)
            .map(|_| Ok(TcpStream::from_std(nonblocking(target)?).into()))
            .collect::<io::Result<_>>()?;
        let start_time = Instant::now();
        if let Some(connector) = &target.connector {
            let (sender, ended) = mpsc::channel();
            for stream in streams {
                let side =
                    Side::Connect { connector: connector.clone(), host: target.address.ip().to_string() };
                let sender = sender.clone();
                let done = HandshakeCallback::new(move |result| drop(sender.send(result.map(drop))));
                handshakes.begin(Handshake { stream, remote: Some(target.address), side, done });
            }
            drop(sender);
            made += ended.iter().filter(Result::is_ok).count();
        } else {
            made += streams.len();
        }
        spent += start_time.elapsed();
    }
    Ok(made as f64 / spent.as_secs_f64())
}

fn nonblocking(target: &Target) -> io::Result<std::net::TcpStream> {
    let socket = std::net::TcpStream::connect(target.address)?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}
