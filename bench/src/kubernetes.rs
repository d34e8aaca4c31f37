//! The load that Kubernetes API servers put on etcd, with one API server for each member.
//!
//! A run creates the objects, lists and watches them, and then measures an open-loop load. A server that falls behind,
//! returns errors or exits during the measurement still gets a report.

mod generator;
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

#[derive(Debug)]
pub struct Outcome {
    pub figures: Figures,
    /// True if every call succeeded and every watcher received every event.
    pub is_correct: bool,
    /// True if two compactions were requested, and every member has finished all but the last.
    pub has_compacted: bool,
    /// The 99th percentiles of the answered writes and gets.
    pub p99_ms: [f64; 2],
}

/// Runs the load for `length` and removes the data directories. `logs_steps` makes the server log the requests that may
/// explain a slow write. Go's log has no steps, so logging them would only add to its CPU time.
pub fn run(setup: &Setup, model: &Model, length: Duration, logs_steps: bool) -> io::Result<Outcome> {
    fs::create_dir_all(&setup.directory)?;
    let each = model.disk_bytes(length) / 1e9;
    let (needed, free) = (each * f64::from(setup.members), process::free_bytes(setup)? as f64 / 1e9);
    eprintln!(
        "  {model}: needs {needed:.1} GB of disk ({each:.1} GB for each member); {free:.1} GB are free"
    );
    if needed > free {
        return Err(io::Error::other("not enough disk space: lower --scale, or choose another --dir"));
    }
    let mut setup = setup.clone();
    // kubeadm sets this interval.
    setup.flags.insert(0, "--watch-progress-notify-interval=5s".into());
    if logs_steps {
        setup.flags.insert(0, format!("--warning-unary-request-duration={}ms", slow::LIMIT.as_millis() / 2));
    }
    measure(&setup, &Subject::new(&setup, crate::run::ready)?, model, length)
}

fn measure(setup: &Setup, subject: &Subject, model: &Model, length: Duration) -> io::Result<Outcome> {
    let mut generator = Generator::connect(subject, model, length)?;
    generator.create_objects()?;
    let list_start = Instant::now();
    generator.list_and_watch()?;
    let listing = list_start.elapsed();
    let pids = subject.cluster.members.iter().map(Member::pid).collect::<Result<Vec<u32>, _>>()?;
    eprintln!("  measuring {}: processes {pids:?}, leader {}", setup.binary.display(), subject.pid()?);

    let mut monitor = Monitor::start(setup, subject)?;
    let (start, writes) = (generator.start()?, model.writes_per_second() * length.as_secs_f64());
    let mut drive = || loop {
        let elapsed = generator.turn()?;
        if elapsed > length && (generator.is_drained() || elapsed > length + DRAIN_TIMEOUT) {
            return monitor.sample(elapsed);
        }
        if model.gives_up && generator.tally().late_writes() as f64 > writes / 100.0 {
            return Err(io::Error::other("over 1 % of all its writes were slow or have failed"));
        }
        monitor.tick(elapsed, generator.tally())?;
    };
    let ended = drive().inspect_err(|error| eprintln!("  the run ended early: {error}"));

    let tally = generator.finish();
    let finished = subject.finished_compactions();
    let mut explained = 0;
    for (member, writes) in subject.cluster.members.iter().zip(&tally.slow_writes) {
        let log = io::BufReader::new(fs::File::open(&member.log)?);
        explained += slow::SyncWaits::read(log, start)?.explain(writes);
    }
    let mut figures = tally.figures(explained);
    figures.push(Figure { name: "first lists s", value: listing.as_secs_f64(), better: Better::Lower });
    figures.push(Figure { name: "compactions finished", value: finished as f64, better: Better::Neither });
    figures.extend(monitor.figures(tally.answered()));
    eprintln!("  {tally}; the log's sync took over half of the time of {explained} slower writes");
    let is_correct = ended.is_ok() && tally.is_correct();
    let has_compacted = keeps_up(tally.compactions, finished);
    Ok(Outcome { figures, is_correct, has_compacted, p99_ms: tally.p99_ms() })
}

/// The last compaction may still run at the end, so a single one proves nothing.
fn keeps_up(requested: u64, finished: u64) -> bool {
    requested >= 2 && finished + 1 >= requested
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_of_several_compactions_may_be_unfinished() {
        let runs = [(0, 0), (1, 1), (2, 0), (2, 1), (2, 2), (9, 7), (9, 8)];
        let verdicts = runs.map(|(requested, finished)| keeps_up(requested, finished));
        assert_eq!(verdicts, [false, false, false, true, true, false, true]);
    }
}
