//! The command line of `quorate trial`, and the pace of a run.

use std::{
    path::PathBuf,
    thread,
    time::{Duration, Instant},
};

use cobra::{
    complain,
    exit::{self, Failure, Outcome, write_line, write_out},
    flag::{Flag, Flags, Kind},
    format::Format,
    parse::Arg,
    resolve::Invocation,
    spec::{Command, Positional},
};
use follow::{
    Error, Interrupt, Log, Member as _, Remote,
    flags::{DATA_DIR, WAL_DIR, WORK_DIR},
};

use crate::{trial::Trial, verdict::Verdict};

/// The exit code if a difference was found.
const DIFFERENT: i32 = exit::INVALID_INPUT;
/// After a signal, the last comparison has this long.
const GRACE: Duration = Duration::from_secs(600);
const STEP_PAUSE: Duration = Duration::from_secs(1);
/// The pause after a comparison is at least this many times its length, which limits the load on the member.
const REST_FACTOR: u32 = 10;
/// The pause after a snapshot or a comparison has failed.
const RESTART_PAUSE: Duration = Duration::from_secs(10);
/// A last comparison without a result is repeated for this long, which outlasts an election or a compaction.
const LAST_ATTEMPTS: Duration = Duration::from_secs(10);

pub static COMMAND: Command<()> = Command {
    usage: "trial --data-dir DIR [options]",
    short: "Replays a live member's traffic on Quorate, and compares the results",
    long: "Replays a live member's traffic on Quorate's state machine, and compares the hashes of the keys. Run it\n\
           beside Go etcd 3.5 or newer. It never joins the cluster, and never writes to it. End it with Ctrl-C.\n\
           The exit code is 0 if there is no difference, 3 if there is one, and 1 if it compared no writes or skipped some.\n",
    example: "  quorate trial --data-dir /var/lib/etcd --duration 24h",
    flags: &[
        DATA_DIR,
        WAL_DIR,
        WORK_DIR,
        Flag::new(
            "duration",
            Kind::DurationWithDays,
            "0",
            "end after this time; by default, run until interrupted",
        ),
        Flag::new(
            "compare-interval",
            Kind::DurationWithDays,
            "1m",
            "time between two comparisons; each reads the member's whole database",
        ),
    ],
    action: Some(()),
    positional: Positional::Exactly(0),
    usage_code: exit::BAD_ARGS,
    ..Command::NONE
};

struct Options {
    format: Format,
    log: Log,
    work_dir: PathBuf,
    /// `None` if only a signal ends the trial.
    duration: Option<Duration>,
    compare_interval: Duration,
}

impl Options {
    fn parse(flags: &Flags) -> Result<Options, Failure> {
        let format = Format::of(flags)?;
        if !matches!(format, Format::Simple | Format::Json) {
            return Err(format.unsupported());
        }
        follow::flags::check_data_dir(flags)?;
        if flags.duration("duration").0 < 0 {
            return Err(Failure::new(exit::BAD_ARGS, "--duration must not be negative"));
        }
        // Elsewhere 0 means never. Here it would read the member's database most often.
        if flags.duration("compare-interval").0 <= 0 {
            return Err(Failure::new(exit::BAD_ARGS, "--compare-interval must be positive"));
        }

        let duration = flags.duration("duration").to_std();
        Ok(Options {
            format,
            log: follow::flags::log(flags),
            work_dir: follow::flags::work_dir(flags)?,
            duration: (!duration.is_zero()).then_some(duration),
            compare_interval: flags.duration("compare-interval").to_std(),
        })
    }
}

/// # Errors
/// The trial cannot begin, or it finds a difference.
pub fn run(mut run: Invocation<()>, _argv: &[Arg]) -> Outcome {
    follow::run_blocking(GRACE, move |interrupt| {
        let session = local::open(&mut run, local::Reach::Member)?;
        let options = Options::parse(&run.flags)?;

        let verdict = follow_member(&options, &Remote::new(session, options.log.clone()), &interrupt)?;
        if options.format == Format::Json {
            write_line(&verdict.json())?;
        } else {
            write_out(verdict.text().as_bytes())?;
        }

        match (&verdict.difference, verdict.writes_compared) {
            (Some(_), _) => Err(Failure::silent(DIFFERENT)),
            (None, 1..) if verdict.coverage.complete => Ok(()),
            (None, _) => Err(Failure::silent(exit::ERROR)),
        }
    })
}

fn follow_member(options: &Options, member: &Remote, interrupt: &Interrupt) -> Result<Verdict, Failure> {
    let Options { log, work_dir, duration, .. } = options;
    let interval = options.compare_interval;

    let started = Instant::now();
    let mut verdict = Verdict::default();
    let mut trial = Some(Trial::begin(member, log, work_dir, &mut verdict).map_err(exit::with(exit::ERROR))?);
    complain!("Following the member from revision {}. Ctrl-C prints the verdict.", verdict.first_revision);

    let mut due = Instant::now();
    let mut complaint = String::new();
    let mut ended = None;
    loop {
        let now = Instant::now();
        let compared = verdict.hashes_compared;
        let was_following = trial.is_some();
        let is_last = interrupt.is_raised() || duration.is_some_and(|duration| started.elapsed() >= duration);
        verdict.coverage.on_step(started.elapsed(), is_last);

        let outcome = match &mut trial {
            Some(trial) => trial.step(member, is_last || now >= due, &mut verdict),
            None if is_last => member.probe().map(|probe| verdict.coverage.on_probe(probe.revision)),
            None if now < due => Ok(()),
            None => Trial::begin(member, log, work_dir, &mut verdict).map(|begun| trial = Some(begun)),
        };

        if verdict.hashes_compared > compared {
            due = Instant::now() + interval.max(now.elapsed() * REST_FACTOR);
            complaint = String::new();
            complain!("{}", verdict.progress());
        } else if now >= due && was_following {
            due = Instant::now() + interval.min(RESTART_PAUSE).max(now.elapsed() * REST_FACTOR);
        }

        if let Err(error) = outcome {
            let is_copy_lost =
                matches!(error, Error::Replay { .. } | Error::Scratch { .. } | Error::NoSpace { .. });
            if trial.is_none() || is_copy_lost || matches!(error, Error::Lost(_)) {
                trial = None;
                due = Instant::now() + RESTART_PAUSE;
            }
            let text = error.to_string();
            if text != complaint {
                complaint = text;
                complain!("Will try again: {error}");
            }
        }

        let gives_up =
            is_last && (trial.is_none() || ended.get_or_insert_with(Instant::now).elapsed() >= LAST_ATTEMPTS);
        if gives_up || verdict.coverage.has_reached_end() || verdict.difference.is_some() {
            verdict.coverage.finish();
            verdict.seconds = started.elapsed().as_secs();
            return Ok(verdict);
        }
        thread::sleep(STEP_PAUSE);
    }
}
