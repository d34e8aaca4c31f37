//! The time, CPU time and memory from the start of a single member on its data until its first linearizable read.

use crate::driver::{self, Driver, Request};
use crate::process::{self, Setup};
use crate::report::{Better, Figure, Figures, MIB};
use crate::request::{self, VALUE_BYTES, path};
use crate::run::{READY_TIMEOUT, ready};
use crate::subject::Subject;
use prost::{Message, bytes::Bytes};
use proto::etcdserverpb::{self as pb, request_op};
use std::{io, time::Instant};

/// The puts in one transaction of the filling. With single puts, Go etcd's filling would take most of the run.
const PUTS_PER_TXN: u64 = 10;
/// The transactions in flight during the filling.
const CLIENTS: usize = 200;

pub fn run(setup: &Setup, keys: u64) -> io::Result<Figures> {
    let mut subject = Subject::new(&Setup { members: 1, ..setup.clone() }, ready)?;
    let target = subject.target();

    let mut puts = (0..keys).map(put);
    driver::complete(&mut Driver::connect(&target, 1)?, CLIENTS, keys.div_ceil(PUTS_PER_TXN), &mut |body| {
        let success = puts.by_ref().take(PUTS_PER_TXN as usize).collect();
        *body = pb::TxnRequest { success, ..Default::default() }.encode_to_vec();
        Request { path: path::TXN, response_bytes_min: 1 }
    })?;

    let member = &mut subject.cluster.members[0];
    member.stop()?;
    let start = Instant::now();
    member.start()?;
    driver::wait_for_read(member, &target, READY_TIMEOUT)?;

    let time = start.elapsed();
    let usage = process::usage(member.pid()?)?;
    let figures = [
        ("until it serves, s", time.as_secs_f64()),
        ("CPU s", usage.cpu.as_secs_f64()),
        ("resident MiB", usage.resident as f64 / MIB),
        ("anonymous MiB", usage.resident_anonymous as f64 / MIB),
    ];
    Ok(figures.map(|(name, value)| Figure { name, value, better: Better::Lower }).to_vec())
}

fn put(number: u64) -> pb::RequestOp {
    let key = Bytes::copy_from_slice(&request::key(number));
    let put = pb::PutRequest { key, value: Bytes::from_static(&[b'v'; VALUE_BYTES]), ..Default::default() };
    pb::RequestOp { request: Some(request_op::Request::RequestPut(put)) }
}
