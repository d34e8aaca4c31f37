//! The calls of the scenarios: in bulk, or at a low rate that leaves the CPU to the other scenarios.

use crate::driver::{self, Driver, Request};
use crate::process::Target;
use crate::request::{self, path};
use kit::{Member, wait};
use seeded::Rng;
use std::time::{Duration, Instant};
use std::{io, thread};

/// A poll's timeout is rounded up to this, so the rest of a wait is a sleep.
const POLL_STEP: Duration = Duration::from_millis(1);

/// A method's index, and the message.
pub type Call = (usize, Vec<u8>);

pub fn connect(member: &Member) -> io::Result<Driver> {
    let address = member.client_url().trim_start_matches("http://").parse().map_err(io::Error::other)?;
    let mut driver = Driver::connect(&Target { address, connector: None, token: None }, 1)?;
    driver.stall_timeout = wait::PATIENCE;
    Ok(driver)
}

pub fn put(number: u64) -> Call {
    let mut body = Vec::new();
    request::put(number, &mut body);
    (path::PUT, body)
}

/// Makes the calls numbered `0..count`, with up to `clients` in flight.
pub fn complete(member: &Member, clients: usize, count: u64, call: impl Fn(u64) -> Call) -> io::Result<()> {
    let mut calls = (0..count).map(call);
    driver::complete(&mut connect(member)?, clients, count, &mut |body| {
        let (path, message) = calls.next().expect("one for each call");
        *body = message;
        Request { path, response_bytes_min: 1 }
    })
}

/// Starts a member, and returns the seconds until it has acknowledged a put.
pub fn start(member: &mut Member) -> io::Result<f64> {
    let begun = Instant::now();
    member.start()?;
    member.wait_for(|member| complete(member, 1, 1, put))?;
    Ok(begun.elapsed().as_secs_f64())
}

/// Makes `rate` calls a second until `is_over`, which gets the time since the start. Returns the milliseconds from each
/// call's scheduled time to its response; a call that failed has taken forever.
pub fn open_loop(
    member: &Member,
    rate: u32,
    is_over: impl Fn(Duration) -> bool,
    call: impl Fn(u64) -> Call,
) -> io::Result<Vec<f64>> {
    let mut driver = connect(member)?;
    let mut rng = Rng::new(1);
    let mut scheduled = Vec::new();
    let mut latencies = Vec::new();
    let begun = Instant::now();
    let mut next = Some(begun);
    while next.is_some() || latencies.len() < scheduled.len() {
        let left = next.map_or(driver::STALL_TIMEOUT, |due| due.saturating_duration_since(Instant::now()));
        if let Some(due) = next
            && left <= POLL_STEP
        {
            thread::sleep(left);
            let (path, body) = call(scheduled.len() as u64);
            driver.connections[0].call(path, &body, scheduled.len() as u32);
            scheduled.push(due);
            // A random place in its slot keeps a call from always meeting, or always missing, a periodic commit.
            let offset = Duration::from_millis(scheduled.len() as u64 * 1000 + rng.below(1000)) / rate;
            next = (!is_over(offset)).then_some(begun + offset);
        }
        let now = driver.turn(left.saturating_sub(POLL_STEP), &mut |_, _| {})?;
        for (_, done) in &driver.done {
            let waited = now - scheduled[done.tag as usize];
            latencies.push(if done.ok { waited.as_secs_f64() * 1e3 } else { f64::INFINITY });
        }
    }
    Ok(latencies)
}
