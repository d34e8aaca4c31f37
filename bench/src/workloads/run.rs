//! Runs one workload on a single member, and measures what it costs.

use super::{
    shape::{Compaction, Shape},
    writes::Writes,
};
use crate::{
    driver::{self, Driver, Request, STALL_TIMEOUT},
    process::{self, Setup},
    request::{self, path},
    run::ready,
    subject::Subject,
};
use kit::usage;
use prost::Message;
use proto::etcdserverpb as pb;
use std::{io, ops::Range, thread, time::Duration};

const CALLS_IN_FLIGHT: usize = 16;
/// The kernel keeps no peak of anonymous memory, so it is sampled at this interval.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(5);

/// A method from [`path`], and its request.
pub type Call = (usize, Vec<u8>);

/// Sizes are in bytes.
#[derive(Debug, Default)]
pub struct Costs {
    pub in_use: f64,
    /// The largest size after any round, since the quota applies at all times.
    pub file: f64,
    pub defragmented: f64,
    pub written: f64,
    /// The peak of anonymous memory. Go's mapped file does not count.
    pub memory: f64,
    pub writes_ms: f64,
    pub reads_ms: Vec<f64>,
}

pub struct Client(Driver);

impl Client {
    fn connect(subject: &Subject) -> io::Result<Client> {
        Driver::connect(&subject.target(), 1).map(Client)
    }

    /// Makes calls that must all succeed.
    pub fn complete(&mut self, calls: Vec<Call>) -> io::Result<()> {
        let mut calls = calls.into_iter();
        driver::complete(&mut self.0, CALLS_IN_FLIGHT, calls.len() as u64, &mut |body| {
            let (path, request) = calls.next().expect("as many as were counted");
            *body = request;
            Request { path, response_bytes_min: 1 }
        })
    }

    pub fn ask(&mut self, path: usize, request: &[u8]) -> io::Result<Vec<u8>> {
        let mut response = None;
        self.0.connections[0].call_with_response(path, request, 0);
        loop {
            self.0.turn(STALL_TIMEOUT, &mut |_, message| response = Some(message.to_vec()))?;
            if !self.0.done.is_empty() {
                return response.ok_or_else(|| io::Error::other(format!("{} failed", request::PATHS[path])));
            }
        }
    }

    fn status(&mut self) -> io::Result<pb::StatusResponse> {
        Ok(pb::StatusResponse::decode(&self.ask(path::STATUS, &[])?[..])?)
    }

    fn revision(&mut self) -> io::Result<u64> {
        Ok(self.status()?.header.unwrap_or_default().revision.cast_unsigned())
    }

    /// Waits until the sizes are current. Go counts freed pages only some commits later, and Quorate commits once a second.
    fn settle(&mut self) -> io::Result<()> {
        let mut put = Vec::new();
        request::put(0, &mut put);
        for _ in 0..6 {
            self.ask(path::PUT, &put)?;
            thread::sleep(Duration::from_millis(200));
        }
        Ok(())
    }

    /// Returns the largest size of the file.
    fn write(&mut self, shape: &Shape, writes: &mut Writes, rounds: Range<u64>) -> io::Result<i64> {
        let mut file = 0;
        for round in rounds {
            let start = self.revision()?;
            self.complete(writes.leases(round))?;
            self.complete(writes.round(round))?;

            let revision = match shape.compaction {
                Compaction::Trailing => start,
                Compaction::AtHead => self.revision()?,
                Compaction::AtEnd if round + 1 == shape.rounds => self.revision()?,
                Compaction::AtEnd | Compaction::Never => continue,
            };
            let mut compaction = Vec::new();
            request::compact(revision, &mut compaction);
            self.ask(path::COMPACT, &compaction)?;
            file = file.max(self.status()?.db_size);
        }
        Ok(file)
    }
}

pub fn measure(setup: &Setup, go: &Setup, shape: &Shape) -> io::Result<Costs> {
    let mut writes = Writes::new(shape);
    let mut subject = Subject::new(if shape.go_rounds > 0 { go } else { setup }, ready)?;
    if shape.go_rounds > 0 {
        Client::connect(&subject)?.write(shape, &mut writes, 0..shape.go_rounds)?;
        let member = &mut subject.cluster.members[0];
        member.stop()?;
        member.program.clone_from(&setup.binary);
        subject.start_again()?;
    }

    let pid = subject.pid()?;
    let client = Client::connect(&subject)?;
    thread::scope(|scope| {
        let work = scope.spawn(|| work(client, pid, shape, writes));
        let mut memory = 0;
        while !work.is_finished() {
            memory = memory.max(usage::resident_anonymous(pid)?);
            thread::sleep(SAMPLE_INTERVAL);
        }
        Ok(Costs { memory: memory as f64, ..work.join().expect("the workload does not panic")? })
    })
}

fn work(mut client: Client, pid: u32, shape: &Shape, mut writes: Writes) -> io::Result<Costs> {
    let cpu_ms = || process::cpu_time(pid).map(|time| time.as_secs_f64() * 1000.0);
    let cpu_before = cpu_ms()?;
    let written_before = usage::written(pid)?;
    let file = client.write(shape, &mut writes, shape.go_rounds..shape.rounds)?;
    client.settle()?;

    let status = client.status()?;
    let mut costs = Costs {
        in_use: status.db_size_in_use as f64,
        file: file.max(status.db_size) as f64,
        written: (usage::written(pid)? - written_before) as f64,
        writes_ms: cpu_ms()? - cpu_before,
        ..Costs::default()
    };

    for read in shape.reads {
        let before = cpu_ms()?;
        read.run(&mut client, shape)?;
        costs.reads_ms.push(cpu_ms()? - before);
    }

    client.ask(path::DEFRAGMENT, &[])?;
    costs.defragmented = client.status()?.db_size as f64;
    Ok(costs)
}
