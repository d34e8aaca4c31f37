//! The target of the attacks: the addresses of three members on loopback, and the signs that an attack has harmed them.

use crate::{
    http2::Connection,
    identity::{COMMON_NAME, Identity},
};
use kit::{Addresses, Timing, usage};
use proto::{
    Message,
    etcdserverpb::{StatusRequest, StatusResponse},
};
use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};

pub const MEMBERS: usize = 3;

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

pub struct Target {
    setup: Setup,
    identity: Identity,
    cluster: kit::Cluster,
}

impl Target {
    /// Starts members with empty directories and waits until they have a leader.
    pub fn new(setup: Setup, flags: &[&str]) -> Result<Target, String> {
        let cluster = kit::Cluster::new(&kit::Setup {
            addresses: Addresses::Ports(setup.port),
            has_client_tls: true,
            has_peer_tls: true,
            common_name: Some(COMMON_NAME.to_owned()),
            // An attack must not cause an election under the usual timeout.
            timing: Timing::Etcd,
            descriptors: Some(setup.descriptors),
            flags: flags.iter().map(ToString::to_string).collect(),
            ..kit::Setup::new(&setup.server, MEMBERS, &setup.dir)
        })?;
        let mut target = Target { identity: Identity::load(&setup.dir), setup, cluster };
        for n in 0..MEMBERS {
            let client = target.client(n);
            let peer = target.peer(n);
            let secure_peer = target.secure_peer(n);
            let member = &mut target.cluster.members[n];
            member.client_urls = vec![format!("http://{client}"), format!("https://{client}")];
            member.peer_urls = vec![format!("https://{secure_peer}"), format!("http://{peer}")];
        }
        target.cluster.introduce();
        target.cluster.found()?;
        kit::wait::until(|| target.leadership())?;
        Ok(target)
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
    /// [`Target::peer`] address.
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
    pub fn leadership(&self) -> Result<(usize, u64), String> {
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
        for (n, member) in self.cluster.members.iter_mut().enumerate() {
            if let Some(status) = member.exited() {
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
        let peaks =
            self.cluster.members.iter().flat_map(|member| member.pid().and_then(usage::resident_peak));
        peaks.max().unwrap_or_default()
    }

    /// A member's current resident memory, in bytes.
    pub fn resident(&self, n: usize) -> u64 {
        self.cluster.members[n].pid().and_then(usage::resident).unwrap_or_default()
    }

    /// The CPU time that a member has used so far, including that of threads that have ended.
    pub fn cpu_time(&self, n: usize) -> Result<Duration, String> {
        Ok(self.cluster.members[n].pid().and_then(usage::cpu_time)?)
    }

    pub fn threads(&self, n: usize) -> usize {
        self.cluster.members[n].pid().and_then(usage::threads).unwrap_or_default() as usize
    }
}
