//! A local cluster of one or three members, of which the leader is measured.
//!
//! This module runs both Go etcd and Quorate: it uses their common flags and finds the leader through `/metrics`.

use crate::process::{self, Setup, Target, Usage};
use kit::{Addresses, Member};
use std::fs;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

/// The flags of every server.
const FLAGS: [&str; 2] = ["--log-level=warn", "--quota-backend-bytes=68719476736"];

/// Waits until a member serves at its target.
pub type Ready = fn(&mut Member, &Target) -> io::Result<()>;

/// Dropping a cluster kills the members and removes their data. Their logs stay until the next run.
#[derive(Debug)]
pub struct Cluster {
    running: kit::Cluster,
    /// The client endpoint of each member.
    targets: Vec<Target>,
    ready: Ready,
    leader: usize,
}

/// Counts of the iterations (turns) of Quorate's main loop: all turns, those that took over 2 ms of CPU time, and those
/// that took over 5 ms.
#[derive(Clone, Copy, Debug, Default)]
pub struct Turns {
    pub all: u64,
    pub above_2_ms: u64,
    pub above_5_ms: u64,
}

impl Cluster {
    /// Starts every member on an empty data directory, and calls `ready` to wait for each.
    pub fn start(setup: &Setup, ready: Ready) -> io::Result<Cluster> {
        let directory = setup.directory.join(format!("data-{}", std::process::id()));
        let secure_flags = setup.secure.as_ref().map_or(&[][..], |secure| &secure.flags);
        let mut running = kit::Cluster::new(&kit::Setup {
            addresses: Addresses::Ports(setup.port),
            flags: [&FLAGS.map(str::to_owned), secure_flags, &setup.flags].concat(),
            ..kit::Setup::new(&setup.binary, setup.members.into(), &directory)
        })?;
        let mut targets = Vec::new();
        for (n, member) in (0..).zip(&mut running.members) {
            let address = SocketAddr::from(([127, 0, 0, 1], setup.port + 2 * n));
            let connector = setup.secure.as_ref().map(|secure| secure.connector.clone());
            if connector.is_some() {
                // The port also serves plain HTTP, over which the metrics are read.
                member.client_urls.push(format!("https://{address}"));
            }
            targets.push(Target { address, connector, token: None });
        }
        let mut cluster = Cluster { running, targets, ready, leader: 0 };
        cluster.start_again()?;
        Ok(cluster)
    }

    /// Starts the stopped members on their data.
    pub fn start_again(&mut self) -> io::Result<()> {
        self.running.start_all()?;
        for (member, target) in self.running.members.iter_mut().zip(&self.targets) {
            (self.ready)(member, target)?;
            member.check_owns_port()?;
        }
        self.leader = self.running.leader()?;
        Ok(())
    }

    /// Returns the leader's client endpoint.
    pub fn target(&self) -> Target {
        self.targets[self.leader].clone()
    }

    pub fn targets(&self) -> &[Target] {
        &self.targets
    }

    pub fn members(&self) -> &[Member] {
        &self.running.members
    }

    pub fn pid(&self) -> io::Result<u32> {
        Ok(self.members()[self.leader].pid()?)
    }

    /// Returns the leader's resource usage and the total CPU time of all members.
    pub fn usage(&self) -> io::Result<(Usage, Duration)> {
        let mut all = Duration::ZERO;
        for member in self.members() {
            all += kit::usage::cpu_time(member.pid()?)?;
        }
        Ok((process::usage(self.pid()?)?, all))
    }

    /// Reads the leader's turn counts, which need `--metrics=extensive`. They are 0 if the server lacks the metric.
    pub fn turns(&self) -> io::Result<Turns> {
        let text = self.members()[self.leader].request("GET /metrics")?.body;
        let up_to = |seconds: &str| {
            count(&text, &format!("quorate_loop_cpu_seconds_bucket{{thread=\"state\",le=\"{seconds}\"}}"))
        };
        let all = up_to("+Inf");
        Ok(Turns { all, above_2_ms: all - up_to("0.002"), above_5_ms: all - up_to("0.005") })
    }

    /// The compactions that every member has finished. A member that does not respond counts with 0.
    pub fn finished_compactions(&self) -> u64 {
        let finished = |member: &Member| {
            let text = member.request("GET /metrics").map(|response| response.body).unwrap_or_default();
            count(&text, "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds_count")
        };
        self.members().iter().map(finished).min().unwrap_or_default()
    }

    /// Stops every member with SIGTERM.
    pub fn stop(&mut self) -> io::Result<()> {
        Ok(self.running.stop_all()?)
    }
}

/// Returns the value of `series` on a page of metrics, or 0 if it is missing.
fn count(metrics: &str, series: &str) -> u64 {
    let value = |line: &str| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok();
    metrics.lines().find_map(value).unwrap_or_default()
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for member in &mut self.running.members {
            // A running server keeps creating files.
            member.kill();
            // A member that did not start has no data.
            let _ = fs::remove_dir_all(&member.data);
        }
    }
}
