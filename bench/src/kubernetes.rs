//! The load that the API servers of Kubernetes 1.38 put on etcd, with one API server for each member.
//!
//! A [`Cluster`] creates the objects once, and lists and watches them. Each run then measures an open-loop load. A server
//! that falls behind, returns errors or exits during a run still gets a report.

mod generator;
mod gets;
mod model;
mod monitor;
mod resource;
mod slow;
mod tally;
mod watcher;

pub use model::Model;

use crate::process::{self, Setup};
use crate::report::{Better, Figure, Figures};
use crate::subject::Subject;
use generator::Generator;
use kit::Member;
use monitor::Monitor;
use std::time::{Duration, Instant};
use std::{fs, io};

/// How long a run waits after its end for outstanding responses and events.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the members may take between two runs to finish their calls and compactions, which can span gigabytes.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(180);
/// The time between two reads of the members' metrics while they recover. It is also the shortest pause between runs.
const RECOVERY_POLL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub struct Outcome {
    pub figures: Figures,
    /// True if every call succeeded and every watcher received every event.
    pub is_correct: bool,
    /// True if every member has finished all compactions of the run but the last.
    pub has_compacted: bool,
    /// The 99th percentiles of the answered writes and gets.
    pub p99_ms: [f64; 2],
    /// The cores that all members used, and those that the generator used.
    pub cores: [f64; 2],
}

/// Running members with the objects of a model. Dropping it removes the data directories.
#[derive(Debug)]
pub struct Cluster {
    setup: Setup,
    subject: Subject,
    generator: Generator,
    /// The free disk space before the members started.
    free_bytes: u64,
    listing: Duration,
    /// The compactions that the members have accepted in all finished runs.
    compactions: u64,
}

impl Cluster {
    /// Starts and fills the members, if the disk has space for a run of `length`. `logs_steps` makes the server log the
    /// requests that may explain a slow write. Go's log has no steps, so logging them would only add to its CPU time.
    pub fn fill(setup: &Setup, model: &Model, length: Duration, logs_steps: bool) -> io::Result<Cluster> {
        fs::create_dir_all(&setup.directory)?;
        let free_bytes = process::free_bytes(setup)?;
        eprintln!("  {}", check_space(setup, model, length, free_bytes)?);
        let mut setup = setup.clone();
        // kubeadm sets this interval.
        setup.flags.insert(0, "--watch-progress-notify-interval=5s".into());
        if logs_steps {
            setup
                .flags
                .insert(0, format!("--warning-unary-request-duration={}ms", slow::LIMIT.as_millis() / 2));
        }
        let subject = Subject::new(&setup, crate::run::ready)?;
        let mut generator = Generator::connect(&subject, model)?;
        let start = Instant::now();
        generator.create_objects()?;
        let filling = start.elapsed();
        generator.list_and_watch()?;
        let listing = start.elapsed() - filling;
        eprintln!("  filled in {filling:.1?}, listed in {listing:.1?}");
        Ok(Cluster { setup, subject, generator, free_bytes, listing, compactions: 0 })
    }

    /// Runs the rates of `model` for `length`. Call [`Cluster::recover`] between two runs.
    pub fn run(&mut self, model: &Model, length: Duration) -> io::Result<Outcome> {
        let Cluster { setup, subject, generator, .. } = self;
        check_space(setup, model, length, self.free_bytes)?;
        let leader = subject.cluster.leader()?;
        let members = &subject.cluster.members;
        let pids = members.iter().map(Member::pid).collect::<Result<Vec<u32>, _>>()?;
        let server = setup.binary.display();
        let rate = model.rate;
        let leader = pids[leader];
        eprintln!("  measuring {server} at rate {rate} for {length:?}: processes {pids:?}, leader {leader}");

        let finished_before = subject.finished_compactions();
        let mut monitor = Monitor::start(setup, subject)?;
        let start = generator.start(model, length)?;
        let ended = drive(generator, &mut monitor, model, length)
            .inspect_err(|error| eprintln!("  the run ended early: {error}"));
        let tally = generator.finish();
        self.compactions = finished_before + tally.compactions;
        let finished = subject.finished_compactions().saturating_sub(finished_before);
        let mut explained = 0;
        for (member, writes) in members.iter().zip(&tally.slow_writes) {
            let log = io::BufReader::new(fs::File::open(&member.log)?);
            explained += slow::SyncWaits::read(log, start)?.explain(writes);
        }
        let mut figures = tally.figures(explained);
        figures.push(Figure::new("first lists s", self.listing.as_secs_f64(), Better::Lower));
        figures.push(Figure::new("compactions finished", finished as f64, Better::Neither));
        figures.extend(monitor.figures(tally.answered()));
        let faults = tally.watch_faults;
        let compactions = tally.compactions;
        eprintln!("  {tally}, {faults} event faults; {finished} of {compactions} compactions finished");
        let is_correct = ended.is_ok() && tally.is_correct();
        Ok(Outcome {
            figures,
            is_correct,
            has_compacted: finished + 1 >= compactions,
            p99_ms: tally.p99_ms(),
            cores: monitor.cores(),
        })
    }

    /// Waits until the calls, events and compactions of the last run are done.
    pub fn recover(&mut self) -> io::Result<()> {
        let start = Instant::now();
        while start.elapsed() < RECOVERY_TIMEOUT {
            let poll = Instant::now();
            while poll.elapsed() < RECOVERY_POLL {
                self.generator.turn()?;
            }
            let accepted = self.compactions + self.generator.tally().compactions;
            if self.generator.is_drained() && self.subject.finished_compactions() >= accepted {
                return Ok(());
            }
        }
        Err(io::Error::other(format!(
            "calls, events or compactions are pending {RECOVERY_TIMEOUT:?} after a run"
        )))
    }

    /// Recovers, and requests a compaction of the last run's history, which would otherwise burden the next run.
    pub fn compact_history(&mut self) -> io::Result<()> {
        self.recover()?;
        self.generator.compact_history();
        Ok(())
    }
}

/// Describes the disk space that a run needs, or fails if there is less.
fn check_space(setup: &Setup, model: &Model, length: Duration, free_bytes: u64) -> io::Result<String> {
    let each = model.disk_bytes(length) / 1e9;
    let needed = each * f64::from(setup.members);
    let free = free_bytes as f64 / 1e9;
    let text = format!(
        "{model}: needs {needed:.1} GB of disk ({each:.1} GB for each member); {free:.1} GB are free"
    );
    if needed > free {
        return Err(io::Error::other(format!(
            "{text}: lower the rate or the sizes, or choose another --dir"
        )));
    }
    Ok(text)
}

/// Sends the calls of one run, and waits for their responses and events.
fn drive(
    generator: &mut Generator,
    monitor: &mut Monitor,
    model: &Model,
    length: Duration,
) -> io::Result<()> {
    let late_max = model.per_second().map(|rate| (rate * length.as_secs_f64() / 100.0) as u64);
    let mut end = length;
    loop {
        let elapsed = generator.turn()?;
        let tally = generator.tally();
        monitor.tick(elapsed, tally)?;
        let has_failed =
            !tally.is_correct() || tally.late().into_iter().zip(late_max).any(|(late, max)| late > max);
        if has_failed && model.gives_up_from.is_some_and(|from| elapsed >= from) {
            end = end.min(elapsed);
            generator.stop(end);
        }
        if elapsed > end && (generator.is_drained() || elapsed > end + DRAIN_TIMEOUT) {
            monitor.sample(elapsed)?;
            break;
        }
    }
    if end < length {
        let reason = "a call or event was wrong, or over 1 % of all planned writes or gets were late";
        return Err(io::Error::other(format!("after {end:.0?}, {reason}")));
    }
    Ok(())
}
