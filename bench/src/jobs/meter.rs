//! Measures one job: its wall time, and the CPU time and memory of the processes that work on it.

use crate::{process, report::MIB};
use std::{
    io,
    sync::mpsc::{self, RecvTimeoutError, Sender},
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

/// The longest wait for a job. With ten million keys, Go etcd's jobs take minutes.
pub const TIMEOUT: Duration = Duration::from_secs(1800);
/// The pause between two checks for a job's end. It adds at most 1 % to a job of 0.1 s.
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// The pause between two samples of memory. The kernel keeps no peak of anonymous memory.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(5);

#[derive(Clone, Copy, Debug)]
pub struct Cost {
    /// The sum over the job's processes.
    pub cpu_ms: f64,
    pub wall_ms: f64,
    /// The sum of each process's peak of anonymous memory.
    pub memory_mib: f64,
}

pub struct Meter {
    start: Instant,
    probes: Vec<Probe>,
}

impl Meter {
    /// Starts the clock of a job that no running process works on.
    pub fn start() -> Meter {
        Meter { start: Instant::now(), probes: Vec::new() }
    }

    /// Waits until a running member is idle, and starts the clock of a job that it works on.
    pub fn start_on(pid: u32) -> io::Result<Meter> {
        let probes = vec![Probe::attach(pid, process::cpu_time_when_idle(pid)?)];
        Ok(Meter { start: Instant::now(), probes })
    }

    /// Includes a process that was started for this job.
    pub fn include(&mut self, pid: u32) {
        self.probes.push(Probe::attach(pid, Duration::ZERO));
    }

    /// Repeats `has_ended` until it returns true or fails.
    pub fn poll(&self, mut has_ended: impl FnMut() -> io::Result<bool>) -> io::Result<()> {
        while !has_ended()? {
            if self.start.elapsed() > TIMEOUT {
                return Err(io::Error::other(format!("a job has not ended after {TIMEOUT:?}")));
            }
            thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    /// Stops the clock. CPU time and memory count until the processes are idle, so none may have been reaped.
    pub fn finish(self) -> io::Result<Cost> {
        let wall_ms = self.start.elapsed().as_secs_f64() * 1000.0;
        let mut cost = Cost { cpu_ms: 0.0, wall_ms, memory_mib: 0.0 };

        for Probe { pid, cpu_before, stop, sampler } in self.probes {
            cost.cpu_ms += (process::cpu_time_when_idle(pid)? - cpu_before).as_secs_f64() * 1000.0;
            drop(stop);
            cost.memory_mib += sampler.join().expect("no panic") as f64 / MIB;
        }
        Ok(cost)
    }
}

/// The measurement of one process.
struct Probe {
    pid: u32,
    cpu_before: Duration,
    /// Dropping this ends the sampler.
    stop: Sender<()>,
    /// Returns the peak of anonymous memory, in bytes.
    sampler: JoinHandle<u64>,
}

impl Probe {
    fn attach(pid: u32, cpu_before: Duration) -> Probe {
        let (stop, stopped) = mpsc::channel();
        let sampler = thread::spawn(move || {
            let mut peak = 0;
            loop {
                // A process that has exited has no such figure.
                peak = peak.max(kit::usage::resident_anonymous(pid).unwrap_or_default());
                if stopped.recv_timeout(SAMPLE_INTERVAL) != Err(RecvTimeoutError::Timeout) {
                    return peak;
                }
            }
        });
        Probe { pid, cpu_before, stop, sampler }
    }
}
