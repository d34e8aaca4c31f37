//! Runs one load against one server on a fresh data directory. For a read load, it first writes keys and restarts.

use crate::connects;
use crate::driver::{self, Driver, Measurement, Meter, Request, SETTLE};
use crate::large;
use crate::load::{Kind, Load, READ_KEYS, Unary, WRITE_KEYS};
use crate::logins;
use crate::process::{Setup, Target};
use crate::report::{Better, Figure, Figures, MIB};
use crate::request::{self, RANGE_KEYS, VALUE_BYTES, path};
use crate::storm::{self, Storm};
use crate::streams;
use crate::subject::Subject;
use kit::Member;
use seeded::Rng;
use std::io;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

/// The put load that the `memory` load uses for its measurements.
const PUTS: Load = Load { kind: Kind::Unary(Unary::Put), connections: 100, clients: 1000 };
/// A start reads the whole database.
pub const READY_TIMEOUT: Duration = Duration::from_secs(1200);

/// Runs `load` for `length` and removes the data directory.
pub fn run(setup: &Setup, load: Load, length: Duration) -> io::Result<Figures> {
    let mut setup = setup.clone();
    if matches!(load.kind, Kind::Large { .. }) {
        setup.flags.push("--metrics=extensive".into());
    }
    let setup = &setup;
    let mut server = Subject::new(setup, ready)?;
    let figures = if let Kind::Memory { keys, value_bytes } = load.kind {
        memory(server, (u64::from(keys), value_bytes as usize), length)?
    } else if let Kind::Large { gigabytes } = load.kind {
        large::run(setup, server, gigabytes, length)?
    } else {
        if load.needs_keys() {
            driver::fill(&server, 0..READ_KEYS, VALUE_BYTES)?;
            server.cluster.stop_all()?;
            server.start_again()?;
        }
        eprintln!("  {load}: {} is process {}", setup.binary.display(), server.pid()?);
        let figures = match load.kind {
            Kind::Storm { connections } => {
                let target = server.target();
                storm(&server, load, &target, length, "new connections/s", |stop| {
                    storm::connections(&target, connections, stop)
                })?
            }
            Kind::Logins { clients } => {
                let target = logins::enable(&server, clients)?;
                storm(&server, load, &target, length, "logins/s", |stop| {
                    logins::storm(&target, clients, stop)
                })?
            }
            _ => figures(&measure(&server, load, length)?),
        };
        server.cluster.stop_all()?;
        figures
    };
    Ok(figures)
}

/// Waits for the first successful serializable get.
pub fn ready(server: &mut Member, target: &Target) -> io::Result<()> {
    let start_time = Instant::now();
    loop {
        let response = Driver::connect(target, 1).and_then(|mut driver| {
            driver::complete(&mut driver, 1, 1, &mut |body| {
                request::get(0, true, body);
                Request { path: path::RANGE, response_bytes_min: 1 }
            })
        });
        match response {
            Ok(()) => return Ok(()),
            Err(e) if start_time.elapsed() > READY_TIMEOUT => return Err(e),
            Err(_) if server.is_running() => std::thread::sleep(Duration::from_millis(1)),
            Err(_) => {
                let text = format!("the server ended; its log is {}", server.log.display());
                return Err(io::Error::other(text));
            }
        }
    }
}

fn measure(server: &Subject, load: Load, length: Duration) -> io::Result<Measurement> {
    let unary = match load.kind {
        Kind::Connect { rate } => return connects::run(server, rate, length),
        Kind::Lease => return streams::lease(server, load.connections, load.clients, length),
        Kind::Watch => return streams::watch(server, load.connections, load.clients, length),
        Kind::Memory { .. } | Kind::Large { .. } | Kind::Storm { .. } | Kind::Logins { .. } => {
            unreachable!("have runs of their own")
        }
        Kind::Mixed { rate } => {
            let mut driver = Driver::connect(&server.target(), load.connections)?;
            let mut numbers = Rng::default();
            return driver::open_loop(
                &mut driver,
                load.clients,
                rate,
                Meter::new(server, length),
                &mut |body| {
                    let kind = if numbers.below(5) == 0 { Unary::Put } else { Unary::Get };
                    next(kind, &mut numbers, body)
                },
            );
        }
        Kind::Unary(unary) => unary,
    };
    let mut driver = Driver::connect(&server.target(), load.connections)?;
    let mut numbers = Rng::default();
    let meter = Meter::new(server, length);
    driver::closed_loop(&mut driver, load.clients, meter, &mut |body| next(unary, &mut numbers, body))
}

fn next(kind: Unary, numbers: &mut Rng, body: &mut Vec<u8>) -> Request {
    let (path, response_bytes_min) = match kind {
        Unary::Put => {
            request::put(numbers.below(WRITE_KEYS), body);
            (path::PUT, 1)
        }
        Unary::Get | Unary::SerializableGet => {
            request::get(numbers.below(READ_KEYS), kind == Unary::SerializableGet, body);
            (path::RANGE, VALUE_BYTES)
        }
        Unary::Range => {
            request::range(numbers.below(READ_KEYS - RANGE_KEYS), RANGE_KEYS, body);
            (path::RANGE, VALUE_BYTES * RANGE_KEYS as usize)
        }
        Unary::Txn => {
            request::txn(numbers.below(WRITE_KEYS), body);
            (path::TXN, 1)
        }
    };
    Request { path, response_bytes_min }
}

fn figures(measured: &Measurement) -> Figures {
    let operations = measured.operations as f64;
    let seconds = measured.wall.as_secs_f64();
    vec![
        Figure::new("operations/s", operations / seconds, Better::Higher),
        Figure::new("p50 µs", measured.latency.quantile_us(0.5), Better::Lower),
        Figure::new("p99 µs", measured.latency.quantile_us(0.99), Better::Lower),
        Figure::new("CPU µs/operation", measured.cpu.as_secs_f64() * 1e6 / operations, Better::Lower),
        Figure::new("serial µs/operation", measured.serial.as_secs_f64() * 1e6 / operations, Better::Lower),
        Figure::new(
            "CPU µs/operation, all members",
            measured.all_cpu.as_secs_f64() * 1e6 / operations,
            Better::Lower,
        ),
        Figure::new("resident MiB", measured.usage.resident as f64 / MIB, Better::Lower),
        Figure::new("resident anonymous MiB", measured.usage.resident_anonymous as f64 / MIB, Better::Lower),
        Figure::new("bytes written/operation", measured.written / operations, Better::Lower),
        Figure::new("failures", measured.failures as f64, Better::Neither),
        Figure::new("cores used, server", measured.cpu.as_secs_f64() / seconds, Better::Neither),
        Figure::new("cores used, generator", measured.generator_cpu.as_secs_f64() / seconds, Better::Neither),
    ]
}

/// Measures puts alone, and then while `background` runs. `background` returns the connections or logins that it made
/// per second, which are reported under `rate_name`.
fn storm(
    server: &Subject,
    load: Load,
    target: &Target,
    length: Duration,
    rate_name: &'static str,
    background: impl FnOnce(&AtomicBool) -> io::Result<f64> + Send,
) -> io::Result<Figures> {
    let mut driver = Driver::connect(target, load.connections)?;
    let mut numbers = Rng::default();
    let mut puts = |body: &mut Vec<u8>| next(Unary::Put, &mut numbers, body);
    let Storm { quiet, during_storm, rate } =
        storm::run(server, &mut driver, load.clients, length, &mut puts, background)?;
    let us = |measured: &Measurement, quantile| measured.latency.quantile_us(quantile);
    Ok(vec![
        Figure::new("p50 µs of puts, quiet", us(&quiet, 0.5), Better::Lower),
        Figure::new("p99 µs of puts, quiet", us(&quiet, 0.99), Better::Lower),
        Figure::new("p50 µs of puts, storm", us(&during_storm, 0.5), Better::Lower),
        Figure::new("p99 µs of puts, storm", us(&during_storm, 0.99), Better::Lower),
        Figure::new("p99, storm to quiet", us(&during_storm, 0.99) / us(&quiet, 0.99), Better::Lower),
        Figure::new(rate_name, rate, Better::Higher),
        Figure::new("failures", (quiet.failures + during_storm.failures) as f64, Better::Neither),
    ])
}

/// Loads keys, measures idle memory, restarts, and then measures puts and gets. `data` is (keys, bytes per value).
fn memory(mut server: Subject, data: (u64, usize), length: Duration) -> io::Result<Figures> {
    let keys = data.0;
    let written_before = server.written_per_member();
    let start_time = Instant::now();
    driver::fill(&server, 0..keys, data.1)?;
    let rate = keys as f64 / start_time.elapsed().as_secs_f64();
    std::thread::sleep(SETTLE);
    let (filled, _) = server.usage()?;
    let written = server.written_per_member() - written_before;
    server.cluster.stop_all()?;
    server.start_again()?;
    let (restarted, _) = server.usage()?;
    let put = measure_existing_keys(&server, data, true, length)?;
    let get = measure_existing_keys(&server, data, false, length)?;
    server.cluster.stop_all()?;
    let cpu = |measured: &Measurement| measured.cpu.as_secs_f64() * 1e6 / measured.operations as f64;
    Ok(vec![
        Figure::new("puts/s", rate, Better::Higher),
        Figure::new("CPU µs/put", filled.cpu.as_secs_f64() * 1e6 / keys as f64, Better::Lower),
        Figure::new("bytes written/put", written / keys as f64, Better::Lower),
        Figure::new("resident MiB", filled.resident as f64 / MIB, Better::Lower),
        Figure::new("resident anonymous MiB", filled.resident_anonymous as f64 / MIB, Better::Lower),
        Figure::new("resident after restart MiB", restarted.resident as f64 / MIB, Better::Lower),
        Figure::new("CPU µs/put after restart", cpu(&put), Better::Lower),
        Figure::new("CPU µs/get after restart", cpu(&get), Better::Lower),
        Figure::new("resident in the end MiB", get.usage.resident as f64 / MIB, Better::Lower),
    ])
}

/// Measures puts or gets of random existing keys.
fn measure_existing_keys(
    server: &Subject,
    (keys, value_bytes): (u64, usize),
    puts: bool,
    length: Duration,
) -> io::Result<Measurement> {
    let mut driver = Driver::connect(&server.target(), PUTS.connections)?;
    let mut numbers = Rng::default();
    driver::closed_loop(&mut driver, PUTS.clients, Meter::new(server, length), &mut |body| {
        Request::for_key(numbers.below(keys), value_bytes, puts, body)
    })
}
