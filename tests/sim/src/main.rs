//! Runs seeds: a range of them on several threads, or one with its trace.
//!
//! `sim --seeds FROM..TO [--jobs N]`, `sim --seed N [--story | --trace] [--bug NAME]`. Ends with status 1 when a seed
//! fails. `--lying VOTERS` makes the disks lie. `--liveness` lets faults stay, and demands progress of the healthy
//! members. `--auto` simulates hosts that found and repair their cluster themselves. `--scenario NAME` plays a script
//! in place of the random faults, with or without `--auto`. With `--mistakes`, an operator restores or empties members.
//! `--moments` restores their volumes from different moments, and `--emptied` takes their disks away.
//! With `--boots`, hosts boot in any order after power cuts, with lost disks, unmounted volumes and forgotten flags.
//! With `--returns`, members go away and return under load.
//! With `--quota`, followers catch up under a tight quota, which must then stop a runaway writer.
//! With `--limits`, writers run away under limits on their prefixes.

use arguments::{Arguments, Syntax};
use sim::{Bug, Mode, Print, Report, Scenario, WorldScenario};
use std::{fmt::Debug, ops::Range, panic, process::ExitCode, sync::Mutex, thread};

#[derive(Debug)]
struct Options {
    seeds: Range<u64>,
    jobs: usize,
    print: Print,
    mode: Mode,
    bug: Option<Bug>,
}

fn options() -> Result<Options, String> {
    let syntax = Syntax {
        switches: &[
            "trace", "story", "auto", "liveness", "mistakes", "moments", "emptied", "boots", "returns",
            "quota", "limits",
        ],
        options: &["jobs", "seed", "seeds", "lying", "bug", "scenario"],
        ..Syntax::default()
    };
    let given = Arguments::parse(std::env::args().skip(1), syntax)?;
    let bug = named(given.text("bug"), &Bug::ALL)?;
    let mode = mode(&given)?;
    let is_auto = matches!(mode, Mode::Auto(_));
    if let Some(bug) = bug.filter(|bug| bug.is_of_auto() != is_auto) {
        return Err(format!("{bug:?} is planted only {} --auto", if is_auto { "without" } else { "with" }));
    }
    let print = match (given.has("trace"), given.has("story")) {
        (true, _) => Print::Trace,
        (false, true) => Print::Story,
        (false, false) => Print::Nothing,
    };
    let seeds = given.value("seed")?.map(|seed| seed..seed + 1).or(given.range("seeds")?).unwrap_or(0..100);
    Ok(Options { seeds, jobs: given.value_or("jobs", 2)?, print, mode, bug })
}

fn mode(given: &Arguments) -> Result<Mode, String> {
    let scenario = given.text("scenario");
    let switches = [
        ("auto", Mode::Auto(None)),
        ("liveness", Mode::Liveness),
        ("mistakes", Mode::Mistakes),
        ("moments", Mode::Moments),
        ("emptied", Mode::Emptied),
        ("boots", Mode::Boots),
        ("returns", Mode::Returns),
        ("quota", Mode::Quota),
        ("limits", Mode::Limits),
    ];
    let mut modes: Vec<Mode> =
        switches.into_iter().filter(|(name, _)| given.has(name)).map(|(_, mode)| mode).collect();
    modes.extend(given.value("lying")?.map(Mode::Lying));
    match modes[..] {
        [] => Ok(named(scenario, &WorldScenario::ALL)?.map_or(Mode::Plain, Mode::Scripted)),
        [Mode::Auto(_)] => Ok(Mode::Auto(named(scenario, &Scenario::ALL)?)),
        [mode] if scenario.is_some() => Err(format!("--scenario does not go with{mode}")),
        [Mode::Lying(voters @ (..3 | 8..))] => Err(format!("--lying takes 3 to 7 voters, not {voters}")),
        [mode] => Ok(mode),
        _ => Err(
            "--auto, --boots, --emptied, --limits, --liveness, --lying, --mistakes, --moments, --quota and --returns exclude each other"
                .into(),
        ),
    }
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

/// Runs all seeds, and returns true if none fails.
fn simulate(Options { seeds, jobs, print, mode, bug }: Options) -> bool {
    let print_panic = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        println!("seed {} panics; replay: {}", SEED.get(), mode.replay(SEED.get(), bug));
        print_panic(info);
    }));
    let count = seeds.end.saturating_sub(seeds.start);
    let seeds = Mutex::new(seeds);
    let totals = Mutex::new((Report::default(), 0));
    let next = || seeds.lock().expect("no panic while held").next();
    let work = || {
        while let Some(seed) = next() {
            SEED.set(seed);
            let report = mode.run(seed, bug, print);
            let (totals, failed) = &mut *totals.lock().expect("no panic while held");
            totals.merge(&report);
            if let Some(violation) = report.violation {
                println!("seed {seed} failed: {violation}\n  replay: {}", mode.replay(seed, bug));
                *failed += 1;
            }
        }
    };
    thread::scope(|scope| (0..jobs.max(1)).for_each(|_| _ = scope.spawn(work)));
    let (Report { counts, maxima, .. }, failed) = totals.into_inner().expect("no panic while held");
    if print == Print::Nothing {
        println!("{count} seeds, {failed} failed. Counts: {counts:?}. Maxima: {maxima:?}.");
    }
    failed == 0
}

fn main() -> ExitCode {
    match options().map(simulate) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::from(2)
        }
    }
}
