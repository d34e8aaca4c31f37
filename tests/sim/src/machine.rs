//! A simulated machine: a disk that survives restarts, and at most one running member process.

use crate::{
    plant::{Bug, Plant},
    process::Process,
    schedule::Micros,
    stages::DiskPace,
    unsynced::with_unsynced_segments,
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

#[derive(Debug, Default)]
pub struct Machine {
    pub disk: SimDisk,
    pub process: Option<Process>,
    /// Changes whenever a program ends.
    pub incarnation: u64,
    pub paused_until: Micros,
    /// The longest passing hang of the log. A hang begins only with the next write.
    pub longest_hang: Micros,
    /// The injected disk fault. While it is set, a process failure is not a violation.
    pub disk_fault: Option<DiskFault>,
    pub pace: DiskPace,
    /// How far the wall clock is ahead, in milliseconds.
    pub wall_error_ms: i64,
    pub plant: Plant,
}

impl Machine {
    pub fn new(bug: Option<Bug>) -> Machine {
        Machine { plant: Plant::new(bug), ..Machine::default() }
    }

    pub fn end_program(&mut self) {
        self.process = None;
        self.paused_until = 0;
        self.incarnation += 1;
    }

    /// Returns the disk for the process to use. With [`Bug::SkippedSync`], that disk ignores syncs of the log.
    pub fn seen_disk(&self) -> Arc<dyn Disk> {
        match self.plant.bug {
            Some(Bug::SkippedSync) => with_unsynced_segments(&self.disk),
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
