//! The `held` load: measures the server's memory for large and unread responses, and how watchers slow down puts.

use crate::driver::{self, Driver, Measurement, Request};
use crate::load::WRITE_KEYS;
use crate::report::{Better, Figure, Figures, MIB};
use crate::request::{self, path};
use crate::subject::Subject;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

/// The number of watchers that receive an event for every put. The client never reads these events.
const UNREAD_WATCHERS: usize = 20_000;
/// The number of watchers on keys that are not written.
const IDLE_WATCHERS: usize = 50_000;
/// The number of streams that carry each of these two groups of watchers.
const WATCH_STREAMS: usize = 100;
/// The number of clients that read all keys at once.
const LISTS: usize = 5;
const LISTED_KEYS: u64 = 183_000;
const LISTED_VALUE_BYTES: usize = 1000;
/// How many times each key is put to build about a gigabyte of history.
const HISTORY: usize = 6;
/// The number of watch streams that request the whole history and never read it.
const UNREAD_STREAMS: usize = 100;
/// The time that the server gets to release unused memory.
const RELEASE_WAIT: Duration = Duration::from_secs(10);
/// The interval at which [`peak`] samples resident memory.
const SAMPLE: Duration = Duration::from_millis(10);
/// The longest that one call of [`Driver::turn`] waits for network events.
const TURN: Duration = Duration::from_secs(1);

/// Runs the load. The callback `puts` must measure puts to the first [`WRITE_KEYS`] keys.
pub fn run(server: &Subject, puts: &dyn Fn() -> io::Result<Measurement>) -> io::Result<Figures> {
    let alone = puts()?;
    let watched = {
        let _unread = watch(server, UNREAD_WATCHERS, WATCH_STREAMS, 0)?;
        let _idle = watch(server, IDLE_WATCHERS, WATCH_STREAMS, WRITE_KEYS)?;
        // The first run fills the socket buffers, which hold many megabytes each.
        puts()?;
        puts()?
    };
    let cpu = |measured: &Measurement| measured.cpu.as_secs_f64() * 1e6 / measured.operations as f64;

    let fill = || driver::fill(server, 0..LISTED_KEYS, LISTED_VALUE_BYTES);
    fill()?;
    thread::sleep(RELEASE_WAIT);
    let before = resident(server)?;
    let lists = peak(server, || list(server))?;
    thread::sleep(RELEASE_WAIT);
    let after = resident(server)?;

    (1..HISTORY).try_for_each(|_| fill())?;
    thread::sleep(RELEASE_WAIT);
    let quiet = resident(server)?;
    let unread = peak(server, || {
        let mut driver = Driver::connect(&server.target(), UNREAD_STREAMS)?;
        let request = request::watch_range(0, LISTED_KEYS, 1);
        for connection in &mut driver.connections {
            let stream = connection.open(path::WATCH, 0);
            connection.send(stream, &request);
            connection.flush()?;
        }
        thread::sleep(RELEASE_WAIT);
        Ok(())
    })?;

    let figure = |name, value, better| Figure { name, value, better };
    Ok(vec![
        figure("CPU µs/put", cpu(&alone), Better::Lower),
        figure("CPU µs/put, 70,000 watchers", cpu(&watched), Better::Lower),
        figure("resident MiB", before, Better::Lower),
        figure("peak with 5 lists, MiB", lists, Better::Lower),
        figure("10 s after them, MiB", after, Better::Lower),
        figure("with 1 GB of history, MiB", quiet, Better::Lower),
        figure("more for 100 unread, MiB", unread - quiet, Better::Lower),
    ])
}

/// Creates `watchers` watchers on `streams` streams, then stops reading. If `first` is 0, every watcher covers all
/// [`WRITE_KEYS`] keys. Otherwise watcher `n` covers only key number `first + n`.
fn watch(server: &Subject, watchers: usize, streams: usize, first: u64) -> io::Result<Driver> {
    let mut driver = Driver::connect(&server.target(), streams)?;
    let opened: Vec<u32> = driver.connections.iter_mut().map(|c| c.open(path::WATCH, 0)).collect();
    for watcher in 0..watchers {
        let own = first + watcher as u64;
        let (from, to) = if first == 0 { (0, WRITE_KEYS) } else { (own, own + 1) };
        driver.connections[watcher % streams]
            .send(opened[watcher % streams], &request::watch_range(from, to, 0));
    }
    let mut created = 0;
    while created < watchers {
        driver.turn(TURN, &mut |_, body| created += usize::from(request::watch_response(body).0))?;
    }
    Ok(driver)
}

/// Reads all keys from [`LISTS`] clients at once.
fn list(server: &Subject) -> io::Result<()> {
    let mut driver = Driver::connect(&server.target(), LISTS)?;
    driver::complete(&mut driver, LISTS, LISTS as u64, &mut |body| {
        request::range(0, LISTED_KEYS, body);
        Request { path: path::RANGE, response_bytes_min: LISTED_VALUE_BYTES * LISTED_KEYS as usize }
    })
}

/// Returns the leader's resident memory in MiB.
fn resident(server: &Subject) -> io::Result<f64> {
    Ok(server.usage()?.0.resident as f64 / MIB)
}

/// Returns the leader's peak resident memory while `act` runs, in MiB.
fn peak(server: &Subject, act: impl FnOnce() -> io::Result<()>) -> io::Result<f64> {
    let stop = AtomicBool::new(false);
    thread::scope(|scope| {
        let sampler = scope.spawn(|| {
            let mut most = 0.0;
            while !stop.load(Relaxed) {
                most = resident(server)?.max(most);
                thread::sleep(SAMPLE);
            }
            Ok(most)
        });
        let acted = act();
        stop.store(true, Relaxed);
        let most = sampler.join().map_err(|_| io::Error::other("the sampler panicked"))?;
        acted.and(most)
    })
}
