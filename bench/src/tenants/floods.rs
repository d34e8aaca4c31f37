//! Runs floods beside the ordinary tenants, on small members with authentication, and judges the outcome.
//!
//! Each round has a new cluster, so that its peak of memory belongs to its own floods. Nothing enforces the members' memory:
//! they only see it in `/proc/meminfo`. A round ends early once a member exceeds it.

use super::{
    flood::{Counts, Flood, Kind},
    neighbours::{Neighbours, Tally},
    ordinary::Load,
    users,
};
use crate::{
    driver::{self, STALL_TIMEOUT},
    process::Setup,
    report::{Better, Figure, Figures, MIB},
    subject::Subject,
};
use std::{
    io,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
    time::{Duration, Instant},
};

const MEMORY_BYTES: u64 = 128 << 20;
/// An expiry counts as late after this long. The leader looks for expired leases twice a second.
const LATENESS_MAX: Duration = Duration::from_secs(2);
/// The floods go on for this long at their bounds, so that every ordinary tenant begins two more cycles.
const AT_BOUND: Duration = Duration::from_secs(12);
/// A flood has this many times `--seconds` to reach its bound.
const LENGTHS_MAX: u32 = 6;
/// The interval at which the members' memory is read.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(20);
/// The cheapest hash makes the setup short. No token may end because of its age.
const FLAGS: [&str; 2] = ["--bcrypt-cost=4", "--auth-token-ttl=86400"];

#[derive(Debug, Default)]
struct Outcome {
    counts: Vec<Counts>,
    tally: Tally,
    /// The most anonymous memory that any member has had.
    peak_bytes: u64,
    /// The time until all floods were at their bounds.
    bounded_after: Option<Duration>,
    /// The errors that have ended a client, such as a closed connection.
    errors: Vec<String>,
}

/// Runs the floods of `kinds` together: first on one connection to each member, and then on many.
pub fn run(load: Load, setup: &Setup, name: &str, kinds: &[Kind]) -> io::Result<(Figures, bool)> {
    let flags = [&FLAGS.map(str::to_owned), &setup.flags[..]].concat();
    let setup = Setup { flags, memory_bytes: Some(MEMORY_BYTES), ..setup.clone() };
    let (mut figures, mut holds) = (Vec::new(), true);

    for (shape, has_many_connections) in [("one", false), ("many", true)] {
        let round = format!("{name}, {shape}");
        let outcome = run_round(load, &setup, kinds, has_many_connections)?;
        figures.extend(outcome.figures(&round, kinds));
        for violation in outcome.violations() {
            eprintln!("{}: {round}: {violation}", setup.binary.display());
            holds = false;
        }
    }
    Ok((figures, holds))
}

fn run_round(load: Load, setup: &Setup, kinds: &[Kind], has_many_connections: bool) -> io::Result<Outcome> {
    let subject = Subject::new(setup, |member, target| driver::wait_for_read(member, target, STALL_TIMEOUT))?;
    load.set_limits(&subject)?;
    let names =
        (0..load.tenants).map(|n| n.to_string()).chain(kinds.iter().map(|kind| kind.name().to_owned()));
    users::create(&subject, &Vec::from_iter(names))?;

    let new_flood =
        |kind: &Kind| Flood::new(*kind, has_many_connections, subject.targets(), load.length * LENGTHS_MAX);
    let mut floods = kinds.iter().map(new_flood).collect::<io::Result<Vec<Flood>>>()?;
    let mut neighbours = Neighbours::new(load.tenants as u32, subject.targets())?;
    let (stop_neighbours, stop_floods) = (AtomicBool::new(false), AtomicBool::new(false));
    let bounded = Vec::from_iter(kinds.iter().map(|_| AtomicBool::new(false)));
    let mut outcome = Outcome::default();

    thread::scope(|scope| {
        let mut clients = vec![("the other tenants", scope.spawn(|| neighbours.run(&stop_neighbours)))];
        for ((flood, kind), is_bounded) in floods.iter_mut().zip(kinds).zip(&bounded) {
            clients.push((kind.name(), scope.spawn(|| flood.run(&stop_floods, is_bounded))));
        }

        let start = Instant::now();
        while !clients[0].1.is_finished() {
            thread::sleep(SAMPLE_INTERVAL);
            let elapsed = start.elapsed();
            outcome.peak_bytes = outcome.peak_bytes.max(most_memory(&subject));

            // Short leases may expire as fast as they are granted, and then never reach a bound.
            let is_bounded = |(kind, is_bounded): (&Kind, &AtomicBool)| {
                is_bounded.load(Relaxed) || *kind == Kind::ShortLeases && elapsed >= load.length
            };
            if kinds.iter().zip(&bounded).all(is_bounded) {
                outcome.bounded_after.get_or_insert(elapsed);
            }

            let end = outcome.bounded_after.map_or(load.length * LENGTHS_MAX, |after| after + AT_BOUND);
            let is_lost =
                outcome.peak_bytes > MEMORY_BYTES || clients.iter().any(|(_, client)| client.is_finished());
            stop_neighbours.fetch_or(is_lost || elapsed >= end, Relaxed);
            stop_floods.fetch_or(is_lost, Relaxed);
        }

        stop_floods.store(true, Relaxed);
        for (name, client) in clients {
            let result = client.join().unwrap_or_else(|_| Err(io::Error::other("a panic")));
            outcome.errors.extend(result.err().map(|error| format!("{name}: {error}")));
        }
    });
    Ok(Outcome { counts: floods.iter().map(Flood::counts).collect(), tally: neighbours.tally, ..outcome })
}

/// The anonymous memory of the member that has most. A member that has ended is left out, since its clients fail.
fn most_memory(subject: &Subject) -> u64 {
    let memory = |member: &kit::Member| kit::usage::resident_anonymous(member.pid().ok()?).ok();
    subject.cluster.members.iter().filter_map(memory).max().unwrap_or_default()
}

impl Outcome {
    fn figures(&self, round: &str, kinds: &[Kind]) -> Figures {
        let figure = |name: &str, value, better| Figure::new(format!("{round}: {name}"), value, better);
        let mut figures = Vec::new();
        for (kind, counts) in kinds.iter().zip(&self.counts) {
            let of = if kinds.len() > 1 { format!("{} ", kind.name()) } else { String::new() };
            figures.push(figure(&format!("{of}granted"), counts.granted as f64, Better::Neither));
            figures.push(figure(&format!("{of}refused"), counts.refused as f64, Better::Neither));
        }

        let bounded_after = self.bounded_after.map_or(f64::NAN, |after| after.as_secs_f64());
        let failures: u64 = self.tally.failures.values().sum();
        figures.extend([
            figure("at its bound after, s", bounded_after, Better::Neither),
            figure("failed calls of others", failures as f64, Better::Neither),
            figure("latest expiry, ms late", self.tally.lateness_max.as_secs_f64() * 1e3, Better::Lower),
            figure("peak memory, MiB", self.peak_bytes as f64 / MIB, Better::Lower),
        ]);
        figures
    }

    fn violations(&self) -> Vec<String> {
        let mut violations = self.errors.clone();
        if self.peak_bytes > MEMORY_BYTES {
            violations.push(format!("a member has exceeded its {} MiB", MEMORY_BYTES >> 20));
        } else if self.bounded_after.is_none() && self.errors.is_empty() {
            violations.push("a flood has not reached a bound; on a slow machine, raise --seconds".to_owned());
        }
        if !self.tally.failures.is_empty() {
            violations.push(format!("calls of the other tenants have failed: {:?}", self.tally.failures));
        }
        if self.tally.lateness_max > LATENESS_MAX {
            violations
                .push(format!("another tenant's lease has expired {:.1?} late", self.tally.lateness_max));
        }
        violations
    }
}
