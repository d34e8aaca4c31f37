//! The subject of a measurement: the leader of a local cluster of one or three members.
//!
//! This module runs both Go etcd and Quorate: it uses their common flags and finds the leader through `/metrics`.

use crate::process::{self, Setup, Target, Usage};
use kit::{Addresses, Member, Metrics, Timing};
use std::fs;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

/// The flags of every server.
pub const FLAGS: [&str; 2] = ["--log-level=warn", "--quota-backend-bytes=68719476736"];

/// Waits until a member serves at its target.
pub type Ready = fn(&mut Member, &Target) -> io::Result<()>;

/// Dropping a subject kills the members and removes their data. Their logs stay until the next run.
#[derive(Debug)]
pub struct Subject {
    pub cluster: kit::Cluster,
    /// The client endpoint of each member.
    targets: Vec<Target>,
    ready: Ready,
    leader: usize,
}

impl Subject {
    /// Starts every member on an empty data directory, and calls `ready` to wait for each.
    pub fn new(setup: &Setup, ready: Ready) -> io::Result<Subject> {
        let directory = setup.directory.join(format!("data-{}", std::process::id()));
        let secure_flags = setup.secure.as_ref().map_or(&[][..], |secure| &secure.flags);
        let mut cluster = kit::Cluster::new(&kit::Setup {
            addresses: Addresses::Ports(setup.port),
            timing: Timing::Etcd,
            flags: [&FLAGS.map(str::to_owned), secure_flags, &setup.flags].concat(),
            ..kit::Setup::new(&setup.binary, setup.members.into(), &directory)
        })?;
        let mut targets = Vec::new();
        for (n, member) in (0..).zip(&mut cluster.members) {
            member.layout = kit::Layout::OfMachine;
            if let Some(bytes) = setup.memory_bytes {
                member.wrapper = kit::memory::wrapper(&directory.join("meminfo"), bytes)?;
            }
            let address = SocketAddr::from(([127, 0, 0, 1], setup.port + 2 * n));
            let connector = setup.secure.as_ref().map(|secure| secure.connector.clone());
            if connector.is_some() {
                // The port also serves plain HTTP, over which the metrics are read.
                member.client_urls.push(format!("https://{address}"));
            }
            targets.push(Target { address, connector, token: None });
        }
        let mut subject = Subject { cluster, targets, ready, leader: 0 };
        subject.start_again()?;
        Ok(subject)
    }

    /// Starts the stopped members on their data.
    pub fn start_again(&mut self) -> io::Result<()> {
        self.cluster.start_all()?;
        for (member, target) in self.cluster.members.iter_mut().zip(&self.targets) {
            (self.ready)(member, target)?;
            member.check_owns_port()?;
        }
        self.leader = self.cluster.leader()?;
        Ok(())
    }

    /// Returns the leader's client endpoint.
    pub fn target(&self) -> Target {
        self.targets[self.leader].clone()
    }

    pub fn targets(&self) -> &[Target] {
        &self.targets
    }

    pub fn leader(&self) -> &Member {
        &self.cluster.members[self.leader]
    }

    pub fn pid(&self) -> io::Result<u32> {
        Ok(self.leader().pid()?)
    }

    /// Returns the leader's resource usage and the total CPU time of all members.
    pub fn usage(&self) -> io::Result<(Usage, Duration)> {
        let mut all = Duration::ZERO;
        for member in &self.cluster.members {
            all += kit::usage::cpu_time(member.pid()?)?;
        }
        Ok((process::usage(self.pid()?)?, all))
    }

    /// The bytes written to the devices of the data directories since boot, divided by the members. NaN if there is no
    /// such counter.
    pub fn written_per_member(&self) -> f64 {
        let members = &self.cluster.members;
        let written = kit::usage::device_written(members.iter().map(|member| member.data.as_path()));
        written.map_or(f64::NAN, |bytes| bytes as f64 / members.len() as f64)
    }

    /// Counts the turns of the leader's main loop that took over 5 ms of CPU time. Only Quorate with `--metrics=extensive` has any.
    pub fn long_turns(&self) -> io::Result<u64> {
        let metrics = self.leader().metrics()?;
        let up_to = |seconds: &str| {
            count(&metrics, &format!("quorate_loop_cpu_seconds_bucket{{thread=\"state\",le=\"{seconds}\"}}"))
        };
        Ok(up_to("+Inf") - up_to("0.005"))
    }

    /// The compactions that every member has finished. A member that does not respond counts with 0.
    pub fn finished_compactions(&self) -> u64 {
        let finished = |member: &Member| {
            let metrics = member.metrics().unwrap_or_default();
            count(&metrics, "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds_count")
        };
        self.cluster.members.iter().map(finished).min().unwrap_or_default()
    }
}

/// Returns the value of `series` on a page of metrics, or 0 if it is missing.
fn count(metrics: &Metrics, series: &str) -> u64 {
    metrics.value(series).unwrap_or_default() as u64
}

impl Drop for Subject {
    fn drop(&mut self) {
        for member in &mut self.cluster.members {
            // A running server keeps creating files.
            member.kill();
            // A member that did not start has no data.
            let _ = fs::remove_dir_all(&member.data);
        }
    }
}
