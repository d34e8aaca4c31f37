//! A simulated machine: a disk that survives restarts, and at most one running member process.

use crate::{
    boot::Boot,
    lie::Exemption,
    plant::{Bug, Plant},
    process::Process,
    promise::Promise,
    schedule::Micros,
    stages::DiskPace,
    unsynced::Unsynced,
};
use disk::{
    Disk,
    sim::{Crash, SimDisk},
};
use seeded::Rng;
use std::sync::Arc;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskFault {
    /// Power fails during a disk operation.
    PowerLoss,
    Full,
    /// A single read or sync fails.
    Failing,
}

/// A promise that a member has forgotten, and not yet made up for.
#[derive(Clone, Copy, Debug)]
pub struct Debt {
    pub promise: Promise,
    /// Set if the member cannot know of it.
    pub exemption: Option<Exemption>,
}

#[derive(Debug)]
pub struct Machine {
    pub name: String,
    pub peer_url: String,
    pub disk: SimDisk,
    pub boot: Boot,
    pub process: Option<Process>,
    pub member_id: u64,
    /// The last revision of the member's store that has been recorded for the history checkers.
    pub noted: i64,
    /// Incremented at each start and stop of a process.
    pub incarnation: u64,
    /// True once the member has exited after its removal from the cluster. The machine never starts again.
    pub removed: bool,
    /// When the running process applied its own removal from the cluster.
    pub removed_since: Option<Micros>,
    /// The time since which the running process has had no leader.
    pub leaderless_since: Option<Micros>,
    pub paused_until: Micros,
    /// The longest passing hang of the log. A hang begins only with the next write.
    pub longest_hang: Micros,
    /// The injected disk fault. While it is set, a process failure is not a violation.
    pub disk_fault: Option<DiskFault>,
    pub pace: DiskPace,
    pub plant: Plant,
    pub has_served: bool,
    /// A copy of the disk from an earlier time, at which the member had served.
    pub earlier_disk: Option<SimDisk>,
    /// The incarnation in which the disk was last damaged, until a later process serves.
    pub damaged_in: Option<u64>,
    pub was_damaged: bool,
    /// The promise of the last process that has stopped.
    pub last_promise: Promise,
    /// The reason why the next start may miss the latest damage, and the promise until which that holds.
    pub excuse: Option<(Exemption, Option<Promise>)>,
    pub debt: Option<Debt>,
}

impl Machine {
    pub fn new(name: String, peer_url: String, boot: Boot, bug: Option<Bug>) -> Machine {
        Machine {
            name,
            peer_url,
            disk: SimDisk::new(),
            boot,
            process: None,
            member_id: 0,
            noted: 0,
            incarnation: 0,
            removed: false,
            removed_since: None,
            leaderless_since: None,
            paused_until: 0,
            longest_hang: 0,
            disk_fault: None,
            pace: DiskPace::default(),
            plant: Plant::new(bug),
            has_served: false,
            earlier_disk: None,
            damaged_in: None,
            was_damaged: false,
            last_promise: Promise::default(),
            excuse: None,
            debt: None,
        }
    }

    pub fn promise(&self) -> Promise {
        self.process.as_ref().map_or(self.last_promise, Process::promise)
    }

    /// True while the machine's copy of the data may be damaged.
    pub fn is_suspect(&self) -> bool {
        !self.removed && self.damaged_in.is_some()
    }

    /// Clears the suspicion once a process that started after the damage serves.
    pub fn note_serving(&mut self) {
        if self.process.as_ref().is_some_and(Process::is_serving) {
            self.has_served = true;
            self.damaged_in.take_if(|incarnation| *incarnation < self.incarnation);
        }
    }

    /// Returns the disk for the process to use. With [`Bug::SkippedSync`], that disk ignores syncs of the log.
    pub fn seen_disk(&self) -> Arc<dyn Disk> {
        match self.plant.bug {
            Some(Bug::SkippedSync) => Arc::new(Unsynced(self.disk.clone())),
            _ => Arc::new(self.disk.clone()),
        }
    }
}

/// Draws the effect of a power loss on unsynced writes.
pub fn power_loss(draw: &mut Rng) -> Crash {
    match draw.below(10) {
        0..=3 => Crash::DropUnsynced,
        4 => Crash::KeepUnsynced,
        _ => Crash::Torn { seed: draw.number() },
    }
}
