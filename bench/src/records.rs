//! `bench records`: three members hold the keys and the writes of the largest published clusters, and restart in turn.
//!
//! A *row* has three threads, so that no wait delays a write: the [`Generator`] makes the calls, the [`Monitor`] samples
//! the members, and the calling thread restarts them. The load lasts until the last member has returned. A row that ends
//! early still gets a report.

mod generator;
mod monitor;
mod plan;
mod restarts;
mod tally;

pub use plan::Plan;

use crate::driver::{self, Driver, Request, SETTLE};
use crate::process::{self, Setup};
use crate::report::{Better, Figure, Figures};
use crate::request::{self, path};
use crate::subject::Subject;
use generator::Generator;
use monitor::Monitor;
use plan::Row;
use std::sync::{Mutex, mpsc};
use std::time::{Duration, Instant};
use std::{io, thread};
use tally::Tally;

/// A row holds if 99 % of its writes take less than this many milliseconds.
const LIMIT_MS: f64 = 100.0;
/// The keys that are written between two progress lines of the filling.
const FILL_STEP: u64 = 500_000;
/// The limit on the compaction between two rows, which may wait behind all compactions of the first.
const COMPACTION_TIMEOUT: Duration = Duration::from_secs(1800);

/// Fills the members, and runs each row. Returns the figures, and true if all rows hold.
pub fn run(setup: &Setup, plan: &Plan) -> io::Result<(Figures, bool)> {
    let needed = plan.disk_bytes() / 1e9;
    let free = process::free_bytes(setup)? as f64 / 1e9;
    if needed > free {
        return Err(io::Error::other(format!(
            "needs {needed:.1} GB of disk, and {free:.1} GB are free: lower --keys, or choose another --dir"
        )));
    }

    let mut subject = Subject::new(setup, crate::run::ready)?;
    let start = Instant::now();
    for first in (0..plan.keys).step_by(FILL_STEP as usize) {
        let end = plan.keys.min(first + FILL_STEP);
        driver::fill(&subject, first..end, plan.value_bytes)?;
        eprintln!("  filled {end} keys in {:.0?}", start.elapsed());
    }

    let (mut all, mut all_hold) = (Figures::new(), true);
    for (index, row) in plan.rows.iter().enumerate() {
        if index > 0 {
            compact_history(&subject)?;
        }
        thread::sleep(SETTLE);
        let (figures, holds) = run_row(&mut subject, plan, row)?;
        let of_row = |figure: Figure| Figure { name: format!("{}: {}", row.name, figure.name), ..figure };
        all.extend(figures.into_iter().map(of_row));
        all_hold &= holds;
    }
    Ok((all, all_hold))
}

fn run_row(subject: &mut Subject, plan: &Plan, row: &Row) -> io::Result<(Figures, bool)> {
    let tally = Mutex::new(Tally::default());
    let (moves, requested_moves) = mpsc::channel();
    let monitor = Monitor::start(subject)?;
    let generator = Generator::connect(subject.targets(), plan, row.keys, &tally)?;
    let start = Instant::now();
    let own_cpu = process::cpu_time(std::process::id())?;

    let mut returns = Vec::new();
    let (generated, restarted) = thread::scope(|scope| {
        let (running, ended) = mpsc::channel();
        scope.spawn(|| monitor.observe(start, &tally, ended));
        let calls = scope.spawn(|| generator.run(requested_moves));

        let restarted = restarts::run(subject, plan, &monitor, moves, &mut returns);
        let generated = calls.join().expect("the generator does not panic");
        drop(running);
        (generated, restarted)
    });
    let own_cores = (process::cpu_time(std::process::id())? - own_cpu).div_duration_f64(start.elapsed());

    let tally = tally.into_inner().expect("no thread has panicked");
    let targets = [
        ("early end", generated.is_ok() && restarted.is_ok()),
        ("failed calls", tally.all.failures == 0),
        ("events", tally.wrong_events == 0),
        ("snapshots", monitor.snapshots() == [0.0; 2]),
        ("p99 of the writes", tally.all.latency.quantile_us(0.99) < LIMIT_MS * 1e3),
    ];
    let misses: Vec<&str> = targets.iter().filter(|(_, is_met)| !is_met).map(|(name, _)| *name).collect();
    let verdict = if misses.is_empty() { "holds".into() } else { format!("FAILS: {}", misses.join(", ")) };
    eprintln!("  {} with {}: {verdict}", row.name, subject.leader().program.display());
    for error in [generated.err(), restarted.err()].into_iter().flatten() {
        eprintln!("  {error}");
    }

    let generator = vec![Figure::new("cores used, generator", own_cores, Better::Neither)];
    Ok(([tally.figures(), returns, monitor.figures(tally.elapsed), generator].concat(), misses.is_empty()))
}

/// Removes the history of the last row, which would otherwise burden the next.
fn compact_history(subject: &Subject) -> io::Result<()> {
    eprintln!("  compacting the history");

    // A physical compaction waits only for the member that gets the call, and no revision can be compacted twice. The
    // newest revision is left to the next row.
    let first = driver::read_revision(&subject.target())? - subject.targets().len() as u64;
    for (revision, target) in (first..).zip(subject.targets()) {
        let mut driver = Driver::connect(target, 1)?;
        driver.stall_timeout = COMPACTION_TIMEOUT;
        driver::complete(&mut driver, 1, 1, &mut |body| {
            request::compact(revision, body);
            Request { path: path::COMPACT, response_bytes_min: 1 }
        })?;
    }
    Ok(())
}
