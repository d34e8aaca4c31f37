//! A machine: a disk that outlives processes, and the process that runs on it, if one does.

use crate::{
    boot::Boot,
    plant::{Bug, Plant},
    process::Process,
    schedule::Micros,
    unsynced::Unsynced,
};
use disk::{Disk, sim::SimDisk};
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
    /// The last revision of its store that has been recorded as evidence.
    pub noted: i64,
    /// Incremented at each start and stop of a process.
    pub incarnation: u64,
    /// Its member was removed from the cluster: it never starts again.
    pub removed: bool,
    /// Since when the running process has known of its removal, and since when it has had no leader.
    pub removed_since: Option<Micros>,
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

    /// The disk as its process sees it.
    pub fn seen_disk(&self) -> Arc<dyn Disk> {
        match self.plant.bug {
            Some(Bug::SkippedSync) => Arc::new(Unsynced(self.disk.clone())),
            _ => Arc::new(self.disk.clone()),
        }
    }
}
