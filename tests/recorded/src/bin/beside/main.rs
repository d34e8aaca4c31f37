//! Differential test: sends the same random requests to Go etcd and Quorate, and compares every response.
//!
//! A seed determines a [`history`]: requests with all their options, watch streams, leases, compactions, restarts,
//! users with permissions, and pauses in which pending events must arrive. A history that shows a difference is saved
//! to a file, which can be replayed or minimized ([`shrink`]). A permission matrix ([`users`]) runs before the seeds.
//!
//! These cases are not generated or not compared:
//! - A field with the wrong wire type. Go skips it and Quorate rejects the request; no client sends one.
//! - `RangeStream` with a sort target but no order. Go skips or repeats keys.
//! - A transaction that deletes all keys from some key on, and then puts one of them with `ignore_value` or
//!   `ignore_lease`. Go crashes.
//! - Permissions for a range that ends before its key. In Go, the result depends on the shape of an internal tree.
//! - The order of equal items when more than twelve are sorted, and of leases that expire together. Go leaves both
//!   orders unspecified.
//! - How past events are batched for a new watcher, which depends on timing.
//! - Watches that are open while authentication is enabled. Go keeps serving them.
//! - The storage version in a server's first seconds, since Go sets it asynchronously.
//! - Leases in keys-only ranges, which Go omits, and implied sort orders. See [`recorded::allowance`].

mod history;
mod pair;
mod request;
mod shrink;
mod users;
mod watched;

use arguments::Syntax;
use history::History;
use pair::{Difference, FLAGS, Pair};
use recorded::schema::Schema;
use recorded::script::Script;
use recorded::session::Setup;
use recorded::transport::Failure;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

const HELP: &str = "\
beside --reference ETCD --server ETCD [--seeds A..B] [--requests N] [--jobs N] [--port P] [--dir D]
       [--replay FILE] [--shrink FILE]

Runs the histories of seeds A to B (0..20), N requests each (3000), against both servers.
--replay   runs the steps of a file instead.
--shrink   looks for fewer steps of a file that still show a difference, and writes them to FILE.short.
";

/// A history is abandoned after this many differences, since later ones tend to follow from the first.
const DIFFERENCES_MAX: usize = 5;
/// How long to wait until both servers have sent the same watch responses. It is generous because the machine may be
/// busy.
const AGREE_TIMEOUT: Duration = Duration::from_secs(10);
/// The number of ports that each parallel job (`--jobs`) uses: two servers with two ports each.
const PORTS: u16 = 4;
/// Flags for our server alone. They make its background checks meet every state of a history.
const SHORT_TIMERS: [&str; 5] = [
    "--quorate-hash-check-interval=100ms",
    "--quorate-scrub-interval=1s",
    "--corrupt-check-time=100ms",
    "--feature-gates=CompactHashCheck=true",
    "--compact-hash-check-time=100ms",
];

struct Arguments {
    reference: PathBuf,
    server: PathBuf,
    seeds: Range<u64>,
    requests: usize,
    jobs: u16,
    port: u16,
    directory: PathBuf,
    replay: Option<PathBuf>,
    shrink: Option<PathBuf>,
}

/// Runs histories on one job's ports and directories.
struct Runner<'a> {
    arguments: &'a Arguments,
    schema: Schema,
    job: u16,
}

/// The result of running a history.
#[derive(Default)]
struct Outcome {
    steps: Vec<String>,
    /// The number of steps that both servers rejected with the same etcd error.
    refused: usize,
    /// Each difference with the index of its step.
    differences: Vec<(usize, Difference)>,
}

fn main() -> ExitCode {
    let arguments = match parse(std::env::args().skip(1)) {
        Ok(arguments) => arguments,
        Err(text) => {
            eprintln!("{text}\n\n{HELP}");
            return ExitCode::from(2);
        }
    };
    let different = match (&arguments.replay, &arguments.shrink) {
        (Some(file), _) => replay(&arguments, file),
        (_, Some(file)) => shrink::run(&Runner::new(&arguments, 0), file),
        _ => Ok(run_seeds(&arguments)),
    };
    match different {
        Ok(0) => ExitCode::SUCCESS,
        Ok(_) => ExitCode::FAILURE,
        Err(text) => {
            println!("beside: FAILED: {text}");
            ExitCode::FAILURE
        }
    }
}

/// Runs the permission matrix and all seeds. Returns how many of these runs failed.
fn run_seeds(arguments: &Arguments) -> u64 {
    let of_users = match run_users(&Runner::new(arguments, 0)) {
        Ok(same) => u64::from(!same),
        Err(text) => {
            println!("users: FAILED: {text}");
            1
        }
    };
    let next = AtomicU64::new(arguments.seeds.start);
    let different = AtomicU64::new(0);
    std::thread::scope(|scope| {
        for job in 0..arguments.jobs {
            let next = &next;
            let different = &different;
            scope.spawn(move || {
                let runner = Runner::new(arguments, job);
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= arguments.seeds.end {
                        return;
                    }
                    different.fetch_add(u64::from(!run_seed(&runner, seed)), Ordering::Relaxed);
                }
            });
        }
    });
    let different = different.into_inner();
    let seeds = arguments.seeds.end.saturating_sub(arguments.seeds.start);
    println!("beside: {seeds} seeds of {} requests, {different} with differences", arguments.requests);
    different + of_users
}

/// Runs the permission matrix. Returns whether the servers agreed.
fn run_users(runner: &Runner<'_>) -> Result<bool, Failure> {
    let steps = users::matrix();
    let outcome = runner.replay(&steps, AGREE_TIMEOUT)?;
    println!("users: {} requests, {} refused\n{}", steps.len(), outcome.refused, show(&outcome));
    Ok(outcome.differences.is_empty())
}

/// Runs one seed's history. Returns whether the servers agreed.
fn run_seed(runner: &Runner<'_>, seed: u64) -> bool {
    let mut history = History::new(&runner.schema, seed, runner.arguments.requests);
    let outcome = runner.play(AGREE_TIMEOUT, |_, last| {
        if let Some((command, response)) = last {
            history.observe(command, response);
        }
        history.step()
    });
    match outcome {
        Ok(outcome) if outcome.differences.is_empty() => {
            println!("seed {seed}: the same, {} refused", outcome.refused);
            true
        }
        Ok(outcome) => {
            let file = runner.arguments.directory.join(format!("seed-{seed}.txt"));
            let kept = std::fs::write(&file, outcome.steps.join("\n") + "\n");
            let kept = kept.map_or_else(|e| e.to_string(), |()| format!("kept in {}", file.display()));
            println!("seed {seed}: {} differences, {kept}\n{}", outcome.differences.len(), show(&outcome));
            false
        }
        Err(text) => {
            println!("seed {seed}: FAILED: {text}");
            false
        }
    }
}

fn replay(arguments: &Arguments, file: &Path) -> Result<u64, Failure> {
    let outcome = Runner::new(arguments, 0).replay(&steps_of(file)?, AGREE_TIMEOUT)?;
    println!("{}{} differences", show(&outcome), outcome.differences.len());
    Ok(outcome.differences.len() as u64)
}

fn steps_of(file: &Path) -> Result<Vec<String>, Failure> {
    let text = std::fs::read_to_string(file).map_err(|e| format!("{}: {e}", file.display()))?;
    Ok(text.lines().map(str::to_owned).collect())
}

fn show(outcome: &Outcome) -> String {
    let one = |(number, difference): &(usize, Difference)| {
        let Difference { command, about, reference, ours } = difference;
        format!("request {number}: {command}\n--- {about}, reference\n{reference}+++ ours\n{ours}")
    };
    outcome.differences.iter().map(one).collect()
}

impl<'a> Runner<'a> {
    fn new(arguments: &'a Arguments, job: u16) -> Runner<'a> {
        Runner { arguments, schema: Schema::load(), job }
    }

    fn replay(&self, steps: &[String], timeout: Duration) -> Result<Outcome, Failure> {
        self.play(timeout, |done, _| steps.get(done).cloned())
    }

    /// Runs the steps that `next` returns, on fresh servers. The first argument of `next` is the number of completed
    /// steps. The second is the previous step and its response, or `None` at the start and after a difference.
    fn play(
        &self,
        timeout: Duration,
        mut next: impl FnMut(usize, Option<(&str, &str)>) -> Option<String>,
    ) -> Result<Outcome, Failure> {
        let port = self.arguments.port + self.job * PORTS;
        let data =
            ["reference", "ours"].map(|name| self.arguments.directory.join(format!("{}/{name}", self.job)));
        let timers = SHORT_TIMERS.map(str::to_owned);
        let setup =
            |binary, data, port, flags| Setup { binary, other: None, etcdutl: None, data, port, flags };
        let setups = [
            setup(&self.arguments.reference, &data[0], port, &[]),
            setup(&self.arguments.server, &data[1], port + PORTS / 2, &timers),
        ];
        let script = Script { flags: FLAGS.map(str::to_owned).into(), ..Script::default() };
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(|e| e.to_string())?;
        runtime.block_on(async {
            let mut pair = Pair::start(&script, &self.schema, &setups, timeout).await?;
            let mut outcome = Outcome::default();
            let mut response = None;
            loop {
                let done = outcome.steps.len();
                let last = outcome.steps.last().map(String::as_str).zip(response.as_deref());
                let step = next(done, last);
                let Some(step) = step else { return Ok(outcome) };
                let result = pair.step(&step).await;
                outcome.steps.push(step);
                outcome.refused +=
                    usize::from(result.as_ref().is_ok_and(|text| text.contains("etcdserver: ")));
                response = result.map_err(|difference| outcome.differences.push((done, difference))).ok();
                if outcome.differences.len() == DIFFERENCES_MAX {
                    return Ok(outcome);
                }
            }
        })
    }
}

fn parse(words: impl Iterator<Item = String>) -> Result<Arguments, String> {
    let options = &["reference", "server", "seeds", "requests", "jobs", "port", "dir", "replay", "shrink"];
    let given = arguments::Arguments::parse(words, Syntax { options, ..Syntax::default() })?;
    Ok(Arguments {
        reference: given.required("reference")?,
        server: given.required("server")?,
        seeds: given.range("seeds")?.unwrap_or(0..20),
        requests: given.value_or("requests", 3000)?,
        jobs: given.value_or("jobs", 4)?,
        port: given.value_or("port", 21_500)?,
        directory: given.value_or("dir", "target/beside".into())?,
        replay: given.value("replay")?,
        shrink: given.value("shrink")?,
    })
}
