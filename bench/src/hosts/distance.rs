//! Measures the calls that a follower forwards to a distant leader.

use super::calls::{self, Call};
use super::site::Site;
use super::table::{Figure, Limit, quantile};
use crate::request::{self, path};
use crate::response;
use prost::Message;
use proto::etcdserverpb as pb;
use std::collections::VecDeque;
use std::io;
use std::time::{Duration, Instant};

const WINDOW: Duration = Duration::from_secs(12);
const LEASES: u64 = 5000;
const TTL_SECONDS: u64 = 15;
/// Two lifetimes, and time to revoke all leases at etcd's 1,000 a second.
const RENEWING: Duration = Duration::from_secs(2 * TTL_SECONDS + 5);

pub fn forwarded_calls(site: &Site) -> io::Result<Vec<Figure>> {
    let (_links, mut cluster) = site.cluster(&[])?;
    cluster.found()?;
    site.wait_for_others();
    let index = (cluster.leader()? + 1) % 3;
    let follower = &cluster.members[index];
    calls::complete(follower, 1, 1, |_| (path::LEASE_GRANT, request::lease_grant(1)))?;
    let mut figures = Vec::new();
    for (name, call) in
        [("put", calls::put as fn(u64) -> Call), ("linearizable get", get), ("time to live", time_to_live)]
    {
        let latencies = calls::open_loop(follower, site.host.rate(), |time| time >= WINDOW, call)?;
        figures.push(Figure::new(format!("{name} through a follower, p90 ms"), quantile(&latencies, 0.9)));
    }
    Ok(figures)
}

fn get(number: u64) -> Call {
    let mut body = Vec::new();
    request::get(number, false, &mut body);
    (path::RANGE, body)
}

fn time_to_live(_: u64) -> Call {
    (path::LEASE_TIME_TO_LIVE, pb::LeaseTimeToLiveRequest { id: 1, keys: false }.encode_to_vec())
}

/// Renews each lease a third of its TTL after the last response, on one stream, as etcd's client does.
pub fn lost_leases(site: &Site) -> io::Result<Vec<Figure>> {
    let (_links, mut cluster) = site.cluster(&[])?;
    cluster.found()?;
    site.wait_for_others();
    let index = (cluster.leader()? + 1) % 3;
    let follower = &cluster.members[index];
    calls::complete(follower, 1000, LEASES, |number| {
        let grant = pb::LeaseGrantRequest { ttl: TTL_SECONDS.cast_signed(), id: number.cast_signed() + 1 };
        (path::LEASE_GRANT, grant.encode_to_vec())
    })?;
    let mut driver = calls::connect(follower)?;
    let begun = Instant::now();
    let stream = driver.connections[0].open(path::LEASE_KEEP_ALIVE, 0);
    let mut due: VecDeque<_> = (1..=LEASES).map(|id| (begun, id)).collect();
    while begun.elapsed() < RENEWING {
        let now = Instant::now();
        for (_, id) in due.drain(..due.partition_point(|(time, _)| *time <= now)) {
            driver.connections[0].send(stream, &request::lease_keep_alive(id.cast_signed()));
        }
        driver.turn(Duration::from_millis(50), &mut |_, message| {
            let [id, ttl] = [2, 3].map(|number| response::field(message, &[number]).integer);
            if ttl > 0 {
                due.push_back((Instant::now() + Duration::from_secs(TTL_SECONDS) / 3, id));
            }
        })?;
        if !driver.done.is_empty() {
            return Err(io::Error::other("the follower has ended the stream of renewals"));
        }
    }
    let listed = hosts::gateway::call(&mut follower.endpoint()?.connect()?, "lease/leases", "{}")?;
    let lost = LEASES - listed["leases"].as_array().map_or(0, Vec::len) as u64;
    Ok(vec![
        Figure::new(format!("leases lost of {LEASES} on one stream"), lost as f64).with_limit(Limit::Zero),
    ])
}
