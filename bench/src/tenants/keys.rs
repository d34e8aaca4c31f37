//! Three tenants write keys without end, beside the ordinary ones.
//!
//! The run has three phases of equal rates for the ordinary tenants: alone, beside the runaways, and beside them during
//! a rolling restart. In the last one, each runaway also begins on a second prefix, so that it reaches a limit while the
//! members restart. Go etcd stores the rule as a plain key, so only its quota stops the runaways.

use super::ordinary::{self, Load, TENANT_RATE, put};
use crate::{
    driver::{self, Driver, STALL_TIMEOUT},
    histogram::Histogram,
    process::{Setup, Target},
    report::{Better, Figure, Figures},
    request::path,
    subject::Subject,
};
use messages::limits::REVISION_BYTES;
use prost::Message;
use proto::etcdserverpb::{self as pb, request_op};
use slab::Slab;
use std::{
    io, thread,
    time::{Duration, Instant},
};

/// The quota is this many limits: enough for what the limits allow, and soon too little without them.
const QUOTA_IN_LIMITS: u64 = 12;
/// The load goes on for this long after a restarted member serves, before the next member stops.
const AFTER_RESTART: Duration = Duration::from_secs(2);

/// A tenant that writes about 3 MB a second without end.
struct Runaway {
    calls_per_second: u64,
    puts_per_call: u64,
    value_bytes: usize,
    overwrites: bool,
    /// The names of its figures: the share of its limit that it has stored, in the second phase and in the third.
    figures: [&'static str; 2],
}

const RUNAWAYS: [Runaway; 3] = [
    Runaway {
        calls_per_second: 1500,
        puts_per_call: 1,
        value_bytes: 2000,
        overwrites: false,
        figures: ["new keys, times the limit", "new keys, begun during restarts"],
    },
    Runaway {
        calls_per_second: 300,
        puts_per_call: 1,
        value_bytes: 10_000,
        overwrites: true,
        figures: ["one key, times the limit", "one key, begun during restarts"],
    },
    Runaway {
        calls_per_second: 6,
        puts_per_call: 100,
        value_bytes: 5000,
        overwrites: false,
        figures: ["transactions, times the limit", "transactions, begun during restarts"],
    },
];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Quiet,
    Runaways,
    Restarts,
}

enum Sent {
    Ordinary { due: Instant },
    Runaway { index: usize, prefix: usize, bytes: u64 },
}

#[derive(Default)]
struct Tally {
    /// The latencies and the failed calls of the ordinary tenants, in each [`Phase`].
    latencies: [Histogram; 3],
    failures: [u64; 3],
    /// The acknowledged bytes under each runaway's two prefixes, counted as a limit counts them.
    stored: [[u64; 2]; RUNAWAYS.len()],
    /// The number of the last call of any runaway, which makes its keys unique.
    runaway_calls: u64,
}

impl Runaway {
    /// Returns the method and the request of a call, and the bytes that it stores.
    fn call(&self, folder: &str, number: u64) -> (usize, Vec<u8>, u64) {
        let number = if self.overwrites { 0 } else { number };
        let puts =
            (0..self.puts_per_call).map(|n| put(format!("/tenants/{folder}/{number}-{n}"), self.value_bytes));
        let puts: Vec<pb::PutRequest> = puts.collect();
        let bytes = puts.iter().map(|put| REVISION_BYTES + (put.key.len() + put.value.len()) as u64).sum();
        if let [put] = &puts[..] {
            return (path::PUT, put.encode_to_vec(), bytes);
        }

        let success =
            puts.into_iter().map(|put| pb::RequestOp { request: Some(request_op::Request::RequestPut(put)) });
        (
            path::TXN,
            pb::TxnRequest { success: success.collect(), ..Default::default() }.encode_to_vec(),
            bytes,
        )
    }
}

/// Returns the figures, and whether the limits have held and spared the ordinary tenants.
pub fn run(load: Load, setup: &Setup) -> io::Result<(Figures, bool)> {
    let quota = format!("--quota-backend-bytes={}", QUOTA_IN_LIMITS * load.limit_bytes);
    let setup = Setup { flags: [&[quota], &setup.flags[..]].concat(), ..setup.clone() };
    let mut subject =
        Subject::new(&setup, |member, target| driver::wait_for_read(member, target, STALL_TIMEOUT))?;
    load.set_limits(&subject)?;

    let targets = subject.targets().to_vec();
    let mut tally = Tally::default();
    for phase in [Phase::Quiet, Phase::Runaways] {
        run_phase(load, &targets, phase, &mut tally, |elapsed| elapsed >= load.length)?;
    }

    for (index, member) in subject.cluster.members.iter_mut().enumerate() {
        let mut others = targets.clone();
        let own = others.remove(index);
        thread::scope(|scope| {
            let restart = scope.spawn(|| {
                // The clients connect to the other members first.
                thread::sleep(driver::WARM_UP);
                member.stop()?;
                member.start()?;
                driver::wait_for_read(member, &own, STALL_TIMEOUT)
            });
            run_phase(load, &others, Phase::Restarts, &mut tally, |_| restart.is_finished())?;
            restart.join().map_err(|_| io::Error::other("a restart has panicked"))?
        })?;
        run_phase(load, &targets, Phase::Restarts, &mut tally, |elapsed| elapsed >= AFTER_RESTART)?;
    }
    Ok(judge(load, &tally))
}

/// Makes calls on a fixed schedule until `is_over`, and waits for their responses. Each ordinary tenant has one
/// connection. Each runaway has one to every member, which is the hardest case for a limit.
fn run_phase(
    load: Load,
    targets: &[Target],
    phase: Phase,
    tally: &mut Tally,
    is_over: impl Fn(Duration) -> bool,
) -> io::Result<()> {
    let ordinary = load.tenants - RUNAWAYS.len() as u64;
    let mut driver = Driver::connect_each(
        targets.iter().cycle().take(ordinary as usize + RUNAWAYS.len() * targets.len()),
    )?;
    let mut in_flight = Slab::new();
    let (mut made, mut runaway_made) = (0, [0; RUNAWAYS.len()]);
    let start = driver.start_ticks()?;
    let mut is_sending = true;

    while is_sending || !in_flight.is_empty() {
        let elapsed = start.elapsed();
        is_sending &= !is_over(elapsed);
        let due_calls = |rate: u64| if is_sending { rate * elapsed.as_millis() as u64 / 1000 } else { 0 };

        while made < due_calls(ordinary * TENANT_RATE) {
            let (path, request) = ordinary::call(made % ordinary, made / ordinary);
            let due = start + Duration::from_millis((made + 1) * 1000 / (ordinary * TENANT_RATE));
            driver.connections[(made % ordinary) as usize].call(
                path,
                &request,
                in_flight.insert(Sent::Ordinary { due }) as u32,
            );
            made += 1;
        }
        for (index, runaway) in RUNAWAYS.iter().enumerate().filter(|_| phase != Phase::Quiet) {
            let prefixes = if phase == Phase::Restarts { 2 } else { 1 };
            while runaway_made[index] < due_calls(runaway.calls_per_second * prefixes) {
                let prefix = (runaway_made[index] % prefixes) as usize;
                let member = (runaway_made[index] / prefixes) as usize % targets.len();
                tally.runaway_calls += 1;
                let (path, request, bytes) =
                    runaway.call(&format!("runaway-{index}-{prefix}"), tally.runaway_calls);
                let tag = in_flight.insert(Sent::Runaway { index, prefix, bytes }) as u32;
                driver.connections[ordinary as usize + index * targets.len() + member]
                    .call(path, &request, tag);
                runaway_made[index] += 1;
            }
        }

        let now = driver.turn(STALL_TIMEOUT, &mut |_, _| {})?;
        for (_, done) in &driver.done {
            match in_flight.remove(done.tag as usize) {
                Sent::Ordinary { due } if done.ok => tally.latencies[phase as usize].record(now - due, 1),
                Sent::Ordinary { .. } => tally.failures[phase as usize] += 1,
                Sent::Runaway { index, prefix, bytes } => {
                    tally.stored[index][prefix] += u64::from(done.ok) * bytes
                }
            }
        }
    }
    Ok(())
}

fn judge(load: Load, tally: &Tally) -> (Figures, bool) {
    let p99_ms = tally.latencies.each_ref().map(|latencies| latencies.quantile_us(0.99) / 1e3);
    let failures: u64 = tally.failures.iter().sum();
    let mut figures = vec![
        Figure::new("p99 of the others alone, ms", p99_ms[0], Better::Lower),
        Figure::new("p99 beside the runaways, ms", p99_ms[1], Better::Lower),
        Figure::new("p99 during restarts, ms", p99_ms[2], Better::Lower),
        Figure::new("failed calls beside the runaways", tally.failures[1] as f64, Better::Neither),
        Figure::new("failed calls during restarts", tally.failures[2] as f64, Better::Neither),
    ];

    let mut holds = failures == 0 && p99_ms[1] <= 2.0 * p99_ms[0];
    for (runaway, stored) in RUNAWAYS.iter().zip(tally.stored) {
        for (name, bytes) in runaway.figures.into_iter().zip(stored) {
            let share = bytes as f64 / load.limit_bytes as f64;
            holds &= (0.8..=1.25).contains(&share);
            figures.push(Figure::new(name, share, Better::Neither));
        }
    }
    (figures, holds)
}
