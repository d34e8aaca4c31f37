//! The parameters that a seed determines before the run, as far as both simulations have them.

use crate::{network::LinkQuality, schedule::Micros, simulation::fault::Fault};

#[derive(Clone, Debug)]
pub struct Common {
    /// The time until all faults end and the final checks begin.
    pub duration: Micros,
    pub faults: Vec<Fault>,
    pub pause_between_faults: Micros,
    /// If true, a member often loses power right after it has granted a vote.
    pub voters_die: bool,
    pub link_quality: LinkQuality,
    pub limits: Limits,
}

/// The limits of every member.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Maximum clock drift in either direction, in parts per million.
    pub drift_ppm_max: u64,
    pub snapshot_entries: u64,
    pub catchup_entries: u64,
    /// False stands for an explicit `--snapshot-catchup-entries`.
    pub sends_from_wal: bool,
    pub trim_entries: u64,
    /// Limit on a member's in-memory log, in bytes. A typical entry here has about a hundred bytes.
    pub log_bytes_max: u64,
}
