//! `lock`: holds a lock until a signal arrives, or while a command runs.
//!
//! The command must not run without the lock. So it gets the signals that would end this process, and is ended if the lock is lost.

mod job;

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt as _;
use std::process::{ExitStatus, Stdio};

use client::queue::Ticket;

use self::job::Job;
use super::child::{signal_text, spawn_text};
use super::concurrency::{SessionLease, acquire};
use crate::cli::Invocation;
use crate::print::Printer;
use cobra::exit::{self, Failure, Outcome, bad_args};
use cobra::parse::Arg;
use session::Session;
use session::Signals;

const KEY_VARIABLE: &str = "ETCD_LOCK_KEY";
const REVISION_VARIABLE: &str = "ETCD_LOCK_REV";
/// The exit code after a signal has killed the child. Go exits with -1, which becomes 255.
const CHILD_KILLED: i32 = 255;

pub async fn run(run: &mut Invocation) -> Outcome {
    let Some((name, command)) = run.args.split_first() else {
        return Err(bad_args("lock takes a lock name argument and an optional command to execute"));
    };
    let name = name.clone();
    let command = command.to_vec();
    let ttl = run.flags.int("ttl");

    let session = Session::open(run)?;
    let client = session.client().await?;
    let mut lease = SessionLease::grant(&client, ttl).await.map_err(exit::with(exit::ERROR))?;
    let mut signals = Signals::catch().map_err(exit::with(exit::ERROR))?;

    let ticket = Ticket::enqueue(&client, &name, lease.id, b"").await.map_err(exit::with(exit::ERROR))?;
    let head = acquire(&ticket, &mut signals, "mutex: session is expired").await?;

    if let Some((program, args)) = command.split_first() {
        let outcome = match start(program, args, &ticket, head.revision) {
            Ok(mut job) => tokio::select! {
                biased;
                status = job.wait(&mut signals) => status.map_err(exit::with(exit::ERROR)).and_then(child_outcome),
                () = lost(&mut lease, &ticket) => {
                    job.end().await;
                    return Err(Failure::new(exit::ERROR, "the lock was lost, so the command was ended"));
                }
            },
            Err(failure) => Err(failure),
        };

        // The lock is released even if the command fails, and the command's error takes precedence.
        let unlocked = ticket.leave().await.map_err(exit::with(exit::ERROR));
        return outcome.and(unlocked);
    }

    Printer::of(&session).show(&head.response)?;
    tokio::select! {
        () = signals.next() => ticket.leave().await.map_err(exit::with(exit::ERROR)),
        () = lost(&mut lease, &ticket) => Err(Failure::new(exit::ERROR, "session expired")),
    }
}

async fn lost(lease: &mut SessionLease, ticket: &Ticket) {
    tokio::select! {
        () = lease.lost() => {}
        () = ticket.lost() => {}
    }
}

fn start(program: &Arg, args: &[Arg], ticket: &Ticket, revision: i64) -> Result<Job, Failure> {
    let mut command = tokio::process::Command::new(OsString::from_vec(program.clone()));
    command.args(args.iter().cloned().map(OsString::from_vec)).stdin(Stdio::null());

    let ours = [
        (KEY_VARIABLE, OsString::from_vec(ticket.key.to_vec())),
        (REVISION_VARIABLE, revision.to_string().into()),
    ];
    // Variables that are already set keep their values.
    for (name, value) in ours.into_iter().filter(|(name, _)| std::env::var_os(name).is_none()) {
        command.env(name, value);
    }

    platform::caller::with_settings(|| command.spawn())
        .map(Job::new)
        .map_err(|error| Failure::new(exit::ERROR, spawn_text(program, &error)))
}

/// Fails with the command's exit code if that is not zero.
fn child_outcome(status: ExitStatus) -> Outcome {
    match status.code() {
        Some(0) => Ok(()),
        Some(code) => Err(Failure::new(code, format!("exit status {code}"))),
        None => Err(Failure::new(CHILD_KILLED, signal_text(status))),
    }
}
