//! The command line of `quorate top`.

use std::{cell::RefCell, io::Read as _, time::Duration};

use cobra::{
    exit::{self, Failure, Outcome, write_line, write_out},
    flag::{Flag, Flags, Kind},
    parse::Arg,
    resolve::Invocation,
    spec::{Command, Positional},
};
use rustix::process::{Signal, getpgrp, getpid, getsid, kill_process};
use session::reports::Unseen;
use terminal::{
    Palette, json,
    screen::{self, SingleKeys},
};
use tokio::signal::unix::{SignalKind, signal};

use crate::{
    load::{Load, Order},
    screen::Screen,
    survey::survey,
    text::draw,
};

/// Moves to the top of the screen, and erases it.
const CLEAR: &str = "\x1b[H\x1b[2J";
const INTERVAL_MIN: Duration = Duration::from_millis(100);

pub static COMMAND: Command<()> = Command {
    usage: "top [options]",
    short: "Shows which clients load the cluster, live",
    long: "Shows the requests (calls) and bytes per second by client, prefix and method, and the slowest recent requests.\n\
           Another table has each client's watchers, connections and refused requests.\n\
           The rates cover the last 5 to 10 s. It needs Quorate members, and the role root if authentication is enabled.\n\
           On a terminal, it also shows a row for each member, and refreshes until you press q or Ctrl-C.\n\
           The key s changes the sort order. In a pipe, it prints once.\n",
    example: "  quorate top\n  quorate top -w json --count 0 --interval 10s",
    flags: &[
        Flag::int("count", "print this many times; 0 means without end"),
        Flag::new("interval", Kind::DurationWithDays, "2s", "the time between two prints"),
        Flag::new("limit", Kind::Uint, "8", "the maximum number of rows in each table"),
    ],
    action: Some(()),
    positional: Positional::Exactly(0),
    ..Command::NONE
};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Output {
    Json,
    /// Each print replaces the last, and fits the terminal.
    Screen,
    Text,
}

struct Args {
    output: Output,
    /// The number of prints; 0 for no end.
    count: i64,
    interval: Duration,
    limit: usize,
    timeout: Duration,
}

impl Args {
    fn parse(flags: &Flags, wants_json: bool) -> Result<Args, Failure> {
        let is_live = terminal::is_capable() && !wants_json;
        let count = if flags.changed("count") { flags.int("count") } else { i64::from(!is_live) };
        let interval = flags.duration("interval").to_std();
        let limit = flags.uint("limit") as usize;
        if count < 0 || interval < INTERVAL_MIN || limit == 0 {
            let rule = "--count must be at least 0, --limit at least 1, and --interval at least 100ms";
            return Err(Failure::new(exit::BAD_ARGS, rule));
        }

        let output = if wants_json {
            Output::Json
        } else if is_live && count != 1 {
            Output::Screen
        } else {
            Output::Text
        };
        Ok(Args { output, count, interval, limit, timeout: flags.duration("command-timeout").to_std() })
    }
}

/// # Errors
/// No member shows its counters at the start.
pub fn run(mut run: Invocation<()>, _argv: &[Arg]) -> Outcome {
    session::block_on(async {
        let mut session = local::open(&mut run, local::Reach::Cluster)?;
        if !run.flags.bool("debug") {
            session.config.logger = session::logging::SILENT;
        }
        let Args { output, count, interval, limit, timeout } =
            Args::parse(&run.flags, session.wants_json()?)?;

        let client = session.client().await?;
        let keys = if output == Output::Screen { SingleKeys::begin() } else { None };
        let screen = Screen {
            limit,
            order: Order::default(),
            has_keys: keys.is_some(),
            palette: Palette::of_stdout(),
        };
        let view = RefCell::new(View { screen, load: None });

        let rounds = async {
            for round in 1.. {
                let mut load = survey(&client, &session.config, timeout).await;
                if round == 1 && load.members.is_empty() {
                    return Err(failure(&load));
                }

                match output {
                    Output::Json => {
                        load.cut(limit);
                        write_line(&json(&load))?;
                    }
                    Output::Screen => view.borrow_mut().show(load)?,
                    Output::Text => {
                        load.cut(limit);
                        let start = if round > 1 { "\n" } else { "" };
                        write_out(format!("{start}{}", draw(&load, Palette::of_stdout())).as_bytes())?;
                    }
                }

                if round == count {
                    break;
                }
                tokio::time::sleep(interval).await;
            }
            Ok(())
        };

        let Some(keys) = &keys else { return rounds.await };
        tokio::select! {
            outcome = rounds => outcome,
            outcome = follow_keys(&view) => outcome,
            Err(error) = follow_suspensions(keys) => Err(Failure::new(exit::ERROR, error.to_string())),
        }
    })
}

/// The screen and its last load, which a key sorts again without waiting for the next survey.
struct View {
    screen: Screen,
    load: Option<Load>,
}

impl View {
    fn show(&mut self, load: Load) -> Outcome {
        self.load = Some(load);
        self.redraw()
    }

    fn change_order(&mut self) -> Outcome {
        self.screen.order = self.screen.order.next();
        self.redraw()
    }

    fn redraw(&self) -> Outcome {
        let Some(load) = &self.load else { return Ok(()) };
        write_out(format!("{CLEAR}{}", self.screen.draw(load, screen::size())).as_bytes())
    }
}

/// Acts on keys until q or a signal, which must not end the process before the terminal is restored.
async fn follow_keys(view: &RefCell<View>) -> Outcome {
    let mut signals = session::Signals::catch().map_err(exit::with(exit::ERROR))?;

    loop {
        let key = tokio::task::spawn_blocking(|| {
            std::io::stdin().lock().bytes().map_while(Result::ok).find(|key| b"qs".contains(key))
        });
        tokio::select! {
            Ok(Some(key)) = key => if key == b'q' { return Ok(()) },
            () = signals.next() => return Ok(()),
        }
        view.borrow_mut().change_order()?;
    }
}

/// Not every shell resets the terminal's modes at Ctrl-Z, and none sets ours again at `fg`.
async fn follow_suspensions(keys: &SingleKeys) -> std::io::Result<()> {
    let mut suspended = signal(SignalKind::from_raw(Signal::TSTP.as_raw()))?;
    let mut continued = signal(SignalKind::from_raw(Signal::CONT.as_raw()))?;
    loop {
        tokio::select! {
            _ = suspended.recv() => {
                // The first program of a terminal, as under `ssh -t`, has no shell that could resume it.
                if getsid(None)? != getpgrp() {
                    keys.suspend();
                    kill_process(getpid(), Signal::STOP)?;
                }
            }
            _ = continued.recv() => { keys.resume(); }
        }
    }
}

fn failure(load: &Load) -> Failure {
    let reasons: Vec<_> = load.unseen.iter().map(Unseen::text).collect();
    Failure::new(exit::ERROR, reasons.join("\n"))
}
