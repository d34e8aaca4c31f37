//! `elect`: campaigns in an election, or observes one.

use client::queue::{Observer, Ticket};
use client::{Client, Error};

use super::concurrency::{SessionLease, acquire};
use crate::cli::Invocation;
use crate::print::Printer;
use cobra::exit::{self, Failure, Outcome, bad_args};
use session::Session;
use session::Signals;

/// The TTL of the candidate's lease, in seconds. If this process is killed, it stays the leader for at most this long.
const TTL: i64 = 60;
const EXPIRED: &str = "elect: session expired";

pub async fn run(run: &mut Invocation) -> Outcome {
    let (name, proposal) = match run.args.as_slice() {
        [name] => (name.clone(), None),
        [name, proposal] => (name.clone(), Some(proposal.clone())),
        _ => {
            return Err(bad_args("elect takes one election name argument and an optional proposal argument"));
        }
    };
    let listen = run.flags.bool("listen");

    let session = Session::open(run)?;
    let client = session.client().await?;
    match proposal {
        None if !listen => Err(bad_args("no proposal argument but -l not set")),
        Some(_) if listen => Err(bad_args("proposal given but -l is set")),
        None => observe(&session, &client, &name).await,
        Some(proposal) => campaign(&session, &client, &name, &proposal).await,
    }
}

fn failure(error: Error) -> Failure {
    Failure::new(exit::ERROR, error)
}

/// Prints each new leader until a signal arrives.
async fn observe(session: &Session, client: &Client, name: &[u8]) -> Outcome {
    let _lease = SessionLease::grant(client, TTL).await.map_err(failure)?;
    let mut signals = Signals::catch().map_err(exit::with(exit::ERROR))?;

    let mut observer = Observer::new(client, name);
    loop {
        tokio::select! {
            () = signals.next() => return Ok(()),
            leader = observer.next() => match leader {
                Ok(leader) => Printer::of(session).show(&leader)?,
                Err(_) => return Err(Failure::new(exit::ERROR, "elect: observer lost")),
            },
        }
    }
}

/// Waits to be elected, prints the leader key, and resigns when a signal arrives.
async fn campaign(session: &Session, client: &Client, name: &[u8], proposal: &[u8]) -> Outcome {
    let mut lease = SessionLease::grant(client, TTL).await.map_err(failure)?;
    let mut signals = Signals::catch().map_err(exit::with(exit::ERROR))?;

    let ticket = Ticket::enqueue(client, name, lease.id, proposal).await.map_err(failure)?;
    let head = acquire(&ticket, &mut signals, EXPIRED).await?;
    Printer::of(session).show(&head.response)?;

    tokio::select! {
        () = signals.next() => ticket.leave().await.map_err(failure),
        () = lease.lost() => Err(Failure::new(exit::ERROR, EXPIRED)),
    }
}
