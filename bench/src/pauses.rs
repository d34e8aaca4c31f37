//! The `pauses` load: the worst latency of fixed-rate puts and gets, alone and during background work.
//!
//! Latency is measured from each call's scheduled time, so a stall of the server counts in full.

use crate::driver::{self, Driver, Meter, Request, SETTLE};
use crate::process::Target;
use crate::report::{Better, Figure, Figures};
use crate::request::{self, path};
use crate::subject::{Subject, Turns};
use seeded::Rng;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

/// The number of puts per second. Gets run concurrently at the same rate.
const RATE: u32 = 2000;
const CONNECTIONS: usize = 10;
/// Limit on the calls in flight: five seconds' worth at [`RATE`].
const CLIENTS: usize = 10_000;
const VALUE_BYTES: usize = 512;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Background {
    None,
    Defragment,
    /// Compacts the store after half of the keys were overwritten.
    Compact,
    /// Each of `clients` clients repeatedly reads a range of `keys` keys.
    List {
        clients: usize,
        keys: u64,
    },
    Snapshot,
}

/// For each phase: its background work, and the report's labels for the worst put and the worst get latency.
const PHASES: &[(Background, [&str; 2])] = &[
    (Background::None, ["worst put ms, quiet", "worst get ms, quiet"]),
    (Background::Defragment, ["worst put ms, defragment", "worst get ms, defragment"]),
    (Background::Compact, ["worst put ms, compact", "worst get ms, compact"]),
    (Background::List { clients: 20, keys: 50_000 }, ["worst put ms, 20 lists", "worst get ms, 20 lists"]),
    (Background::List { clients: 1, keys: 200_000 }, ["worst put ms, long list", "worst get ms, long list"]),
    (Background::Snapshot, ["worst put ms, snapshot", "worst get ms, snapshot"]),
];

/// Writes `keys` keys and runs each phase for `length`. Also reports the iterations (turns) of the server's main loop
/// during the phases.
pub fn run(server: &Subject, keys: u32, length: Duration) -> io::Result<Figures> {
    let keys = u64::from(keys);
    let mut revision = 1 + keys;
    driver::fill(server, 0..keys, VALUE_BYTES)?;
    thread::sleep(SETTLE);
    let mut figures = Vec::new();
    let mut turns = Turns::default();
    for (background, names) in PHASES {
        if *background == Background::Compact {
            driver::fill(server, 0..keys / 2, VALUE_BYTES)?;
            thread::sleep(SETTLE);
            revision += keys / 2;
        }
        let before = server.turns()?;
        let worst = phase(server, *background, keys, revision, length)?;
        let after = server.turns()?;
        turns.all += after.all - before.all;
        turns.above_2_ms += after.above_2_ms - before.above_2_ms;
        turns.above_5_ms += after.above_5_ms - before.above_5_ms;
        for (name, value) in names.iter().copied().zip(worst) {
            figures.push(Figure { name, value, better: Better::Lower });
        }
    }
    let figure = |name, count, better| Figure { name, value: count as f64, better };
    figures.extend([
        figure("turns of the main loop", turns.all, Better::Neither),
        figure("above 2 ms of CPU", turns.above_2_ms, Better::Lower),
        figure("above 5 ms of CPU", turns.above_5_ms, Better::Lower),
    ]);
    Ok(figures)
}

/// Returns the worst put and get latency, in milliseconds.
fn phase(
    server: &Subject,
    background: Background,
    keys: u64,
    revision: u64,
    length: Duration,
) -> io::Result<[f64; 2]> {
    let target = server.target();
    let stop = AtomicBool::new(false);
    thread::scope(|scope| {
        let worker = scope.spawn(|| run_background(&target, background, keys, revision, &stop));
        let gets = scope.spawn(|| worst(server, length, keys, false));
        let puts = worst(server, length, keys, true);
        let gets = gets.join().map_err(|_| io::Error::other("the gets panicked"))?;
        stop.store(true, Relaxed);
        worker.join().map_err(|_| io::Error::other("the background work panicked"))??;
        Ok([puts?, gets?])
    })
}

fn worst(server: &Subject, length: Duration, keys: u64, puts: bool) -> io::Result<f64> {
    let mut driver = Driver::connect(&server.target(), CONNECTIONS)?;
    let mut numbers = Rng::default();
    let measured = driver::open_loop(&mut driver, CLIENTS, RATE, Meter::new(server, length), &mut |body| {
        Request::for_key(numbers.below(keys), VALUE_BYTES, puts, body)
    })?;
    if measured.failures > 0 {
        return Err(io::Error::other(format!("{} calls failed", measured.failures)));
    }
    Ok(measured.latency.quantile_us(1.0) / 1e3)
}

/// Runs the background work at least once, and repeats it until `stop` is set. A compaction runs only once.
fn run_background(
    target: &Target,
    background: Background,
    keys: u64,
    revision: u64,
    stop: &AtomicBool,
) -> io::Result<()> {
    if background == Background::None {
        return Ok(());
    }
    let clients = if let Background::List { clients, .. } = background { clients } else { 1 };
    let mut driver = Driver::connect(target, clients)?;
    let mut numbers = Rng::default();
    let mut next = |body: &mut Vec<u8>| {
        let path = match background {
            Background::None => unreachable!("nothing is asked"),
            Background::Defragment => path::DEFRAGMENT,
            Background::Snapshot => path::SNAPSHOT,
            Background::Compact => {
                request::compact(revision, body);
                path::COMPACT
            }
            Background::List { keys: listed, .. } => {
                request::range(numbers.below(keys.saturating_sub(listed).max(1)), listed, body);
                path::RANGE
            }
        };
        Request { path, response_bytes_min: 1 }
    };
    loop {
        driver::complete(&mut driver, clients, clients as u64, &mut next)?;
        if stop.load(Relaxed) || background == Background::Compact {
            return Ok(());
        }
    }
}
