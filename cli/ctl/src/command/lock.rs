//! `lock`: holds a lock until a signal arrives, or while a command runs.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt as _;
use std::process::{ExitStatus, Stdio};

use client::queue::Ticket;

use super::child::{signal_text, spawn_text};
use super::concurrency::{SessionLease, acquire};
use crate::cli::Invocation;
use crate::session::Session;
use crate::signals::Signals;
use cobra::exit::{self, Failure, Outcome, bad_args};
use cobra::parse::Arg;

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
        // The lock is released even if the command fails, and the command's error takes precedence.
        let child = run_child(program, args, &ticket, head.revision).await;
        let unlocked = ticket.leave().await.map_err(exit::with(exit::ERROR));
        return child.and(unlocked);
    }

    session.printer.show(&head.response)?;
    tokio::select! {
        () = signals.next() => ticket.leave().await.map_err(exit::with(exit::ERROR)),
        () = lease.lost() => Err(Failure::new(exit::ERROR, "session expired")),
    }
}

/// Runs the command, and fails with its exit code if that is not zero.
async fn run_child(program: &Arg, args: &[Arg], ticket: &Ticket, revision: i64) -> Outcome {
    let mut command = tokio::process::Command::new(OsString::from_vec(program.clone()));
    command.args(args.iter().cloned().map(OsString::from_vec)).stdin(Stdio::null());

    let ours = [
        (KEY_VARIABLE, OsString::from_vec(ticket.key.clone())),
        (REVISION_VARIABLE, revision.to_string().into()),
    ];
    // Variables that are already set keep their values.
    for (name, value) in ours.into_iter().filter(|(name, _)| std::env::var_os(name).is_none()) {
        command.env(name, value);
    }

    platform::descriptors::restore_limit();
    match command.status().await {
        Ok(status) => child_outcome(status),
        Err(error) => Err(Failure::new(exit::ERROR, spawn_text(program, &error))),
    }
}

fn child_outcome(status: ExitStatus) -> Outcome {
    match status.code() {
        Some(0) => Ok(()),
        Some(code) => Err(Failure::new(code, format!("exit status {code}"))),
        None => Err(Failure::new(CHILD_KILLED, signal_text(status))),
    }
}
