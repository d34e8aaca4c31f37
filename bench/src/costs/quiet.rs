//! The CPU time, wake-ups and memory of a member of three: idle without keys, and then with a small load.

use crate::driver::{self, Driver, Meter, Request, SETTLE};
use crate::process::{self, Setup, Threads};
use crate::report::{Better, Figure, Figures, MIB};
use crate::subject::Subject;
use seeded::Rng;
use std::time::{Duration, Instant};
use std::{io, thread};

const KEYS: u64 = 1000;
const VALUE_BYTES: usize = 1000;
/// The calls per second of the small load. One in [`CALLS_PER_PUT`] is a put, and the others are linearizable gets.
const RATE: u32 = 50;
const CALLS_PER_PUT: u32 = 5;

const IDLE: [&str; 4] = ["idle, millicores", "idle, wake-ups/s", "idle, resident MiB", "idle, anonymous MiB"];
const SMALL: [&str; 4] =
    ["small, millicores", "small, wake-ups/s", "small, resident MiB", "small, anonymous MiB"];

pub fn run(setup: &Setup, length: Duration) -> io::Result<Figures> {
    let subject = Subject::new(setup, crate::run::ready)?;
    thread::sleep(SETTLE);
    let idle = measure(&subject, IDLE, || {
        thread::sleep(length);
        Ok(())
    })?;

    // A thousand calls at once would leave buffers behind that a small member never has.
    let mut driver = Driver::connect(&subject.target(), 1)?;
    let mut keys = 0..KEYS;
    driver::complete(&mut driver, 10, KEYS, &mut |body| {
        Request::for_key(keys.next().expect("one call for each key"), VALUE_BYTES, true, body)
    })?;
    thread::sleep(SETTLE);
    let small = measure(&subject, SMALL, || make_calls(&mut driver, Meter::new(&subject, length)))?;

    Ok([idle, small].concat())
}

fn make_calls(driver: &mut Driver, meter: Meter) -> io::Result<()> {
    let mut numbers = Rng::default();
    let mut turns = (0..CALLS_PER_PUT).cycle();
    let measured = driver::open_loop(driver, RATE as usize, RATE, meter, &mut |body| {
        Request::for_key(numbers.below(KEYS), VALUE_BYTES, turns.next() == Some(0), body)
    })?;

    if measured.failures > 0 {
        return Err(io::Error::other(format!("{} calls failed", measured.failures)));
    }
    Ok(())
}

/// Returns the members' mean usage during `work`, and their mean memory after it.
fn measure(
    subject: &Subject,
    names: [&'static str; 4],
    work: impl FnOnce() -> io::Result<()>,
) -> io::Result<Figures> {
    let mut before: Vec<(u32, Duration, Threads)> = Vec::new();
    for member in &subject.cluster.members {
        let pid = member.pid()?;
        before.push((pid, process::cpu_time(pid)?, process::threads(pid)?));
    }

    let start = Instant::now();
    work()?;
    let seconds = start.elapsed().as_secs_f64();

    let mut figures = names.map(|name| Figure { name, value: 0.0, better: Better::Lower });
    for (pid, cpu, threads) in &before {
        let wake_ups: u64 =
            process::usage_between(threads, &process::threads(*pid)?).map(|thread| thread.wake_ups).sum();
        let usage = process::usage(*pid)?;
        let values = [
            (process::cpu_time(*pid)? - *cpu).as_secs_f64() * 1e3 / seconds,
            wake_ups as f64 / seconds,
            usage.resident as f64 / MIB,
            usage.resident_anonymous as f64 / MIB,
        ];
        for (figure, value) in figures.iter_mut().zip(values) {
            figure.value += value / before.len() as f64;
        }
    }
    Ok(figures.to_vec())
}
