//! The host, member, store and settings that a writer shares with its background jobs.

use std::{
    path::PathBuf,
    sync::{
        Arc,
        mpsc::{self, Receiver, TryRecvError},
    },
    time::Duration,
};

use follow::{Log, Member, Position};
use jiff::{SignedDuration, Timestamp};

use super::reports::{Activity, Reports};
use crate::{
    archive::Archive,
    error::Error,
    format::name::{ChainName, Object},
    retention::Retention,
};

/// The clocks, random numbers, threads and processes of a machine.
pub trait Host: Send + Sync {
    fn now(&self) -> Timestamp;

    /// A clock that never goes back.
    fn uptime(&self) -> Duration;

    fn random(&self) -> u32;

    /// Identifies the member's data directory. A directory that is made anew gets another number. `None` if the file system cannot tell.
    fn directory(&self) -> Option<u64>;

    /// The recoveries that have led from this host's former data directories to the present one, oldest first. Reads their logs.
    fn recoveries(&self) -> Vec<Recovery>;

    fn spawn(&self, work: Box<dyn FnOnce() + Send>);

    /// Verifies the branch through `tip`, and records it in the store. Blocks.
    fn verify(&self, tip: Object) -> Verification;
}

/// The data from which a recovery has made a new cluster.
#[derive(Clone, Copy)]
pub struct Recovery {
    /// See [`Host::directory`].
    pub directory: u64,
    pub last: Position,
    /// The revision after `last`, without the bump.
    pub revision: i64,
}

pub enum Verification {
    Passed,
    Damaged(String),
    /// It could not be done, which says nothing about the chain.
    Failed(String),
}

pub struct Settings {
    pub work_dir: PathBuf,
    /// A chain of this age gets a successor.
    pub base_interval: SignedDuration,
    /// A chain also gets a successor once its log is larger than its base and than this, in stored bytes.
    pub log_bytes_min: u64,
    /// The most bytes in an object before compression, but for its last entry. A multiple of 512.
    pub object_bytes: usize,
    pub retention: Option<Retention>,
    /// If the old cluster writes more log objects than this after a restore, the restored cluster counts as a copy of
    /// it, and not as its replacement.
    pub switch_logs_max: usize,
    /// True if a chain without a key may follow an encrypted one.
    pub may_drop_key: bool,
    pub verifies: bool,
    /// The store is never listed or read.
    pub is_write_only: bool,
}

pub struct Context {
    pub host: Box<dyn Host>,
    pub member: Box<dyn Member>,
    pub log: Log,
    pub archive: Archive,
    pub settings: Settings,
    pub reports: Arc<Reports>,
}

impl Context {
    /// Reports the outcome of an activity that is tried again after a failure.
    pub(super) fn check<T>(&self, activity: Activity, outcome: Result<T, impl Into<Error>>) -> Option<T> {
        let outcome = outcome.map_err(Into::into);
        match &outcome {
            Ok(_) => self.reports.on_success(activity),
            Err(error) => self.reports.on_error(activity, error, self.host.uptime()),
        }
        outcome.ok()
    }

    /// Refuses to go on in plain text by mistake.
    pub fn check_key(&self, newest_chain: Option<ChainName>) -> Result<(), Error> {
        let is_plain = self.archive.keys.id().is_none() && !self.settings.may_drop_key;
        match newest_chain {
            Some(newest) if is_plain && newest.key.is_some() => Err(Error::KeyForgotten(newest.to_string())),
            _ => Ok(()),
        }
    }
}

/// Drops `owner` in the background, because freeing a copy of the database takes long.
pub fn discard(cx: &Context, owner: impl Send + 'static) {
    cx.host.spawn(Box::new(move || drop(owner)));
}

/// Work in the background. Dropping it discards the result.
pub struct Job<T>(Receiver<T>);

impl<T: Send + 'static> Job<T> {
    pub fn start(cx: &Arc<Context>, work: impl FnOnce(&Context) -> T + Send + 'static) -> Job<T> {
        let (sender, receiver) = mpsc::channel();
        let shared = cx.clone();
        cx.host.spawn(Box::new(move || drop(sender.send(work(&shared)))));
        Job(receiver)
    }

    /// Takes the job out of `slot` if it has ended, and returns its result.
    pub fn finish(slot: &mut Option<Job<T>>) -> Option<T> {
        match slot.as_ref()?.0.try_recv() {
            Ok(result) => slot.take().map(|_| result),
            Err(TryRecvError::Empty) => None,
            Err(TryRecvError::Disconnected) => panic!("a job has panicked"),
        }
    }
}
