//! Runs three members on loopback ports and observes them from outside.

use crate::{http2::Connection, identity::Identity};
use proto::{
    Message,
    etcdserverpb::{StatusRequest, StatusResponse},
};
use std::{
    fs::{self, File},
    net::SocketAddr,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    thread,
    time::{Duration, Instant},
};

pub const MEMBERS: usize = 3;
const START_MAX: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(50);

/// The members' configuration.
#[derive(Clone, Debug)]
pub struct Setup {
    pub server: PathBuf,
    /// The parent of the members' data directories.
    pub dir: PathBuf,
    pub port: u16,
    /// Each member's limit on file descriptors, soft and hard.
    pub descriptors: usize,
}

pub struct Cluster {
    setup: Setup,
    identity: Identity,
    members: Vec<Child>,
}

impl Cluster {
    /// Starts members with empty directories and waits until they have a leader.
    pub fn start(setup: Setup) -> Result<Cluster, String> {
        let identity =
            Identity::generate(&setup.dir).map_err(|e| format!("cannot make certificates: {e}"))?;
        let mut cluster = Cluster { setup, identity, members: Vec::new() };
        for n in 0..MEMBERS {
            let started = cluster.start_member(n).map_err(|e| format!("cannot start member {n}: {e}"))?;
            cluster.members.push(started);
        }
        let end = Instant::now() + START_MAX;
        while let Err(error) = cluster.leader() {
            if Instant::now() > end {
                return Err(format!("no leader after {START_MAX:?}: {error}"));
            }
            thread::sleep(POLL);
        }
        Ok(cluster)
    }

    fn start_member(&self, n: usize) -> std::io::Result<Child> {
        let Setup { server, dir, descriptors, .. } = &self.setup;
        let data = dir.join(format!("m{n}"));
        if data.exists() {
            fs::remove_dir_all(&data)?;
        }
        let log = File::create(dir.join(format!("m{n}.log")))?;
        let peer = |n: usize| format!("https://{}", self.secure_peer(n));
        let initial: Vec<String> = (0..MEMBERS).map(|n| format!("m{n}={}", peer(n))).collect();
        let client = format!("http://{}", self.client(n));
        Command::new("sh")
            .args(["-c", &format!("ulimit -n {descriptors} && exec \"$0\" \"$@\"")])
            .arg(server)
            .args(["--name", &format!("m{n}")])
            .arg("--data-dir")
            .arg(data)
            .args(["--listen-client-urls", &format!("{client},https://{}", self.client(n))])
            .args(["--advertise-client-urls", &client])
            .args(self.identity.flags())
            .args(["--listen-peer-urls", &format!("http://{},{}", self.peer(n), peer(n))])
            .args(["--initial-advertise-peer-urls", &peer(n)])
            .args(["--initial-cluster", &initial.join(",")])
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()
    }

    /// Replaces the cluster with a new, empty one that has the same configuration.
    pub fn recreate(self) -> Result<Cluster, String> {
        let setup = self.setup.clone();
        drop(self);
        Cluster::start(setup)
    }

    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// The directory that holds the certificates.
    pub fn directory(&self) -> &Path {
        &self.setup.dir
    }

    pub fn descriptors(&self) -> usize {
        self.setup.descriptors
    }

    pub fn client(&self, n: usize) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], self.setup.port + 2 * n as u16))
    }

    pub fn peer(&self, n: usize) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], self.setup.port + 2 * n as u16 + 1))
    }

    /// Returns the TLS peer address of member `n`, which the other members connect to. Only attacks use the plain
    /// [`Cluster::peer`] address.
    pub fn secure_peer(&self, n: usize) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], self.setup.port + 10 + n as u16))
    }

    pub fn status(&self, n: usize) -> Result<StatusResponse, String> {
        let ask = || -> std::io::Result<Option<Vec<u8>>> {
            let request = StatusRequest::default().encode_to_vec();
            Connection::open(self.client(n))?.call("/etcdserverpb.Maintenance/Status", &request)
        };
        let response = ask().map_err(|e| format!("member {n}: {e}"))?.ok_or("no status")?;
        StatusResponse::decode(&response[..]).map_err(|e| e.to_string())
    }

    /// Returns the number of the member that is the leader, and its raft term.
    pub fn leader(&self) -> Result<(usize, u64), String> {
        for n in 0..MEMBERS {
            let status = self.status(n)?;
            let own = status.header.map_or(0, |header| header.member_id);
            if status.leader != 0 && status.leader == own {
                return Ok((n, status.raft_term));
            }
        }
        Err("no member leads".into())
    }

    /// Returns one message for each member that has exited, and one if any member's peak resident memory exceeds
    /// `resident_max` bytes.
    pub fn problems(&mut self, resident_max: u64) -> Vec<String> {
        let mut problems = Vec::new();
        for (n, member) in self.members.iter_mut().enumerate() {
            if let Ok(Some(status)) = member.try_wait() {
                problems.push(format!("member {n} ended with {status}"));
            }
        }
        let peak = self.resident_peak();
        if peak > resident_max {
            problems.push(format!("a member took {} MiB", peak >> 20));
        }
        problems
    }

    /// The highest peak resident memory of any member, in bytes.
    pub fn resident_peak(&self) -> u64 {
        let peak = |member: &Child| proc_status(member, "VmHWM:").map(|kib| kib << 10);
        self.members.iter().filter_map(peak).max().unwrap_or_default()
    }

    /// A member's current resident memory, in bytes.
    pub fn resident(&self, n: usize) -> u64 {
        proc_status(&self.members[n], "VmRSS:").unwrap_or_default() << 10
    }

    /// The CPU time that a member has used so far, including that of threads that have ended.
    pub fn cpu_time(&self, n: usize) -> Result<Duration, String> {
        let stat =
            fs::read_to_string(format!("/proc/{}/stat", self.members[n].id())).map_err(|e| e.to_string())?;
        // The user and system times are the 12th and 13th fields after the program's name, in hundredths of a second.
        let times = stat.rsplit(')').next().unwrap_or_default().split_whitespace().skip(11).take(2);
        let ticks: Result<u64, _> = times.map(str::parse::<u64>).sum();
        ticks.map(|ticks| Duration::from_millis(10 * ticks)).map_err(|e| format!("{stat}: {e}"))
    }

    pub fn threads(&self, n: usize) -> usize {
        proc_status(&self.members[n], "Threads:").unwrap_or_default() as usize
    }
}

/// Reads a numeric field of /proc/PID/status.
fn proc_status(process: &Child, name: &str) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{}/status", process.id())).ok()?;
    let line = status.lines().find(|line| line.starts_with(name))?;
    line.split_whitespace().nth(1)?.parse().ok()
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for member in &mut self.members {
            // The member may have exited already.
            if member.kill().is_ok() {
                drop(member.wait());
            }
        }
    }
}
