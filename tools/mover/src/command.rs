//! The command line of `quorate move`, and its output.

use std::{cell::Cell, time::Duration};

use bytes::Bytes;
use cobra::{
    complain,
    exit::{self, Failure, Outcome, bad_args, refused, write_line},
    flag::{Flag, Flags, Kind},
    parse::Arg,
    resolve::Invocation,
    spec::{Command, Positional},
};
use messages::moves::{PREFIX_BYTES_MAX, Side, Stage, is_movable};
use session::{
    Shell, Signals,
    confirm::{Confirmation, confirm},
};
use terminal::{Progress, argument, name};

use crate::{
    operator::{Answer, Operator},
    party::Party,
    steps::{Mover, PAUSE_MAX, no_move},
};

pub static COMMAND: Command<()> = Command {
    long: "Copies the keys of a prefix to another cluster while its clients run, and then switches: the source stops serving the\n\
           prefix, and the target begins to. The clients then need the target's endpoints.\n\
           If the command is interrupted, run it again, or add --abort. Later, --finish deletes the source's keys.\n\
           The connection flags are those of the source. The command needs the role root in both clusters.\n",
    example: "  quorate move /tenants/shop/ --to https://b1:2379,https://b2:2379 --dest-secret-file b.secret\n  \
              quorate move /tenants/shop/ --finish --dest-secret-file b.secret",
    positional: Positional::Exactly(1),
    ..Command::leaf("move PREFIX", "Moves a key prefix to another cluster while its clients run", &FLAGS, ())
};

static FLAGS: [Flag; 10] = [
    Flag::new("to", Kind::Strings, "", "endpoints of the target; by default those of the unfinished move"),
    Flag::bool("yes", "answer yes to each question"),
    Flag::bool("abort", "give the move up, and delete the copy; possible until the target serves"),
    Flag::bool("finish", "delete the source's keys after the switch, if the target still knows the move"),
    Flag::string(
        "dest-secret-file",
        "",
        "the target's secret, instead of its certificate files; acts as root",
    ),
    Flag::string("dest-cacert", "", "CA file for verifying the target"),
    Flag::string("dest-cert", "", "client TLS certificate file for the target"),
    Flag::string("dest-key", "", "client TLS key file for the target"),
    Flag::string("dest-user", "", "name[:password] for the target; prompts for a missing password"),
    Flag::string("dest-password", "", "password for the target; --dest-user is then only the name"),
];

struct Terminal(Shell);

impl Operator for Terminal {
    /// A closed output must not end a move halfway.
    fn tell(&self, line: &str) {
        let _unseen = write_line(line);
    }

    fn warn(&self, line: &str) {
        complain!("Warning: {line}");
    }

    fn command(&self, words: &str, endpoints: &str) -> String {
        self.0.line(words, &[endpoints], &[])
    }

    fn progress(&self, label: &'static str, total: u64) -> Progress {
        Progress::count(label, total)
    }

    fn ask(&self, question: &'static str) -> Answer {
        tokio::task::spawn_blocking(move || confirm(question, Confirmation::Ask))
    }
}

/// # Errors
/// The arguments are invalid, the move is refused, or a cluster fails for too long.
pub fn run(mut run: Invocation<()>, _argv: &[Arg]) -> Outcome {
    let prefix = Bytes::from(run.args[0].clone());
    if !is_movable(&prefix) {
        return Err(bad_args(format!(
            "cannot move {}: a prefix has 1 to {PREFIX_BYTES_MAX} bytes, and covers none of the rules under quorate/",
            name(&prefix)
        )));
    }
    let (aborts, finishes) = (run.flags.bool("abort"), run.flags.bool("finish"));
    if aborts && finishes {
        return Err(bad_args("give either --abort or --finish"));
    }

    session::block_on(async {
        let mut session = local::open(&mut run, local::Reach::Cluster)?;
        if !run.flags.bool("debug") {
            session.config.logger = session::logging::SILENT;
        }
        if session.wants_json()? {
            return Err(session.format.unsupported());
        }

        let (config, timeout) = (session.config.clone(), session.command_timeout());
        let source = Party::connect(Side::Source, prefix.clone(), config, timeout).await.map_err(refused)?;
        let target = target_endpoints(&source, &run.flags).await?;
        let mover = Mover {
            source: &source,
            target: session.destination(&run.flags, target)?,
            operator: &Terminal(Shell::of_caller(&run.flags)),
            has_begun: Cell::new(false),
            is_switching: Cell::new(false),
            is_confirmed: Cell::new(run.flags.bool("yes")),
            pause_max: Cell::new(PAUSE_MAX),
        };

        let signals = Signals::catch().map_err(refused)?;
        let work = mover.persist(async || match (aborts, finishes) {
            (true, _) => mover.abort().await,
            (_, true) => mover.finish().await,
            _ => mover.migrate().await,
        });
        let (code, cause) = tokio::select! {
            done = work => match done {
                Ok(()) if aborts || finishes => return Ok(()),
                Ok(()) => return advise_finish(&source, &run.flags).await,
                Err(error) => (exit::ERROR, error.to_string()),
            },
            () = interruption(signals, &mover.is_switching) => (exit::INTERRUPTED, "interrupted".to_owned()),
        };
        Err(Failure::new(code, cause + advice(&mover, aborts || finishes)))
    })
}

async fn target_endpoints(source: &Party, flags: &Flags) -> Result<Vec<String>, Failure> {
    let split =
        |list: &str| notation::items(&session::without_logins(list)).map(|it| it.trim().to_owned()).collect();
    let given = flags.strings("to").join(",");
    if !given.is_empty() {
        return Ok(split(&given));
    }

    let rules = source.rules().await.map_err(refused)?;
    let found = rules.moves.get(Side::Source, &source.prefix);
    let is_ending = flags.bool("abort") || flags.bool("finish");
    match found.filter(|found| found.rule.stage.is_unfinished() || is_ending) {
        Some(found) => Ok(split(&found.rule.endpoints)),
        None if is_ending => Err(refused(no_move(source))),
        None => {
            Err(bad_args(format!("{} has no unfinished move; name a target with --to", name(&source.prefix))))
        }
    }
}

/// Returns after a signal. A switch gets the time to end first, unless a second signal comes.
async fn interruption(mut signals: Signals, is_switching: &Cell<bool>) {
    signals.next().await;
    let switched = async {
        while is_switching.get() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::select! {
        () = switched => {}
        () = signals.next() => {}
    }
}

fn advice(mover: &Mover<'_>, is_ending: bool) -> &'static str {
    match (mover.is_switching.get(), mover.has_begun.get()) {
        (true, _) => {
            "\nThe switch is not complete, so the prefix may be unavailable. Run the same command again, or add --abort."
        }
        (_, true) if is_ending => "\nTo go on, run the same command again.",
        (_, true) => {
            "\nTo go on, run the same command again. Until the target serves, --abort gives the move up."
        }
        _ => "",
    }
}

async fn advise_finish(source: &Party, flags: &Flags) -> Outcome {
    let Ok(rules) = source.rules().await else { return Ok(()) };
    if rules.moves.get(Side::Source, &source.prefix).is_some_and(|found| found.rule.stage != Stage::Finished)
    {
        let mut command = Shell::of_caller(flags).again("quorate move --finish");
        for name in ["dest-secret-file", "dest-cacert", "dest-cert", "dest-key", "dest-user"] {
            let value = flags.string(name);
            // A password is never copied.
            let value = value.split_once(':').filter(|_| name == "dest-user").map_or(value, |(user, _)| user);
            if !value.is_empty() {
                command += &format!(" --{name} {}", argument(value));
            }
        }
        write_line(&format!(
            "To delete the source's keys later, run: {command} -- {}",
            argument(&source.prefix)
        ))?;
    }
    Ok(())
}
