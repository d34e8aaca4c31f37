//! A local cluster of one or three members, of which the leader is measured.
//!
//! This module runs both Go etcd and Quorate: it uses their common flags and finds the leader through `/metrics`.

use crate::process::{Server, Setup, Target, Usage};
use std::fs;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::time::{Duration, Instant};

const READY_TIMEOUT: Duration = Duration::from_secs(120);
const METRICS_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub struct Cluster {
    members: Vec<Server>,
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
    /// Starts every member on its data directory, which may exist, and calls `ready` to wait for each.
    pub fn start(setup: &Setup, ready: impl Fn(&mut Server) -> io::Result<()>) -> io::Result<Cluster> {
        let members = (0..setup.members).map(|n| setup.start(n)).collect::<io::Result<Vec<_>>>()?;
        let mut cluster = Cluster { members, leader: 0 };
        for member in &mut cluster.members {
            ready(member)?;
            member.check_owns_port()?;
        }
        cluster.find_leader()?;
        Ok(cluster)
    }

    fn find_leader(&mut self) -> io::Result<()> {
        let start_time = Instant::now();
        while start_time.elapsed() < READY_TIMEOUT {
            for (n, member) in self.members.iter().enumerate() {
                if metrics(member.target().address)?.lines().any(|line| line == "etcd_server_is_leader 1") {
                    self.leader = n;
                    return Ok(());
                }
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        Err(io::Error::other("no member leads"))
    }

    /// Returns the leader's client endpoint.
    pub fn target(&self) -> Target {
        self.members[self.leader].target()
    }

    pub fn members(&self) -> &[Server] {
        &self.members
    }

    pub fn pid(&self) -> u32 {
        self.members[self.leader].pid()
    }

    /// Returns the leader's resource usage and the total CPU time of all members.
    pub fn usage(&self) -> io::Result<(Usage, Duration)> {
        let mut all = Duration::ZERO;
        for member in &self.members {
            all += member.usage()?.cpu;
        }
        Ok((self.members[self.leader].usage()?, all))
    }

    /// Reads the leader's turn counts, which need `--metrics=extensive`. They are 0 if the server lacks the metric.
    pub fn turns(&self) -> io::Result<Turns> {
        let text = metrics(self.target().address)?;
        let up_to = |seconds: &str| {
            let bucket = format!("quorate_loop_cpu_seconds_bucket{{thread=\"state\",le=\"{seconds}\"}} ");
            let count = text.lines().find_map(|line| line.strip_prefix(&bucket)?.parse::<u64>().ok());
            count.unwrap_or_default()
        };
        let all = up_to("+Inf");
        Ok(Turns { all, above_2_ms: all - up_to("0.002"), above_5_ms: all - up_to("0.005") })
    }

    /// Stops every member with SIGTERM.
    pub fn stop(self) -> io::Result<()> {
        self.members.into_iter().try_for_each(Server::stop)
    }
}

/// Removes the data directories. The members must have stopped.
pub fn remove(setup: &Setup) -> io::Result<()> {
    let paths: Vec<PathBuf> = (0..setup.members).map(|n| setup.data(n)).collect();
    paths.iter().filter(|path| path.exists()).try_for_each(fs::remove_dir_all)
}

fn metrics(address: SocketAddr) -> io::Result<String> {
    let mut stream = TcpStream::connect_timeout(&address, METRICS_TIMEOUT)?;
    stream.set_read_timeout(Some(METRICS_TIMEOUT))?;
    stream.write_all(b"GET /metrics HTTP/1.1\r\nHost: bench\r\nConnection: close\r\n\r\n")?;
    let mut text = String::new();
    stream.read_to_string(&mut text)?;
    Ok(text)
}
