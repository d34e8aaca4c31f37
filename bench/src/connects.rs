//! The `connect` load: opens connections at a fixed rate and closes each once the server's SETTINGS arrive.

use crate::connection::Connection;
use crate::driver::{Measurement, Meter};
use crate::request::PATHS;
use crate::subject::Subject;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

/// The number of connecting threads. A connection is delayed if all of them are busy.
const THREADS: usize = 32;

/// Opens `rate` connections per second. Latency is measured from each connection's scheduled time.
pub fn run(server: &Subject, rate: u32, length: Duration) -> io::Result<Measurement> {
    let mut meter = Meter::new(server, length);
    let target = server.target();
    let stop = AtomicBool::new(false);
    let next = AtomicU64::new(0);
    let first = Instant::now();
    thread::scope(|scope| {
        let (sender, made) = mpsc::channel();
        for _ in 0..THREADS {
            let sender = sender.clone();
            let target = target.clone();
            let stop = &stop;
            let next = &next;
            scope.spawn(move || {
                while !stop.load(Relaxed) {
                    let number = next.fetch_add(1, Relaxed);
                    let due = first + Duration::from_micros(number * 1_000_000 / u64::from(rate));
                    thread::sleep(due.saturating_duration_since(Instant::now()));
                    let ok = Connection::connect(&target, PATHS).is_ok();
                    if sender.send((due.elapsed(), ok)).is_err() {
                        return;
                    }
                }
            });
        }
        let measured = loop {
            let (took, ok) = made.recv().map_err(io::Error::other)?;
            meter.record(took, 1, ok);
            if let Some(measured) = meter.tick(Instant::now())? {
                break measured;
            }
        };
        stop.store(true, Relaxed);
        Ok(measured)
    })
}
