//! A simulated machine: a disk that survives restarts, and at most one running member process.

use crate::{
    boot::Boot,
    plant::{Bug, Plant},
    process::Process,
    schedule::Micros,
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
    /// The injected disk fault. While it is set, a process failure is not a violation.
    pub disk_fault: Option<DiskFault>,
    pub plant: Plant,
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
            disk_fault: None,
            plant: Plant::new(bug),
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
