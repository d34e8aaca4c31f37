//! Measures what a single member asks of its volume: at a start, under a light load, and in space.

use super::calls::{self, Call};
use super::site::Site;
use super::table::{Figure, Limit};
use crate::request::{self, VALUE_BYTES, path};
use hosts::{FileSystem, Volume};
use kit::{Member, wait};
use prost::Message;
use proto::etcdserverpb::{self as pb, request_op};
use std::{io, thread, time::Duration};

const WEAR_WINDOW: Duration = Duration::from_secs(20);
/// A member's work after a start is over when it has not written to its volume for this long.
const QUIET: Duration = Duration::from_secs(2);
const RESTARTS: usize = 6;

pub fn first_start(site: &Site) -> io::Result<Vec<Figure>> {
    time_start(site, "first start, s", site.member(FileSystem::Ext4)?)
}

pub fn cold_start(site: &Site) -> io::Result<Vec<Figure>> {
    time_start(site, "cold start, s", site.aged_member(site.server)?)
}

fn time_start(site: &Site, name: &str, (volume, mut member): (Volume, Member)) -> io::Result<Vec<Figure>> {
    site.wait_for_others();
    volume.set_caps(site.host.caps);
    Ok(vec![Figure::new(name, calls::start(&mut member)?)])
}

/// Starts a member, waits for the work that follows only a start, such as zeroing a segment, and then sets the caps.
pub fn settle(site: &Site, volume: &Volume, member: &mut Member) -> io::Result<()> {
    calls::start(member)?;
    wait::until(|| {
        let before = volume.counters().written_bytes;
        thread::sleep(QUIET);
        (volume.counters().written_bytes == before)
            .then_some(())
            .ok_or("an idle member keeps writing to its volume")
    })?;
    volume.set_caps(site.host.caps);
    Ok(())
}

pub fn wear(site: &Site) -> io::Result<Vec<Figure>> {
    let (volume, mut member) = site.member(FileSystem::Ext4)?;
    settle(site, &volume, &mut member)?;
    site.wait_for_others();
    let mut figures = Vec::new();
    for (load, rate, call) in
        [("10 puts/s", 10, calls::put as fn(u64) -> Call), ("10 puts/s and expiring leases", 12, with_leases)]
    {
        let before = volume.counters();
        if calls::open_loop(&member, rate, |time| time >= WEAR_WINDOW, call)?.contains(&f64::INFINITY) {
            return Err(io::Error::other("a call failed"));
        }
        let after = volume.counters();
        let bytes = after.read_bytes + after.written_bytes - before.read_bytes - before.written_bytes;
        for (unit, total) in [("operations", after.operations - before.operations), ("kB", bytes / 1000)] {
            let rate = total as f64 / WEAR_WINDOW.as_secs_f64();
            figures.push(Figure::new(format!("device {unit}/s at {load}"), rate).with_limit(Limit::HalfOfGo));
        }
    }
    Ok(figures)
}

/// Every sixth call grants a lease of three seconds. The puts use the lease before it, whose grant is complete.
fn with_leases(number: u64) -> Call {
    let lease = (number / 6).cast_signed();
    if number.is_multiple_of(6) {
        return (path::LEASE_GRANT, pb::LeaseGrantRequest { ttl: 3, id: lease + 1 }.encode_to_vec());
    }
    (path::PUT, pb::PutRequest { lease, ..put(number, VALUE_BYTES) }.encode_to_vec())
}

fn put(number: u64, bytes: usize) -> pb::PutRequest {
    pb::PutRequest {
        key: request::key(number).to_vec().into(),
        value: vec![b'v'; bytes].into(),
        ..Default::default()
    }
}

/// The volumes have no caps, because only space is measured.
pub fn log_space(site: &Site) -> io::Result<Vec<Figure>> {
    Ok(vec![
        Figure::new("log directory on XFS after 150 MB, MB", occupied(site, FileSystem::Xfs, 150, 0)?),
        Figure::new(
            "log directory after quick restarts, MB",
            occupied(site, FileSystem::Ext4, 40, RESTARTS)?,
        ),
    ])
}

/// Writes `megabytes` to the log after each start, and returns the megabytes that its directory takes at the end.
fn occupied(site: &Site, file_system: FileSystem, megabytes: u64, restarts: usize) -> io::Result<f64> {
    site.wait_for_others();
    // One server at a time leaves a core to the other scenarios.
    let _turn = site.stage.take_turn();
    let (_volume, mut member) = site.member(file_system)?;
    if restarts > 0 {
        member.flags.extend(["--snapshot-count=10", "--max-wals=2"].map(String::from));
    }
    // The branch that is not taken fills the log, and keeps the database small.
    let [success, failure] = [VALUE_BYTES, 1_000_000]
        .map(|bytes| vec![pb::RequestOp { request: Some(request_op::Request::RequestPut(put(0, bytes))) }]);
    let txn = pb::TxnRequest { success, failure, ..Default::default() }.encode_to_vec();
    for _ in 0..=restarts {
        member.kill();
        calls::start(&mut member)?;
        calls::complete(&member, 1, megabytes, |_| (path::TXN, txn.clone()))?;
    }
    thread::sleep(QUIET);
    Ok(hosts::occupied_bytes(&member.data.join("member/wal"))? as f64 / 1e6)
}
