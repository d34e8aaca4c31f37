//! Runs seeds: a range of them on several threads, or one with its trace.
//!
//! `sim --seeds FROM..TO [--jobs N]`, `sim --seed N [--story | --trace] [--bug NAME]`. Ends with status 1 when a seed
//! fails. `--lying VOTERS` makes the disks lie. `--liveness` lets faults stay, and demands progress of the healthy
//! members. `--auto` simulates hosts that found and repair their cluster themselves, and takes `--scenario NAME`.

use sim::{Ending, Print, Report, auto, lie::Lie, liveness::Ailment, plan::FaultKind, plant::Bug};
use std::{
    collections::BTreeMap,
    fmt::Debug,
    panic::{self, AssertUnwindSafe},
    process::ExitCode,
    sync::{
        Mutex,
        atomic::{AtomicU64, Ordering},
    },
    thread,
};

const REPLAY: &str = "cargo run --profile test -p sim --";

#[derive(Debug)]
struct Arguments {
    from: u64,
    to: u64,
    jobs: usize,
    print: Print,
    is_auto: bool,
    is_liveness: bool,
    lying_voters: Option<usize>,
    bug: Option<String>,
    scenario: Option<String>,
}

fn arguments() -> Result<Arguments, String> {
    let mut parsed = Arguments {
        from: 0,
        to: 100,
        jobs: 2,
        print: Print::Nothing,
        is_auto: false,
        is_liveness: false,
        lying_voters: None,
        bug: None,
        scenario: None,
    };
    let mut words = std::env::args().skip(1);
    while let Some(flag) = words.next() {
        let mut value = || words.next().ok_or(format!("{flag} needs a value"));
        match flag.as_str() {
            "--trace" => parsed.print = Print::Trace,
            "--story" => parsed.print = Print::Story,
            "--jobs" => parsed.jobs = number(&value()?)? as usize,
            "--seed" => {
                parsed.from = number(&value()?)?;
                parsed.to = parsed.from + 1;
            }
            "--seeds" => {
                let range = value()?;
                let (from, to) = range.split_once("..").ok_or(format!("{range} is no range"))?;
                (parsed.from, parsed.to) = (number(from)?, number(to)?);
            }
            "--auto" => parsed.is_auto = true,
            "--liveness" => parsed.is_liveness = true,
            "--lying" => match number(&value()?)? {
                voters @ 3..=7 => parsed.lying_voters = Some(voters as usize),
                voters => return Err(format!("--lying takes 3 to 7 voters, not {voters}")),
            },
            "--bug" => parsed.bug = Some(value()?),
            "--scenario" => (parsed.is_auto, parsed.scenario) = (true, Some(value()?)),
            _ => return Err(format!("unknown flag {flag}")),
        }
    }
    if parsed.is_liveness && (parsed.is_auto || parsed.lying_voters.is_some()) {
        return Err("--liveness excludes --auto and --lying".into());
    }
    Ok(parsed)
}

fn number(text: &str) -> Result<u64, String> {
    text.parse().map_err(|_| format!("{text} is no number"))
}

/// Finds the variant with this name.
fn named<T: Copy + Debug>(name: Option<&str>, all: &[T]) -> Result<Option<T>, String> {
    let find = |name| {
        all.iter().copied().find(|one| format!("{one:?}") == name).ok_or(format!("{name} is none of {all:?}"))
    };
    name.map(find).transpose()
}

thread_local! {
    /// The seed that this thread is running. The panic hook prints it, because a release build aborts on a panic before
    /// the failed seed can be reported.
    static SEED: std::cell::Cell<u64> = const { std::cell::Cell::new(0) };
}

/// Totals over all seeds, which show how much the runs exercised.
#[derive(Debug, Default)]
struct Totals {
    steps: u64,
    operations: u64,
    answered: u64,
    leaders: u64,
    installs: u64,
    changes: u64,
    leases_ended: u64,
    locks_passed_on: u64,
    hash_requests: u64,
    chunked_responses: u64,
    streams_cut: u64,
    removals: u64,
    shutdowns: u64,
    repeated_proposals: u64,
    faults: BTreeMap<FaultKind, u64>,
    lies: BTreeMap<Lie, u64>,
    database_repairs: u64,
    log_repairs: u64,
    endings: BTreeMap<Ending, u64>,
}

impl Totals {
    fn add(&mut self, report: &Report) {
        self.steps += report.steps;
        self.operations += report.operations;
        self.answered += report.answered;
        self.leaders += report.leaders;
        self.installs += report.installs;
        self.changes += report.changes;
        self.leases_ended += report.leases_ended;
        self.locks_passed_on += report.locks_passed_on;
        self.hash_requests += report.hash_requests;
        self.chunked_responses += report.chunked_responses;
        self.streams_cut += report.streams_cut;
        self.removals += report.removals;
        self.shutdowns += report.shutdowns;
        self.repeated_proposals += report.repeated_proposals;
        self.database_repairs += report.database_repairs;
        self.log_repairs += report.log_repairs;
        report.ending.into_iter().for_each(|ending| *self.endings.entry(ending).or_default() += 1);
        report.lies.iter().for_each(|(lie, count)| *self.lies.entry(*lie).or_default() += count);
        for (fault, count) in &report.faults {
            *self.faults.entry(*fault).or_default() += count;
        }
    }
}

/// The totals of `--liveness`.
#[derive(Debug, Default)]
struct LivenessTotals {
    steps: u64,
    leaders: u64,
    ailments: BTreeMap<Ailment, u64>,
    slow_runs: u64,
    wait_percent_max: u64,
    logins: u64,
    refused_puts: u64,
    resumptions: u64,
    clock_steps: u64,
}

impl LivenessTotals {
    fn add(&mut self, report: &Report) {
        self.steps += report.steps;
        self.leaders += report.leaders;
        report
            .ailments
            .iter()
            .for_each(|(ailment, count)| *self.ailments.entry(*ailment).or_default() += count);
        self.slow_runs += report.slow_runs;
        self.wait_percent_max = self.wait_percent_max.max(report.wait_percent_max);
        self.logins += report.logins;
        self.refused_puts += report.refused_puts;
        self.resumptions += report.resumptions;
        self.clock_steps += report.clock_steps;
    }
}

/// The totals of `--auto`.
#[derive(Debug, Default)]
struct AutoTotals {
    writable_after_ms_max: u64,
    whole_after_ms_max: u64,
    counts: BTreeMap<auto::Count, u64>,
}

impl AutoTotals {
    fn add(&mut self, report: &auto::Report) {
        self.writable_after_ms_max = self.writable_after_ms_max.max(report.writable_after_ms);
        self.whole_after_ms_max = self.whole_after_ms_max.max(report.whole_after_ms);
        for (kind, count) in &report.counts {
            *self.counts.entry(*kind).or_default() += count;
        }
    }
}

/// Runs all seeds, and returns true if none fails. `run` adds to the totals and returns the violation, if any.
fn run_seeds<T: Debug + Default + Send>(
    arguments: &Arguments,
    run: impl Fn(u64, &Mutex<T>) -> Option<String> + Sync,
) -> bool {
    let mut replay = format!("{REPLAY}{}", if arguments.is_auto { " --auto" } else { "" });
    replay.extend(arguments.is_liveness.then_some(" --liveness"));
    replay.extend(arguments.scenario.iter().map(|name| format!(" --scenario {name}")));
    replay.extend(arguments.lying_voters.iter().map(|voters| format!(" --lying {voters}")));
    replay.extend(arguments.bug.iter().map(|name| format!(" --bug {name}")));
    let (print, command) = (panic::take_hook(), replay.clone());
    panic::set_hook(Box::new(move |info| {
        println!("seed {0} panics; replay: {command} --seed {0} --trace", SEED.get());
        print(info);
    }));
    let (next, totals, failed) = (AtomicU64::new(arguments.from), Mutex::default(), AtomicU64::new(0));
    let work = || {
        while let seed = next.fetch_add(1, Ordering::Relaxed)
            && seed < arguments.to
        {
            SEED.set(seed);
            let result = panic::catch_unwind(AssertUnwindSafe(|| run(seed, &totals)));
            if let Some(violation) = result.unwrap_or_else(|_| Some("a panic, printed above".to_owned())) {
                println!("seed {seed} failed: {violation}\n  replay: {replay} --seed {seed} --trace");
                failed.fetch_add(1, Ordering::Relaxed);
            }
        }
    };
    thread::scope(|scope| (0..arguments.jobs.max(1)).for_each(|_| _ = scope.spawn(work)));
    let (totals, failed) = (totals.into_inner().expect("no panic while held"), failed.into_inner());
    if arguments.print == Print::Nothing {
        println!("{} seeds, {failed} failed. {totals:?}", arguments.to.saturating_sub(arguments.from));
    }
    failed == 0
}

fn simulate(arguments: &Arguments) -> Result<bool, String> {
    if arguments.is_auto {
        let bug = named(arguments.bug.as_deref(), &auto::Bug::ALL)?;
        let scenario = named(arguments.scenario.as_deref(), &auto::Scenario::ALL)?;
        return Ok(run_seeds(arguments, |seed, totals: &Mutex<AutoTotals>| {
            let report = auto::run(seed, scenario, bug, arguments.print);
            totals.lock().expect("no panic while held").add(&report);
            report.violation
        }));
    }
    let bug = named(arguments.bug.as_deref(), &Bug::ALL)?;
    if arguments.is_liveness {
        return Ok(run_seeds(arguments, |seed, totals: &Mutex<LivenessTotals>| {
            let report = sim::run_liveness(seed, bug, arguments.print);
            totals.lock().expect("no panic while held").add(&report);
            report.violation
        }));
    }
    Ok(run_seeds(arguments, |seed, totals: &Mutex<Totals>| {
        let report = sim::run_lying(seed, arguments.lying_voters, bug, arguments.print);
        totals.lock().expect("no panic while held").add(&report);
        report.violation
    }))
}

fn main() -> ExitCode {
    match arguments().and_then(|arguments| simulate(&arguments)) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::from(2)
        }
    }
}
