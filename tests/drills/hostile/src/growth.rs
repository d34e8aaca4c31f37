//! Checks that the leader's work grows in proportion to what a client puts into its tables.
//!
//! Each load fills a table with N items and empties it, and then does the same with 10 N. The limit is on a ratio of
//! CPU times, which other processes on the machine hardly change.

mod client;
mod loads;

use crate::{WRITE_MAX, probe::Probe, target::Target};
use client::Client;
pub use loads::ALL;
use std::{io, time::Duration};

/// Limit on the factor by which the CPU time may grow. Linear work gives 10, and quadratic work 100.
const FACTOR_MAX: u32 = 30;
/// A shorter CPU time for N items is raised to this, because the kernel reports it in steps of 10 ms.
const CPU_MIN: Duration = Duration::from_millis(40);

pub struct Load {
    pub name: &'static str,
    /// N, the smaller number of items.
    count: usize,
    /// Runs once, before the measurements.
    prepare: fn(&mut Client) -> io::Result<()>,
    run: fn(&mut Client, usize) -> io::Result<()>,
}

struct Cost {
    cpu: Duration,
    /// The slowest write of another client.
    stall: Duration,
}

impl Load {
    /// Prints the figures, and fails if one exceeds its limit.
    pub fn check(&self, target: &Target) -> Result<(), String> {
        let (leader, _) = target.leadership()?;
        let prepared = Client::connect(target, leader).and_then(|mut client| (self.prepare)(&mut client));
        prepared.map_err(|error| format!("preparing: {error}"))?;
        let small = self.measure(target, leader, self.count)?;
        let large = self.measure(target, leader, 10 * self.count)?;
        println!(
            "N {:>5}: CPU {:>4} ms, stall {:>3} ms; 10 N: CPU {:>5} ms, stall {:>3} ms",
            self.count,
            small.cpu.as_millis(),
            small.stall.as_millis(),
            large.cpu.as_millis(),
            large.stall.as_millis(),
        );
        let is_linear = large.cpu <= FACTOR_MAX * small.cpu.max(CPU_MIN);
        let is_prompt = small.stall.max(large.stall) <= WRITE_MAX;
        if is_linear && is_prompt { Ok(()) } else { Err("the CPU time or a stall exceeds its limit".into()) }
    }

    fn measure(&self, target: &Target, leader: usize, count: usize) -> Result<Cost, String> {
        let probe = Probe::start(target, leader)?;
        let before = target.cpu_time(leader)?;
        let done = Client::connect(target, leader).and_then(|mut client| {
            (self.run)(&mut client, count)?;
            client.disconnect()
        });
        let after = target.cpu_time(leader);
        let report = probe.stop();
        done.map_err(|error| format!("with {count} items: {error}"))?;
        Ok(Cost { cpu: after?.saturating_sub(before), stall: report.write?.slowest })
    }
}
