//! The thread `commit`: batches become transactions, received databases take the file's place, and between the two the file is
//! rewritten without its free pages if somebody wants that.
//!
//! It never lets a batch wait for more than a piece of that rewriting.

use super::{CommitTook, Done, Signal};
use crate::{failpoints::pass, host::fault};
use backend::{Batch, Committer};
use disk::Disk;
use member::{
    InstallJob,
    restart::{self, Layout},
};
use std::{
    io::ErrorKind,
    sync::{
        Arc,
        mpsc::{Receiver, RecvTimeoutError},
    },
    time::{Duration, Instant},
};

/// Between two pieces of a rewriting, at most, and between two parts of space that is given back.
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// The committer and what it takes to exchange its file for a received one.
#[derive(Debug)]
pub struct Backend {
    pub committer: Committer,
    pub disk: Arc<dyn Disk>,
    pub layout: Layout,
    pub options: bolt::Options,
}

#[derive(Debug)]
pub(super) enum Work {
    Batch(Batch),
    /// `asked`: by a client; else only if there is plenty of room.
    Defragment {
        asked: bool,
    },
    Install(InstallJob),
    Stop,
}

pub(super) fn run(mut backend: Backend, queue: &Receiver<Work>, signal: &Signal) {
    // When the rewriting began.
    let mut rewriting: Option<Instant> = None;
    // When its next piece is due, or a part of the space of the file before.
    let mut due: Option<Instant> = None;
    loop {
        let work = match due {
            Some(due) => queue.recv_timeout(due.saturating_duration_since(Instant::now())),
            None => queue.recv().map_err(|_| RecvTimeoutError::Disconnected),
        };
        match work {
            Ok(Work::Batch(batch)) => commit(&mut backend.committer, &batch, signal),
            Ok(Work::Defragment { asked }) => {
                backend.committer.begin_defragmentation(!asked);
                (rewriting, due) = (Some(Instant::now()), Some(Instant::now()));
            }
            Ok(Work::Install(job)) => {
                backend = install(backend, job, signal);
                if rewriting.is_some() {
                    backend.committer.begin_defragmentation(false);
                }
            }
            Ok(Work::Stop) => return backend.committer.abandon_defragmentation(),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
        if due.is_some_and(|due| Instant::now() >= due) {
            let next = rewriting.and_then(|begun| rewrite(&mut backend.committer, begun, signal));
            rewriting = rewriting.filter(|_| next.is_some());
            let more = backend.committer.release();
            due = next.or_else(|| more.then(|| Instant::now() + PAUSE_MAX));
        }
    }
}

fn commit(committer: &mut Committer, batch: &Batch, signal: &Signal) {
    let begun = Instant::now();
    let before = [
        "beforeStartDBTxn",
        "afterStartDBTxn",
        "commitBeforePreCommitHook",
        "commitAfterPreCommitHook",
        "beforeCommit",
    ];
    before.into_iter().for_each(pass);
    let mut took = CommitTook::default();
    let root = committer
        .commit_observed(batch, &mut |phase| took.until_phase[phase as usize] = begun.elapsed())
        .unwrap_or_else(|error| fault::die(&error));
    pass("afterCommit");
    took.whole = begun.elapsed();
    signal.send(Done::Committed { root, took, open_roots: committer.open_roots() });
}

fn install(backend: Backend, job: InstallJob, signal: &Signal) -> Backend {
    let Backend { mut committer, disk, layout, options } = backend;
    committer.abandon_defragmentation();
    pass("applyBeforeOpenSnapshot");
    let (committer, state) = restart::install(&disk, &layout, committer, options.clone(), job)
        .unwrap_or_else(|error| fault::die(&error));
    log::info!("applySnapshot: opened snapshot backend");
    pass("applyAfterOpenSnapshot");
    signal.send(Done::Installed(Box::new(state)));
    Backend { committer, disk, layout, options }
}

/// The next piece, and when the one after it is due: half of the time is for others.
fn rewrite(committer: &mut Committer, begun: Instant, signal: &Signal) -> Option<Instant> {
    let piece = Instant::now();
    let end = committer.go_on().unwrap_or_else(|error| fault::die(&error));
    let Some(end) = end else { return Some(Instant::now() + piece.elapsed().min(PAUSE_MAX)) };
    let root = end.map_err(|reason| match reason {
        backend::Error::Io(error) if error.kind() == ErrorKind::StorageFull => {
            "no space left on device".to_owned()
        }
        reason => reason.to_string(),
    });
    signal.send(Done::Defragmented { root, took: begun.elapsed() });
    None
}
