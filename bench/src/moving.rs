//! `bench move`: a prefix moves from one cluster to another while it is written, and while each cluster has another tenant.
//!
//! Quorate moves it with `quorate move`, and Go etcd copies it with `etcdctl make-mirror`. Each tool lies beside its server.

use crate::driver::{self, Driver, Measurement, Meter, Request, WARM_UP};
use crate::options::number;
use crate::process::Setup;
use crate::report::{Better, Figure, Figures, MIB};
use crate::request::path;
use crate::subject::Subject;
use arguments::Arguments;
use kit::{Invocation, Process};
use prost::{Message, bytes::Bytes};
use proto::etcdserverpb as pb;
use seeded::Rng;
use std::fs::{self, File};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};
use std::{fmt, io, thread};

pub const OPTIONS: [&str; 5] = ["keys", "megabytes", "rate", "members", "pairs"];

const PREFIX: &str = "/tenants/moving/";
/// Puts per second of each cluster's other tenant.
const NEIGHBOUR_RATE: u32 = 100;
const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, Debug)]
pub struct Plan {
    keys: u64,
    bytes: u64,
    rate: u32,
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "a move of {} keys with {} MB, under {} writes a second",
            self.keys,
            self.bytes / 1_000_000,
            self.rate
        )
    }
}

/// What the tool has taken.
struct Cost {
    /// The time until the target has every key.
    copy: Duration,
    whole: Duration,
    peak_bytes: u64,
    output: String,
}

impl Plan {
    pub fn parse(given: &Arguments) -> Result<Plan, String> {
        Ok(Plan {
            keys: number(given, "keys", 100_000, 1000..=10_000_000)?,
            bytes: number(given, "megabytes", 1000, 1..=1000)? * 1_000_000,
            rate: number(given, "rate", 1000, 1..=100_000)? as u32,
        })
    }

    /// Returns the figures, and whether the other tenants had no failed call.
    pub fn run(self, setup: &Setup, is_ours: bool) -> io::Result<(Figures, bool)> {
        let other =
            Setup { directory: setup.directory.join("target"), port: setup.port + 10, ..setup.clone() };
        let (source, target) =
            (Subject::new(setup, crate::run::ready)?, Subject::new(&other, crate::run::ready)?);
        let mut random = Rng::default();
        let value = Bytes::from_iter((0..self.bytes / self.keys).map(|_| random.below(256) as u8));
        let mut numbers = 0..;
        driver::complete(&mut Driver::connect(&source.target(), 4)?, 200, self.keys, &mut |body| {
            put(key(numbers.next().unwrap_or_default()), &value, body)
        })?;

        let stop = AtomicBool::new(false);
        let write = |server: &Subject, rate, value: &Bytes, key: &dyn Fn(u64) -> Bytes| {
            let (mut driver, mut random) = (Driver::connect(&server.target(), 2)?, Rng::default());
            let mut next = |body: &mut Vec<u8>| put(key(random.below(self.keys)), value, body);
            driver::open_loop(&mut driver, 500, rate, Meter::until(server, &stop), &mut next)
        };
        let neighbour = |server| {
            write(server, NEIGHBOUR_RATE, &value.slice(..1), &|n| format!("/other/{}", n % 100).into())
        };
        let (cost, [writes, at_source, at_target]) = thread::scope(|scope| {
            let loads = [
                scope.spawn(|| write(&source, self.rate, &value, &key)),
                scope.spawn(|| neighbour(&source)),
                scope.spawn(|| neighbour(&target)),
            ];
            thread::sleep(2 * WARM_UP);
            let cost = self.transfer(setup, is_ours, &source, &target);
            stop.store(true, Relaxed);
            (cost, loads.map(|load| load.join().unwrap_or_else(|_| Err(io::Error::other("a load panicked")))))
        });

        let (cost, neighbours) = (cost?, [("source", at_source?), ("target", at_target?)]);
        let p99 = |load: &Measurement| load.latency.quantile_us(0.99) / 1e3;
        let figure = |name: &str, value| Figure::new(name, value, Better::Lower);
        let mut figures = vec![
            figure("until the target has all keys, s", cost.copy.as_secs_f64()),
            figure("until the switch, s", if is_ours { cost.whole.as_secs_f64() } else { f64::NAN }),
            figure("pause of the writes, ms", pause_ms(&cost.output).unwrap_or(f64::NAN)),
            figure("the tool's peak, MiB", cost.peak_bytes as f64 / MIB),
            figure("the prefix's writes: p99 ms", p99(&writes?)),
        ];
        for (name, load) in &neighbours {
            figures.push(figure(&format!("other tenant of the {name}: p99 ms"), p99(load)));
            figures.push(figure(&format!("other tenant of the {name}: failed calls"), load.failures as f64));
        }
        Ok((figures, neighbours.iter().all(|(_, load)| load.failures == 0)))
    }

    /// Runs the tool until it has ended, or, for `make-mirror`, until the target has all keys.
    fn transfer(self, setup: &Setup, is_ours: bool, source: &Subject, target: &Subject) -> io::Result<Cost> {
        let [from, to] = [source, target].map(|cluster| cluster.target().address);
        let (program, line) = match is_ours {
            true => ("quorate", format!("move {PREFIX} --yes --endpoints {from} --to {to}")),
            false => ("etcdctl", format!("make-mirror --prefix {PREFIX} --endpoints {from} {to}")),
        };
        let program = std::path::absolute(setup.binary.with_file_name(program))?;
        let log = setup.directory.join("move.log");
        let file = File::create(&log)?;

        let started = Instant::now();
        let mut tool: Process =
            Invocation::in_directory(program, &setup.directory, &line).spawn(file.try_clone()?, file)?;
        let (mut copy, mut peak_bytes) = (None, 0);
        while tool.exited().is_none() && (is_ours || copy.is_none()) {
            peak_bytes = kit::usage::resident_peak(tool.id()).unwrap_or(peak_bytes);
            if copy.is_none() && has_key(target, key(self.keys - 1))? {
                copy = Some(started.elapsed());
            }
            thread::sleep(POLL_INTERVAL);
        }

        let (whole, output) = (started.elapsed(), fs::read_to_string(log)?);
        if tool.exited().is_some_and(|status| !status.success()) {
            return Err(io::Error::other(output));
        }
        Ok(Cost { copy: copy.unwrap_or(whole), whole, peak_bytes, output })
    }
}

/// Both tools copy in the order of these keys.
fn key(number: u64) -> Bytes {
    format!("{PREFIX}folder-{:05}/object-{number:08}", number / 100).into()
}

fn put(key: Bytes, value: &Bytes, body: &mut Vec<u8>) -> Request {
    body.extend(pb::PutRequest { key, value: value.clone(), ..Default::default() }.encode_to_vec());
    Request { path: path::PUT, response_bytes_min: 1 }
}

/// The range reaches beyond the prefix, so that the target answers before the switch.
fn has_key(server: &Subject, key: Bytes) -> io::Result<bool> {
    let request = pb::RangeRequest { key, range_end: "/u".into(), count_only: true, ..Default::default() };
    let mut driver = Driver::connect(&server.target(), 1)?;
    driver.connections[0].call_with_response(path::RANGE, &request.encode_to_vec(), 0);
    let mut response = None;
    while response.is_none() {
        driver.turn(driver::STALL_TIMEOUT, &mut |_, message| {
            response = Some(pb::RangeResponse::decode(message))
        })?;
        if driver.done.iter().any(|(_, done)| done.bytes == 0) {
            return Err(io::Error::other("a read of the target failed"));
        }
    }
    Ok(response.transpose()?.is_some_and(|response| response.count > 0))
}

/// The tool measures from before its fence until after the target has begun to serve.
fn pause_ms(output: &str) -> Option<f64> {
    let (_, rest) = output.split_once("Writes paused for ")?;
    rest.split_once(" ms")?.0.parse().ok()
}
