//! Checks that a member's memory, descriptors and files do not grow with its age.
//!
//! Each audit begins with an empty store, so the figures at their ends are comparable. The size of the member's disk
//! limits the bytes in its files.

use crate::Failure;
use kit::{Member, usage};
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// The member whose process lives through all faults, because a restart would hide a leak.
pub const ELDER: usize = 1;
/// A figure may reach twice its first value plus this, for caches, open connections, and files that await a purge.
const ALLOWANCES: [(&str, u64); 3] = [("MiB of memory", 64), ("descriptors", 20), ("files", 50)];

pub struct Ageing {
    end: Instant,
    first: Option<[u64; 3]>,
}

impl Ageing {
    pub fn new(minutes: u64) -> Ageing {
        Ageing { end: Instant::now() + Duration::from_secs(60 * minutes), first: None }
    }

    pub fn is_over(&self) -> bool {
        Instant::now() >= self.end
    }

    pub fn check(&mut self, elder: &Member) -> Result<(), Failure> {
        let pid = elder.pid()?;
        let descriptors = entries(format!("/proc/{pid}/fd").into())?;
        let files = entries(elder.data.join("member/wal"))? + entries(elder.data.join("member/snap"))?;
        let figures = [usage::resident_anonymous(pid)? >> 20, descriptors, files];

        let first = *self.first.get_or_insert(figures);
        for (((unit, allowance), first), now) in ALLOWANCES.into_iter().zip(first).zip(figures) {
            println!("member {ELDER}, process {pid}: {now} {unit}");
            if now > 2 * first + allowance {
                return Err(format!("member {ELDER} has grown from {first} to {now} {unit}"));
            }
        }
        Ok(())
    }
}

fn entries(directory: PathBuf) -> Result<u64, Failure> {
    Ok(directory.read_dir().map_err(|error| format!("{}: {error}", directory.display()))?.count() as u64)
}
