//! The streaming loads. In `lease`, each client has its own keep-alive stream. In `watch`, each connection has one
//! stream, and the watchers are spread evenly over the streams.

use crate::driver::{self, Driver, Measurement, Meter, Request};
use crate::request::{self, path};
use crate::subject::Subject;
use prost::Message;
use proto::etcdserverpb::LeaseKeepAliveResponse;
use std::io;
use std::time::{Duration, Instant};

/// Puts per round of the watch load. A round ends when every watcher has received every event. For a fair comparison, a
/// round must cause fewer than 128 responses per stream (puts times watchers). Go etcd queues only that many, and sends
/// the excess every 100 ms.
const PUTS_PER_ROUND: u64 = 5;
/// The longest that one call of [`Driver::turn`] waits for network events.
const TURN: Duration = Duration::from_secs(1);
/// Calls in flight while the leases are granted.
const GRANT_CLIENTS: usize = 100;

/// Each client renews its own lease on its own stream, one request in flight.
pub fn lease(
    server: &Subject,
    connections: usize,
    clients: usize,
    length: Duration,
) -> io::Result<Measurement> {
    let mut driver = Driver::connect(&server.target(), connections)?;
    let mut granted = 0;
    driver::complete(&mut driver, GRANT_CLIENTS, clients as u64, &mut |body| {
        granted += 1;
        body.extend_from_slice(&request::lease_grant(granted));
        Request { path: path::LEASE_GRANT, response_bytes_min: 1 }
    })?;
    let mut meter = Meter::new(server, length);
    let mut streams = Vec::with_capacity(clients);
    for client in 0..clients {
        let connection = &mut driver.connections[client % connections];
        let stream = connection.open(path::LEASE_KEEP_ALIVE, u32::try_from(client).expect("few clients"));
        let renewal = request::lease_keep_alive(client as i64 + 1);
        connection.send(stream, &renewal);
        streams.push((stream, renewal, Instant::now()));
    }
    let mut answered = Vec::new();
    loop {
        let now = driver.turn(TURN, &mut |client, body| {
            let renewed = LeaseKeepAliveResponse::decode(body).is_ok_and(|response| response.ttl > 0);
            answered.push((client as usize, renewed));
        })?;
        if !driver.done.is_empty() {
            return Err(io::Error::other("the server ended a keep-alive stream"));
        }
        for (client, renewed) in answered.drain(..) {
            let (stream, renewal, started) = &mut streams[client];
            meter.record(now - *started, 1, renewed);
            *started = now;
            driver.connections[client % connections].send(*stream, renewal);
        }
        if let Some(measured) = meter.tick(now)? {
            return Ok(measured);
        }
    }
}

/// Runs the `watch` load: all watchers watch one key, and a separate connection puts that key in rounds of
/// [`PUTS_PER_ROUND`] puts.
pub fn watch(
    server: &Subject,
    connections: usize,
    watchers: usize,
    length: Duration,
) -> io::Result<Measurement> {
    let mut driver = Driver::connect(&server.target(), connections + 1)?;
    let create = request::watch(0);
    let streams: Vec<u32> =
        driver.connections[..connections].iter_mut().map(|c| c.open(path::WATCH, u32::MAX)).collect();
    for watcher in 0..watchers {
        let connection = watcher % connections;
        driver.connections[connection].send(streams[connection], &create);
    }
    let mut created = 0;
    while created < watchers {
        driver.turn(TURN, &mut |_, body| created += usize::from(request::watch_response(body).0))?;
    }
    let mut meter = Meter::new(server, length);
    let mut put = Vec::new();
    request::put(0, &mut put);
    loop {
        for tag in 0..PUTS_PER_ROUND {
            driver.connections[connections].call(path::PUT, &put, u32::try_from(tag).expect("few puts"));
        }
        let started = Instant::now();
        let mut puts = 0;
        let mut delivered = 0;
        while puts < PUTS_PER_ROUND || delivered < PUTS_PER_ROUND * watchers as u64 {
            let mut events = 0;
            let now = driver.turn(TURN, &mut |_, body| events += request::watch_response(body).1)?;
            if driver.done.iter().any(|(connection, done)| *connection != connections || !done.ok) {
                return Err(io::Error::other("a put failed or a watch stream ended"));
            }
            puts += driver.done.len() as u64;
            delivered += events;
            meter.record(now - started, events, true);
            if let Some(measured) = meter.tick(now)? {
                return Ok(measured);
            }
        }
        if delivered > PUTS_PER_ROUND * watchers as u64 {
            return Err(io::Error::other("a watcher got an event twice"));
        }
    }
}
