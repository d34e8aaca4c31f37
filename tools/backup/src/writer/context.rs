//! The surroundings that a writer shares with its jobs.

use std::{
    fmt::Display,
    path::PathBuf,
    sync::{
        Arc,
        mpsc::{self, Receiver, TryRecvError},
    },
    time::Duration,
};

use follow::{Log, Member};
use jiff::{SignedDuration, Timestamp};

use super::reports::{Activity, Reports};
use crate::{archive::Archive, format::name::Object, retention::Retention};

/// The clocks, random numbers, threads and processes of a machine.
pub trait Host: Send + Sync {
    fn now(&self) -> Timestamp;

    /// A clock that never goes back.
    fn uptime(&self) -> Duration;

    fn random(&self) -> u32;

    fn spawn(&self, work: Box<dyn FnOnce() + Send>);

    /// Verifies the line through `tip`, and records it in the store. Blocks.
    fn verify(&self, tip: Object) -> Verification;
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
    /// So does a chain whose log is larger than its base and than this, in stored bytes.
    pub log_bytes_min: u64,
    /// The most bytes in an object before compression, but for its last entry. A multiple of 512.
    pub object_bytes: usize,
    pub retention: Option<Retention>,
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
    pub reports: Reports,
}

impl Context {
    /// Reports the outcome of an activity that is tried again after a failure.
    pub(super) fn check<T>(&self, activity: Activity, outcome: Result<T, impl Display>) -> Option<T> {
        match &outcome {
            Ok(_) => self.reports.on_success(activity),
            Err(error) => self.reports.on_failure(activity, error, self.host.uptime()),
        }
        outcome.ok()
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
        let ((sender, receiver), shared) = (mpsc::channel(), cx.clone());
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
