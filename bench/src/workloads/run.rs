//! Runs one workload on a single member, and measures what it costs.

use super::{
    reads,
    shape::{Compaction, Shape},
    writes::Writes,
};
use crate::{
    client::Client,
    process::{self, Setup},
    request::{self, path},
    run::ready,
    subject::Subject,
};
use kit::usage;
use std::{io, ops::Range, thread, time::Duration};

/// The kernel keeps no peak of anonymous memory, so it is sampled at this interval.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(5);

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

/// Returns the largest size of the file.
fn write(client: &mut Client, shape: &Shape, writes: &mut Writes, rounds: Range<u64>) -> io::Result<i64> {
    let mut file = 0;
    for round in rounds {
        let start = client.revision()?;
        client.complete(writes.leases(round))?;
        client.complete(writes.round(round))?;

        let revision = match shape.compaction {
            Compaction::Trailing => start,
            Compaction::AtHead => client.revision()?,
            Compaction::AtEnd if round + 1 == shape.rounds => client.revision()?,
            Compaction::AtEnd | Compaction::Never => continue,
        };
        let mut compaction = Vec::new();
        request::compact(revision, &mut compaction);
        client.ask(path::COMPACT, &compaction)?;
        file = file.max(client.status()?.db_size);
    }
    Ok(file)
}

pub fn measure(setup: &Setup, go: &Setup, shape: &Shape) -> io::Result<Costs> {
    let mut writes = Writes::new(shape);
    let mut subject = Subject::new(if shape.go_rounds > 0 { go } else { setup }, ready)?;
    if shape.go_rounds > 0 {
        write(&mut Client::connect(&subject)?, shape, &mut writes, 0..shape.go_rounds)?;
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
    let file = write(&mut client, shape, &mut writes, shape.go_rounds..shape.rounds)?;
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
        reads::run(read, &mut client, shape)?;
        costs.reads_ms.push(cpu_ms()? - before);
    }

    client.ask(path::DEFRAGMENT, &[])?;
    costs.defragmented = client.status()?.db_size as f64;
    Ok(costs)
}
